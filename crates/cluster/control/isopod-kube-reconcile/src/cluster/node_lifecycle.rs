//! Notices nodes that stop reporting, and turns node conditions into taints.

use isopod_kube_types::ConditionType::{
    DiskPressure, MemoryPressure, NetworkUnavailable, PidPressure, Ready,
};
use isopod_kube_types::coordination::Lease;
use isopod_kube_types::core::TaintEffect::{NoExecute, NoSchedule};
use isopod_kube_types::core::{Node, Taint};
use isopod_kube_types::{Condition, ConditionStatus, ConditionType, Meta, MicroTime, Time};

use super::failover::{self, Suspicion};
use crate::change::{Change, keys};
use crate::controller::Controller;
use crate::object::Typed;
use crate::plan::{Live, Plan};
use crate::{Cache, Key, Millis, SECOND};

pub(crate) const NODE_LIFECYCLE: Controller<Node, Option<Heartbeat>> =
    Controller::stateful("node-controller", reconcile).triggered_by(triggers);

pub(super) const LEASE_NAMESPACE: &str = "kube-node-lease";
pub(super) const NOT_READY: &str = "node.kubernetes.io/not-ready";
pub(super) const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// Kubernetes' default of `--unhealthy-zone-threshold`.
const OUTAGE_PERCENT: usize = 55;
const OUTAGE_CHECK: Millis = 10 * SECOND;

/// The taint that each true condition causes.
const PRESSURES: [(ConditionType, &str); 4] = [
    (MemoryPressure, "node.kubernetes.io/memory-pressure"),
    (DiskPressure, "node.kubernetes.io/disk-pressure"),
    (PidPressure, "node.kubernetes.io/pid-pressure"),
    (NetworkUnavailable, "node.kubernetes.io/network-unavailable"),
];

/// A node's last sign of life.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Heartbeat {
    lease_renewed: Option<MicroTime>,
    status_posted: Option<Time>,
    /// The time on this process's clock at which either changed. The node's own clock may differ.
    seen: Millis,
    /// Whether it was there when this process began, and so may be of any age.
    is_inherited: bool,
    suspicion: Suspicion,
}

fn is_ready(node: &Node) -> bool {
    node.status.conditions.is_true(Ready)
}

/// Returns whether an administrator has declared that the node is shut down for good.
pub(crate) fn is_out_of_service(node: &Node) -> bool {
    !is_ready(node) && node.spec.taints.iter().any(|taint| taint.key == OUT_OF_SERVICE)
}

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if change.is::<Lease>() && change.namespace() == LEASE_NAMESPACE {
        return vec![Node::key_of("", change.name())];
    }

    // Pods are evicted only while some node is ready. So the unready nodes are reconciled again when
    // the first node may have become ready, or the last one may have ceased to be.
    let changes_ready_nodes = change.affects(is_ready) && change.versions_of().any(is_ready);
    let count_ready = || cache.every::<Node>().filter(|node| is_ready(node)).take(2).count();
    if changes_ready_nodes && count_ready() <= 1 {
        keys(cache.every::<Node>().filter(|node| !is_ready(node)))
    } else {
        Vec::new()
    }
}

fn reconcile<'a>(plan: &mut Plan<'a>, node: &'a Node, heartbeat: &mut Option<Heartbeat>) {
    let cache = plan.cache;
    let readiness = node.status.conditions.get(Ready).map(|own| &own.status);
    let is_unknown = readiness == Some(&ConditionStatus::Unknown);
    let heartbeat = note_heartbeat(plan, node, heartbeat);
    if !is_unknown && plan.has_passed(heartbeat.seen + plan.settings.node_grace_period_ms) {
        // A gap in the watch is no proof that the node is silent.
        let renewed = match plan.read::<Lease>(LEASE_NAMESPACE, node.name()) {
            Live::Found(lease) => lease.spec.renew_time,
            Live::Missing => None,
            Live::Unknown => return,
        };
        if renewed == heartbeat.lease_renewed {
            return mark_unknown(plan, node);
        }
        plan.wake(plan.now + plan.settings.node_grace_period_ms);
    }

    // During an outage of many nodes, no new eviction begins.
    let is_spared = !is_ready(node) && !is_evicting(node) && is_outage(cache);
    if is_spared {
        plan.wake(plan.now + OUTAGE_CHECK);
    }
    // When no node is ready, the fault is likely here, and evicted pods have nowhere to go.
    let may_evict = !is_spared && cache.every().any(is_ready);

    let Heartbeat { lease_renewed, seen, is_inherited, suspicion, .. } = heartbeat;
    let is_silent = !is_spared && failover::is_silent(plan, node, *lease_renewed, *seen, suspicion);
    let mut taints = taints(node, readiness, may_evict, plan.time());
    // A restart of the controllers is no sign of life.
    let was_silent = *is_inherited && node.is_silent();
    failover::set_taint(&mut taints, is_silent || was_silent);
    if taints != node.spec.taints {
        plan.update(node, |new| new.spec.taints = taints);
    }
    if is_silent {
        failover::evict(plan, node, *seen);
    }

    if is_unknown {
        mark_pods_unready(plan, node, is_silent);
    }
}

/// Marks the pods that stay on an unreachable node as not ready. The node cannot do so itself, and
/// Services must stop sending them traffic.
fn mark_pods_unready(plan: &mut Plan<'_>, node: &Node, is_silent: bool) {
    let cache = plan.cache;
    for pod in cache.pods_on(node.name()).into_iter().filter(|pod| pod.is_ready()) {
        if is_silent && failover::can_move(cache, node, pod) {
            continue;
        }
        let mut status = pod.status.clone();
        status.conditions.set(Condition::new(Ready, false, "", ""), plan.time());
        plan.set_status(pod, &status);
    }
}

/// Updates `last` if the node has given a new sign of life, and returns it.
fn note_heartbeat<'a>(
    plan: &Plan<'_>,
    node: &Node,
    last: &'a mut Option<Heartbeat>,
) -> &'a mut Heartbeat {
    let lease = plan.cache.object::<Lease>(LEASE_NAMESPACE, node.name());
    let lease_renewed = lease.and_then(|lease| lease.spec.renew_time);
    let status_posted = node.status.conditions.get(Ready).and_then(|own| own.last_heartbeat_time);
    let is_inherited = last.is_none();
    last.take_if(|last| last.lease_renewed != lease_renewed || last.status_posted != status_posted);
    last.get_or_insert(Heartbeat {
        lease_renewed,
        status_posted,
        seen: plan.now,
        is_inherited,
        suspicion: Suspicion::None,
    })
}

/// Returns whether the node has one of this controller's `NoExecute` taints.
fn is_evicting(node: &Node) -> bool {
    let mut own =
        node.spec.taints.iter().filter(|own| own.key == NOT_READY || own.key == UNREACHABLE);
    own.any(|taint| taint.effect == Some(NoExecute))
}

/// Returns whether so many nodes are down that the network is the likelier cause. Their pods are
/// probably still serving then, and the other nodes could not take them all.
fn is_outage(cache: &Cache) -> bool {
    let all = cache.every::<Node>().count();
    let down = cache.every::<Node>().filter(|node| !is_ready(node)).count();
    down > 2 && down * 100 >= all * OUTAGE_PERCENT
}

fn mark_unknown(plan: &mut Plan<'_>, node: &Node) {
    let mut status = node.status.clone();
    for r#type in [Ready, MemoryPressure, DiskPressure, PidPressure] {
        let known = node.status.conditions.get(r#type.clone());
        let (reason, message) = match known {
            Some(_) => ("NodeStatusUnknown", "Kubelet stopped posting node status."),
            None => ("NodeStatusNeverUpdated", "Kubelet never posted node status."),
        };
        let mut unknown = Condition::new(r#type, ConditionStatus::Unknown, reason, message);
        unknown.last_heartbeat_time =
            known.map_or(Some(node.created()), |own| own.last_heartbeat_time);
        status.conditions.set(unknown, plan.time());
    }

    let message = format!("Node {} status is now: NodeNotReady", node.name());
    plan.set_status(node, &status).report("NodeNotReady", message);
}

/// Returns the node's taints, with those that follow from its state added or removed.
fn taints(
    node: &Node,
    readiness: Option<&ConditionStatus>,
    may_evict: bool,
    now: Time,
) -> Vec<Taint> {
    let is_not_ready = readiness == Some(&ConditionStatus::False);
    let is_unreachable = readiness == Some(&ConditionStatus::Unknown);
    let mut rules = vec![
        (UNREACHABLE, NoSchedule, is_unreachable),
        (NOT_READY, NoExecute, is_not_ready && may_evict),
        (UNREACHABLE, NoExecute, is_unreachable && may_evict),
        (UNSCHEDULABLE, NoSchedule, node.spec.unschedulable),
    ];
    // A node that has not reported yet keeps the taint that admission gave it.
    if readiness.is_some() {
        rules.push((NOT_READY, NoSchedule, is_not_ready));
    }
    rules.extend(
        PRESSURES.map(|(r#type, key)| (key, NoSchedule, node.status.conditions.is_true(r#type))),
    );

    let mut taints = node.spec.taints.clone();
    for (key, effect, is_wanted) in rules {
        let effect = Some(effect);
        let is_same = |taint: &Taint| taint.key == key && taint.effect == effect;
        if !is_wanted {
            taints.retain(|taint| !is_same(taint));
        } else if !taints.iter().any(is_same) {
            taints.push(Taint {
                key: key.to_owned(),
                effect,
                time_added: Some(now),
                ..Taint::default()
            });
        }
    }
    taints
}
