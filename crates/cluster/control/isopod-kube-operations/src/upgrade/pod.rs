//! The fields of a pod that the health checks read. No other field can make a check fail to decode.

use isopod_kube_types::core::{PodPhase, RestartPolicy};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{ConditionType, Conditions, message};

message! {
    pub(super) struct Pod is "v1" "Pod" {
        metadata: ObjectMeta = always("metadata"),
        spec: PodSpec = always("spec"),
        status: PodStatus = always("status"),
    }
}

message! {
    pub(super) struct PodSpec {
        node_name: String = omit_empty("nodeName"),
        restart_policy: Option<RestartPolicy> = omit_empty("restartPolicy"),
        host_network: bool = omit_empty("hostNetwork"),
    }
}

message! {
    pub(super) struct PodStatus {
        phase: Option<PodPhase> = omit_empty("phase"),
        conditions: Conditions = omit_empty("conditions"),
    }
}

impl Pod {
    pub(super) fn is_ready(&self) -> bool {
        self.status.conditions.is_true(ConditionType::Ready)
    }

    pub(super) fn is_terminal(&self) -> bool {
        matches!(self.status.phase, Some(PodPhase::Succeeded | PodPhase::Failed))
    }

    /// Returns whether the pod is meant to end, and may do so by failing.
    pub(super) fn is_job(&self) -> bool {
        self.spec.restart_policy != Some(RestartPolicy::Always)
    }
}
