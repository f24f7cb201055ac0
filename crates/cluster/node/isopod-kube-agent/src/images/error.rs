//! The reasons for which neither a registry nor another node supplies an image.

use crate::runtime::CallError;
use crate::{describe, peers};

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("Failed to inspect image {name:?}")]
    Inspect { name: String, source: CallError },
    /// The failure with each login.
    #[error("{}", list(.0, ", "))]
    Pull(Vec<CallError>),
    #[error("the image was removed after its pull")]
    PullRemoved,
    #[error("the image is private; name it as its registry does")]
    Private,
    #[error(
        "{0} was built, tagged or loaded on a node, but imagePullPolicy: Always asks for Docker \
         Hub's image. To run the node's, set imagePullPolicy: IfNotPresent. To run Docker Hub's, \
         run this on that node: isopod pull {0}"
    )]
    Ambiguous(String),
    #[error(transparent)]
    Marker(#[from] std::io::Error),

    /// The failure with each node that has the image.
    #[error("{}", list(.0, ", "))]
    Copy(Vec<CopyError>),
    #[error("node {0} may have a newer build of it, and does not answer")]
    Unanswered(String),
    #[error("the copy was removed")]
    CopyRemoved,
    /// The failures of the pull and of the copy.
    #[error("{}", list(.0.as_slice(), "; "))]
    Nowhere(Box<[Error; 2]>),
}

#[derive(Debug, thiserror::Error)]
#[error("cannot copy it from node {node}")]
pub(super) struct CopyError {
    pub(super) node: String,
    pub(super) source: PeerError,
}

/// A failed request to another node.
#[derive(Debug, thiserror::Error)]
pub(super) enum PeerError {
    #[error(transparent)]
    Connect(#[from] peers::ConnectError),
    #[error(transparent)]
    Request(#[from] isopod_kube_client::Error),
    #[error(transparent)]
    Timeout(#[from] tokio::time::error::Elapsed),
    #[error("the answer is too large")]
    TooLarge,
    #[error(transparent)]
    Decode(#[from] prost::DecodeError),
    #[error(transparent)]
    Runtime(#[from] CallError),
}

fn list(errors: &[impl std::error::Error + 'static], separator: &str) -> String {
    Vec::from_iter(errors.iter().map(describe)).join(separator)
}
