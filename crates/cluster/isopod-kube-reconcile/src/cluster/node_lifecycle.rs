//! Notices nodes that stop reporting, and turns node conditions into taints.

use serde_json::{Value, json};

use crate::conditions;
use crate::controller::{Change, Controller};
use crate::object::{Fields, Object, push, retain, timestamp};
use crate::plan::Plan;
use crate::{Cache, Key, pods};

pub(crate) const NODE_LIFECYCLE: Controller =
    Controller::new("node-controller", "Node", reconcile).triggered_by(triggers);

const LEASE_NAMESPACE: &str = "kube-node-lease";
const NOT_READY: &str = "node.kubernetes.io/not-ready";
const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
/// Kubernetes' default of `--unhealthy-zone-threshold`.
const OUTAGE_PERCENT: usize = 55;
const OUTAGE_CHECK_MS: i64 = 10_000;

/// The taint that each true condition causes.
const PRESSURES: [(&str, &str); 4] = [
    ("MemoryPressure", "node.kubernetes.io/memory-pressure"),
    ("DiskPressure", "node.kubernetes.io/disk-pressure"),
    ("PIDPressure", "node.kubernetes.io/pid-pressure"),
    ("NetworkUnavailable", "node.kubernetes.io/network-unavailable"),
];

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    match change.kind() {
        "Lease" if change.namespace() == LEASE_NAMESPACE => {
            vec![Key::new("Node", "", &change.key.name)]
        }
        // Whether any node is ready decides whether the others' pods are evicted.
        "Node"
            if change.old.is_condition_true("Ready") != change.new.is_condition_true("Ready") =>
        {
            let mut ready = cache.all("Node").filter(|node| node.is_condition_true("Ready"));
            let waiting = cache.all("Node").filter(|node| !node.is_condition_true("Ready"));
            if ready.nth(1).is_none() { waiting.map(Key::of).collect() } else { Vec::new() }
        }
        _ => Vec::new(),
    }
}

fn reconcile<'a>(plan: &mut Plan<'a>, node: &'a Value) {
    // Silence is measured on this process's clock, since the node's may differ.
    let lease = plan.cache.get("Lease", LEASE_NAMESPACE, node.name());
    let ready = node.condition_or_null("Ready");
    let heartbeat =
        json!([node.uid(), lease.map(|own| &own["spec"]["renewTime"]), ready["lastHeartbeatTime"]]);
    if plan.memo["heartbeat"] != heartbeat {
        plan.memo = json!({"heartbeat": heartbeat, "seen": plan.now});
    }
    let deadline = plan.memo["seen"].int() + plan.settings.node_grace_period_ms;
    if ready["status"] != "Unknown" && plan.has_passed(deadline) {
        // A gap in the watch is no proof that the node is silent.
        let Some(live) = plan.read(&Key::new("Lease", LEASE_NAMESPACE, node.name())) else {
            return;
        };
        if live["spec"]["renewTime"] == heartbeat[1] {
            return mark_unknown(plan, node);
        }
        plan.wake(plan.now + plan.settings.node_grace_period_ms);
    }
    let has_ready_peer = plan.cache.all("Node").any(|other| other.is_condition_true("Ready"));
    let is_spared = !node.is_condition_true("Ready") && !is_evicting(node) && is_outage(plan.cache);
    if is_spared {
        plan.wake(plan.now + OUTAGE_CHECK_MS);
    }
    let now = plan.now;
    plan.update(node, |new| set_taints(new, node, has_ready_peer && !is_spared, now));
    if ready["status"] == "Unknown" {
        for pod in plan.cache.pods_on(node.name()).into_iter().filter(|pod| pods::is_ready(pod)) {
            let mut status = pod["status"].clone();
            conditions::set(&mut status, conditions::condition("Ready", false, "", ""), now);
            plan.set_status(pod, status);
        }
    }
}

fn is_evicting(node: &Value) -> bool {
    let is_own = |taint: &Value| [NOT_READY, UNREACHABLE].contains(&taint["key"].text());
    node["spec"]["taints"]
        .items()
        .iter()
        .any(|taint| is_own(taint) && taint["effect"] == "NoExecute")
}

/// Returns whether so many nodes are down that the network is the likelier cause. Their pods are
/// probably still serving then, and the other nodes could not take them all.
fn is_outage(cache: &Cache) -> bool {
    let (mut all, mut down) = (0, 0);
    for node in cache.all("Node") {
        all += 1;
        down += usize::from(!node.is_condition_true("Ready"));
    }
    down > 2 && down * 100 >= all * OUTAGE_PERCENT
}

fn mark_unknown(plan: &mut Plan<'_>, node: &Value) {
    let mut status = node["status"].clone();
    for kind in ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"] {
        let (reason, message, heartbeat) = match node.condition_or_null(kind) {
            Value::Null => (
                "NodeStatusNeverUpdated",
                "Kubelet never posted node status.",
                node.metadata("creationTimestamp"),
            ),
            known => (
                "NodeStatusUnknown",
                "Kubelet stopped posting node status.",
                &known["lastHeartbeatTime"],
            ),
        };
        let unknown = json!({"type": kind, "status": "Unknown", "reason": reason, "message": message, "lastHeartbeatTime": heartbeat});
        conditions::set(&mut status, unknown, plan.now);
    }
    plan.set_status(node, status)
        .report("NodeNotReady", format!("Node {} status is now: NodeNotReady", node.name()));
}

fn set_taints(new: &mut Value, node: &Value, may_evict: bool, now: i64) {
    let ready = node.condition_or_null("Ready")["status"].text();
    let (is_not_ready, is_unreachable) = (ready == "False", ready == "Unknown");
    let mut taints = vec![
        (UNREACHABLE, "NoSchedule", is_unreachable),
        // When no node is ready, the fault is likely here, and evicted pods have nowhere to go.
        (NOT_READY, "NoExecute", is_not_ready && may_evict),
        (UNREACHABLE, "NoExecute", is_unreachable && may_evict),
        ("node.kubernetes.io/unschedulable", "NoSchedule", node["spec"]["unschedulable"] == true),
    ];
    // A node that has not reported yet keeps the taint that admission gave it.
    taints.extend((!ready.is_empty()).then_some((NOT_READY, "NoSchedule", is_not_ready)));
    taints.extend(
        PRESSURES.map(|(condition, key)| (key, "NoSchedule", node.is_condition_true(condition))),
    );
    let list = &mut new["spec"]["taints"];
    for (key, effect, is_wanted) in taints {
        let is_same = |taint: &Value| taint["key"] == key && taint["effect"] == effect;
        if !is_wanted {
            retain(list, |taint| !is_same(taint));
        } else if !list.items().iter().any(is_same) {
            push(list, json!({"key": key, "effect": effect, "timeAdded": timestamp(now)}));
        }
    }
}
