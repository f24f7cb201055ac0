//! The part of a task's pod that the planners read, and the patches that they write.

use isopod_kube_types::core::{Affinity, NodeSelectorOperator, PodPhase, PodSchedulingGate};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Meta, message};

use crate::labels::GATE;

message! {
    /// A pod without its containers.
    pub(crate) struct TaskPod {
        metadata: ObjectMeta = always("metadata"),
        spec: Scheduling = always("spec"),
        status: Progress = always("status"),
    }
}

message! {
    pub(crate) struct Scheduling {
        node_name: String = omit_empty("nodeName"),
        affinity: Option<Box<Affinity>> = omit_empty("affinity"),
        scheduling_gates: Vec<PodSchedulingGate> = omit_empty("schedulingGates"),
    }
}

message! {
    pub(crate) struct Progress {
        phase: Option<PodPhase> = omit_empty("phase"),
    }
}

message! {
    /// A strategic merge patch.
    pub(crate) struct PodPatch {
        metadata: ObjectMeta = always("metadata"),
        spec: Option<Scheduling> = omit_empty("spec"),
    }
}

impl Meta for TaskPod {
    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl TaskPod {
    pub(crate) fn is_gated(&self) -> bool {
        self.spec.scheduling_gates.iter().any(|gate| gate.name == GATE)
    }

    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.status.phase, Some(PodPhase::Succeeded | PodPhase::Failed))
    }

    /// Returns the node that the pod of a DaemonSet or a global job is meant for.
    pub(crate) fn target_node(&self) -> Option<&str> {
        let selector = self.spec.affinity.as_ref()?.node_affinity.as_ref()?.required.as_ref()?;
        let by_name = selector.node_selector_terms.first()?.match_fields.first()?;
        let is_chosen = by_name.operator != Some(NodeSelectorOperator::NotIn);
        by_name.values.first().filter(|_| is_chosen).map(String::as_str)
    }
}

impl PodPatch {
    /// Removes the swarm's scheduling gate, and leaves any other. Only until then can the pod's
    /// affinity be narrowed.
    pub(crate) fn open_gate(&mut self, affinity: Option<Box<Affinity>>) {
        let mut gate = PodSchedulingGate { name: GATE.to_owned(), ..Default::default() };
        gate.other.insert("$patch", "delete".into());
        self.spec =
            Some(Scheduling { scheduling_gates: vec![gate], affinity, ..Default::default() });
    }

    pub(crate) fn opens_gate(&self) -> bool {
        self.spec.as_ref().is_some_and(|spec| !spec.scheduling_gates.is_empty())
    }

    pub(crate) fn remove_finalizer(&mut self, name: &str) {
        self.metadata.other.insert("$deleteFromPrimitiveList/finalizers", vec![name].into());
    }
}
