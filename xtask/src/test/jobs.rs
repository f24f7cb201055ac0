//! Turns the tests of the built executables, and the repository's checks, into jobs.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::build::{Executable, cargo};
use super::plan::{Plan, Tier};

/// Lints the shell scripts, except those that are older than this check. The scripts source each
/// other, so one file may use a variable that another sets.
const SHELLCHECK: &str = "find scripts .ci packaging/install.sh -type f ! -name '*.py' ! -name Dockerfile \
    | grep -Ev '^scripts/(setup|bench.d/(engine|images|runtime|store)).sh$' \
    | xargs shellcheck --shell=sh --severity=warning --exclude=SC1090,SC2034,SC2154";

/// One process that passes or fails.
pub(super) struct Job {
    pub(super) id: String,
    pub(super) command: Command,
    pub(super) group: Option<String>,
    pub(super) tier: Tier,
    /// The share of one processor that it keeps busy, in percent.
    pub(super) weight: u32,
}

impl Job {
    /// Returns the job of a check, which is part of every default run.
    pub(super) fn check(name: &str, command: Command, plan: &Plan) -> Self {
        let id = format!("check/{name}");
        Self { command, group: None, tier: Tier::Default, weight: plan.weight(&id), id }
    }
}

/// Returns a job for each test of an executable, so that each has its own process and time.
pub(super) fn tests(executable: &Executable, plan: &Plan) -> Result<Vec<Job>> {
    let target = if executable.kind == "lib" { "lib" } else { &executable.name };
    let prefix = format!("{}/{target}", executable.package());
    let job = |name: &str, arguments: &[&str]| {
        let id = format!("{prefix}/{name}");
        let mut command = Command::new(&executable.path);
        command.args(arguments).current_dir(&executable.directory);
        command.env("CARGO_MANIFEST_DIR", &executable.directory);
        let tier = plan.tier(&id, executable.kind == "test");
        Job { command, group: plan.group(&id), tier, weight: plan.weight(&id), id }
    };
    if plan.runs_whole(&prefix) {
        return Ok(vec![job("all", &[])]);
    }

    let listing = job("", &["--list", "--format=terse"]).command.output();
    let listing = listing.with_context(|| format!("list the tests of {prefix}"))?;
    ensure!(listing.status.success(), "{prefix} cannot list its tests: {}", listing.status);
    let listing = String::from_utf8_lossy(&listing.stdout);
    let names = listing.lines().filter_map(|line| line.strip_suffix(": test"));
    Ok(names.map(|name| job(name, &["--exact", name, "--include-ignored"])).collect())
}

/// Returns the check that the crates are formatted.
pub(super) fn format(root: &Path, crates: &[&str], plan: &Plan) -> Job {
    let mut command = cargo(root, &["fmt", "--check"]);
    command.args(crates.iter().flat_map(|name| ["-p", name]));
    Job::check("format", command, plan)
}

pub(super) fn tidy(xtask: &Path, plan: &Plan) -> Job {
    let mut command = Command::new(xtask);
    command.arg("tidy");
    Job::check("tidy", command, plan)
}

pub(super) fn shellcheck(root: &Path, plan: &Plan) -> Job {
    let mut command = Command::new("sh");
    command.current_dir(root).args(["-ec", SHELLCHECK]);
    Job::check("shellcheck", command, plan)
}

/// Returns whether shellcheck may read a file.
pub(super) fn is_shell_script(path: &str) -> bool {
    path.ends_with(".sh") || ["scripts/", ".ci/"].iter().any(|folder| path.starts_with(folder))
}
