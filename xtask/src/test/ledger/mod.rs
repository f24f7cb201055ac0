//! The ledger, `xtask/ledger.txt`: the last result of each long test, peer test and step of
//! `scripts/long.sh`, with a hash of the sources that it ran on. `--long` and `--peers` run the
//! entries that are due: those that have not passed on the present sources.
//!
//! A default run never reads it.

mod file;
mod lock;
mod queue;
mod recorder;
mod sources;
mod status;
mod steps;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::str::FromStr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::options::{Options, Scope};
use super::plan::Tier;
use super::selection::crate_of;
use super::times::Times;
use super::{Workspace, compile, environment, list_tests, print_summary, print_totals, scheduler};
use crate::print;
use file::{Ledger, Verdict};
use lock::Lock;
use queue::Candidate;
use recorder::Recorder;
use sources::Sources;
use status::Survey;
use steps::Step;
pub(super) use steps::run_step;

/// The entry that says whether the ledger's list of tests is up to date. Listing the tests takes a
/// build, so without this entry the check before a release would not notice a new test.
const TEST_LIST: &str = "list/tests";

/// The time that a test is expected to take before its first run.
const TEST_ESTIMATE: Duration = Duration::from_secs(180);

/// Environment variables that replace the programs or inputs that tests use by default.
const OVERRIDES: [&str; 17] = [
    "BACKUP_SEEDS",
    "CYCLES",
    "HISTORIES",
    "ISOBOX_PEER",
    "ISOPOD_CLIENT_PEER",
    "ISOPOD_NETWORK_CASE",
    "ISOPOD_TEST_CASES",
    "ISOPOD_TEST_CONTAINERS",
    "ISOPOD_TEST_CYCLES",
    "ISOPOD_TEST_KILLS",
    "ISOPOD_TEST_ONLY",
    "ISOPOD_TEST_SEEDS",
    "PROGRAMS",
    "SCENARIO",
    "SEQUENCES",
    "SHOP_SEED",
    "UPDATE_EXPECT",
];

/// A kind of entry, which `--long=PART` selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Tests,
    Release,
    Demos,
    Fuzz,
    Soaks,
    Peers,
}

impl Part {
    /// The parts that need no peers.
    pub(super) const LONG: [Self; 5] =
        [Self::Tests, Self::Release, Self::Demos, Self::Fuzz, Self::Soaks];

    fn name(self) -> &'static str {
        match self {
            Self::Tests => "tests",
            Self::Release => "release",
            Self::Demos => "demos",
            Self::Fuzz => "fuzz",
            Self::Soaks => "soaks",
            Self::Peers => "peers",
        }
    }
}

impl FromStr for Part {
    type Err = anyhow::Error;

    fn from_str(name: &str) -> Result<Self> {
        let found = Self::LONG.into_iter().chain([Self::Peers]).find(|part| part.name() == name);
        let known = || Self::LONG.map(Self::name).join(", ");
        found.with_context(|| format!("unknown part {name}: choose one of {}", known()))
    }
}

/// Prints the entries that are due. With `--check`, fails unless each is waived.
pub(crate) fn report(root: &Path, arguments: &[&str]) -> Result<()> {
    status::report(&Workspace::load(root)?, arguments, print)
}

/// Returns the name of an override that is set in the environment. With one set, a test's result
/// says nothing about the sources.
pub(super) fn find_override() -> Option<String> {
    let programs = environment::PROGRAMS.map(|(program, _)| environment::variable_of(program));
    let mut variables = programs.into_iter().chain(OVERRIDES.map(String::from));
    variables.find(|name| std::env::var_os(name).is_some())
}

/// Runs the entries that are due, and returns whether none of them failed.
pub(super) fn run(
    workspace: &Workspace<'_>,
    options: &Options<'_>,
    overriding_variable: Option<String>,
) -> Result<bool> {
    let started = Instant::now();
    let _locks = Lock::take_parts(&workspace.target, &options.parts)?;
    if let Some(name) = &overriding_variable {
        print(&format!("{name} is set, so the ledger does not get this run's results\n"));
    }

    let sources = Sources::read(workspace)?;
    let mut recorder = Recorder {
        workspace,
        sources: &sources,
        writes_results: overriding_variable.is_none(),
        deadline: options.budget.and_then(|budget| started.checked_add(budget)),
        estimates: [].into(),
        unavailable: BTreeSet::new(),
    };

    let steps = steps::list(workspace.root)?;
    check_prerequisites(workspace, &steps)?;
    Ledger::update(workspace.root, |ledger| relist_steps(ledger, workspace, &steps))?;

    // Some steps start a test run of their own, which empties test-logs/, so the ledger's logs have
    // another folder. The logs of earlier runs stay there.
    let logs = workspace.target.join("ledger-logs");
    fs::create_dir_all(&logs).with_context(|| format!("create {}", logs.display()))?;
    let candidates = list_candidates(&recorder, options, &steps, &logs)?;
    let build_time = started.elapsed();

    let ledger = Ledger::read(workspace.root)?;
    let mut jobs = Vec::new();
    for candidate in queue::choose(candidates, &ledger, &sources, &workspace.plan, options)? {
        recorder.estimates.insert(candidate.job.id.clone(), candidate.estimate);
        jobs.push(candidate.job);
    }

    let queued = jobs.len();
    print(&format!("Running up to {queued} entries; their output is in {}\n", logs.display()));
    let outcomes = scheduler(options, &logs).run(jobs, &mut recorder)?;
    Times::read(&workspace.times_file()).write(&outcomes, &workspace.times_file())?;

    let totals = print_summary(workspace, &options.scope, &outcomes);
    if outcomes.len() < queued {
        let count = queued - outcomes.len();
        print(&format!("Not started, for lack of time or of a step that they need: {count}\n"));
    }
    print(&Survey::take(workspace)?.summary());
    print_totals(workspace, &totals, build_time, started.elapsed() - build_time);
    Ok(totals.failed == 0)
}

/// Returns the entries that can run: the tests, if the options ask for any, and then all steps.
/// Listing the tests builds their crates and updates the ledger's list of them.
fn list_candidates(
    recorder: &Recorder<'_>,
    options: &Options<'_>,
    steps: &[Step],
    logs: &Path,
) -> Result<Vec<Candidate>> {
    let workspace = recorder.workspace;
    let mut candidates = Vec::new();
    if options.parts.iter().any(|part| matches!(part, Part::Tests | Part::Peers)) {
        let mut crates = workspace.crates();
        crates.retain(|name| options.may_match_crate(name));
        candidates = build_tests(workspace, &crates, logs)?;
        relist_tests(recorder, &crates, &candidates)?;
    }

    candidates.extend(steps.iter().map(|step| Candidate {
        job: step.job(workspace.root),
        part: step.part,
        estimate: step.estimate,
    }));
    Ok(candidates)
}

/// Builds the crates and the programs, and returns the crates' long and peer tests.
fn build_tests(workspace: &Workspace<'_>, crates: &[&str], logs: &Path) -> Result<Vec<Candidate>> {
    let mut build = compile(workspace, &Scope::Workspace, crates)?;
    build.pin_tests()?;
    let variables = environment::prepare(&build, &Scope::Workspace, &logs.join("bin"))?;
    let times = Times::read(&workspace.times_file());

    let mut candidates = Vec::new();
    for mut job in list_tests(workspace, &build, crates)? {
        let part = match job.tier {
            Tier::Default => continue,
            Tier::Long => Part::Tests,
            Tier::Peers => Part::Peers,
        };
        job.command.envs(variables.clone());
        environment::use_release_build(&mut job, workspace);
        let estimate = times.elapsed(&job.id).unwrap_or(TEST_ESTIMATE);
        candidates.push(Candidate { job, part, estimate });
    }
    // Cargo reports the executables in the order in which it finishes them.
    candidates.sort_by(|left, right| left.job.id.cmp(&right.job.id));
    Ok(candidates)
}

/// Makes `tests` the ledger's only tests of these crates. If they are all crates, also records that the
/// list is up to date.
fn relist_tests(recorder: &Recorder<'_>, crates: &[&str], tests: &[Candidate]) -> Result<()> {
    let workspace = recorder.workspace;
    let listed = Vec::from_iter(tests.iter().map(|test| (test.job.id.as_str(), test.part)));
    let is_of_crates = |id: &str| crates.contains(&crate_of(id));
    Ledger::update(workspace.root, |ledger| ledger.relist(is_of_crates, &listed))?;

    if crates == workspace.crates() {
        recorder.record(TEST_LIST, Verdict::Passed, Duration::ZERO)?;
    }
    Ok(())
}

/// Makes `steps` and [`TEST_LIST`] the ledger's only entries that are not tests.
fn relist_steps(ledger: &mut Ledger, workspace: &Workspace<'_>, steps: &[Step]) {
    let mut listed = Vec::from_iter(steps.iter().map(|step| (step.id.as_str(), step.part)));
    listed.push((TEST_LIST, Part::Tests));
    ledger.relist(|id| is_step(workspace, id), &listed);
}

/// A test's id begins with its crate, and a step's does not.
fn is_step(workspace: &Workspace<'_>, id: &str) -> bool {
    !workspace.graph.has(crate_of(id))
}

/// Fails if an `after` line of the test plan names a step that does not exist.
fn check_prerequisites(workspace: &Workspace<'_>, steps: &[Step]) -> Result<()> {
    for name in workspace.plan.prerequisite_steps() {
        let exists = steps.iter().any(|step| step.id == name);
        ensure!(exists, "xtask/test-plan.txt: `after {name}`: scripts/long.sh has no such step");
    }
    Ok(())
}
