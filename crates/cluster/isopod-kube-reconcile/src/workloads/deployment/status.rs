//! A Deployment's counts and its conditions Available, Progressing and ReplicaFailure.

use serde_json::Value;

use super::{Family, replicas};
use crate::action::Verb;
use crate::conditions::{self, condition};
use crate::object::{Fields, Millis, Object, SECOND, timestamp};
use crate::plan::Plan;

const PROGRESSING: &str = "Progressing";
const COMPLETE: &str = "NewReplicaSetAvailable";
const TIMED_OUT: &str = "ProgressDeadlineExceeded";
const PAUSED: &str = "DeploymentPaused";

pub(super) fn is_complete(family: &Family<'_>) -> bool {
    let desired = family.desired();
    family
        .new
        .is_some_and(|new| replicas(new) == desired && new["status"]["replicas"].int() == desired)
        && family.total("status", "replicas") == desired
        && family.total("status", "availableReplicas") == desired
}

pub(super) fn update(plan: &mut Plan<'_>, family: &Family<'_>) {
    let deployment = family.deployment;
    let mut status = deployment["status"].clone();
    let available = family.total("status", "availableReplicas");
    status["observedGeneration"] = deployment.metadata("generation").clone();
    status["replicas"] = family.total("status", "replicas").into();
    status["updatedReplicas"] = family.new.map_or(0, |new| new["status"]["replicas"].int()).into();
    status["readyReplicas"] = family.total("status", "readyReplicas").into();
    status["availableReplicas"] = available.into();
    status["unavailableReplicas"] = (family.total("spec", "replicas") - available).max(0).into();
    let availability = if available >= family.desired() - family.max_unavailable() {
        condition(
            "Available",
            true,
            "MinimumReplicasAvailable",
            "Deployment has minimum availability.",
        )
    } else {
        condition(
            "Available",
            false,
            "MinimumReplicasUnavailable",
            "Deployment does not have minimum availability.",
        )
    };
    set_if_changed(&mut status, availability, plan.now);
    match progress_deadline(deployment) {
        Some(deadline) => track_progress(plan, family, &mut status, deadline),
        None => conditions::remove(&mut status, PROGRESSING),
    }
    match family.all().filter(|set| set.is_condition_true("ReplicaFailure")).last() {
        Some(set) => {
            set_if_changed(&mut status, set.condition_or_null("ReplicaFailure").clone(), plan.now)
        }
        None => conditions::remove(&mut status, "ReplicaFailure"),
    }
    plan.set_status(deployment, status);
}

/// Starts the progress deadline, or records why the ReplicaSet could not be created.
pub(super) fn record_creation(plan: &mut Plan<'_>, deployment: &Value, name: &str, failed: &str) {
    if progress_deadline(deployment).is_none() {
        return;
    }
    let mut status = deployment["status"].clone();
    if let Some((Verb::Create, failure)) = plan.last_failure {
        let message = failed.replace("{}", &failure.message);
        set_if_changed(
            &mut status,
            condition(PROGRESSING, false, "ReplicaSetCreateError", &message),
            plan.now,
        );
        plan.set_status(deployment, status);
    } else {
        let message = format!("Created new replica set {name:?}");
        set(&mut status, condition(PROGRESSING, true, "NewReplicaSetCreated", &message), plan.now);
        plan.set_status(deployment, status).after_success();
    }
}

fn progress_deadline(deployment: &Value) -> Option<Millis> {
    let seconds = deployment["spec"]["progressDeadlineSeconds"].as_i64();
    seconds.filter(|seconds| *seconds < i64::from(i32::MAX)).map(|seconds| seconds * SECOND)
}

fn track_progress(plan: &mut Plan<'_>, family: &Family<'_>, status: &mut Value, deadline: Millis) {
    let (deployment, now) = (family.deployment, plan.now);
    let reason = deployment.condition_or_null(PROGRESSING)["reason"].text();
    let unknown = |reason, message| {
        let mut condition = condition(PROGRESSING, false, reason, message);
        condition["status"] = "Unknown".into();
        condition
    };
    let subject = match family.new {
        Some(new) => format!("ReplicaSet {:?}", new.name()),
        None => format!("Deployment {:?}", deployment.name()),
    };
    let progress =
        |holds, reason, verb| condition(PROGRESSING, holds, reason, &format!("{subject} {verb}."));
    if deployment["spec"]["paused"] == true {
        if reason != TIMED_OUT {
            set_if_changed(status, unknown(PAUSED, "Deployment is paused"), now);
        }
        return;
    }
    if is_complete(family) {
        let complete = progress(true, COMPLETE, "has successfully progressed");
        if deployment.condition_or_null(PROGRESSING)["message"] != complete["message"] {
            set(status, complete, now);
        }
        return;
    }
    // After a rollout has completed, a pod that fails does not start the deadline again.
    if reason == COMPLETE && family.new.is_some() && status["replicas"] == status["updatedReplicas"]
    {
        return;
    }
    if reason == PAUSED {
        set(status, unknown("DeploymentResumed", "Deployment is resumed"), now);
    } else if has_advanced(&deployment["status"], status) || reason == COMPLETE {
        set(status, progress(true, "ReplicaSetUpdated", "is progressing"), now);
    } else if let Some(new) =
        family.new.filter(|_| reason.is_empty() || reason == "ReplicaSetCreateError")
    {
        let message = format!("Found new replica set {:?}", new.name());
        set(status, condition(PROGRESSING, true, "FoundNewReplicaSet", &message), now);
    }
    let current = conditions::find(status, PROGRESSING);
    let updated = current["lastUpdateTime"].time().filter(|_| current["reason"] != TIMED_OUT);
    if updated.is_some_and(|updated| plan.has_passed(updated + deadline + SECOND)) {
        set(status, progress(false, TIMED_OUT, "has timed out progressing"), now);
    }
}

fn has_advanced(before: &Value, after: &Value) -> bool {
    let outdated = |status: &Value| status["replicas"].int() - status["updatedReplicas"].int();
    let grew = |field: &&str| after[*field].int() > before[*field].int();
    outdated(after) < outdated(before)
        || ["updatedReplicas", "readyReplicas", "availableReplicas"].iter().any(grew)
}

fn set(status: &mut Value, mut condition: Value, now: Millis) {
    condition["lastUpdateTime"] = timestamp(now);
    conditions::set(status, condition, now);
}

fn set_if_changed(status: &mut Value, condition: Value, now: Millis) {
    let current = conditions::find(status, condition["type"].text());
    if current["status"] != condition["status"] || current["reason"] != condition["reason"] {
        set(status, condition, now);
    }
}
