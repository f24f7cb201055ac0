//! The environment variables that every test gets.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::Workspace;
use super::build::Build;
use super::jobs::Job;
use super::options::Scope;

/// The programs that tests run, each with its crate.
pub(super) const PROGRAMS: [(&str, &str); 6] = [
    ("isopod", "isopod"),
    ("isobox", "isobox"),
    ("isopod-init", "isopod-init"),
    ("isopod-runtime", "isopod-runtime-cli"),
    ("apk", "isopod-apk-cli"),
    ("isopod-remote", "isopod-remote"),
];

/// The step of `scripts/long.sh` that makes the release build.
const RELEASE_STEP: &str = "build/release";
/// The folder of `target/` into which that step links its programs.
const RELEASE_FOLDER: &str = "release-programs";
const RELEASE_PROGRAMS: [&str; 3] = ["isopod", "isobox", "isopod-init"];

/// Returns the variable that names a program for the tests, such as `ISOPOD_INIT_BIN`.
pub(super) fn variable_of(program: &str) -> String {
    format!("{}_BIN", program.to_uppercase().replace('-', "_"))
}

/// Links the product's binaries into `directory`, where a later build does not replace them, and
/// returns the variables. A program whose variable the caller has already set is left out.
pub(super) fn prepare(
    build: &Build,
    scope: &Scope<'_>,
    directory: &Path,
) -> Result<Vec<(String, OsString)>> {
    // The links of an earlier run are in the way. If one stays, linking reports it.
    fs::remove_dir_all(directory).ok();
    fs::create_dir_all(directory).with_context(|| format!("create {}", directory.display()))?;
    let mut variables = Vec::new();
    for (name, _) in PROGRAMS {
        let variable = variable_of(name);
        let built = build.executables.iter().find(|built| !built.is_test && built.name == name);
        let is_overridden = std::env::var_os(&variable).is_some();
        if let Some(built) = built
            && !is_overridden
        {
            let path = directory.join(name);
            fs::hard_link(&built.path, &path).with_context(|| format!("link {name}"))?;
            variables.push((variable, path.into()));
        }
    }

    let isopod = directory.join("isopod");
    // The link is missing if isopod was not built or is overridden. The digest only saves time.
    if isopod.exists() {
        variables.push(("ISOPOD_TEST_DIGEST".into(), describe_digest(&isopod)?.into()));
    }
    if matches!(scope, Scope::Crates(_)) {
        // A test that asks `isopod_testkit` for another binary is then skipped.
        variables.push(("ISOPOD_TEST_NO_BUILD".into(), "1".into()));
    }
    // With `RUST_BACKTRACE`, each process that meets an error would spend half a second on sorting
    // the unwind tables. Panics keep their backtraces.
    if std::env::var_os("RUST_LIB_BACKTRACE").is_none() {
        variables.push(("RUST_LIB_BACKTRACE".into(), "0".into()));
    }
    Ok(variables)
}

/// Points a test at the release build, if the test plan runs it after that build. As in [`prepare`],
/// a variable that the caller has set wins.
pub(super) fn use_release_build(job: &mut Job, workspace: &Workspace<'_>) {
    let needs_release = workspace.plan.prerequisites(&job.id).any(|step| step == RELEASE_STEP);
    // With `ISOPOD_BIN`, the step builds nothing.
    if !needs_release || std::env::var_os(variable_of("isopod")).is_some() {
        return;
    }
    for program in RELEASE_PROGRAMS {
        let variable = variable_of(program);
        if std::env::var_os(&variable).is_none() {
            job.command.env(variable, workspace.target.join(RELEASE_FOLDER).join(program));
        }
    }
}

/// Returns `INODE SIZE MTIME DIGEST`, which saves each server from hashing this file at its start.
fn describe_digest(path: &Path) -> Result<String> {
    let file = fs::metadata(path).with_context(|| format!("read {}", path.display()))?;
    let output = Command::new("sha256sum").arg(path).output().context("run sha256sum")?;
    ensure!(output.status.success(), "sha256sum cannot read {}", path.display());

    let printed = String::from_utf8_lossy(&output.stdout);
    let digest = printed.split_whitespace().next().unwrap_or_default();
    Ok(format!("{} {} {} sha256:{digest}", file.ino(), file.len(), file.mtime()))
}
