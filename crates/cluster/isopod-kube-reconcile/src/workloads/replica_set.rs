//! ReplicaSets and ReplicationControllers.

use serde_json::Value;

use crate::action::Verb;
use crate::conditions::{self, condition};
use crate::controller::{Change, Controller};
use crate::object::{Fields, Object};
use crate::plan::Plan;
use crate::{Cache, Key, pods};

pub(crate) const REPLICA_SET: Controller =
    Controller::new("replicaset-controller", "ReplicaSet", reconcile)
        .triggered_by(|cache, change| triggers(cache, change, "ReplicaSet"));

pub(crate) const REPLICATION: Controller =
    Controller::new("replication-controller", "ReplicationController", reconcile)
        .triggered_by(|cache, change| triggers(cache, change, "ReplicationController"));

/// The most pods that one run creates or deletes.
pub(crate) const BURST: i64 = 500;

fn triggers(cache: &Cache, change: &Change<'_>, kind: &str) -> Vec<Key> {
    if change.kind() == "Pod" { change.controllers(cache, kind) } else { Vec::new() }
}

fn reconcile<'a>(plan: &mut Plan<'a>, set: &'a Value) {
    let Some(mut active) = pods::claim(plan, set, "Pod") else { return };
    active.retain(|pod| pods::is_active(pod));
    let template = &set["spec"]["template"];
    let missing =
        if set.is_terminating() { 0 } else { set["spec"]["replicas"].int() - active.len() as i64 };
    for _ in 0..missing.min(BURST) {
        pods::create(plan, pods::from_template(set, template));
    }
    if missing < 0 {
        pods::sort_for_deletion(&mut active);
        for pod in &active[..(-missing).min(BURST) as usize] {
            pods::delete(plan, pod);
        }
    }

    let is_fully_labeled = |pod: &Value| {
        template.metadata("labels").members().all(|(key, value)| pod.label(key) == value.as_str())
    };
    let mut status = set["status"].clone();
    status["observedGeneration"] = set.metadata("generation").clone();
    status["replicas"] = active.len().into();
    status["fullyLabeledReplicas"] = pods::count(&active, is_fully_labeled).into();
    status["readyReplicas"] = pods::count(&active, pods::is_ready).into();
    status["availableReplicas"] =
        pods::count(&active, |pod| pods::is_available(plan, pod, set)).into();
    match plan.last_failure {
        _ if missing == 0 => conditions::remove(&mut status, "ReplicaFailure"),
        Some((verb @ (Verb::Create | Verb::Delete), failure))
            if !set.is_condition_true("ReplicaFailure") =>
        {
            let reason = if *verb == Verb::Create { "FailedCreate" } else { "FailedDelete" };
            conditions::set(
                &mut status,
                condition("ReplicaFailure", true, reason, &failure.message),
                plan.now,
            );
        }
        _ => {}
    }
    plan.set_status(set, status);
}
