//! Chooses the entries of a run, and their order.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::Part;
use super::file::{Ledger, Run, Verdict};
use super::sources::Sources;
use super::status::Status;
use crate::test::jobs::Job;
use crate::test::options::Options;
use crate::test::plan::Plan;

/// An entry that can run.
pub(super) struct Candidate {
    pub(super) job: Job,
    pub(super) part: Part,
    /// The time that it is expected to take.
    pub(super) estimate: Duration,
}

/// An entry that should run. The fields are in the order by which the queue is sorted.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank<'a> {
    status: Status,
    last_finished: Option<&'a str>,
    /// The position among the candidates.
    index: usize,
    id: String,
}

/// Returns the entries that are due, or that `--filter` names: first the failed ones, then those that
/// never ran, then the stale ones from the oldest. The steps that an entry needs come before it.
pub(super) fn choose(
    candidates: Vec<Candidate>,
    ledger: &Ledger,
    sources: &Sources<'_>,
    plan: &Plan,
    options: &Options<'_>,
) -> Result<Vec<Candidate>> {
    let mut available = BTreeMap::new();
    let mut wanted = Vec::new();
    for (index, mut candidate) in candidates.into_iter().enumerate() {
        let id = candidate.job.id.clone();
        let status = Status::of(&id, ledger, sources)?;
        let last = ledger.last_run(&id);
        if let Some(run) = last {
            candidate.estimate = revised_estimate(&candidate, run, plan);
        }

        let is_named = options.parts.contains(&candidate.part) && options.matches(&id);
        if is_named && (status.is_due() || options.has_filters()) {
            let last_finished = last.map(|run| run.finished.as_str());
            wanted.push(Rank { status, last_finished, index, id: id.clone() });
        } else if !status.is_due() {
            // It runs only as a prerequisite, and then most likely finds its work done.
            candidate.estimate = Duration::ZERO;
        }
        available.insert(id, candidate);
    }
    ensure!(
        !wanted.is_empty() || !options.has_filters(),
        "no entry of the ledger matches --filter: for a default test, leave out --long and --peers"
    );
    wanted.sort();

    let mut queue = Vec::new();
    for Rank { id, .. } in wanted {
        // An entry that can never fit must not spend the budget on its prerequisites.
        let may_fit = |it: &Candidate| options.budget.is_none_or(|budget| it.estimate <= budget);
        if available.get(&id).is_some_and(may_fit) {
            let ids = plan.prerequisites(&id).chain([id.as_str()]);
            queue.extend(ids.filter_map(|id| available.remove(id)));
        }
    }

    // A step runs alone, so between two tests it would keep the second from running beside the first.
    // With a budget it keeps its place, because the entries that need it may never start.
    if options.budget.is_none() {
        queue.sort_by_key(|it| !plan.prerequisite_steps().any(|step| step == it.job.id));
    }
    Ok(queue)
}

/// Returns the time that an entry is expected to take, given its last run.
fn revised_estimate(candidate: &Candidate, last: &Run, plan: &Plan) -> Duration {
    // A failure or a skip may have ended early, and a prerequisite may have found its work done.
    // The duration of such a run is only a lower bound.
    let ran_to_the_end = matches!(last.verdict, Verdict::Passed | Verdict::Partial);
    let is_prerequisite = plan.prerequisite_steps().any(|step| step == candidate.job.id);
    if ran_to_the_end && !is_prerequisite {
        last.duration
    } else {
        candidate.estimate.max(last.duration)
    }
}
