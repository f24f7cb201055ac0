//! `cargo xtask test`: builds and lints once, and then runs the checks and tests concurrently.

mod build;
mod doctests;
mod environment;
mod jobs;
mod options;
mod plan;
mod record;
mod report;
mod schedule;
mod times;

use std::cmp::Reverse;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::graph::Graph;
use crate::print;
use build::Build;
use jobs::Job;
use options::{Options, Scope};
use plan::{Plan, Tier};
use record::Record;
use report::Outcome;
use schedule::Scheduler;
use times::Times;

/// Runs the tests, and returns whether all of them passed.
pub(crate) fn run(root: &Path, arguments: &[&str]) -> Result<bool> {
    let options = Options::parse(arguments)?;
    // Asked before the build, which may replace this file.
    let xtask = std::env::current_exe().context("find xtask")?;
    let plan =
        fs::read_to_string(root.join("xtask/test-plan.txt")).context("read the test plan")?;
    let plan = Plan::parse(&plan)?;
    let graph = Graph::load(root)?;
    let target = graph.target_directory();
    let crates = match &options.scope {
        Scope::Workspace => graph.packages().map(|(name, _)| name).collect(),
        Scope::Area(area) => graph.packages_of(area)?,
        Scope::Crates(names) => names.clone(),
    };
    let directories: Vec<&Path> =
        crates.iter().map(|name| graph.directory_of(name)).collect::<Result<_>>()?;

    let started = Instant::now();
    let build = compile(root, &graph, &plan, &options.scope, &crates)?;
    let build_time = started.elapsed();

    let logs = target.join("test-logs");
    fs::remove_dir_all(&logs).ok();
    let variables = environment::prepare(&build, &options.scope, &logs.join("bin"))?;
    let mut jobs = vec![jobs::format(root, &crates, &plan)];
    // These take longer than the tests of most areas.
    if matches!(options.scope, Scope::Workspace | Scope::Area("tools")) {
        jobs.extend(jobs::repository_checks(root, &xtask, &plan));
    }
    let doctests = doctests::command(root, target, &directories, &build)?;
    jobs.extend(doctests.map(|command| Job::check("doctests", command, &plan)));
    for executable in build.executables.iter().filter(|executable| executable.is_test) {
        jobs.extend(jobs::tests(executable, &plan)?);
    }
    if matches!(options.scope, Scope::Workspace) {
        plan.check_defaults(&Vec::from_iter(jobs.iter().map(|job| job.id.as_str())))?;
    }
    jobs.retain(|job| options.includes(job));
    let reports_lints = options.tiers.contains(&Tier::Default) && options.matches(LINTS);
    ensure!(reports_lints || !jobs.is_empty(), "no test is selected");
    let record = options.record.map(Record::open).transpose()?;
    if let Some(record) = &record {
        let selected = jobs.len();
        jobs.retain(|job| !record.has(&job.id));
        print(&format!("{} tests and checks passed earlier\n", selected - jobs.len()));
    }
    for job in &mut jobs {
        job.command.envs(variables.clone());
    }

    // Groups are the longest chains. After them the slowest go first, so that no core idles late.
    let times_file = target.join("test-times.tsv");
    let times = Times::read(&times_file);
    jobs.sort_by_key(|job| Reverse((job.group.is_some(), times.elapsed(&job.id), job.weight)));

    print(&format!("Running {} tests and checks\n", jobs.len()));
    let mut outcomes = scheduler(&options, &logs, record.as_ref()).run(jobs)?;
    times.write(&outcomes, &times_file)?;
    if reports_lints {
        outcomes.push(lints(&build, &logs)?);
    }

    let strict = std::env::var_os("CI").is_some() && !matches!(options.scope, Scope::Crates(_));
    let (summary, totals) = report::summarize(&outcomes, &plan, strict);
    print(&format!(
        "{summary}\nBuild and lints {} s, tests and checks {} s; every test's time is in {}\n\
         {} passed, {} failed, {} skipped\n",
        build_time.as_secs(),
        (started.elapsed() - build_time).as_secs(),
        times_file.display(),
        totals.passed,
        totals.failed,
        totals.skipped,
    ));
    Ok(totals.failed == 0)
}

/// Builds every target of the crates. For an area, also builds the programs that its tests run.
fn compile(
    root: &Path,
    graph: &Graph,
    plan: &Plan,
    scope: &Scope<'_>,
    crates: &[&str],
) -> Result<Build> {
    // Not `--all-targets`: it compiles a library again as a benchmark, even with `test = false`.
    let mut arguments = vec!["--lib", "--bins", "--tests", "--examples"];
    arguments.extend(crates.iter().flat_map(|name| ["-p", name]));
    let mut build = Build::default();
    build.run(root, &arguments)?;

    let Scope::Area(area) = scope else { return Ok(build) };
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
    Ok(build)
}

fn scheduler<'a>(
    options: &Options<'_>,
    logs: &'a Path,
    record: Option<&'a Record>,
) -> Scheduler<'a> {
    let processors = std::thread::available_parallelism().map_or(2, usize::from);
    let capacity = u32::try_from(processors * 100).unwrap_or(u32::MAX);
    // A virtual machine shares the processors with all tests, and may last about as long.
    let limit = Duration::from_secs(if options.tiers == [Tier::Default] { 3600 } else { 7200 });
    Scheduler { capacity, max_jobs: options.max_jobs, limit, logs, record }
}

const LINTS: &str = "check/lints";

/// Returns the build's warnings as the outcome of a check, which fails if there are any.
fn lints(build: &Build, logs: &Path) -> Result<Outcome> {
    let output: String = build.warnings.iter().map(String::as_str).collect();
    let log = logs.join("check-lints.log");
    fs::write(&log, &output).with_context(|| format!("write {}", log.display()))?;
    Ok(Outcome { id: LINTS.into(), success: output.is_empty(), output, log, ..Outcome::default() })
}
