//! `cargo xtask test`: builds and lints once, and then runs the checks and tests concurrently.

mod build;
mod doctests;
mod environment;
#[cfg(test)]
mod fixture;
mod inputs;
mod jobs;
pub(crate) mod ledger;
mod options;
mod plan;
mod record;
mod report;
mod schedule;
mod selection;
mod times;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::graph::Graph;
use crate::print;
use build::Build;
use inputs::Inputs;
use jobs::Job;
use options::{Options, Scope};
use plan::{Plan, Tier};
use record::Record;
use report::{Outcome, Totals};
use schedule::Scheduler;
use selection::{Change, Selection};
use times::Times;

/// The id of the check that the build had no warnings. It is no job, as the build itself lints.
const LINTS: &str = "check/lints";

/// The repository that a run tests.
struct Workspace<'a> {
    root: &'a Path,
    /// The folder of the builds and the logs.
    target: PathBuf,
    plan: Plan,
    graph: Graph,
}

impl<'a> Workspace<'a> {
    fn load(root: &'a Path) -> Result<Self> {
        let graph = Graph::load(root)?;
        Ok(Self { root, target: graph.target_directory().into(), plan: Plan::read(root)?, graph })
    }

    fn inputs(&self) -> Result<Inputs<'_>> {
        Inputs::load(self.root, &self.graph, &self.plan.rules)
    }

    fn crates(&self) -> Vec<&str> {
        self.graph.packages().map(|(name, _)| name).collect()
    }

    fn times_file(&self) -> PathBuf {
        self.target.join("test-times.tsv")
    }
}

/// Runs the tests, and returns whether all of them passed.
pub(crate) fn run(root: &Path, arguments: &[&str]) -> Result<bool> {
    let options = Options::parse(arguments)?;
    let workspace = Workspace::load(root)?;
    if !options.parts.is_empty() {
        return ledger::run(&workspace, &options, ledger::find_override());
    }

    let crates = match &options.scope {
        Scope::Workspace => workspace.crates(),
        Scope::Area(area) => workspace.graph.packages_of(area)?,
        Scope::Crates(names) => names.clone(),
        Scope::Changed { base } => return run_changed(&workspace, &options, *base),
    };
    run_crates(&workspace, &options, &crates, None)
}

/// Returns a finding if the test plan names an area or a crate that does not exist.
pub(crate) fn check_plan(root: &Path, graph: &Graph) -> Result<Option<String>> {
    let plan = Plan::read(root)?;
    Ok(inputs::check_rules(graph, &plan.rules).err().map(|error| format!("{error:#}")))
}

fn run_changed(
    workspace: &Workspace<'_>,
    options: &Options<'_>,
    base: Option<&str>,
) -> Result<bool> {
    let change = Change::find(workspace.root, base)?;
    let inputs = workspace.inputs()?;
    let selection = Selection::new(&workspace.graph, &inputs, change);
    print(&selection.describe());

    if options.is_dry_run {
        return Ok(true);
    }
    if selection.is_empty() {
        print(&format!("{}\n", Totals::default()));
        return Ok(true);
    }
    run_crates(workspace, options, &selection.crates_to_build(), Some(&selection))
}

/// Builds the crates, and runs their checks and tests, or only the selected ones.
fn run_crates(
    workspace: &Workspace<'_>,
    options: &Options<'_>,
    crates: &[&str],
    selection: Option<&Selection<'_>>,
) -> Result<bool> {
    // The path is looked up before the build, which may replace the running executable.
    let xtask = std::env::current_exe().context("find xtask")?;
    let started = Instant::now();
    let build = compile(workspace, &options.scope, crates)?;
    let build_time = started.elapsed();

    let logs = workspace.target.join("test-logs");
    // The folder may not exist yet. A log that stays does no harm, as each job replaces its own.
    fs::remove_dir_all(&logs).ok();
    let variables = environment::prepare(&build, &options.scope, &logs.join("bin"))?;

    let mut jobs = select_jobs(workspace, options, &build, &xtask, crates, selection)?;
    let reports_lints = options.tiers.contains(&Tier::Default) && options.matches(LINTS);
    ensure!(reports_lints || !jobs.is_empty(), "no test is selected");

    let mut record = options.record.map(Record::open).transpose()?;
    if let Some(record) = &record {
        let selected = jobs.len();
        jobs.retain(|job| !record.has(&job.id));
        print(&format!("{} tests and checks passed earlier\n", selected - jobs.len()));
    }
    for job in &mut jobs {
        job.command.envs(variables.clone());
    }

    if !matches!(options.scope, Scope::Crates(_)) {
        run_prerequisites(workspace, &jobs)?;
        jobs.iter_mut().for_each(|job| environment::use_release_build(job, workspace));
    }

    // A change most likely breaks its own tests, so those start first. Next come the jobs of groups,
    // which run one after another and so take longest. The other jobs start with the slowest, so
    // that no processor idles at the end.
    let times = Times::read(&workspace.times_file());
    jobs.sort_by_cached_key(|job| {
        let is_direct = selection.is_some_and(|selection| selection.is_direct(&job.id));
        Reverse((is_direct, job.group.is_some(), times.elapsed(&job.id), job.weight))
    });

    print(&format!("Running {} tests and checks\n", jobs.len()));
    let mut outcomes = scheduler(options, &logs).run(jobs, &mut record)?;
    times.write(&outcomes, &workspace.times_file())?;
    if reports_lints {
        outcomes.push(lints(&build, &logs)?);
    }

    let totals = print_summary(workspace, &options.scope, &outcomes);
    report_to_outer_run(&outcomes, &totals)?;
    print_totals(workspace, &totals, build_time, started.elapsed() - build_time);
    Ok(totals.failed == 0)
}

/// Returns the checks and tests of the built crates that the options and the selection ask for.
fn select_jobs(
    workspace: &Workspace<'_>,
    options: &Options<'_>,
    build: &Build,
    xtask: &Path,
    crates: &[&str],
    selection: Option<&Selection<'_>>,
) -> Result<Vec<Job>> {
    let mut tests = list_tests(workspace, build, crates)?;
    if matches!(options.scope, Scope::Workspace) {
        workspace.plan.check_defaults(&Vec::from_iter(tests.iter().map(|job| job.id.as_str())))?;
    }
    tests.retain(|job| selection.is_none_or(|selection| selection.includes(&job.id)));

    let mut jobs = crate_checks(workspace, build, crates, selection)?;
    jobs.extend(repository_checks(workspace, xtask, &options.scope, selection));
    jobs.extend(tests);
    jobs.retain(|job| options.includes(job));
    Ok(jobs)
}

/// Runs the steps that the jobs need, such as the build of an earlier release.
fn run_prerequisites(workspace: &Workspace<'_>, jobs: &[Job]) -> Result<()> {
    let steps = jobs.iter().flat_map(|job| workspace.plan.prerequisites(&job.id));
    BTreeSet::from_iter(steps).into_iter().try_for_each(|id| ledger::run_step(workspace.root, id))
}

/// If this run is a job of an outer run, reports to that run as a test executable would: appends the
/// skips to its file, and prints the counts in a `test result:` line.
fn report_to_outer_run(outcomes: &[Outcome], totals: &Totals) -> Result<()> {
    let Some(path) = std::env::var_os(schedule::SKIPS_VARIABLE) else { return Ok(()) };
    let skips = outcomes.iter().flat_map(|outcome| &outcome.skips);
    let lines = String::from_iter(skips.map(|skip| format!("SKIP: {skip}\n")));

    let file = fs::File::options().create(true).append(true).open(&path);
    let written = file.and_then(|mut file| file.write_all(lines.as_bytes()));
    written.with_context(|| format!("write {}", path.display()))?;
    print(&format!("test result: {} passed; {} failed\n", totals.passed, totals.failed));
    Ok(())
}

fn list_tests(workspace: &Workspace<'_>, build: &Build, crates: &[&str]) -> Result<Vec<Job>> {
    let mut tests = Vec::new();
    for executable in &build.executables {
        if executable.is_test && crates.contains(&executable.package()) {
            tests.extend(jobs::tests(executable, &workspace.plan)?);
        }
    }
    Ok(tests)
}

/// Returns the checks of the crates' format and of the examples in their doc comments.
fn crate_checks(
    workspace: &Workspace<'_>,
    build: &Build,
    crates: &[&str],
    selection: Option<&Selection<'_>>,
) -> Result<Vec<Job>> {
    let Workspace { root, target, plan, graph } = workspace;
    let documented = match selection {
        Some(selection) => selection.reached_crates().into_keys().collect(),
        None => crates.to_vec(),
    };
    let directories: Vec<&Path> =
        documented.iter().map(|name| graph.directory_of(name)).collect::<Result<_>>()?;
    let doctests = doctests::command(root, target, &directories, build)?;

    let mut checks = vec![jobs::format(root, crates, plan)];
    checks.extend(doctests.map(|command| Job::check("doctests", command, plan)));
    Ok(checks)
}

/// Returns the checks that read the whole repository. They take longer than most areas' tests.
fn repository_checks(
    workspace: &Workspace<'_>,
    xtask: &Path,
    scope: &Scope<'_>,
    selection: Option<&Selection<'_>>,
) -> Vec<Job> {
    if !matches!(scope, Scope::Workspace | Scope::Area("tools") | Scope::Changed { .. }) {
        return Vec::new();
    }
    let mut checks = vec![jobs::tidy(xtask, &workspace.plan)];
    if selection.is_none_or(|it| it.is_everything() || it.paths().any(jobs::is_shell_script)) {
        checks.push(jobs::shellcheck(workspace.root, &workspace.plan));
    }
    checks
}

fn print_summary(workspace: &Workspace<'_>, scope: &Scope<'_>, outcomes: &[Outcome]) -> Totals {
    let strict = std::env::var_os("CI").is_some() && !matches!(scope, Scope::Crates(_));
    let (summary, totals) = report::summarize(outcomes, &workspace.plan, strict);
    print(&format!("{summary}\n"));
    totals
}

fn print_totals(workspace: &Workspace<'_>, totals: &Totals, build: Duration, tests: Duration) {
    print(&format!(
        "Build and lints {} s, tests and checks {} s; every test's time is in {}\n{totals}\n",
        build.as_secs(),
        tests.as_secs(),
        workspace.times_file().display(),
    ));
}

/// Builds every target of the crates. Unless `-p` has named them, also builds the programs that tests run.
fn compile(workspace: &Workspace<'_>, scope: &Scope<'_>, crates: &[&str]) -> Result<Build> {
    let Workspace { root, graph, .. } = workspace;
    // Refuses an unknown crate before cargo starts.
    for name in crates {
        graph.directory_of(name)?;
    }

    // Not `--all-targets`: it compiles a library again as a benchmark, even with `test = false`.
    let mut arguments = vec!["--lib", "--bins", "--tests", "--examples"];
    arguments.extend(crates.iter().flat_map(|name| ["-p", name]));
    if matches!(scope, Scope::Workspace | Scope::Changed { .. }) {
        // Built in the same call of cargo, the programs get the features that they have in a full
        // run, and so share its artifacts.
        let programs = environment::PROGRAMS.into_iter().map(|(_, name)| name);
        arguments
            .extend(programs.filter(|name| !crates.contains(name)).flat_map(|name| ["-p", name]));
    }
    let mut build = Build::default();
    build.run(root, &arguments)?;

    if let Scope::Area(area) = scope {
        compile_programs_of_area(workspace, area, &mut build)?;
    }
    Ok(build)
}

/// Builds an `isopod` with only the features that an area's tests need, and the separate programs
/// that belong to those features.
fn compile_programs_of_area(
    workspace: &Workspace<'_>,
    area: &str,
    build: &mut Build,
) -> Result<()> {
    let Workspace { root, plan, graph, .. } = workspace;
    if graph.is_feature(area) {
        let features = Vec::from_iter(plan.features(area).map(|name| format!("isopod/{name}")));
        let features = features.join(",");
        build.run(root, &["-p", "isopod", "--no-default-features", "--features", &features])?;
    }
    for (feature, companion) in [("toolbox", "isobox"), ("packages", "isopod-apk-cli")] {
        if plan.features(area).any(|name| name == feature) {
            build.run(root, &["-p", companion])?;
        }
    }
    Ok(())
}

fn scheduler<'a>(options: &Options<'_>, logs: &'a Path) -> Scheduler<'a> {
    let processors = std::thread::available_parallelism().map_or(2, usize::from);
    let capacity = u32::try_from(processors * 100).unwrap_or(u32::MAX);
    // Long and peer runs get a higher limit: a test in a virtual machine shares the processors with
    // all other tests, and may last about as long as the whole run.
    let limit = Duration::from_secs(if options.tiers == [Tier::Default] { 3600 } else { 7200 });
    Scheduler { capacity, max_jobs: options.max_jobs, limit, logs }
}

/// Returns the build's warnings as the outcome of a check, which fails if there are any.
fn lints(build: &Build, logs: &Path) -> Result<Outcome> {
    let output: String = build.warnings.iter().map(String::as_str).collect();
    let log = logs.join("check-lints.log");
    fs::write(&log, &output).with_context(|| format!("write {}", log.display()))?;
    Ok(Outcome { id: LINTS.into(), success: output.is_empty(), output, log, ..Outcome::default() })
}
