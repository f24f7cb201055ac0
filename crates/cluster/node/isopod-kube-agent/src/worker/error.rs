//! The failures of a worker's steps. Their texts reach users in Events and statuses.

use isopod_base::files::FileError;
use isopod_kube_pods::Reason;

use crate::runtime::CallError;
use crate::{FileWorkError, api, config, devices, handlers, volumes};

#[derive(Debug, thiserror::Error)]
pub(super) enum StepError {
    #[error("no such container")]
    NoContainer,
    #[error("no sandbox")]
    NoSandbox,
    #[error("the pod is terminating")]
    Terminating,
    #[error("network is not ready: {0}")]
    NetworkNotReady(String),
    #[error("{}", .0.message)]
    Image(Reason),
    #[error(
        "cannot decrease memory limits: attempting to set container {container:?} memory limit \
         ({limit_bytes}) below current usage ({used_bytes})"
    )]
    MemoryInUse { container: String, limit_bytes: u64, used_bytes: u64 },
    #[error(
        "cannot decrease memory limits: attempting to set pod memory limit ({limit_bytes}) below \
         current usage ({used_bytes})"
    )]
    PodMemoryInUse { limit_bytes: u64, used_bytes: u64 },
    #[error("cannot decrease memory limits: cannot read the usage of container {container:?}")]
    MemoryUnknown { container: String, source: CallError },
    #[error(transparent)]
    Runtime(#[from] CallError),
    #[error(transparent)]
    Api(#[from] api::Error),
    #[error(transparent)]
    Config(#[from] config::Error),
    #[error(transparent)]
    Devices(#[from] devices::Error),
    #[error(transparent)]
    Hook(#[from] handlers::Error),
    #[error(transparent)]
    Volumes(#[from] volumes::Error),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    FileWork(#[from] FileWorkError),
}

impl StepError {
    /// Returns the cause for the log.
    pub(super) fn for_log(&self) -> String {
        match self {
            Self::Hook(error) => error.for_log(),
            error => crate::describe(error),
        }
    }
}
