//! A Deployment's counts and its conditions Available, Progressing and ReplicaFailure.
//!
//! The `lastUpdateTime` of Progressing is the rollout's clock: each sign of progress resets it, and
//! the rollout has timed out once it is older than `progressDeadlineSeconds`.

use isopod_kube_types::ConditionType::{Available, Progressing, ReplicaFailure};
use isopod_kube_types::apps::{Deployment, DeploymentStatus, ReplicaSet};
use isopod_kube_types::{Condition, ConditionStatus, Meta, Time};

use super::{Family, size};
use crate::action::Verb;
use crate::plan::Plan;
use crate::{Millis, SECOND};

const COMPLETE: &str = "NewReplicaSetAvailable";
const CREATE_ERROR: &str = "ReplicaSetCreateError";
const PAUSED: &str = "DeploymentPaused";
const TIMED_OUT: &str = "ProgressDeadlineExceeded";

pub(super) fn is_complete(family: &Family<'_>) -> bool {
    let desired = family.desired;
    family.new.is_some_and(|new| size(new) == desired && new.status.replicas == desired)
        && family.total(|set| set.status.replicas) == desired
        && family.total(|set| set.status.available_replicas) == desired
}

pub(super) fn update(plan: &mut Plan<'_>, family: &Family<'_>) {
    let deployment = family.deployment;
    let available = family.total(|set| set.status.available_replicas);
    let mut status = DeploymentStatus {
        observed_generation: deployment.metadata.generation,
        replicas: family.total(|set| set.status.replicas),
        updated_replicas: family.new.map_or(0, |new| new.status.replicas),
        ready_replicas: family.total(|set| set.status.ready_replicas),
        available_replicas: available,
        unavailable_replicas: (family.total(size) - available).max(0),
        terminating_replicas: family.all().map(terminating).sum(),
        ..deployment.status.clone()
    };

    let is_available = available >= family.least_available();
    let (reason, message) = match is_available {
        true => ("MinimumReplicasAvailable", "Deployment has minimum availability."),
        false => ("MinimumReplicasUnavailable", "Deployment does not have minimum availability."),
    };
    set_if_changed(
        &mut status,
        Condition::new(Available, is_available, reason, message),
        plan.time(),
    );

    match progress_deadline(deployment) {
        Some(deadline) => track_progress(plan, family, &mut status, deadline),
        None => status.conditions.remove(Progressing),
    }

    let failures = family.all().filter_map(|set| set.status.conditions.get(ReplicaFailure));
    match failures.filter(|failure| failure.is_true()).last() {
        Some(failure) => set_if_changed(&mut status, failure.clone(), plan.time()),
        None => status.conditions.remove(ReplicaFailure),
    }
    plan.set_status(deployment, &status);
}

/// Returns the number of a set's terminating pods, which is 0 for a set that has no status yet.
/// Returns `None` if the status was written by a release that does not count these pods.
fn terminating(set: &ReplicaSet) -> Option<i64> {
    let is_new = set.status.observed_generation == 0;
    set.status.terminating_replicas.or(is_new.then_some(0))
}

/// Starts the progress deadline, or records why the ReplicaSet could not be created. The error
/// replaces `{}` in `failure_template`.
pub(super) fn record_creation(
    plan: &mut Plan<'_>,
    deployment: &Deployment,
    name: &str,
    failure_template: &str,
) {
    if progress_deadline(deployment).is_none() {
        return;
    }

    let mut status = deployment.status.clone();
    if let Some((Verb::Create, failure)) = plan.last_failure {
        let message = failure_template.replace("{}", &failure.message);
        let condition = Condition::new(Progressing, false, CREATE_ERROR, &message);
        set_if_changed(&mut status, condition, plan.time());
        plan.set_status(deployment, &status);
    } else {
        let message = format!("Created new replica set {name:?}");
        let condition = Condition::new(Progressing, true, "NewReplicaSetCreated", &message);
        set(&mut status, condition, plan.time());
        plan.set_status(deployment, &status).after_success();
    }
}

/// The largest 32-bit number stands for no deadline.
fn progress_deadline(deployment: &Deployment) -> Option<Millis> {
    let seconds = deployment.spec.progress_deadline_seconds?;
    (seconds < i64::from(i32::MAX)).then(|| seconds * SECOND)
}

/// Updates the condition Progressing.
fn track_progress(
    plan: &mut Plan<'_>,
    family: &Family<'_>,
    status: &mut DeploymentStatus,
    deadline: Millis,
) {
    let deployment = family.deployment;
    let now = plan.time();
    let before = deployment.status.conditions.get(Progressing);
    let last_reason = before.map_or("", |condition| &condition.reason);
    let subject = match family.new {
        Some(new) => format!("ReplicaSet {:?}", new.name()),
        None => format!("Deployment {:?}", deployment.name()),
    };
    let progress = |holds: bool, reason, predicate| {
        Condition::new(Progressing, holds, reason, &format!("{subject} {predicate}."))
    };
    let unknown =
        |reason, message| Condition::new(Progressing, ConditionStatus::Unknown, reason, message);

    if deployment.spec.paused {
        if last_reason != TIMED_OUT {
            set_if_changed(status, unknown(PAUSED, "Deployment is paused"), now);
        }
        return;
    }
    if is_complete(family) {
        let complete = progress(true, COMPLETE, "has successfully progressed");
        // The message names the ReplicaSet, so it differs after each rollout.
        if before.is_none_or(|before| before.message != complete.message) {
            set(status, complete, now);
        }
        return;
    }
    // After a rollout has completed, a pod that fails does not start the deadline again.
    let has_only_updated_pods = family.new.is_some() && status.replicas == status.updated_replicas;
    if last_reason == COMPLETE && has_only_updated_pods {
        return;
    }

    if last_reason == PAUSED {
        set(status, unknown("DeploymentResumed", "Deployment is resumed"), now);
    } else if has_advanced(&deployment.status, status) || last_reason == COMPLETE {
        set(status, progress(true, "ReplicaSetUpdated", "is progressing"), now);
    } else if let Some(new) = family.new
        && (last_reason.is_empty() || last_reason == CREATE_ERROR)
    {
        let message = format!("Found new replica set {:?}", new.name());
        set(status, Condition::new(Progressing, true, "FoundNewReplicaSet", &message), now);
    }

    if has_just_timed_out(plan, status, deadline) {
        set(status, progress(false, TIMED_OUT, "has timed out progressing"), now);
    }
}

/// Reports whether the progress deadline has passed, and the status does not say so yet.
fn has_just_timed_out(plan: &mut Plan<'_>, status: &DeploymentStatus, deadline: Millis) -> bool {
    let current = status.conditions.get(Progressing).filter(|own| own.reason != TIMED_OUT);
    let Some(updated) = current.and_then(|own| own.last_update_time) else { return false };
    // The stored time was rounded down to a second.
    plan.has_date_passed(updated.millis() + deadline + SECOND)
}

fn has_advanced(before: &DeploymentStatus, after: &DeploymentStatus) -> bool {
    let outdated = |status: &DeploymentStatus| status.replicas - status.updated_replicas;
    outdated(after) < outdated(before)
        || after.updated_replicas > before.updated_replicas
        || after.ready_replicas > before.ready_replicas
        || after.available_replicas > before.available_replicas
}

fn set(status: &mut DeploymentStatus, condition: Condition, now: Time) {
    status.conditions.set(Condition { last_update_time: Some(now), ..condition }, now);
}

fn set_if_changed(status: &mut DeploymentStatus, condition: Condition, now: Time) {
    let current = status.conditions.get(condition.r#type.clone());
    if current.is_none_or(|own| own.status != condition.status || own.reason != condition.reason) {
        set(status, condition, now);
    }
}
