//! Removes pods that a taint evicts, whose node is gone, or that ended long ago.

use isopod_kube_planner::tolerates;
use serde_json::{Value, json};

use crate::controller::{Change, Controller, keys};
use crate::object::{Fields, Object, SECOND};
use crate::plan::Plan;
use crate::{Cache, Key, pods};

pub(crate) const TAINT_EVICTION: Controller =
    Controller::new("taint-eviction-controller", "Pod", evict)
        .only(|cache, pod| evicting_taints(cache, pod).next().is_some() && !pod.is_terminating())
        .triggered_by(pods_of_node);

pub(crate) const STRANDED: Controller = Controller::new(COLLECTOR, "Pod", collect_stranded)
    .only(is_stranded)
    .triggered_by(pods_of_node);

pub(crate) const TERMINATED: Controller =
    Controller::new(COLLECTOR, "Namespace", collect_terminated)
        .only(|_, namespace| namespace.name() == ANCHOR)
        .triggered_by(|_, change| {
            Vec::from_iter(
                (change.kind() == "Pod" && pods::is_terminal(change.new))
                    .then(|| Key::new("Namespace", "", ANCHOR)),
            )
        });

const COLLECTOR: &str = "pod-garbage-collector-controller";
/// The namespace that stands for the whole cluster, since each task needs an object.
const ANCHOR: &str = "kube-system";
const TERMINATED_MAX: usize = 12_500;
/// The time that a deleted node has to register again.
const QUARANTINE: i64 = 40 * SECOND;

fn pods_of_node(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    let is_relevant = change.kind() == "Node"
        && (change.affects("/spec/taints") || change.affects("/metadata/uid"));
    if is_relevant { keys(cache.pods_on(&change.key.name)) } else { Vec::new() }
}

fn evicting_taints<'a>(cache: &'a Cache, pod: &Value) -> impl Iterator<Item = &'a Value> + use<'a> {
    let node = cache.get("Node", "", pods::node_name(pod)).into_iter();
    node.flat_map(|node| node["spec"]["taints"].items())
        .filter(|taint| taint["effect"] == "NoExecute")
}

/// Returns the time since which this reconciler has had work on the pod.
fn first_seen(plan: &mut Plan<'_>, pod: &Value) -> i64 {
    if plan.memo["uid"] != pod.uid() {
        plan.memo = json!({"uid": pod.uid(), "since": plan.now});
    }
    plan.memo["since"].int()
}

fn evict<'a>(plan: &mut Plan<'a>, pod: &'a Value) {
    let tolerated_s =
        |taint| match pod["spec"]["tolerations"].items().iter().find(|own| tolerates(own, taint)) {
            Some(toleration) => toleration["tolerationSeconds"].as_i64(),
            None => Some(0),
        };
    let Some(seconds) = evicting_taints(plan.cache, pod).filter_map(tolerated_s).min() else {
        return plan.memo = Value::Null;
    };
    let deadline = first_seen(plan, pod).saturating_add(seconds.saturating_mul(SECOND));
    if plan.has_passed(deadline) {
        let status = pods::disrupted_status(
            plan,
            pod,
            "DeletionByTaintManager",
            "Taint manager: deleting due to NoExecute taint",
        );
        plan.set_status(pod, status);
        plan.delete(pod)
            .report("TaintManagerEviction", format!("Marking for deletion Pod {}", pod.key()));
    }
}

/// Whether no kubelet will ever finish the pod.
fn is_stranded(cache: &Cache, pod: &Value) -> bool {
    let is_out_of_service = |node: &Value| {
        !node.is_condition_true("Ready")
            && node["spec"]["taints"]
                .items()
                .iter()
                .any(|own| own["key"] == "node.kubernetes.io/out-of-service")
    };
    let is_done = pods::is_terminal(pod) && *pod.metadata("deletionGracePeriodSeconds") == 0;
    !is_done
        && match pod["spec"]["nodeName"].as_str() {
            Some(name) => cache
                .get("Node", "", name)
                .is_none_or(|node| pod.is_terminating() && is_out_of_service(node)),
            None => pod.is_terminating(),
        }
}

fn collect_stranded<'a>(plan: &mut Plan<'a>, pod: &'a Value) {
    let (mut status, node) = (pod["status"].clone(), Key::new("Node", "", pods::node_name(pod)));
    if !node.name.is_empty() && plan.cache.find(&node).is_none() {
        let deadline = first_seen(plan, pod) + QUARANTINE;
        if !plan.has_passed(deadline) || !plan.read(&node).is_some_and(Value::is_null) {
            return;
        }
        status =
            pods::disrupted_status(plan, pod, "DeletionByPodGC", "PodGC: node no longer exists");
    }
    if !pods::is_terminal(pod) {
        status["phase"] = "Failed".into();
        plan.set_status(pod, status);
    }
    plan.delete_with(pod, json!({"gracePeriodSeconds": 0}));
}

fn collect_terminated<'a>(plan: &mut Plan<'a>, _: &'a Value) {
    if !plan.has_passed(plan.memo.int()) {
        return;
    }
    plan.memo = (plan.now + 20 * SECOND).into();
    if plan.cache.ended_pods().len() <= TERMINATED_MAX {
        return;
    }
    let mut ended =
        Vec::from_iter(plan.cache.ended_pods().iter().filter_map(|key| plan.cache.find(key)));
    ended.sort_by_cached_key(|pod| (pod["status"]["reason"] != "Evicted", pod.created()));
    for pod in &ended[..ended.len().saturating_sub(TERMINATED_MAX)] {
        plan.delete_with(pod, json!({"gracePeriodSeconds": 0}));
    }
}
