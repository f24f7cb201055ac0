//! The write-ahead log's errors.

use std::io;
use std::path::{Path, PathBuf};

/// The log could not be opened or written.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// Data that was durable no longer reads back.
    #[error(
        "{} is damaged at byte {offset}: {reason}; restore this member from a snapshot or add it to the cluster again",
        path.display()
    )]
    Damaged {
        /// The segment.
        path: PathBuf,
        /// The offset of the damage.
        offset: u64,
        /// The inconsistency that was found.
        reason: &'static str,
    },
    /// A segment between others is gone.
    #[error("{} is missing, but segments before and after it are there", path.display())]
    Missing {
        /// The segment.
        path: PathBuf,
    },
    /// There is no room for a segment. Nothing was written; the log is as it was.
    #[error("no space for the log's next segment {}", path.display())]
    NoSpace {
        /// The file that could not be laid out.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The file system refused; nothing was appended.
    #[error("{action} {}", path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A write or a sync failed halfway: what is on the disk is unknown, and stays so until the
    /// log is opened again. The log takes nothing more until then.
    #[error("{action} {}: its content is unknown until it is reopened", path.display())]
    Unknown {
        /// The operation that failed.
        action: &'static str,
        /// The segment.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The checkpoint that the log goes on from cannot be put in its place.
    #[error("checkpoint of another member")]
    Checkpoint(#[source] Box<crate::checkpoint::CheckpointError>),
    /// An earlier append left the log unknown.
    #[error("the log {} refuses appends after a failed write", path.display())]
    Broken {
        /// The segment.
        path: PathBuf,
    },
}

impl LogError {
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        move |source| Self::Io { action, path, source }
    }

    pub(crate) fn unknown(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        move |source| Self::Unknown { action, path, source }
    }

    /// Whether the log lacks space and is otherwise sound.
    #[must_use]
    pub fn is_no_space(&self) -> bool {
        matches!(self, Self::NoSpace { .. })
    }
}
