//! The pod lifecycle on a node as pure functions: admission, plans and statuses.
//!
//! The node agent observes a pod in the container runtime, asks [`plan()`] for the next steps and
//! reports [`pod_status`]. This crate does no IO, reads no clock and knows no CRI message.
//!
//! ```
//! use isopod_base::times::Timestamp;
//! use isopod_kube_pods::{Observation, Pod, Step, plan};
//!
//! let pod = Pod::decode(&serde_json::json!({"spec": {"containers": [{"name": "web"}]}}));
//! let steps = plan(&pod, &Observation::default(), Timestamp::default());
//! assert_eq!(steps, [Step::RunSandbox { attempt: 0 }]);
//! ```

mod admission;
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

pub use admission::{Admission, sysctl_name};
pub use downward::Downward;
pub use env_file::InvalidEnvFile;
pub use environment::{
    EnvFiles, Environment, EnvironmentError, SourceData, SourceKind, environment_sources,
};
pub use eviction::{InvalidThreshold, Signal, Threshold, can_run_on, eviction_victim};
pub use id_ranges::{IDS_PER_POD, IdPool, InvalidIdPool};
pub use observation::{Container, Health, Observation, ProbeKind, Sandbox, State};
pub use plan::{Step, StopCause, backoff, plan};
pub use pod::{ContainerSpec, Pod, Role, container_hash};
pub use status::{
    Progress, Reason, StatusInput, api_time, is_stored, is_terminal, merge_status, pod_status,
    reported_status, to_time, to_timestamp,
};
pub use support::{DECLARED_FEATURES, Unsupported};
