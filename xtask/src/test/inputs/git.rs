//! Calls of Git. They take no optional locks, so a query never writes to the repository.

use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};

/// Returns what a command prints.
pub(in crate::test) fn run(root: &Path, arguments: &[&str]) -> Result<String> {
    let output = execute(root, arguments)?;
    text(arguments, output)
}

/// Returns what a query prints, or `None` if it ends with 1, which is Git's "nothing found".
pub(in crate::test) fn query(root: &Path, arguments: &[&str]) -> Result<Option<String>> {
    let output = execute(root, arguments)?;
    if output.status.code() == Some(1) {
        return Ok(None);
    }
    text(arguments, output).map(Some)
}

/// Returns the records that a command prints with `-z`.
pub(super) fn records(root: &Path, arguments: &[&str]) -> Result<Vec<String>> {
    Ok(run(root, arguments)?.split_terminator('\0').map(Into::into).collect())
}

fn execute(root: &Path, arguments: &[&str]) -> Result<Output> {
    let mut command = Command::new("git");
    command.current_dir(root).arg("--no-optional-locks").args(arguments);
    command.output().context("run git")
}

fn text(arguments: &[&str], output: Output) -> Result<String> {
    let name = arguments.first().copied().unwrap_or_default();
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "git {name} failed: {}", errors.trim());

    String::from_utf8(output.stdout).with_context(|| format!("read the output of git {name}"))
}
