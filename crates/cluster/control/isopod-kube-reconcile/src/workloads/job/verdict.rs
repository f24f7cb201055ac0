//! Decides whether a Job has succeeded or failed. If both hold at once, it has failed.

use isopod_kube_types::Condition;
use isopod_kube_types::ConditionType::{FailureTarget, SuccessCriteriaMet};
use isopod_kube_types::batch::{Job, JobStatus, SuccessPolicyRule};
use isopod_kube_types::core::RestartPolicy;
use isopod_kube_types::lean::Pod;

use super::failures::container_statuses;
use super::tally::Tally;
use super::{index_bound, is_suspended};
use crate::SECOND;
use crate::plan::Plan;

const DEFAULT_BACKOFF_LIMIT: i64 = 6;

// The reasons for which a Job fails.
const BACKOFF_LIMIT: &str = "BackoffLimitExceeded";
const DEADLINE: &str = "DeadlineExceeded";
const FAILED_INDEXES: &str = "FailedIndexes";
const FAILURE_POLICY: &str = "PodFailurePolicy";
const MAX_FAILED_INDEXES: &str = "MaxFailedIndexesExceeded";

/// Returns the condition `FailureTarget` or `SuccessCriteriaMet` once the outcome is certain.
pub(super) fn decide(
    plan: &mut Plan<'_>,
    tally: &Tally<'_>,
    status: &JobStatus,
    active: &[&Pod],
) -> Option<Condition> {
    // A recorded verdict stands, whatever the pods do while they are stopped.
    let recorded = |r#type| tally.job.status.conditions.get(r#type).filter(|own| own.is_true());
    if let Some(verdict) = recorded(SuccessCriteriaMet).or(recorded(FailureTarget)) {
        return Some(verdict.clone());
    }
    failure(plan, tally, status, active).or_else(|| success(tally, active))
}

/// Returns the reason of a failed Job's Event.
pub(super) fn event_reason(verdict: &Condition) -> &'static str {
    let known = [DEADLINE, FAILED_INDEXES, FAILURE_POLICY, MAX_FAILED_INDEXES];
    known.into_iter().find(|own| verdict.reason == *own).unwrap_or(BACKOFF_LIMIT)
}

fn failure(
    plan: &mut Plan<'_>,
    tally: &Tally<'_>,
    status: &JobStatus,
    active: &[&Pod],
) -> Option<Condition> {
    let spec = &tally.job.spec;
    let failed_indexes = tally.failed_indexes.count();
    let (reason, message) = if let Some(message) = &tally.fatal {
        (FAILURE_POLICY, message.as_str())
    } else if exceeds_backoff_limit(tally, active) {
        (BACKOFF_LIMIT, "Job has reached the specified backoff limit")
    } else if is_past_deadline(plan, tally.job, status) {
        (DEADLINE, "Job was active longer than specified deadline")
    } else if spec.max_failed_indexes.is_some_and(|most| failed_indexes > most) {
        (MAX_FAILED_INDEXES, "Job has exceeded the specified maximal number of failed indexes")
    } else if failed_indexes > 0 && failed_indexes + tally.succeeded >= index_bound(tally.job) {
        (FAILED_INDEXES, "Job has failed indexes")
    } else {
        return None;
    };
    Some(Condition::new(FailureTarget, true, reason, message))
}

/// With the restart policy `OnFailure` a pod never fails, so its restarts count instead.
fn exceeds_backoff_limit(tally: &Tally<'_>, active: &[&Pod]) -> bool {
    let spec = &tally.job.spec;
    let limit = spec.backoff_limit.unwrap_or(DEFAULT_BACKOFF_LIMIT);
    let statuses = active.iter().flat_map(|pod| container_statuses(pod));
    let restarts: i64 = statuses.map(|own| own.restart_count).sum();
    let restarts_in_place = spec.template.spec.restart_policy == Some(RestartPolicy::OnFailure);
    // A limit of 0 is exceeded by the first restart, and not before it.
    tally.failed > limit || (restarts_in_place && restarts >= limit.max(1))
}

fn is_past_deadline(plan: &mut Plan<'_>, job: &Job, status: &JobStatus) -> bool {
    match (status.start_time, job.spec.active_deadline_seconds) {
        (Some(start), Some(seconds)) if !is_suspended(job) => {
            plan.has_date_passed(start.millis().saturating_add(seconds.saturating_mul(SECOND)))
        }
        _ => false,
    }
}

fn success(tally: &Tally<'_>, active: &[&Pod]) -> Option<Condition> {
    let spec = &tally.job.spec;
    let mut rules = spec.success_policy.iter().flat_map(|policy| &policy.rules);
    if let Some(number) = rules.position(|rule| meets(tally, rule)) {
        let message = format!("Matched rules at index {number}");
        return Some(Condition::new(SuccessCriteriaMet, true, "SuccessPolicy", &message));
    }

    // A work queue, which has no `completions`, is done once one pod has succeeded and all ended.
    let is_done = active.is_empty() && tally.succeeded >= spec.completions.unwrap_or(1);
    let message = "Reached expected number of succeeded pods";
    is_done.then(|| Condition::new(SuccessCriteriaMet, true, "CompletionsReached", message))
}

/// A rule asks for a number of successes among the listed indexes, and by default for all of them.
fn meets(tally: &Tally<'_>, rule: &SuccessPolicyRule) -> bool {
    let completed = &tally.completed_indexes;
    let listed = rule.succeeded_indexes.as_ref().map(|own| own.below(index_bound(tally.job)));
    let reached = listed.as_ref().map_or(completed.count(), |own| own.count_shared(completed));
    let needed = rule.succeeded_count.or(listed.map(|own| own.count())).unwrap_or_default();
    reached > 0 && reached >= needed
}
