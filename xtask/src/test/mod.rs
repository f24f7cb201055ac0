//! `cargo xtask test`: builds once, runs the checks, and then all tests concurrently.

mod jobs;
mod plan;
mod report;
mod schedule;

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::graph::Graph;
use crate::print;
use jobs::{Artifact, Job, cargo};
use plan::{Plan, Tier};
use schedule::Scheduler;

struct Options<'a> {
    area: Option<&'a str>,
    /// Runs only the jobs whose id contains one of these.
    filters: Vec<&'a str>,
    tiers: Vec<Tier>,
    slots: usize,
}

impl<'a> Options<'a> {
    fn parse(arguments: &[&'a str]) -> Result<Self> {
        // Most tests wait for disks, clocks and other processes.
        let slots = std::thread::available_parallelism().map_or(2, usize::from) * 2;
        let mut options = Self { area: None, filters: Vec::new(), tiers: Vec::new(), slots };
        let mut words = arguments.iter().copied();
        while let Some(word) = words.next() {
            let mut value = || words.next().with_context(|| format!("{word} needs a value"));
            match word {
                "--long" => options.tiers.extend([Tier::Default, Tier::Long]),
                "--peers" => options.tiers.push(Tier::Peers),
                "--filter" => options.filters.push(value()?),
                "--jobs" => options.slots = value()?.parse().context("--jobs takes a number")?,
                _ if !word.starts_with('-') && options.area.is_none() => options.area = Some(word),
                _ => bail!("unexpected argument {word}: see scripts/test --help"),
            }
        }
        ensure!(options.slots > 0, "--jobs must be at least 1");
        if options.tiers.is_empty() {
            options.tiers.push(Tier::Default);
        }
        Ok(options)
    }

    fn includes(&self, job: &Job) -> bool {
        self.tiers.contains(&job.tier)
            && (self.filters.is_empty() || self.filters.iter().any(|part| job.id.contains(part)))
    }
}

/// Runs the tests, and returns whether all of them passed.
pub(crate) fn run(root: &Path, arguments: &[&str]) -> Result<bool> {
    let options = Options::parse(arguments)?;
    let plan =
        fs::read_to_string(root.join("xtask/test-plan.txt")).context("read the test plan")?;
    let plan = Plan::parse(&plan)?;
    let graph = Graph::load(root)?;
    let packages = options.area.map(|area| graph.packages_of(area)).transpose()?;
    let selection = match &packages {
        Some(names) => names.iter().flat_map(|name| ["-p", name]).collect(),
        None => vec!["--workspace"],
    };
    let target = graph.target_directory();

    let started = Instant::now();
    let artifacts = build(root, &graph, &plan, options.area, &selection)?;
    let build_time = started.elapsed();

    let times = target.join("test-times.tsv");
    let logs = target.join("test-logs");
    fs::remove_dir_all(&logs).ok();
    let variables = install_binaries(&artifacts, &logs.join("bin"))?;
    let has_library = packages.is_none_or(|names| names.iter().any(|name| graph.has_library(name)));
    let mut jobs = jobs::checks(root, &selection, has_library)?;
    // These read the whole repository, which takes longer than the tests of most areas.
    if options.area.is_some_and(|area| area != "tools") {
        jobs.retain(|job| job.id != "check/tidy" && job.id != "check/shellcheck");
    }
    for binary in artifacts.iter().filter(|artifact| artifact.is_test) {
        jobs.extend(jobs::tests(binary, &plan)?);
    }
    jobs.retain(|job| options.includes(job));
    ensure!(!jobs.is_empty(), "no test is selected");
    for job in jobs.iter_mut().filter(|job| !job.id.starts_with("check/")) {
        job.command.envs(variables.clone());
    }
    // Groups are the longest chains. After them the slowest go first, so that no core idles late.
    let mut seconds = read_times(&times);
    let expected = |job: &Job| (job.group.is_some(), seconds.get(&job.id).map(|s| s.to_bits()));
    jobs.sort_by_key(|job| std::cmp::Reverse(expected(job)));

    print(&format!("Running {} tests and checks, {} at a time\n", jobs.len(), options.slots));
    // A virtual machine shares the processors with all tests, and may last about as long.
    let limit = Duration::from_secs(if options.tiers == [Tier::Default] { 3600 } else { 7200 });
    let scheduler = Scheduler { slots: options.slots, limit, logs: &logs };
    // A cold clippy keeps every processor busy for minutes, which would slow all tests down. The
    // doctests run with the tests: they would wait for its lock, and they use one processor.
    let (checks, tests) = jobs
        .into_iter()
        .partition(|job| job.id.starts_with("check/") && job.id != "check/doctests");
    let mut outcomes = scheduler.run(checks)?;
    outcomes.extend(scheduler.run(tests)?);

    seconds.extend(outcomes.iter().map(|outcome| (outcome.id.clone(), outcome.time.as_secs_f64())));
    let table: String = seconds.iter().map(|(id, time)| format!("{time:.2}\t{id}\n")).collect();
    fs::write(&times, table).with_context(|| format!("write {}", times.display()))?;
    let strict = std::env::var_os("CI").is_some();
    let (summary, totals) = report::summarize(&outcomes, &plan, strict);
    print(&format!(
        "{summary}\nBuild {} s, tests and checks {} s; every test's time is in {}\n\
         {} passed, {} failed, {} skipped\n",
        build_time.as_secs(),
        (started.elapsed() - build_time).as_secs(),
        times.display(),
        totals.passed,
        totals.failed,
        totals.skipped,
    ));
    Ok(totals.failed == 0)
}

/// Builds the tests. For one area, also builds an `isopod` with only the features that it needs.
fn build(
    root: &Path,
    graph: &Graph,
    plan: &Plan,
    area: Option<&str>,
    selection: &[&str],
) -> Result<Vec<Artifact>> {
    let mut artifacts = jobs::build(cargo(root, &[&["test", "--no-run"], selection].concat()))?;
    if let Some(area) = area.filter(|area| graph.is_feature(area)) {
        let mut command = cargo(root, &["build", "-p", "isopod", "-p", "isopod-features"]);
        command.arg("--no-default-features");
        command.args(plan.features(area).map(|name| format!("--features=isopod/{name}")));
        artifacts.extend(jobs::build(command)?);
    }
    if area.is_some_and(|area| plan.features(area).any(|name| name == "toolbox")) {
        let toolbox = cargo(root, &["build", "-p", "isobox", "-p", "isopod-features"]);
        artifacts.extend(jobs::build(toolbox)?);
    }
    Ok(artifacts)
}

/// Links the product's binaries into `directory`, where a later build does not replace them, and
/// returns the variables that name them to the tests.
fn install_binaries(artifacts: &[Artifact], directory: &Path) -> Result<Vec<(String, PathBuf)>> {
    fs::create_dir_all(directory).with_context(|| format!("create {}", directory.display()))?;
    let mut variables = Vec::new();
    for name in ["isopod", "isobox", "isopod-init", "isopod-runtime"] {
        let variable = format!("{}_BIN", name.to_uppercase().replace('-', "_"));
        let built = artifacts.iter().find(|artifact| !artifact.is_test && artifact.name == name);
        if let Some(built) = built.filter(|_| std::env::var_os(&variable).is_none()) {
            let path = directory.join(name);
            fs::hard_link(&built.path, &path).with_context(|| format!("link {name}"))?;
            variables.push((variable, path));
        }
    }
    Ok(variables)
}

/// Reads the seconds that each test took when it last ran.
fn read_times(path: &Path) -> HashMap<String, f64> {
    let text = fs::read_to_string(path).unwrap_or_default();
    let rows = text.lines().filter_map(|line| line.split_once('\t'));
    rows.filter_map(|(seconds, id)| Some((id.to_owned(), seconds.parse().ok()?))).collect()
}
