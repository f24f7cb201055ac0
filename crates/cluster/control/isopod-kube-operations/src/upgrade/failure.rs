//! The ways in which a machine's step fails. The machine reports the message to the command.

use std::io;

use isopod_base::files::FileError;
use tokio::task::JoinError;

#[derive(Debug, thiserror::Error)]
pub(super) enum StepError {
    /// The message that an earlier process saved.
    #[error("{0}")]
    Recorded(String),
    #[error("the machine restarted during the trial of the new binary")]
    TrialInterrupted,
    #[error("cannot begin the trial")]
    TrialNotBegun(#[source] io::Error),
    #[error(transparent)]
    Download(#[from] isopod_kube_client::Error),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Panic(#[from] JoinError),
    #[error("cannot restart the engine")]
    Engine(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("cannot restart the engine: {stderr}")]
    EngineShutdown { stderr: String },
    #[error("the engine did not restart within {limit_s} s")]
    EngineTimeout { limit_s: u64 },
    #[error("the machine does not run the container host OS")]
    NotHostOs,
    #[error(transparent)]
    HostCommand(io::Error),
    /// The last line of the command's error output.
    #[error("{0}")]
    HostUpdate(String),
    #[error("the host did not reboot")]
    NoReboot,
    #[error("the host runs {0} again after its reboot")]
    ReleaseRejected(String),
}

impl StepError {
    pub(super) fn engine(cause: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::Engine(Box::new(cause))
    }
}
