//! Places Kubernetes pods on nodes, without IO.
//!
//! The [`Planner`] follows the cluster's objects and returns [`Decision`]s. It keeps no pod as
//! JSON: pods that are alike share one parsed class, and nodes are counters and indexes.
//!
//! ```
//! use isopod_kube_planner::{Action, Planner};
//! use serde_json::json;
//!
//! let mut planner = Planner::new("default-scheduler");
//! planner.observe(json!({"kind": "Node", "metadata": {"name": "a"}, "status": {"allocatable": {"pods": "110"}}}));
//! planner.observe(json!({"kind": "Pod", "metadata": {"namespace": "shop", "name": "web"}}));
//! assert_eq!(planner.poll(0).map(|decision| decision.action), Some(Action::Bind { node: "a".into() }));
//! ```

mod class;
mod cluster;
mod constraints;
mod filter;
mod planner;
mod pod;
mod preempt;
mod resources;
mod schedule;
mod score;
mod shares;
mod topology;
mod trim;
mod volumes;

pub use constraints::{matches_node_affinity, pinned_node, tolerates, untolerated};
use isopod_kube_schema::Key;
pub use planner::Planner;
pub use pod::POD_GROUP_LABEL;
pub use resources::{RESERVED_ANNOTATION, pod_requests};
pub use shares::WEIGHT_ANNOTATION;
pub use trim::trim;
pub use volumes::{
    BIND_COMPLETED, BOUND_BY_CONTROLLER, SELECTED_NODE, VolumeWrite, capacity, claim_names,
    is_available_for, is_reserved_for, mismatch, storage_class,
};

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
