//! The states of pods, pods from templates, and adoption.

use std::cmp::Reverse;
use std::collections::HashMap;

use serde_json::{Value, json};

use crate::Key;
use crate::conditions::{self, condition};
use crate::object::{Fields, Object, SECOND, push, retain, selector};
use crate::plan::Plan;

pub(crate) fn phase(pod: &Value) -> &str {
    pod["status"]["phase"].text()
}

pub(crate) fn node_name(pod: &Value) -> &str {
    pod["spec"]["nodeName"].text()
}

pub(crate) fn is_terminal(pod: &Value) -> bool {
    matches!(phase(pod), "Succeeded" | "Failed")
}

pub(crate) fn is_active(pod: &Value) -> bool {
    !is_terminal(pod) && !pod.is_terminating()
}

pub(crate) fn is_ready(pod: &Value) -> bool {
    pod.is_condition_true("Ready")
}

/// Whether a pod has been ready for its owner's `minReadySeconds`. If that is only a matter of
/// time, the reconciler runs again then.
pub(crate) fn is_available(plan: &mut Plan<'_>, pod: &Value, owner: &Value) -> bool {
    let minimum = owner["spec"]["minReadySeconds"].int() * SECOND;
    let since = || pod.condition_or_null("Ready")["lastTransitionTime"].time();
    is_ready(pod) && (minimum == 0 || since().is_some_and(|since| plan.has_passed(since + minimum)))
}

pub(crate) fn count(pods: &[&Value], mut test: impl FnMut(&Value) -> bool) -> i64 {
    pods.iter().filter(|pod| test(pod)).count() as i64
}

/// Returns a pod of `owner` with a generated name.
pub(crate) fn from_template(owner: &Value, template: &Value) -> Value {
    let metadata = json!({"generateName": format!("{}-", owner.name()), "namespace": owner.namespace(),
        "labels": template.metadata("labels"), "annotations": template.metadata("annotations"),
        "finalizers": template.metadata("finalizers"), "ownerReferences": [owner.as_controller()]});
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template["spec"]})
}

pub(crate) fn create(plan: &mut Plan<'_>, pod: Value) {
    plan.create(pod)
        .report("SuccessfulCreate", "Created pod: {}")
        .or_warn("FailedCreate", "Error creating: {}");
}

pub(crate) fn delete(plan: &mut Plan<'_>, pod: &Value) {
    let message = format!("Deleted pod: {}", pod.name());
    plan.delete(pod)
        .report("SuccessfulDelete", message)
        .or_warn("FailedDelete", "Error deleting: {}");
}

/// Returns the pod's status with the condition that says why it is being removed.
pub(crate) fn disrupted_status(plan: &Plan<'_>, pod: &Value, reason: &str, message: &str) -> Value {
    let mut status = pod["status"].clone();
    conditions::set(&mut status, condition("DisruptionTarget", true, reason, message), plan.now);
    status
}

/// Returns the objects of a kind that `owner` controls. If some must first be adopted or released,
/// it plans that and returns `None`.
pub(crate) fn claim<'a>(plan: &mut Plan<'a>, owner: &Value, kind: &str) -> Option<Vec<&'a Value>> {
    claim_if(plan, owner, kind, |_| true)
}

/// Like [`claim`], for an owner that asks more of its objects than their labels.
pub(crate) fn claim_if<'a>(
    plan: &mut Plan<'a>,
    owner: &Value,
    kind: &str,
    is_member: impl Fn(&Value) -> bool,
) -> Option<Vec<&'a Value>> {
    let selector = selector(owner)?;
    let matches =
        |object: &&Value| selector.matches_json(object.metadata("labels")) && is_member(object);
    let (owned, strays): (Vec<_>, Vec<_>) =
        plan.cache.controlled(owner, kind).into_iter().partition(matches);
    if owner.is_terminating() {
        return Some(owned);
    }
    let mut orphans = plan.cache.orphans(kind, owner.namespace());
    orphans.retain(|object| matches(object) && !object.is_terminating());
    if orphans.is_empty() && strays.is_empty() {
        return Some(owned);
    }
    if !orphans.is_empty() {
        // A deletion that the cache has not seen may have orphaned them on purpose.
        let live = plan.read(&Key::of(owner))?;
        if live.uid() != owner.uid() || live.is_terminating() {
            return None;
        }
    }
    let disown = |new: &mut Value| {
        retain(&mut new["metadata"]["ownerReferences"], |own| own["uid"] != owner.uid())
    };
    for stray in strays {
        plan.update(stray, disown);
    }
    for orphan in orphans {
        plan.update(orphan, |new| {
            disown(new);
            push(&mut new["metadata"]["ownerReferences"], owner.as_controller());
        });
    }
    None
}

/// Sorts pods so that those whose loss costs least come first.
pub(crate) fn sort_for_deletion(pods: &mut [&Value]) {
    let mut per_node: HashMap<String, usize> = HashMap::new();
    for pod in pods.iter() {
        *per_node.entry(node_name(pod).into()).or_default() += 1;
    }
    pods.sort_by_cached_key(|pod| {
        let progress = ["Unknown", "Running"].iter().position(|own| *own == phase(pod));
        let cost = pod.annotation("controller.kubernetes.io/pod-deletion-cost");
        let cost: i64 = cost.and_then(|cost| cost.parse().ok()).unwrap_or_default();
        let ready_since =
            pod.condition_or_null("Ready")["lastTransitionTime"].time().filter(|_| is_ready(pod));
        let statuses = pod["status"]["containerStatuses"].items().iter();
        let restarts = statuses.map(|status| status["restartCount"].int()).max();
        let crowding = per_node[node_name(pod)];
        let later = Reverse((crowding, ready_since, restarts, pod.created()));
        (!node_name(pod).is_empty(), progress, is_ready(pod), cost, later)
    });
}
