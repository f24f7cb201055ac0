//! Builds the test binaries, and turns their tests and the repository's checks into jobs.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::plan::{Plan, Tier};

/// One process that passes or fails.
pub(super) struct Job {
    pub(super) id: String,
    pub(super) command: Command,
    pub(super) group: Option<String>,
    pub(super) tier: Tier,
}

/// An executable that cargo built.
pub(super) struct Artifact {
    pub(super) path: PathBuf,
    pub(super) name: String,
    pub(super) is_test: bool,
    pub(super) kind: String,
    directory: PathBuf,
}

pub(super) fn cargo(root: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO"));
    // `cargo run` set these for xtask, and build scripts that watch them would run again.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(name);
        }
    }
    command.current_dir(root).args(arguments);
    command
}

/// Runs a cargo command that builds, with its progress on the terminal.
pub(super) fn build(mut cargo: Command) -> Result<Vec<Artifact>> {
    cargo.args(["--locked", "--message-format=json-render-diagnostics"]);
    let output = cargo.stderr(Stdio::inherit()).output().context("run cargo")?;
    ensure!(output.status.success(), "the build failed");
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    Ok(messages.map_while(Result::ok).filter_map(|message| artifact(&message)).collect())
}

fn artifact(message: &Value) -> Option<Artifact> {
    Some(Artifact {
        path: message["executable"].as_str()?.into(),
        name: message["target"]["name"].as_str()?.to_owned(),
        is_test: message["profile"]["test"].as_bool()?,
        kind: message["target"]["kind"][0].as_str()?.to_owned(),
        directory: Path::new(message["manifest_path"].as_str()?).parent()?.to_owned(),
    })
}

/// Returns a job for each test of a binary, so that each has its own process and time.
pub(super) fn tests(binary: &Artifact, plan: &Plan) -> Result<Vec<Job>> {
    let package = binary.directory.file_name().unwrap_or_default().to_string_lossy();
    let target = if binary.kind == "lib" { "lib" } else { &binary.name };
    let prefix = format!("{package}/{target}");
    let job = |name: &str, arguments: &[&str]| {
        let id = format!("{prefix}/{name}");
        let mut command = Command::new(&binary.path);
        command.args(arguments).current_dir(&binary.directory);
        command.env("CARGO_MANIFEST_DIR", &binary.directory);
        Job { command, group: plan.group(&id), tier: plan.tier(&id, binary.kind == "test"), id }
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

/// Returns the checks of the packages that `selection` names: format, tidy, lints and doctests.
pub(super) fn checks(root: &Path, selection: &[&str], has_library: bool) -> Result<Vec<Job>> {
    let mut tidy = Command::new(std::env::current_exe().context("find xtask")?);
    tidy.arg("tidy");
    let mut format = cargo(root, &["fmt", "--check"]);
    format.args(if selection == ["--workspace"] { &["--all"] } else { selection });
    // Not `--all-targets`: it checks a library again as a benchmark, even with `test = false`.
    let mut lints =
        cargo(root, &["clippy", "--quiet", "--locked", "--bins", "--tests", "--examples"]);
    lints.args(selection).args(has_library.then_some("--lib"));
    lints.args(["--", "--deny", "warnings"]);
    let mut doctests = cargo(root, &["test", "--quiet", "--locked", "--doc", "--no-fail-fast"]);
    doctests.args(selection);
    let mut shell = Command::new("sh");
    shell.current_dir(root).args(["-ec", SHELLCHECK]);
    let mut checks =
        vec![("lints", lints), ("format", format), ("tidy", tidy), ("shellcheck", shell)];
    // Cargo refuses to run doctests when no selected package has a library.
    checks.extend(has_library.then_some(("doctests", doctests)));
    // A group of its own makes a check start early, even when its time is not known yet.
    let job = |(name, command): (&str, Command)| Job {
        id: format!("check/{name}"),
        command,
        group: Some(name.to_owned()),
        tier: Tier::Default,
    };
    Ok(checks.into_iter().map(job).collect())
}

/// Lints the shell scripts, except those that are older than this check. The scripts source each
/// other, so one file may use a variable that another sets.
const SHELLCHECK: &str = "find scripts .ci -type f \
    | grep -Ev '^scripts/(setup|bench.d/(engine|images|runtime|store)).sh$' \
    | xargs shellcheck --shell=sh --severity=warning --exclude=SC1090,SC2034,SC2154";
