//! The places that hold a repository's files. They know nothing of the files' content.

mod folder;
mod relay;
mod rest;
mod s3;
mod sftp;
mod throttle;

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use isopod_http::RetryPolicy;

pub(crate) use self::folder::Folder;
pub use self::relay::Relay;
pub use self::sftp::ssh_options;
pub(crate) use self::throttle::{Pace, Throttled};
#[cfg(test)]
pub(crate) use self::{rest::Rest, s3::S3, sftp::Sftp};
use crate::location::Kind;
use crate::{Error, Location, Result};

/// Marks a file that is still being written, as it does for restic.
pub(crate) const TEMPORARY_MARK: &str = "-tmp-";

/// A tree of files. Paths are relative to the repository, such as `data/1f/1f0e…`.
pub(crate) trait Store: Send + Sync {
    /// Creates the repository's own directory.
    fn create(&self) -> io::Result<()>;

    /// Returns the path and size of each file below a directory, which need not exist.
    fn list(&self, directory: &str) -> io::Result<Vec<(String, u64)>>;

    /// Reads a file, or exactly a range of it. A missing file is [`io::ErrorKind::NotFound`].
    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Bytes>;

    /// Creates a file durably, with its directories. It appears whole or not at all.
    fn write(&self, path: &str, content: &[Bytes]) -> io::Result<()>;

    /// Removes a file, which need not exist.
    fn remove(&self, path: &str) -> io::Result<()>;

    /// Returns whether the server is known to refuse every deletion but that of a lock.
    fn is_append_only(&self) -> io::Result<bool> {
        Ok(false)
    }
}

pub(crate) fn open(location: &Location) -> Result<Arc<dyn Store>> {
    let failed =
        |source| Error::Storage { action: "connect to", place: location.to_string(), source };

    Ok(match &location.kind {
        Kind::Folder(path) => Arc::new(Folder::new(path)),
        Kind::Sftp { destination, port, path } => {
            let (destination, port) = (destination.clone(), *port);
            let ssh = move || sftp::ssh(&destination, port);
            Arc::new(sftp::Sftp::connect(ssh, path, RetryPolicy::USUAL).map_err(failed)?)
        }
        Kind::Rest { url, login } => {
            Arc::new(rest::Rest::new(url, login.as_ref(), &location.variables).map_err(failed)?)
        }
        Kind::S3 { endpoint, bucket, prefix } => {
            Arc::new(s3::S3::new(endpoint, bucket, prefix, &location.variables).map_err(failed)?)
        }
    })
}

fn temporary_name(path: &str) -> String {
    format!("{path}{TEMPORARY_MARK}{}", &isopod_base::id::full()[..16])
}

/// Returns the directories above a file, the outermost first.
fn parents(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(end, _)| &path[..end]).filter(|parent| !parent.is_empty())
}
