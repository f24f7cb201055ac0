//! The reasons for which a volume is not set up or not removed. Most texts are the kubelet's.

use std::path::PathBuf;

use isopod_kube_client::Key;
use isopod_kube_pods::EnvironmentError;

use super::certificates::Refusal;
use super::keys::KeyError;
use crate::sources::NotSynced;
use crate::{FileWorkError, api};

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("it has no source")]
    NoSource,
    /// Such as "volume type iscsi".
    #[error("the {0} is not supported by this node")]
    Unsupported(String),

    #[error(transparent)]
    Content(#[from] EnvironmentError),
    #[error("configmap references non-existent config key: {0}")]
    NoConfigKey(String),
    #[error("references non-existent secret key: {0}")]
    NoSecretKey(String),
    #[error("failed to fetch token")]
    Token(#[source] api::Error),

    #[error(transparent)]
    NotSynced(#[from] NotSynced),
    #[error(
        "while getting ClusterTrustBundle: clustertrustbundle.certificates.k8s.io {0:?} not found"
    )]
    NoTrustBundle(String),
    #[error("combination of signerName and labelSelector matched zero ClusterTrustBundles")]
    NoMatchingTrustBundle,
    #[error("while generating keypair")]
    Key(#[from] KeyError),
    #[error("while creating PodCertificateRequest")]
    CertificateRequest(#[source] isopod_kube_client::Error),
    #[error("credential bundle is not issued yet")]
    NotIssued,
    #[error(transparent)]
    Refused(#[from] Refusal),

    #[error("PVC {claim} was not created for pod {pod} (pod is not owner)")]
    ForeignClaim { claim: Key, pod: Key },
    #[error("error processing PVC {0}: PVC is being deleted")]
    ClaimDeleted(Key),
    #[error("error processing PVC {0}: PVC is not bound")]
    ClaimUnbound(Key),
    #[error("PersistentVolume {volume} is not bound to PVC {claim}")]
    BoundElsewhere { volume: String, claim: Key },
    #[error("the nodeAffinity of PersistentVolume {0} does not match this node")]
    OnAnotherNode(String),
    #[error("path {0:?} does not exist")]
    NoPath(PathBuf),
    #[error("{0:?} must be a block device, since the volume has volumeMode Block")]
    WrongFileType(PathBuf),

    #[error("driver name {0} not found in the list of registered CSI drivers")]
    NoDriver(String),
    #[error("volume mode {mode:?} not supported by driver {driver}")]
    LifecycleMode { mode: String, driver: String },
    #[error("the volume is not yet in the node's volumesInUse")]
    NotInUse,
    #[error("waiting for VolumeAttachment {0} to be attached")]
    NotAttached(String),
    #[error("waiting for VolumeAttachment {attachment} to be attached: {message}")]
    AttachFailed { attachment: String, message: String },
    #[error("the node has reached its volume attachment limit: {0}")]
    AttachLimit(String),

    #[error(transparent)]
    Api(#[from] api::Error),
    #[error(transparent)]
    Decode(#[from] isopod_kube_types::DecodeError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Node(#[from] isopod_kube_volumes::Error),
    #[error(transparent)]
    FileWork(#[from] FileWorkError),
}

impl Error {
    /// Returns whether this is a wait that a healthy pod also goes through.
    pub(super) fn is_wait(&self) -> bool {
        matches!(self, Self::NotSynced(_) | Self::NotIssued)
    }
}
