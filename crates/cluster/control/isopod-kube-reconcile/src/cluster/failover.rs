//! Moves the stateless services of compose projects off a node that has fallen silent.
//!
//! Kubernetes waits about six minutes, which suits clusters with spare replicas. A project on three
//! machines has none. So a node that runs pods of `isopod up` renews its Lease more often, and
//! promises that by a short duration. All other pods keep Kubernetes' timing.

use isopod_kube_planner::NodeRules;
use isopod_kube_types::ConditionType::Ready;
use isopod_kube_types::coordination::Lease;
use isopod_kube_types::core::{Node, NodeSelectorOperator, Taint, TaintEffect};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::{Meta, MicroTime};

use super::node_lifecycle::LEASE_NAMESPACE;
use crate::plan::{Live, Plan};
use crate::{Cache, Millis, SECOND};

/// Keeps the replacements off the node, which still counts as ready.
const SILENT: &str = "isopod.io/silent";
const PROJECT_LABEL: &str = "isopod.io/project";
const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
/// The kubelet's Lease lasts 40 s, and makes no such promise.
const SHORT_LEASE_MAX_S: i64 = 20;
/// More than the interval at which a short Lease is renewed.
const WITNESS_LEAD_S: i64 = 4;

/// Reports whether a node has let its short Lease expire while another node has renewed its own.
/// If none has, the fault is likely here, and there is nowhere to go.
///
/// `renewed` is the node's last renewal, which this process saw at the time `seen`.
pub(super) fn is_silent(
    plan: &mut Plan<'_>,
    node: &Node,
    renewed: Option<MicroTime>,
    seen: Millis,
) -> bool {
    let cache = plan.cache;
    let lease = cache.object::<Lease>(LEASE_NAMESPACE, node.name());
    let duration_s = lease.and_then(|lease| lease.spec.lease_duration_seconds);
    let (Some(duration_s @ 1..=SHORT_LEASE_MAX_S), Some(renewed)) = (duration_s, renewed) else {
        return false;
    };
    if !plan.has_passed(seen + duration_s * SECOND) {
        return false;
    }
    if node.spec.taints.iter().any(|taint| taint.key == SILENT) {
        return true;
    }

    if !has_witness(cache, node, renewed) {
        plan.wake(plan.now + SECOND);
        return false;
    }
    // A gap in the watch is no proof that the node is silent.
    let live = plan.read::<Lease>(LEASE_NAMESPACE, node.name());
    matches!(live, Live::Found(lease) if lease.spec.renew_time == Some(renewed))
}

/// Returns the nodes that are open to the pods of a silent one.
fn other_open_nodes<'a>(cache: &'a Cache, silent: &'a Node) -> impl Iterator<Item = &'a Node> {
    cache.every::<Node>().filter(|node| {
        node.name() != silent.name()
            && node.status.conditions.is_true(Ready)
            && !node.spec.unschedulable
            && node.spec.taints.iter().all(|it| it.effect == Some(TaintEffect::PreferNoSchedule))
    })
}

fn has_witness(cache: &Cache, silent: &Node, renewed: MicroTime) -> bool {
    let renewal =
        |node: &Node| cache.object::<Lease>(LEASE_NAMESPACE, node.name())?.spec.renew_time;
    let mut renewals = other_open_nodes(cache, silent).filter_map(renewal);
    renewals.any(|it| it.time().seconds() > renewed.time().seconds().saturating_add(WITNESS_LEAD_S))
}

/// Adds the taint of a silent node, or removes it.
pub(super) fn set_taint(taints: &mut Vec<Taint>, is_silent: bool) {
    if !is_silent {
        taints.retain(|taint| taint.key != SILENT);
    } else if taints.iter().all(|taint| taint.key != SILENT) {
        let effect = Some(TaintEffect::NoSchedule);
        taints.push(Taint { key: SILENT.to_owned(), effect, ..Taint::default() });
    }
}

/// Deletes a silent node's pods that can move. A pod that was only terminating would stay behind a
/// Service that publishes unready addresses, and hold up the next update.
pub(super) fn evict(plan: &mut Plan<'_>, node: &Node) {
    let cache = plan.cache;
    for pod in cache.pods_on(node.name()).into_iter().filter(|pod| can_move(cache, node, pod)) {
        let message = format!("Moving Pod {} off the silent node {}", pod.key(), node.name());
        plan.delete_at_once(pod).report("Failover", message);
    }
}

/// Reports whether a pod of a project has a claim. Its replacement could only wait for the same
/// node, and would start there while this one still writes.
pub(super) fn is_stateful(pod: &Pod) -> bool {
    pod.label(PROJECT_LABEL).is_some()
        && pod.spec.volumes.iter().any(|volume| volume.persistent_volume_claim.is_some())
}

/// Reports whether a pod is stateless and another node meets its constraints. Only the agent may
/// be down, so a pod that has nowhere to go is left to serve.
pub(super) fn can_move(cache: &Cache, silent: &Node, pod: &Pod) -> bool {
    let rules = NodeRules::of_pod(&pod.spec);
    is_stateless(pod) && other_open_nodes(cache, silent).any(|node| rules.accepts(&node.metadata))
}

fn is_stateless(pod: &Pod) -> bool {
    // A service that mounts a path of one machine is tied to it by its name.
    let required =
        pod.spec.affinity.as_ref().and_then(|it| it.node_affinity.as_ref()?.required.as_ref());
    let terms = required.into_iter().flat_map(|selector| &selector.node_selector_terms);
    let is_pinned = terms
        .flat_map(|term| &term.match_expressions)
        .any(|rule| rule.key == HOSTNAME_LABEL && rule.operator == Some(NodeSelectorOperator::In));
    let is_replaced = pod.metadata.owner_references.iter().any(|owner| owner.kind == "ReplicaSet");

    pod.label(PROJECT_LABEL).is_some() && is_replaced && !is_pinned && !is_stateful(pod)
}
