//! Keeps a run within its budget, and writes each result into the ledger as it comes.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::file::{Ledger, Run, Verdict};
use super::sources::Sources;
use crate::print;
use crate::test::Workspace;
use crate::test::jobs::Job;
use crate::test::plan::Plan;
use crate::test::report::Outcome;
use crate::test::schedule::Observer;

pub(super) struct Recorder<'a> {
    pub(super) workspace: &'a Workspace<'a>,
    /// The sources as they were before the build.
    pub(super) sources: &'a Sources<'a>,
    /// Whether the results of finished jobs go into the ledger. [`Self::record`] does not check this.
    pub(super) writes_results: bool,
    /// The end of `--budget`.
    pub(super) deadline: Option<Instant>,
    /// The expected duration of each queued entry, by id.
    pub(super) estimates: BTreeMap<String, Duration>,
    /// The entries that failed or did not start in this run.
    pub(super) unavailable: BTreeSet<String>,
}

impl Recorder<'_> {
    /// Writes a result, unless the entry's sources changed during the run. The entry may then have
    /// tested a mix of the old and the new sources.
    pub(super) fn record(&self, id: &str, verdict: Verdict, duration: Duration) -> Result<()> {
        if !self.sources.are_unchanged_for(id)? {
            print(&format!("  not recorded: the sources of {id} changed during the run\n"));
            return Ok(());
        }

        let run = Run { verdict, sources: self.sources.hash_of(id)?, finished: now()?, duration };
        Ledger::update(self.workspace.root, |ledger| {
            if let Some(entry) = ledger.entries.get_mut(id) {
                entry.last = Some(run);
            }
        })
    }
}

impl Observer for Recorder<'_> {
    /// Admits an entry if its estimate fits the time that is left and no prerequisite is unavailable.
    /// The budget never stops a running entry, which would leave its machines and mounts behind.
    fn admits(&mut self, job: &Job) -> bool {
        let estimate = self.estimates.get(&job.id).copied().unwrap_or_default();
        let left = self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        let fits = left.is_none_or(|left| estimate < left);

        let mut prerequisites = self.workspace.plan.prerequisites(&job.id);
        let is_admitted = fits && !prerequisites.any(|step| self.unavailable.contains(step));
        if !is_admitted {
            self.unavailable.insert(job.id.clone());
        }
        is_admitted
    }

    fn finished(&mut self, outcome: &Outcome) -> Result<()> {
        let verdict = judge(outcome, &self.workspace.plan);
        print(&format!("  {:7} {:>5} s  {}\n", verdict.name(), outcome.time.as_secs(), outcome.id));
        if verdict == Verdict::Failed {
            self.unavailable.insert(outcome.id.clone());
        }

        if self.writes_results { self.record(&outcome.id, verdict, outcome.time) } else { Ok(()) }
    }
}

fn judge(outcome: &Outcome, plan: &Plan) -> Verdict {
    let totals = outcome.totals();
    if totals.failed > 0 {
        return Verdict::Failed;
    }
    // A job that passed no test counts as skipped, even if it reported no skip. That happens when
    // the filter of a step's `cargo test` matches nothing.
    if totals.passed == 0 || !outcome.skips.iter().all(|skip| plan.allows_skip(skip)) {
        return Verdict::Skipped;
    }
    if outcome.skips.is_empty() { Verdict::Passed } else { Verdict::Partial }
}

fn now() -> Result<String> {
    let output = Command::new("date").args(["-u", "+%FT%TZ"]).output().context("run date")?;
    ensure!(output.status.success(), "date failed: {}", output.status);
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skip_is_never_a_pass() {
        let plan = Plan::parse("skip *: no cgroup v2").expect("a plan");
        for (success, passed, skip, expected) in [
            (true, 1, None, Verdict::Passed),
            (false, 1, None, Verdict::Failed),
            (true, 0, None, Verdict::Skipped),
            (true, 1, Some("boot: needs root"), Verdict::Skipped),
            (true, 1, Some("boot: no cgroup v2"), Verdict::Skipped),
            (true, 1, Some("suite: limits/io: needs root"), Verdict::Skipped),
            (true, 1, Some("suite: limits/io: no cgroup v2"), Verdict::Partial),
        ] {
            let output = format!("test result: ok. {passed} passed; 0 failed; 0 ignored");
            let skips = Vec::from_iter(skip.map(String::from));
            let outcome = Outcome { success, output, skips, ..Outcome::default() };
            assert_eq!(judge(&outcome, &plan), expected, "{passed} passed, {skip:?}");
        }
    }
}
