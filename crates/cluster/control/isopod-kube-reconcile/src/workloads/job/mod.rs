//! Jobs. A finalizer keeps each pod until the Job's status has counted it, so that no result is
//! lost or counted twice.
//!
//! A Job ends in two steps. `SuccessCriteriaMet` or `FailureTarget` fixes the outcome, and the
//! remaining pods are stopped. `Complete` or `Failed` follows once they have all been counted.

mod cleanup;
mod failures;
mod tally;
mod verdict;

use std::collections::BTreeSet;

use isopod_kube_types::ConditionType::{Complete, Failed, FailureTarget, Suspended};
use isopod_kube_types::batch::{CompletionMode, Job, JobStatus};
use isopod_kube_types::core::{self, EnvVar, EnvVarSource, ObjectFieldSelector};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::{Condition, Meta, Time};

pub(crate) use self::cleanup::{RELEASE, TTL};
use self::tally::Tally;
use crate::Millis;
use crate::controller::Controller;
use crate::plan::Plan;
use crate::pods::{self, BURST};
use crate::selector::claim;

pub(crate) const JOB: Controller<Job> =
    Controller::new(NAME, reconcile)
        .only(|_, job| !is_foreign(job) && finished_at(job).is_none())
        .triggered_by(|cache, change| {
            if change.is::<Pod>() { change.controllers::<Job>(cache) } else { Vec::new() }
        });

const NAME: &str = "job-controller";
const FINALIZER: &str = "batch.kubernetes.io/job-tracking";
const INDEX: &str = "batch.kubernetes.io/job-completion-index";
const FAILURE_COUNT: &str = "batch.kubernetes.io/job-index-failure-count";
/// The length to which the API server cuts a `generateName`.
const NAME_PREFIX_MAX: usize = 58;

/// The Event that a change of the status causes.
enum Transition {
    Suspended,
    Resumed,
    Completed,
    Failed(Condition),
}

/// The pods to create, each with its index if the Job has indexes, and the pods to stop.
struct Changes<'a> {
    missing: Vec<Option<i64>>,
    surplus: Vec<&'a Pod>,
}

/// Returns the time at which a Job completed or failed.
pub(super) fn finished_at(job: &Job) -> Option<Millis> {
    let mut conditions = job.status.conditions.iter();
    let end = conditions.find(|own| matches!(own.r#type, Complete | Failed) && own.is_true())?;
    Some(end.last_transition_time.map_or(0, Time::millis))
}

/// Whether another controller manages the Job.
fn is_foreign(job: &Job) -> bool {
    job.spec.managed_by.as_ref().is_some_and(|name| name != "kubernetes.io/job-controller")
}

fn is_indexed(job: &Job) -> bool {
    job.spec.completion_mode == Some(CompletionMode::Indexed)
}

fn is_suspended(job: &Job) -> bool {
    job.spec.suspend == Some(true)
}

/// Returns the number above the highest index.
fn index_bound(job: &Job) -> i64 {
    job.spec.completions.unwrap_or_default()
}

fn index_of(job: &Job, pod: &Pod) -> Option<i64> {
    pod.annotation(INDEX)?.parse().ok().filter(|index| (0..index_bound(job)).contains(index))
}

fn is_stopping(pod: &Pod) -> bool {
    pod.is_terminating() && !pod.is_terminal()
}

fn reconcile<'a>(plan: &mut Plan<'a>, job: &'a Job) {
    let Some(owned) = claim::<Pod>(plan, job) else {
        return;
    };
    if job.is_terminating() {
        return;
    }

    let active: Vec<&Pod> = owned.iter().copied().filter(|pod| pod.is_active()).collect();
    let mut status = JobStatus {
        active: active.len() as i64,
        ready: Some(pods::count(&active, Pod::is_ready)),
        terminating: Some(pods::count(&owned, is_stopping)),
        ..job.status.clone()
    };

    let tally = Tally::new(job, &owned, &mut status);
    let mut transition = track_suspension(job, &mut status, plan.time());
    let verdict = verdict::decide(plan, &tally, &status, &active);
    if let Some(verdict) = &verdict {
        // A Job that ends needs a start time, even if it is suspended.
        status.start_time = status.start_time.or(job.status.start_time).or(Some(plan.time()));
        set_condition(&mut status, verdict.clone(), plan.time());
        if owned.iter().all(|pod| pod.is_terminal() && !pod.has_finalizer(FINALIZER)) {
            transition = Some(finish(&mut status, verdict, plan.time()));
        }
    }

    // The status goes first: a finalizer may go only once its pod is recorded.
    write_status(plan, job, &status, transition);
    for &pod in &tally.releasable {
        plan.remove_finalizer(pod, FINALIZER);
    }
    if verdict.is_some() {
        for pod in active {
            pods::delete(plan, pod);
        }
        return;
    }

    let changes = changes(plan, &tally, &owned, &active);
    apply(plan, &tally, changes);
}

fn write_status(
    plan: &mut Plan<'_>,
    job: &Job,
    status: &JobStatus,
    transition: Option<Transition>,
) {
    let write = plan.set_status(job, status);
    match transition {
        Some(Transition::Suspended) => write.report("Suspended", "Job suspended"),
        Some(Transition::Resumed) => write.report("Resumed", "Job resumed"),
        Some(Transition::Completed) => write.report("Completed", "Job completed"),
        Some(Transition::Failed(cause)) => {
            write.report_warning(verdict::event_reason(&cause), &cause.message)
        }
        None => write,
    };
}

fn apply(plan: &mut Plan<'_>, tally: &Tally<'_>, Changes { missing, surplus }: Changes<'_>) {
    // Without its finalizer, a pod that the Job itself stops is not counted as a failure.
    for &pod in &surplus {
        plan.remove_finalizer(pod, FINALIZER);
    }
    for pod in surplus {
        pods::delete(plan, pod);
    }
    for index in missing {
        pods::create(plan, &new_pod(tally, index));
    }
}

/// The probe time, like the transition time, changes only with the condition's status.
fn set_condition(status: &mut JobStatus, mut condition: Condition, now: Time) {
    condition.last_probe_time = match status.conditions.get(condition.r#type.clone()) {
        Some(before) if before.status == condition.status => before.last_probe_time,
        _ => Some(now),
    };
    status.conditions.set(condition, now);
}

/// Adds the final condition, which has the verdict's reason and message.
fn finish(status: &mut JobStatus, verdict: &Condition, now: Time) -> Transition {
    if verdict.r#type == FailureTarget {
        set_condition(status, Condition { r#type: Failed, ..verdict.clone() }, now);
        return Transition::Failed(verdict.clone());
    }
    set_condition(status, Condition { r#type: Complete, ..verdict.clone() }, now);
    status.completion_time = Some(now);
    Transition::Completed
}

/// Keeps the condition `Suspended`, and the start time, which suspending clears and resuming sets.
fn track_suspension(job: &Job, status: &mut JobStatus, now: Time) -> Option<Transition> {
    let was_suspended = job.status.conditions.is_true(Suspended);
    if !is_suspended(job) && (was_suspended || status.start_time.is_none()) {
        status.start_time = Some(now);
    } else if is_suspended(job) && !was_suspended {
        status.start_time = None;
    }

    let (transition, reason, message) = match (was_suspended, is_suspended(job)) {
        (false, true) => (Transition::Suspended, "JobSuspended", "Job suspended"),
        (true, false) => (Transition::Resumed, "JobResumed", "Job resumed"),
        _ => return None,
    };
    set_condition(status, Condition::new(Suspended, is_suspended(job), reason, message), now);
    Some(transition)
}

/// Returns the number of pods that should be active.
fn wanted_pods(tally: &Tally<'_>, active: &[&Pod]) -> usize {
    let job = tally.job;
    if is_suspended(job) {
        return 0;
    }
    let remaining = match job.spec.completions {
        Some(completions) => completions - tally.succeeded,
        // Once a pod of a work queue has succeeded, the others only finish.
        None if tally.succeeded > 0 => active.len() as i64,
        None => i64::MAX,
    };
    remaining.min(job.spec.parallelism.unwrap_or_default()).max(0) as usize
}

fn changes<'a>(
    plan: &mut Plan<'_>,
    tally: &Tally<'_>,
    owned: &[&'a Pod],
    active: &[&'a Pod],
) -> Changes<'a> {
    let job = tally.job;
    let wanted = wanted_pods(tally, active);

    // The most valuable pods stay, and at most one for each open index.
    let mut ranked = active.to_vec();
    pods::sort_for_deletion(&mut ranked);
    let mut taken = BTreeSet::new();
    let mut kept = Vec::new();
    let mut surplus = Vec::new();
    for pod in ranked.into_iter().rev() {
        if !is_indexed(job) {
            kept.push(pod);
        } else if let Some(index) = index_of(job, pod)
            && !tally.is_settled(index)
            && !taken.contains(&index)
        {
            taken.insert(index);
            kept.push(pod);
        } else {
            surplus.push(pod);
        }
    }
    surplus.extend(kept.split_off(wanted.min(kept.len())));

    // A pod that is replaced only once it has ended keeps its place, and its index, until then.
    let leaving = owned.iter().filter(|pod| failures::waits_for_failure(job) && is_stopping(pod));
    taken.extend(leaving.clone().filter_map(|pod| index_of(job, pod)));
    let room = wanted.saturating_sub(active.len() + leaving.count()).min(BURST);
    Changes { missing: missing_pods(plan, tally, owned, &taken, room), surplus }
}

/// Returns up to `room` pods whose back-off has passed, for indexes that are not `taken`.
fn missing_pods(
    plan: &mut Plan<'_>,
    tally: &Tally<'_>,
    owned: &[&Pod],
    taken: &BTreeSet<i64>,
    room: usize,
) -> Vec<Option<i64>> {
    let job = tally.job;
    if room == 0 {
        return Vec::new();
    }

    // With `backoffLimitPerIndex`, each index has its own back-off, and the Job has none.
    let is_per_index = job.spec.backoff_limit_per_index.is_some();
    if !is_per_index && !plan.has_date_passed(failures::retry_time(owned)) {
        return Vec::new();
    }
    if !is_indexed(job) {
        return vec![None; room];
    }

    let open =
        (0..index_bound(job)).filter(|index| !taken.contains(index) && !tally.is_settled(*index));
    let due = open.filter(|index| {
        tally.retries.get(index).is_none_or(|retry| plan.has_date_passed(retry.time))
    });
    due.take(room).map(Some).collect()
}

fn new_pod(tally: &Tally<'_>, index: Option<i64>) -> core::Pod {
    let job = tally.job;
    let mut pod = pods::from_template(job, &job.spec.template);
    pod.metadata.finalizers.push(FINALIZER.to_owned());
    let Some(index) = index else { return pod };

    // The Job's name is shortened here, so that the server does not cut off the index.
    let suffix = format!("-{index}-");
    let metadata = &mut pod.metadata;
    metadata.generate_name = format!("{:.*}{suffix}", NAME_PREFIX_MAX - suffix.len(), job.name());
    metadata.annotations.insert(INDEX, index.to_string());
    metadata.labels.insert(INDEX, index.to_string());
    metadata.annotations.remove(FAILURE_COUNT);
    if job.spec.backoff_limit_per_index.is_some() {
        let failures = tally.retries.get(&index).map_or(0, |retry| retry.failures);
        metadata.annotations.insert(FAILURE_COUNT, failures.to_string());
    }

    pod.spec.hostname = format!("{}-{index}", job.name());
    let variable = index_variable();
    for container in pod.spec.init_containers.iter_mut().chain(&mut pod.spec.containers) {
        if !container.env.iter().any(|own| own.name == variable.name) {
            container.env.push(variable.clone());
        }
    }
    pod
}

fn index_variable() -> EnvVar {
    let field_path = format!("metadata.labels['{INDEX}']");
    let field = ObjectFieldSelector { field_path, ..ObjectFieldSelector::default() };
    let source = EnvVarSource { field_ref: Some(Box::new(field)), ..EnvVarSource::default() };
    EnvVar {
        name: "JOB_COMPLETION_INDEX".to_owned(),
        value_from: Some(Box::new(source)),
        ..EnvVar::default()
    }
}
