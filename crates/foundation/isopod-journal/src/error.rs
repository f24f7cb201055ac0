//! A journal's errors.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A journal could not be opened or written. Cloned for every caller that shared the write.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// Another process has it open.
    #[error("journal {} is in use by another process", dir.display())]
    InUse {
        /// The journal.
        dir: PathBuf,
    },
    /// Acknowledged data does not read back.
    #[error("{} is damaged at byte {offset}: {reason}; restore the directory from a backup", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where in it.
        offset: u64,
        /// The inconsistency that was found.
        reason: &'static str,
    },
    /// A key or value is larger than the journal takes.
    #[error("{what} of {size} bytes for {key:?} is over the limit of {limit} bytes")]
    TooLarge {
        /// `key` or `value`.
        what: &'static str,
        /// The key, cut to 64 characters.
        key: String,
        /// Its size.
        size: usize,
        /// The most that is taken.
        limit: usize,
    },
    /// The file system refused, or the format is newer; the journal is unchanged.
    #[error("{action} {}", path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: Arc<io::Error>,
    },
    /// A write or sync failed halfway: what is on the disk is unknown until the journal is opened
    /// again, and it takes no more commits until then.
    #[error("{action} {}, and the journal rejects commits until it is reopened", path.display())]
    Unknown {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: Arc<io::Error>,
    },
}

/// Source of the [`Error::Io`] that refuses data from a newer version.
#[derive(Debug, thiserror::Error)]
#[error("it was written by a newer isopod ({0}); upgrade isopod to use this data")]
struct NewerFormat(String);

pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

impl Error {
    /// Returns whether the journal is intact, but was written by a newer version of isopod.
    #[must_use]
    pub fn is_newer_format(&self) -> bool {
        matches!(self, Self::Io { source, .. }
            if source.get_ref().is_some_and(|inner| inner.is::<NewerFormat>()))
    }

    /// Returns whether the disk, or the user's quota on it, is full.
    pub(crate) fn is_disk_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_disk_full(source))
    }

    pub(crate) fn newer(path: &Path, found: String) -> Self {
        Self::io("cannot read", path)(io::Error::new(
            io::ErrorKind::Unsupported,
            NewerFormat(found),
        ))
    }

    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, path: path.to_path_buf(), source: Arc::new(source) }
    }

    pub(crate) fn unknown(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Unknown { action, path: path.to_path_buf(), source: Arc::new(source) }
    }
}
