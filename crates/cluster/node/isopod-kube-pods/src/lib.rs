//! The pod lifecycle on a node as pure functions: admission, plans and statuses.
//!
//! The node agent observes a pod in the container runtime, asks [`plan`] for the next steps and
//! reports [`pod_status`]. This crate does no IO, reads no clock and knows no CRI message.
//!
//! ```
//! use isopod_base::times::Timestamp;
//! use isopod_kube_pods::{Observation, Pod, Step, plan};
//!
//! let pod = Pod::from(serde_json::json!({"spec": {"containers": [{"name": "web"}]}}));
//! let steps = plan(&pod, &Observation::default(), Timestamp::default());
//! assert_eq!(steps, [Step::RunSandbox { attempt: 0 }]);
//! ```

mod admission;
mod conditions;
mod downward;
mod environment;
mod eviction;
mod fields;
pub mod names;
mod observation;
mod plan;
mod pod;
pub mod resources;
mod status;
mod support;

pub use admission::{Admission, sysctl_name};
pub use downward::Downward;
pub use environment::{Environment, SourceData, SourceKind, environment_sources};
pub use eviction::{Signal, Threshold, eviction_victim};
pub use fields::{Fields, api_time};
pub use observation::{Container, Health, Observation, ProbeKind, Sandbox, State};
pub use plan::{Step, StopCause, backoff, plan};
pub use pod::{Pod, Role, container_hash};
pub use status::{Progress, Reason, StatusInput, is_terminal, merge_status, pod_status};
#[doc(hidden)]
pub use support::ContainerSpec;
pub use support::Unsupported;
