//! Turns the tests of the built executables, and the repository's checks, into jobs.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::build::{Executable, cargo};
use super::plan::{Plan, Tier};

/// One process that passes or fails.
pub(super) struct Job {
    pub(super) id: String,
    pub(super) command: Command,
    pub(super) group: Option<String>,
    pub(super) tier: Tier,
    /// The share of one processor that it keeps busy, in percent.
    pub(super) weight: u32,
    /// The time after which it counts as hung, if that differs from the scheduler's limit.
    pub(super) limit: Option<Duration>,
}

impl Job {
    /// Returns the job of a check, which is part of every default run.
    pub(super) fn check(name: &str, command: Command, plan: &Plan) -> Self {
        let id = format!("check/{name}");
        Self {
            command,
            group: None,
            tier: Tier::Default,
            weight: plan.weight(&id),
            limit: None,
            id,
        }
    }
}

/// Returns a job for each test of an executable, so that each test has its own process and is timed
/// alone. An executable that the plan lists as `whole` gets a single job.
pub(super) fn tests(executable: &Executable, plan: &Plan) -> Result<Vec<Job>> {
    let target = if executable.kind == "lib" { "lib" } else { &executable.name };
    let prefix = format!("{}/{target}", executable.package());
    let job = |name: &str, arguments: &[&str]| {
        let id = format!("{prefix}/{name}");
        let mut command = Command::new(&executable.path);
        command.args(arguments).current_dir(&executable.directory);
        command.env("CARGO_MANIFEST_DIR", &executable.directory);
        let tier = plan.tier(&id, executable.kind == "test");
        Job { command, group: plan.group(&id), tier, weight: plan.weight(&id), limit: None, id }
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
    let command = Command::new(root.join("scripts/lint-shell"));
    Job::check("shellcheck", command, plan)
}

/// Returns whether a file may be a shell script: its name ends in `.sh`, or has no extension.
pub(super) fn is_shell_script(path: &str) -> bool {
    Path::new(path).extension().is_none_or(|extension| extension == "sh")
}
