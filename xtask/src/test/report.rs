//! The summary of a run: failures, grouped skips, the slowest tests, the time by crate and the totals.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::PathBuf;
use std::time::Duration;

use super::plan::Plan;

const SLOWEST: usize = 20;
const FAILURE_LINES: usize = 60;
const FAILURE_LINE_CHARS: usize = 2000;

/// The result of one job.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) id: String,
    pub(super) success: bool,
    pub(super) time: Duration,
    /// Includes the processes that the job waited for, and so leaves out daemons.
    pub(super) processor_time: Duration,
    pub(super) output: String,
    /// Messages of the form `NAME: REASON`.
    pub(super) skips: Vec<String>,
    pub(super) log: PathBuf,
}

/// Counts of tests. A skipped test never counts as passed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Totals {
    pub(super) passed: usize,
    pub(super) failed: usize,
    pub(super) skipped: usize,
}

impl std::fmt::Display for Totals {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { passed, failed, skipped } = self;
        write!(formatter, "{passed} passed, {failed} failed, {skipped} skipped")
    }
}

impl Outcome {
    /// Sums a count over the harness's `test result:` lines.
    fn reported(&self, word: &str) -> Option<usize> {
        let results = self.output.lines().filter_map(|line| line.strip_prefix("test result:"));
        let count = |line: &str| line.split_once(word)?.0.rsplit(' ').next()?.parse::<usize>().ok();
        results.filter_map(count).reduce(|sum, count| sum + count)
    }

    /// Returns the job's counts. A job that prints none counts as one test. The harness reports a
    /// test that skipped itself as passed, so such tests are subtracted from the passes.
    pub(super) fn totals(&self) -> Totals {
        // A suite skips single cases as `SUITE: GROUP/CASE: REASON`, and still ran the others.
        let is_case = |skip: &&String| {
            skip.split(": ").nth(1).is_some_and(|case| case.contains('/') && !case.contains(' '))
        };
        let whole_skips = self.skips.iter().filter(|skip| !is_case(skip)).count();
        let passed = self.reported(" passed").unwrap_or(usize::from(self.success));
        let failed = self.reported(" failed").unwrap_or(0).max(usize::from(!self.success));
        Totals { passed: passed.saturating_sub(whole_skips), failed, skipped: self.skips.len() }
    }
}

/// Returns the summary and the totals. With `strict`, a skip that the plan does not list fails.
pub(super) fn summarize(outcomes: &[Outcome], plan: &Plan, strict: bool) -> (String, Totals) {
    let mut totals = Totals::default();
    for outcome in outcomes {
        let own = outcome.totals();
        totals.passed += own.passed;
        totals.failed += own.failed;
        totals.skipped += own.skipped;
    }

    let mut text = slowest_jobs(outcomes);
    text.push_str(&time_by_crate(outcomes));

    let skips = group_skips(outcomes, plan);
    if !skips.is_empty() {
        text.push_str("\nSkipped:\n");
    }
    for (SkipGroup { is_unlisted, reason }, names) in skips {
        let fails = is_unlisted && strict;
        if fails {
            totals.failed += names.len();
        }
        let verdict = if fails { "FAILED, not in xtask/test-plan.txt: " } else { "" };
        let _ = writeln!(text, "  {:>4} x {verdict}{reason} ({})", names.len(), names[0]);
    }

    text.push_str(&failures(outcomes));
    (text, totals)
}

/// Skips that share a line of the summary. Those that the plan does not list sort last.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SkipGroup<'a> {
    is_unlisted: bool,
    reason: &'a str,
}

/// Returns the names of the skipped tests and cases in each group.
fn group_skips<'a>(outcomes: &'a [Outcome], plan: &Plan) -> BTreeMap<SkipGroup<'a>, Vec<&'a str>> {
    let mut groups: BTreeMap<SkipGroup<'a>, Vec<&'a str>> = BTreeMap::new();
    for outcome in outcomes {
        for skip in &outcome.skips {
            let (name, reason) = skip.rsplit_once(": ").unwrap_or((&outcome.id, skip));
            let group = SkipGroup { is_unlisted: !plan.allows_skip(skip), reason };
            groups.entry(group).or_default().push(name);
        }
    }
    groups
}

fn slowest_jobs(outcomes: &[Outcome]) -> String {
    let mut slowest: Vec<&Outcome> = outcomes.iter().collect();
    slowest.sort_by_key(|outcome| std::cmp::Reverse(outcome.time));

    let mut text = String::from("\nSlowest:\n");
    for outcome in slowest.iter().take(SLOWEST) {
        let _ = writeln!(text, "  {:>7.1} s  {}", outcome.time.as_secs_f64(), outcome.id);
    }
    text
}

/// Returns the end of each failed job's output.
fn failures(outcomes: &[Outcome]) -> String {
    let mut text = String::new();
    for outcome in outcomes.iter().filter(|outcome| !outcome.success) {
        let _ = writeln!(text, "\nFAILED {} (all output: {})", outcome.id, outcome.log.display());
        let lines: Vec<&str> = outcome.output.lines().collect();
        for line in &lines[lines.len().saturating_sub(FAILURE_LINES)..] {
            let _ =
                writeln!(text, "  | {}", line.chars().take(FAILURE_LINE_CHARS).collect::<String>());
        }
    }
    text
}

/// Returns a table of the time that each crate's tests took, with the longest first.
fn time_by_crate(outcomes: &[Outcome]) -> String {
    #[derive(Default)]
    struct Sum {
        elapsed: Duration,
        processor: Duration,
        jobs: usize,
    }

    let mut sums = BTreeMap::<&str, Sum>::new();
    for outcome in outcomes {
        let sum = sums.entry(outcome.id.split('/').next().unwrap_or_default()).or_default();
        sum.elapsed += outcome.time;
        sum.processor += outcome.processor_time;
        sum.jobs += 1;
    }
    let mut rows = Vec::from_iter(sums);
    rows.sort_by_key(|(_, sum)| std::cmp::Reverse(sum.elapsed));

    let mut text =
        String::from("\nTime by crate (tests overlap, so these add up to more than the run):\n");
    text.push_str("    elapsed  processor  tests\n");
    for (name, Sum { elapsed, processor, jobs }) in rows {
        let [elapsed, processor] = [elapsed, processor].map(|time| time.as_secs_f64());
        let _ = writeln!(text, "  {elapsed:>7.1} s  {processor:>7.1} s  {jobs:>5}  {name}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE_PASSED: &str = "test result: ok. 1 passed; 0 failed; 0 ignored";

    fn outcome(success: bool, output: &str, skips: &[&str]) -> Outcome {
        let skips = skips.iter().map(|skip| (*skip).to_owned()).collect();
        Outcome { id: "a/t/x".into(), success, output: output.into(), skips, ..Outcome::default() }
    }

    #[test]
    fn skips_are_not_passes_and_unlisted_ones_fail_a_strict_run() {
        let plan = Plan::parse("skip *: no cgroup v2").expect("a plan");
        let outcomes = [
            outcome(true, ONE_PASSED, &["suite: limits/io: no cgroup v2"]),
            outcome(true, ONE_PASSED, &["boot: needs root"]),
            outcome(false, "test result: 7 passed; 2 failed; 0 excepted", &[]),
            outcome(false, "killed before any result", &[]),
            outcome(true, "a check without counts", &[]),
        ];
        let totals = |strict| summarize(&outcomes, &plan, strict).1;
        assert_eq!(totals(false), Totals { passed: 9, failed: 3, skipped: 2 });
        assert_eq!(totals(true), Totals { passed: 9, failed: 4, skipped: 2 });
    }

    #[test]
    fn times_add_up_by_crate() {
        let outcomes = [("a/lib/x", 2), ("b/lib/x", 4), ("b/t/y", 6)].map(|(id, seconds)| {
            let time = Duration::from_secs(seconds);
            Outcome { id: id.into(), time, processor_time: time / 2, ..Outcome::default() }
        });
        let table = time_by_crate(&outcomes);
        let rows = ["     10.0 s      5.0 s      2  b", "      2.0 s      1.0 s      1  a"];
        assert_eq!(Vec::from_iter(table.lines().skip(3)), rows);
    }
}
