//! The files of a checkout that no copy of a mounted directory has.

use std::path::Path;
use std::process::{Command, Stdio};

/// A file above an upload, where there is no Git to ask. It lists the paths of the environment files
/// that the sender's Git ignores, each relative to its own directory and ended by a NUL.
pub const IGNORED_LIST: &str = ".isopod-ignored";

/// Reports whether a file belongs to the checkout only: Git's own directory, or an environment file
/// that Git ignores. A web server would hand either to its visitors.
#[must_use]
pub fn is_private(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let is_environment = name.starts_with(".env") || name.ends_with(".env");
    name == ".git" || (is_environment && (is_listed(path) || is_ignored(path, name)))
}

fn is_listed(path: &Path) -> bool {
    path.ancestors().skip(1).any(|top| {
        // Nearly every directory has no such list.
        let list = std::fs::read_to_string(top.join(IGNORED_LIST)).unwrap_or_default();
        list.split_terminator('\0').any(|entry| top.join(entry) == path)
    })
}

fn is_ignored(path: &Path, name: &str) -> bool {
    let git = |words: &[&str]| {
        let mut command = Command::new("git");
        // A pushed `.git` must not name a program to run.
        command.args(["--no-optional-locks", "-c", "core.fsmonitor="]).args(words);
        command.current_dir(path.parent().unwrap_or(path)).stdin(Stdio::null());
        command.output().is_ok_and(|output| output.status.success())
    };
    // An untracked project may lie in another repository, such as that of a home directory.
    git(&["rev-parse", "--verify", "--quiet", "HEAD:./"])
        && git(&["check-ignore", "--quiet", "--", name])
}
