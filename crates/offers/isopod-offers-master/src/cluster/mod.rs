//! The cluster's pods, services and namespaces, as far as the master follows them.

mod holds;
mod namespaces;
mod task_pods;
mod usage;

pub(crate) use holds::Holds;
use isopod_kube_types::core::PodPhase;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{ConditionType, Conditions, Json, Map, PartialObject, core, lean};
pub(crate) use namespaces::Namespaces;
use serde_json::Value;
pub(crate) use task_pods::{TaskPods, delete_options};
pub(crate) use usage::Usage;

/// The progress of a pod, in the whole type or in the lean view.
pub(crate) trait PodProgress: isopod_kube_types::Meta {
    fn phase(&self) -> Option<&PodPhase>;

    fn is_bound(&self) -> bool;

    /// Returns whether the pod runs nothing, and never will again.
    fn has_ended(&self) -> bool {
        matches!(self.phase(), Some(PodPhase::Succeeded | PodPhase::Failed))
            || (!self.is_bound() && self.is_terminating())
    }
}

impl PodProgress for core::Pod {
    fn phase(&self) -> Option<&PodPhase> {
        self.status.phase.as_ref()
    }

    fn is_bound(&self) -> bool {
        !self.spec.node_name.is_empty()
    }
}

impl PodProgress for lean::Pod {
    fn phase(&self) -> Option<&PodPhase> {
        self.status.phase.as_ref()
    }

    fn is_bound(&self) -> bool {
        self.node_name().is_some()
    }
}

/// Returns the pod scheduler's message if it has found no node for a pod.
pub(crate) fn unschedulable(conditions: &Conditions) -> Option<&str> {
    let condition = conditions.get(ConditionType::PodScheduled)?;
    (condition.reason == "Unschedulable").then_some(&condition.message)
}

/// Returns the merge patch that sets one annotation.
pub(crate) fn annotation_patch(key: &str, value: &str) -> Value {
    let metadata = ObjectMeta { annotations: Map::from([(key, value)]), ..ObjectMeta::default() };
    PartialObject { metadata, ..PartialObject::default() }.to_json()
}
