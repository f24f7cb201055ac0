//! The pod lifecycle on a node as pure functions: admission, plans and statuses.
//!
//! The node agent observes a pod in the container runtime, asks `typed::plan` for the next steps and
//! reports `typed::pod_status`. This crate does no IO, reads no clock and knows no CRI message.
//!
//! The module `typed` works on the structs of `isopod-kube-types`, and changes with them when
//! Kubernetes adds a field. The deprecated items are stable adapters for objects as JSON.
//!
//! ```
//! use isopod_base::times::Timestamp;
//! use isopod_kube_pods::typed::{Observation, Pod, Step, plan};
//!
//! let pod = Pod::decode(&serde_json::json!({"spec": {"containers": [{"name": "web"}]}}));
//! let steps = plan(&pod, &Observation::default(), Timestamp::default());
//! assert_eq!(steps, [Step::RunSandbox { attempt: 0 }]);
//! ```

mod admission;
mod compat;
mod conditions;
mod downward;
mod env_file;
mod environment;
mod eviction;
mod id_ranges;
pub mod names;
mod observation;
mod plan;
mod pod;
mod pod_level;
pub mod resources;
mod restart;
mod status;
mod support;

pub use admission::sysctl_name;
#[allow(deprecated)]
pub use compat::{
    Admission, Container, Downward, Fields, Observation, Pod, StatusInput, container_hash,
    environment_sources, eviction_victim, is_terminal, merge_status, plan, pod_status,
};
pub use environment::{Environment, SourceData, SourceKind};
pub use eviction::{Signal, Threshold};
pub use observation::{Health, ProbeKind, Sandbox, State};
pub use plan::{Step, StopCause, backoff};
pub use pod::Role;
pub use status::{Progress, Reason, api_time};
pub use support::Unsupported;

/// The items that the node agent uses.
pub mod typed {
    pub use crate::admission::Admission;
    pub use crate::downward::Downward;
    pub use crate::env_file::InvalidEnvFile;
    pub use crate::environment::{EnvFiles, EnvironmentError, environment_sources};
    pub use crate::eviction::{InvalidThreshold, can_run_on, eviction_victim};
    pub use crate::id_ranges::{IDS_PER_POD, IdPool, InvalidIdPool};
    pub use crate::observation::{Container, Observation};
    pub use crate::plan::plan;
    pub use crate::pod::{ContainerSpec, Pod, container_hash};
    pub use crate::status::{
        StatusInput, is_stored, is_terminal, merge_status, pod_status, reported_status, to_time,
        to_timestamp,
    };
    pub use crate::support::DECLARED_FEATURES;
    pub use crate::{
        Environment, Health, ProbeKind, Progress, Reason, Role, Sandbox, Signal, SourceData,
        SourceKind, State, Step, StopCause, Threshold, Unsupported, api_time, backoff, sysctl_name,
    };
}
