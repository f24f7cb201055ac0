//! Places Kubernetes pods on nodes, without IO.
//!
//! The [`Planner`] follows the cluster's objects and returns [`Decision`]s. It keeps no whole
//! pod: pods that are alike share one class, and nodes are counters and indexes.
//!
//! ```
//! use isopod_kube_planner::{Action, Observed, Planner};
//! use serde_json::json;
//!
//! let mut planner = Planner::new("default-scheduler");
//! let node = json!({"kind": "Node", "metadata": {"name": "a"}, "status": {"allocatable": {"pods": "110"}}});
//! planner.apply(Observed::decode(&node));
//! let pod = json!({"kind": "Pod", "metadata": {"namespace": "shop", "name": "web"}});
//! planner.apply(Observed::decode(&pod));
//! assert_eq!(planner.poll(0).map(|decision| decision.action), Some(Action::Bind { node: "a".into() }));
//! ```

mod class;
mod cluster;
mod constraints;
mod csi;
mod devices;
mod filter;
pub mod matching;
mod observed;
mod obstacle;
mod planner;
mod pod;
mod preempt;
mod resources;
mod schedule;
mod score;
mod shares;
mod topology;
mod volumes;
mod watched;

pub use constraints::{NodeRules, pinned_node};
use isopod_kube_schema::Key;
pub use observed::Observed;
pub use planner::Planner;
pub use pod::POD_GROUP_LABEL;
pub use resources::RESERVED_ANNOTATION;
pub use resources::effective_requests;
pub use shares::WEIGHT_ANNOTATION;
pub use volumes::{BIND_COMPLETED, BOUND_BY_CONTROLLER, SELECTED_NODE, VolumeWrite};
pub use watched::WatchedPod;

/// Something to do about one pod. If it fails, call [`Planner::fail`].
#[derive(Debug, Clone, PartialEq)]
pub struct Decision {
    /// The pod.
    pub pod: Key,
    /// Its UID.
    pub uid: String,
    /// The thing to do.
    pub action: Action,
}

/// The kinds of [`Decision`].
#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    /// Bind the pod. The planner already counts it on the node.
    Bind {
        /// The node's name.
        node: String,
    },
    /// Make these writes. A `Bind` follows once the pod's claims are bound.
    PrepareVolumes(Vec<VolumeWrite>),
    /// Set the condition `PodScheduled` to false, and delete the victims.
    Unschedulable {
        /// The condition's message.
        message: String,
        /// The node on which room is being made.
        nominated_node: Option<String>,
        /// The pods to preempt, with their UIDs.
        victims: Vec<(Key, String)>,
    },
}
