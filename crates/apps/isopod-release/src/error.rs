//! Failures of an operation.

use std::path::PathBuf;

use isopod_app_service::without_checks;
use isopod_base::files::FileError;
use isopod_client::ClientError;
use isopod_transaction::history::RollbackError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Executor(#[from] isopod_compose_executor::Error),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Rollback(#[from] RollbackError),
    #[error(transparent)]
    Refused(#[from] isopod_app_service::Error),
    #[error("{} is damaged: restore it from a backup, or delete its directory to forget the application's history", path.display())]
    Damaged { path: PathBuf, source: serde_json::Error },
    #[error("{} was written by a newer isopod: upgrade this one", path.display())]
    Newer { path: PathBuf },
    #[error("the server does not understand the request: upgrade its isopod")]
    Request(#[source] serde_json::Error),
    /// A check has failed, or a release, with the whole message for the user.
    #[error("{0}")]
    Failed(String),
    /// The engine went away. The next one continues the transaction.
    #[error("the engine has stopped")]
    Interrupted,
    #[error("the client has left")]
    Abandoned,
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Returns the cause for the log, without the parts that may hold secrets.
    pub(crate) fn summary(&self) -> String {
        match self {
            // A parser's message may quote a value.
            Self::Damaged { .. } | Self::Request(_) | Self::Refused(_) => self.to_string(),
            _ => without_checks(&isopod_base::chain(self).to_string()).to_owned(),
        }
    }
}
