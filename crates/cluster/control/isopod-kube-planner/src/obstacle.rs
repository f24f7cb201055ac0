//! The reasons why a pod cannot be placed. Where kube-scheduler has the case, these are its words.

use isopod_kube_types::Key;

use crate::pod::GANG_MINIMUM;

/// A reason that holds for every node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("this scheduler does not allocate resourceClaims")]
    DeviceClaims,
    #[error(
        "{resource} needs a device of the DeviceClass {class:?}, and this scheduler does not \
         allocate devices"
    )]
    DeviceClass { resource: String, class: String },
    #[error("persistentvolumeclaim {0:?} not found")]
    MissingClaim(String),
    #[error("waiting for ephemeral volume controller to create the persistentvolumeclaim {0:?}")]
    MissingEphemeralClaim(String),
    #[error("persistentvolumeclaim {0:?} is being deleted")]
    DeletedClaim(String),
    #[error("PVC {claim} was not created for pod {pod} (pod is not owner)")]
    ForeignClaim { claim: Key, pod: Key },
    #[error("persistentvolumeclaim {claim:?} bound to non-existent persistentvolume {volume:?}")]
    MissingVolume { claim: String, volume: String },
    #[error("pod has unbound immediate PersistentVolumeClaims")]
    UnboundClaim,
    #[error(
        "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode \
         already in-use by another pod"
    )]
    ClaimInUse,
    #[error("the label {label} is {0:?}, which is not a number of pods", label = GANG_MINIMUM)]
    GangSize(String),
    #[error("pod group {0:?} has neither a PodGroup nor a min-available label")]
    UndefinedGang(String),
    #[error("pod group {name:?} has {known} of the {minimum} pods that it needs")]
    IncompleteGang { name: String, known: usize, minimum: usize },
}

/// A reason why a pod's claims rule out one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum VolumeConflict {
    #[error("node(s) didn't find available persistent volumes to bind")]
    NoVolume,
    #[error("node(s) didn't match PersistentVolume's node affinity")]
    NodeAffinity,
    #[error("node(s) exceed max volume count")]
    AttachLimit,
    #[error("node(s) did not have enough free storage")]
    NoSpace,
}

/// A reason why no pod is preempted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoPreemption {
    #[error("not eligible due to preemptionPolicy=Never.")]
    Policy,
    #[error("not eligible due to a terminating pod on the nominated node.")]
    UnderWay,
    /// It holds the summary of all nodes' reasons.
    #[error("{0}")]
    NoCandidate(String),
}
