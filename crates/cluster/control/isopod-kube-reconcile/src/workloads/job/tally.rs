//! Counts a Job's finished pods exactly once.
//!
//! The Job's status and a pod's finalizer cannot change in one write, so counting takes three steps,
//! each of which can be repeated after a crash:
//!
//! 1. The pod's UID is added to `uncountedTerminatedPods`.
//! 2. Its finalizer is removed.
//! 3. A UID whose pod has no finalizer any more moves from that list into a counter.
//!
//! The successes of an indexed Job need no list, since adding an index twice changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use isopod_kube_types::ConditionType::{FailureTarget, SuccessCriteriaMet};
use isopod_kube_types::batch::{Job, JobStatus, PodFailureAction};
use isopod_kube_types::core::PodPhase;
use isopod_kube_types::lean::Pod;
use isopod_kube_types::{IndexSet, Indexes, Meta, Time};

use super::failures::{Ruling, backoff, ended_at, ruling, waits_for_failure};
use super::{FAILURE_COUNT, FINALIZER, index_bound, index_of, is_indexed};
use crate::Millis;

/// The most successes that one status update records as uncounted.
const UNCOUNTED_MAX: usize = 500;

pub(super) struct Tally<'a> {
    pub(super) job: &'a Job,
    pub(super) succeeded: i64,
    pub(super) failed: i64,
    pub(super) completed_indexes: IndexSet,
    pub(super) failed_indexes: IndexSet,
    /// The indexes that have failed before, if each has its own limit.
    pub(super) retries: BTreeMap<i64, Retry>,
    /// The pods whose results the new status holds.
    pub(super) releasable: Vec<&'a Pod>,
    /// The message of a `FailJob` rule that matched.
    pub(super) fatal: Option<String>,
}

/// The next attempt at an index.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Retry {
    pub(super) failures: i64,
    pub(super) time: Millis,
}

impl<'a> Tally<'a> {
    /// Records the finished pods in `status`.
    pub(super) fn new(job: &'a Job, owned: &[&'a Pod], status: &mut JobStatus) -> Self {
        let failed_indexes = status.failed_indexes.as_ref().map(|own| own.below(index_bound(job)));
        let mut tally = Self {
            job,
            succeeded: 0,
            failed: 0,
            completed_indexes: status.completed_indexes.below(index_bound(job)),
            failed_indexes: failed_indexes.unwrap_or_default(),
            retries: BTreeMap::new(),
            releasable: Vec::new(),
            fatal: None,
        };
        let tracked: Vec<&Pod> =
            owned.iter().copied().filter(|pod| pod.has_finalizer(FINALIZER)).collect();

        // Step 3.
        let uncounted = status.uncounted_terminated_pods.get_or_insert_default();
        let tracked_uids: BTreeSet<&str> = tracked.iter().map(|pod| pod.uid()).collect();
        let mut successes =
            count_released(&uncounted.succeeded, &tracked_uids, &mut status.succeeded);
        let mut failures = count_released(&uncounted.failed, &tracked_uids, &mut status.failed);

        // Step 1.
        let mut failed_pods = Vec::new();
        for &pod in &tracked {
            let has_failed =
                pod.is_in(PodPhase::Failed) || (pod.is_terminating() && !waits_for_failure(job));
            let is_recorded = successes.contains(pod.uid()) || failures.contains(pod.uid());
            if pod.is_in(PodPhase::Succeeded) && !failures.contains(pod.uid()) {
                successes.extend(tally.record_success(pod).then_some(pod.uid()));
                if successes.len() >= UNCOUNTED_MAX {
                    break;
                }
            } else if has_failed || is_recorded {
                failures.extend(tally.record_failure(pod).then_some(pod.uid()));
                failed_pods.push(pod);
            }
        }
        failed_pods.retain(|pod| !tally.carries_failure_count(pod, &tracked));
        tally.releasable.extend(failed_pods);

        tally.succeeded = status.succeeded + successes.len() as i64;
        tally.failed = status.failed + failures.len() as i64;
        uncounted.succeeded = successes.into_iter().map(str::to_owned).collect();
        uncounted.failed = failures.into_iter().map(str::to_owned).collect();
        if is_indexed(job) {
            tally.succeeded = tally.completed_indexes.count();
            status.succeeded = tally.succeeded;
            status.completed_indexes = Indexes::from(&tally.completed_indexes);
        }
        if job.spec.backoff_limit_per_index.is_some() {
            status.failed_indexes = Some(Indexes::from(&tally.failed_indexes));
        }
        tally
    }

    pub(super) fn is_settled(&self, index: i64) -> bool {
        self.completed_indexes.contains(index) || self.failed_indexes.contains(index)
    }

    /// Returns whether the success counts by the pod's UID, and not by its index.
    fn record_success(&mut self, pod: &'a Pod) -> bool {
        self.releasable.push(pod);
        if !is_indexed(self.job) {
            return true;
        }
        let index = index_of(self.job, pod);
        if let Some(index) = index.filter(|own| !self.failed_indexes.contains(*own)) {
            self.completed_indexes.insert(index);
        }
        false
    }

    /// Applies the failure policy and the limit for each index. Returns whether the failure counts.
    fn record_failure(&mut self, pod: &Pod) -> bool {
        let Ruling { action, message } = ruling(self.job, pod)
            .unwrap_or(Ruling { action: &PodFailureAction::Count, message: String::new() });
        if *action == PodFailureAction::FailJob {
            self.fatal.get_or_insert(message);
        }

        let counts = *action != PodFailureAction::Ignore;
        if let Some(limit) = self.job.spec.backoff_limit_per_index
            && let Some(index) = index_of(self.job, pod)
        {
            let failures = earlier_failures(pod) + i64::from(counts);
            let retry = self.retries.entry(index).or_default();
            *retry = (*retry).max(Retry { failures, time: ended_at(pod) + backoff(failures) });

            let is_hopeless = failures > limit || *action == PodFailureAction::FailIndex;
            if is_hopeless && !self.completed_indexes.contains(index) {
                self.failed_indexes.insert(index);
            }
        }
        counts
    }

    /// Only pods store the failure count of an index. So a failed pod keeps its finalizer until a
    /// successor has taken the count over.
    fn carries_failure_count(&self, pod: &Pod, tracked: &[&Pod]) -> bool {
        let conditions = &self.job.status.conditions;
        if conditions.is_true(FailureTarget) || conditions.is_true(SuccessCriteriaMet) {
            return false;
        }
        let Some(index) = index_of(self.job, pod) else {
            return false;
        };
        let is_successor = |other: &&Pod| {
            index_of(self.job, other) == Some(index) && attempt(other) > attempt(pod)
        };
        self.retries.contains_key(&index)
            && !self.is_settled(index)
            && !tracked.iter().any(is_successor)
    }
}

/// Adds the listed pods that are no longer tracked to a counter, and returns the others.
fn count_released<'a>(
    listed: &[String],
    tracked: &BTreeSet<&'a str>,
    counter: &mut i64,
) -> BTreeSet<&'a str> {
    let kept: BTreeSet<&str> =
        listed.iter().filter_map(|uid| tracked.get(uid.as_str()).copied()).collect();
    *counter += (listed.len() - kept.len()) as i64;
    kept
}

fn earlier_failures(pod: &Pod) -> i64 {
    pod.annotation(FAILURE_COUNT).and_then(|count| count.parse::<i32>().ok()).unwrap_or(0).into()
}

/// Orders the pods of one index.
fn attempt(pod: &Pod) -> (i64, Time) {
    (earlier_failures(pod), pod.created())
}
