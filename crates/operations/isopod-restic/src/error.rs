//! Failures of repositories, and of the files that go into and come out of them.

use std::io;
use std::path::{Path, PathBuf};

use rustic_core::RusticError;

/// A failed operation on a repository.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The text names no repository.
    #[error("invalid repository {text:?}: {reason}")]
    Location {
        /// The text.
        text: String,
        /// The form that was expected.
        reason: &'static str,
    },
    /// The folder, server or bucket failed.
    #[error("cannot {action} {place}")]
    Storage {
        /// The operation.
        action: &'static str,
        /// The repository, or a file in it.
        place: String,
        /// The cause.
        source: io::Error,
    },
    /// A local file cannot be read or written.
    #[error("cannot {action} {}", path.display())]
    File {
        /// The operation.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The location holds no repository.
    #[error("there is no repository at {0}")]
    Missing(String),
    /// The location holds a repository, or the remains of one.
    #[error("{0} already holds a repository's files")]
    Exists(String),
    /// No key of the repository opens with the password.
    #[error("wrong password for the repository at {0}")]
    Password(String),
    /// Another process holds a lock that conflicts.
    #[error("the repository is locked by {0}")]
    Locked(String),
    /// The lock was removed, or not refreshed in time.
    #[error("the repository's lock was lost, so another process may have pruned it; try again")]
    LockLost,
    /// The snapshot has nothing at the path.
    #[error("the backup holds no {}", .0.display())]
    NotInSnapshot(PathBuf),
    /// The repository has lost the snapshot's file or directory at the path.
    #[error("the backup's copy of {} is damaged", .0.display())]
    Damaged(PathBuf),
    /// A prune has found damage in what it would keep.
    #[error("nothing was deleted, because {0}")]
    Unsound(String),
    /// A prune has found data, but no snapshot. A storage that fails can look like that.
    #[error("nothing was deleted, because {0} lists data but no backups")]
    NoSnapshots(String),
    /// A repair has found an index or a snapshot, but no pack.
    #[error(
        "nothing was changed, because {0} lists no data at all; check its storage, and if the data \
         is really lost, create a new repository"
    )]
    NoPacks(String),
    /// The server refuses deletions.
    #[error("the server of {0} is append-only")]
    AppendOnly(String),
    /// The repository's content is damaged or not understood.
    #[error("{0}")]
    Format(String),
}

impl Error {
    pub(crate) fn file<E: Into<io::Error>>(
        action: &'static str,
        path: &Path,
    ) -> impl FnOnce(E) -> Self {
        move |source| Self::File { action, path: path.to_owned(), source: source.into() }
    }

    pub(crate) fn storage(
        action: &'static str,
        repository: &str,
        path: &str,
    ) -> impl FnOnce(io::Error) -> Self + use<> {
        let place = format!("{}/{path}", repository.trim_end_matches('/'));
        move |source| Self::Storage { action, place, source }
    }

    /// Keeps the message and the cause of a library error, without its kind and code.
    pub(crate) fn library(error: &RusticError) -> Self {
        let text = error.display_log();
        let text = text.strip_prefix("Error: ").unwrap_or(&text);
        let (message, rest) = text.split_once(" (kind: ").unwrap_or((text, ""));
        let cause = rest.split_once(')').map_or("", |(_, cause)| cause);
        Self::Format(format!("{message}{cause}").replace('\n', " "))
    }
}
