//! The nodes that can take a pod.

use isopod_kube_planner::NodeRules;
use isopod_kube_types::ConditionType;
use isopod_kube_types::core::{Node, TaintEffect};
use isopod_kube_types::lean::Pod;

/// Reports whether a node is ready and has not fallen silent.
pub fn is_up(node: &Node) -> bool {
    node.status.conditions.is_true(ConditionType::Ready) && !node.is_silent()
}

/// Reports whether a node is up and not cordoned.
pub fn is_open(node: &Node) -> bool {
    is_up(node) && !node.spec.unschedulable
}

/// Reports whether a node is open, and meets a pod's constraints.
pub fn admits(node: &Node, pod: &Pod) -> bool {
    let rules = NodeRules::of_pod(&pod.spec);
    let effects = [TaintEffect::NoSchedule, TaintEffect::NoExecute];
    is_open(node)
        && rules.accepts(&node.metadata)
        && rules.untolerated(&node.spec.taints, &effects).next().is_none()
}
