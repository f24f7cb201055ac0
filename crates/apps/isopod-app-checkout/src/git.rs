//! Questions to the user's own `git` about a checkout.

use std::io::ErrorKind;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, bail};

/// The exit code with which a query says "no", unlike 128 for a failure.
const NO_MATCH: i32 = 1;

/// Returns the output of a query. It is `None` if the answer is "no", if the directory lies in no
/// repository, or if this machine has no Git.
///
/// A repository that Git refuses is an error. Without its commit, the review would let an older
/// checkout undo a release.
pub(crate) fn ask(directory: &Path, words: &[&str]) -> Result<Option<String>> {
    let mut command = Command::new("git");
    command.args(["--no-optional-locks", "-c", "core.fsmonitor="]).args(words);
    // Git's own messages are matched below.
    command.env("LC_ALL", "C").current_dir(directory).stdin(Stdio::null());
    let Output { status, stdout, stderr } = match command.output() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        output => output.context("cannot run git")?,
    };

    if status.success() {
        return Ok(Some(String::from_utf8_lossy(&stdout).into_owned()));
    }
    // Git has no exit code for the lack of a repository. A context that was copied from a worktree or a
    // submodule gets this message too.
    let message = String::from_utf8_lossy(&stderr);
    if status.code() == Some(NO_MATCH) || message.starts_with("fatal: not a git repository") {
        return Ok(None);
    }
    bail!("Git cannot read the repository of {}: {}", directory.display(), message.trim_end())
}
