//! Moves the stateless services of compose projects off a node that has fallen silent, and fails
//! their scheduled runs there, which would otherwise block the later ones.
//!
//! Kubernetes waits about six minutes, which suits clusters with spare replicas. A project on three
//! machines has none. So a node that runs pods of `isopod up` renews its Lease more often, and
//! declares a short `leaseDurationSeconds`. All other pods keep Kubernetes' timing.

use isopod_kube_planner::NodeRules;
use isopod_kube_types::ConditionType::Ready;
use isopod_kube_types::batch::Job;
use isopod_kube_types::coordination::Lease;
use isopod_kube_types::core::{
    Node, NodeSelectorOperator, PersistentVolume, PersistentVolumeClaim, PodPhase, Taint,
    TaintEffect,
};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::{ClaimUse, Meta, MicroTime};

use super::node_lifecycle::LEASE_NAMESPACE;
use crate::plan::{Live, Plan};
use crate::pods::is_singleton;
use crate::{Cache, Millis, SECOND};

const PROJECT_LABEL: &str = "isopod.io/project";
/// The label of a Job that is one run of a scheduled service.
const RUN_LABEL: &str = "isopod.io/run-of";
/// The annotation of a node that stops its singletons when it cannot renew its Lease.
const STOPS_SINGLETONS: &str = "isopod.io/stops-singletons";
/// The time after a node's last renewal by which it has stopped its singletons. It must cover the
/// timeouts in the agent's `fence.rs`.
const FENCE_TIME: Millis = 45 * SECOND;
const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
/// The time before a Lease expires at which the other nodes' renewals begin to count.
const WATCH_LEAD: Millis = 10 * SECOND;
/// The time for which the API must have worked before a missing renewal means anything. After an
/// outage, an agent needs up to 6 s for the time-out of its last attempt and the pause after it.
const PROOF_TIME: Millis = 7 * SECOND;
/// The longest time between two answers of an API that counts as working.
const ANSWER_GAP_MAX: Millis = 3 * SECOND;

/// The evidence against a node whose Lease is overdue. All times are on this process's clock.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) enum Suspicion {
    #[default]
    None,
    /// No other node has renewed its Lease since these renewals, so the fault may be the API's.
    AwaitingWitness(Vec<(String, MicroTime)>),
    /// Another node has renewed at the time `since`, and the API has answered ever after.
    Witnessed { since: Millis, answered: Millis },
}

/// Reports whether a node has let its Lease expire although it could have renewed it.
///
/// `renewed` is the node's last renewal, which this process saw at the time `seen`. The Lease's
/// own duration applies, so a node that is lost before it has shortened that is noticed later.
pub(super) fn is_silent(
    plan: &mut Plan<'_>,
    node: &Node,
    renewed: Option<MicroTime>,
    seen: Millis,
    suspicion: &mut Suspicion,
) -> bool {
    let cache = plan.cache;
    let lease = cache.object::<Lease>(LEASE_NAMESPACE, node.name());
    let duration_s = lease.and_then(|lease| lease.spec.lease_duration_seconds);
    let (Some(duration_s @ 1..), Some(renewed)) = (duration_s, renewed) else { return false };

    let expiry = seen.saturating_add(duration_s.saturating_mul(SECOND));
    if !plan.has_passed(expiry - WATCH_LEAD) {
        return false;
    }
    // A node that has the taint already needs no new evidence.
    if node.is_silent() {
        return plan.has_passed(expiry);
    }
    if cache.pods_on(node.name()).iter().all(|pod| pod.label(PROJECT_LABEL).is_none()) {
        *suspicion = Suspicion::None;
        return false;
    }

    plan.wake(plan.now + SECOND);
    *suspicion = investigate(plan, node, renewed, suspicion);
    let is_proven =
        matches!(suspicion, Suspicion::Witnessed { since, .. } if plan.now >= *since + PROOF_TIME);
    is_proven && plan.has_passed(expiry)
}

/// Returns the evidence as it is now.
fn investigate(plan: &mut Plan<'_>, node: &Node, renewed: MicroTime, old: &Suspicion) -> Suspicion {
    let cache = plan.cache;
    let renewal = |other: &Node| {
        let lease = cache.object::<Lease>(LEASE_NAMESPACE, other.name())?;
        Some((other.name().to_owned(), lease.spec.renew_time?))
    };
    // The cache lists nodes in the order of their names.
    let renewals = Vec::from_iter(other_open_nodes(cache, node).filter_map(renewal));

    let since = match old {
        Suspicion::AwaitingWitness(before) if has_new_renewal(before, &renewals) => plan.now,
        Suspicion::Witnessed { since, answered } if plan.now <= answered + ANSWER_GAP_MAX => *since,
        _ => return Suspicion::AwaitingWitness(renewals),
    };

    // The read shows that the API works, and that the silence is no gap in the watch.
    match plan.read::<Lease>(LEASE_NAMESPACE, node.name()) {
        Live::Found(lease) if lease.spec.renew_time == Some(renewed) => {
            Suspicion::Witnessed { since, answered: plan.now }
        }
        _ => Suspicion::AwaitingWitness(renewals),
    }
}

fn has_new_renewal(before: &[(String, MicroTime)], now: &[(String, MicroTime)]) -> bool {
    now.iter().any(|(name, time)| {
        let found = before.binary_search_by(|(other, _)| other.cmp(name));
        found.is_ok_and(|index| before[index].1 != *time)
    })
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

/// Adds the taint of a silent node, or removes it.
pub(super) fn set_taint(taints: &mut Vec<Taint>, is_silent: bool) {
    if !is_silent {
        taints.retain(|taint| taint.key != Node::SILENT_TAINT);
    } else if taints.iter().all(|taint| taint.key != Node::SILENT_TAINT) {
        let effect = Some(TaintEffect::NoSchedule);
        taints.push(Taint { key: Node::SILENT_TAINT.to_owned(), effect, ..Taint::default() });
    }
}

/// Deletes a silent node's pods that can move, without a grace period. A terminating pod would stay
/// an endpoint of a Service that publishes unready addresses, and would hold up the next update.
pub(super) fn evict(plan: &mut Plan<'_>, node: &Node, seen: Millis) {
    let cache = plan.cache;
    for pod in cache.pods_on(node.name()).into_iter().filter(|pod| can_move(cache, node, pod)) {
        if is_singleton(pod) && !plan.has_passed(seen + FENCE_TIME) {
            continue;
        }
        // Only a finalizer keeps such a pod, so another deletion would change nothing.
        let is_deleted = pod.metadata.deletion_grace_period_seconds == Some(0);
        if is_deleted {
            // A Job holds a singleton until it has ended, which the silent node cannot report.
            if is_singleton(pod) && is_scheduled_run(cache, pod) {
                let mut status = pod.status.clone();
                status.phase = Some(PodPhase::Failed);
                plan.set_status(pod, &status);
            }
            continue;
        }

        let message = match is_scheduled_run(cache, pod) {
            true => format!("Failing Pod {} on the silent node {}", pod.key(), node.name()),
            false => format!("Moving Pod {} off the silent node {}", pod.key(), node.name()),
        };
        plan.delete_at_once(pod).report("Failover", message);
    }
}

/// Reports whether a pod of a project has a volume on its node's own disk. Its replacement could
/// only wait for the same node, and would start there while this one still writes.
pub(super) fn has_local_volume(cache: &Cache, pod: &Pod) -> bool {
    let is_local = |claim: ClaimUse| {
        let claim = cache.object::<PersistentVolumeClaim>(pod.namespace(), &claim.name);
        let volume =
            claim.and_then(|it| cache.object::<PersistentVolume>("", &it.spec.volume_name));
        volume.is_some_and(|it| it.spec.local.is_some() || it.spec.host_path.is_some())
    };
    pod.label(PROJECT_LABEL).is_some() && pod.claims().any(is_local)
}

/// Reports whether a pod is stateless and another node meets its constraints. The silent node
/// may have lost only its agent, so a pod that has nowhere to go is left there to serve.
pub(super) fn can_move(cache: &Cache, silent: &Node, pod: &Pod) -> bool {
    let rules = NodeRules::of_pod(&pod.spec);
    let might_run_twice = is_singleton(pod) && silent.annotation(STOPS_SINGLETONS).is_none();
    is_stateless(cache, pod)
        && !might_run_twice
        && other_open_nodes(cache, silent).any(|node| rules.accepts(&node.metadata))
}

fn is_stateless(cache: &Cache, pod: &Pod) -> bool {
    // A service that mounts a path of one machine is pinned to that machine's hostname.
    let required =
        pod.spec.affinity.as_ref().and_then(|it| it.node_affinity.as_ref()?.required.as_ref());
    let terms = required.into_iter().flat_map(|selector| &selector.node_selector_terms);
    let is_pinned = terms
        .flat_map(|term| &term.match_expressions)
        .any(|rule| rule.key == HOSTNAME_LABEL && rule.operator == Some(NodeSelectorOperator::In));
    let is_replaced = pod.metadata.owner_references.iter().any(|owner| owner.kind == "ReplicaSet")
        || is_scheduled_run(cache, pod);

    pod.label(PROJECT_LABEL).is_some() && is_replaced && !is_pinned && pod.claims().next().is_none()
}

/// Reports whether a pod is an unfinished run of a scheduled service. The Job of a release does
/// not count: its database migration may still be running, and must not start a second time.
fn is_scheduled_run(cache: &Cache, pod: &Pod) -> bool {
    let owners = pod.metadata.owner_references.iter().filter(|owner| owner.kind == "Job");
    let mut jobs = owners.filter_map(|owner| cache.object::<Job>(pod.namespace(), &owner.name));
    !pod.is_terminal() && jobs.any(|job| job.label(RUN_LABEL).is_some())
}
