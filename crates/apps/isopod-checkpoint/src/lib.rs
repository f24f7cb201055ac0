//! Keeps the checkpoints of an engine's applications, in its data root.
//!
//! A [`Draft`] reads the data while it is in use, and once more while it is at rest. The crate knows
//! no container, so the pause is its caller's. `crates/apps/DESIGN.md` has the files and their order.
//!
//! ```
//! let data_root = tempfile::tempdir()?;
//! assert!(isopod_checkpoint::Checkpoints::of(data_root.path()).list()?.checkpoints.is_empty());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![forbid(unsafe_code)]

mod draft;
mod room;
mod stored;
#[cfg(test)]
mod tests;
pub mod wal;

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use isopod_app::{CHECKPOINT_DIRECTORY, Checkpoint};
use isopod_base::files::{self, FileError};
pub use isopod_mirror::snapshot::Changes;
use isopod_transaction::checkpoints::time_of;

pub use self::draft::{Derived, Draft};
use self::room::Disk;
use self::stored::Header;
pub use self::stored::{Item, OpenCheckpoint};

const ID_DIGITS: usize = 8;

/// A failure to take, read or erase a checkpoint.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Error {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("the application has no checkpoint {0:?}: see `isopod checkpoints`")]
    Unknown(String),
    #[error("another command works on the checkpoint {0}: try again")]
    Busy(String),
    #[error("{} is damaged, or was written by a newer isopod", .0.display())]
    Unreadable(PathBuf),
    #[error("the disk is short of space")]
    NoRoom,
    #[error("the data cannot be read in time")]
    TooSlow,
    #[error("{0}")]
    Wal(String),
}

type Result<T> = std::result::Result<T, Error>;

/// The checkpoints of an engine.
#[derive(Clone)]
pub struct Checkpoints {
    data_root: PathBuf,
    measure: fn(&Path) -> Option<Disk>,
}

/// The result of [`Checkpoints::list`].
#[derive(Default)]
pub struct Listing {
    /// The checkpoints of all applications, the oldest first.
    pub checkpoints: Vec<Checkpoint>,
    /// The reason for each that cannot be read.
    pub problems: Vec<Error>,
}

impl Checkpoints {
    /// Returns the checkpoints in a data root.
    #[must_use]
    pub fn of(data_root: &Path) -> Self {
        Self { data_root: data_root.to_owned(), measure: Disk::measure }
    }

    /// Creates their directory. An engine that has it starts the site's server, for the hourly ones.
    pub fn enable(&self) -> Result<()> {
        create_directory(&self.directory())
    }

    /// Lists them.
    pub fn list(&self) -> Result<Listing> {
        let (headers, problems) = self.headers()?;
        Ok(Listing { checkpoints: headers.into_iter().map(|it| it.checkpoint).collect(), problems })
    }

    /// Returns those of one application, the oldest first.
    pub fn of_application(&self, name: &str) -> Result<Vec<Checkpoint>> {
        let mut all = self.list()?.checkpoints;
        all.retain(|checkpoint| checkpoint.application == name);
        Ok(all)
    }

    /// Opens a checkpoint of an application, which then does not give way.
    pub fn open(&self, application: &str, id: &str) -> Result<OpenCheckpoint> {
        OpenCheckpoint::open(self.find(application, id)?, id)
    }

    /// Deletes a checkpoint of an application for good.
    pub fn erase(&self, application: &str, id: &str) -> Result<()> {
        let directory = self.find(application, id)?;
        if self.is_awaited(application, id) {
            return Err(Error::Busy(id.to_owned()));
        }
        stored::erase(&directory, id)?;
        self.erase_orphaned_logs(application)
    }

    /// Returns the directory of a checkpoint, if that is the application's.
    fn find(&self, application: &str, id: &str) -> Result<PathBuf> {
        let directory = self.directory().join(id);
        let is_id = id.len() == ID_DIGITS && id.bytes().all(|byte| byte.is_ascii_hexdigit());
        match if is_id { Header::read(&directory)? } else { None } {
            Some(header) if header.checkpoint.application == application => Ok(directory),
            _ => Err(Error::Unknown(id.to_owned())),
        }
    }

    /// Returns the headers, the oldest first, and the reason for each that cannot be read.
    fn headers(&self) -> Result<(Vec<Header>, Vec<Error>)> {
        let (mut headers, mut problems) = (Vec::new(), Vec::new());
        for directory in self.directories()? {
            match Header::read(&directory) {
                Ok(header) => headers.extend(header),
                Err(error) => problems.push(error),
            }
        }
        headers.sort_by_cached_key(|header| time_of(&header.checkpoint));
        Ok((headers, problems))
    }

    fn directories(&self) -> Result<Vec<PathBuf>> {
        let mut all = files::list(&self.directory())?;
        all.retain(|directory| *directory != self.wal_directory());
        Ok(all)
    }

    fn directory(&self) -> PathBuf {
        self.data_root.join(CHECKPOINT_DIRECTORY)
    }
}

fn create_directory(path: &Path) -> Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
    Ok(created.map_err(FileError::at("create", path))?)
}
