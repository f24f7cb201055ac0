//! Failures of an operation.

use std::path::PathBuf;

use isopod_app_service::without_checks;
use isopod_base::files::FileError;
use isopod_client::ClientError;
use isopod_transaction::history::RollbackError;

/// The failure of an operation.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Error {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Executor(#[from] isopod_compose_executor::Error),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Rollback(#[from] RollbackError),
    #[error(transparent)]
    Trash(#[from] isopod_trash::Error),
    #[error(transparent)]
    Checkpoint(#[from] isopod_checkpoint::Error),
    #[error(transparent)]
    Refused(#[from] isopod_app_service::Error),
    #[error("{} is damaged: restore it from a backup, or delete its directory to forget the application's history", path.display())]
    Damaged { path: PathBuf, source: isopod_base::stored::FormatError },
    #[error("{} was written by a newer isopod: upgrade this one", path.display())]
    Newer { path: PathBuf },
    #[error("the server does not understand the request: upgrade its isopod")]
    Request(#[source] serde_json::Error),
    /// A check has failed, or a release, with the whole message for the user.
    #[error("{0}")]
    Failed(String),
    /// The engine went away, or the verdict cannot be stored. The next worker continues.
    #[error("the release was interrupted")]
    Interrupted,
    #[error("the client has left")]
    Abandoned,
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub(crate) fn is_disk_full(&self) -> bool {
        matches!(self, Self::File(error) if error.source.kind() == std::io::ErrorKind::StorageFull)
    }

    /// Returns the cause for the log, without the parts that may hold secrets.
    #[must_use]
    pub fn summary(&self) -> String {
        match self {
            // A parser's message may quote a value.
            Self::Damaged { .. } | Self::Request(_) | Self::Refused(_) => self.to_string(),
            _ => without_checks(&isopod_base::chain(self).to_string()).to_owned(),
        }
    }
}
