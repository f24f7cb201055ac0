//! The status of DeviceTaintRules. No device is ever allocated, so a rule has no pod to evict.

use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Condition, Conditions, message};

use crate::controller::Controller;
use crate::plan::Plan;

pub(crate) const RULE_STATUS: Controller<DeviceTaintRule> =
    Controller::new("device-taint-eviction-controller", reconcile);

const MESSAGE: &str = "isopod does not allocate devices, and evicts no pod for their taints.";

message! {
    pub(crate) struct DeviceTaintRule is "resource.k8s.io/v1" "DeviceTaintRule" {
        metadata: ObjectMeta = always("metadata"),
        spec: RuleSpec = always("spec"),
        status: RuleStatus = always("status"),
    }
    status: RuleStatus
}

message! {
    pub(crate) struct RuleSpec {
        taint: DeviceTaint = always("taint"),
    }
}

message! {
    pub(crate) struct DeviceTaint {
        effect: String = always("effect"),
    }
}

message! {
    pub(crate) struct RuleStatus {
        conditions: Conditions = omit_empty("conditions"),
    }
}

fn reconcile<'a>(plan: &mut Plan<'a>, rule: &'a DeviceTaintRule) {
    let reason = match rule.spec.taint.effect.as_str() {
        "NoExecute" => "NotStarted",
        "None" => "NoEffect",
        _ => "OtherEffect",
    };
    let mut condition = Condition::new("EvictionInProgress".into(), false, reason, MESSAGE);
    condition.observed_generation = rule.metadata.generation;

    let mut status = rule.status.clone();
    status.conditions.set(condition, plan.time());
    plan.set_status(rule, &status);
}
