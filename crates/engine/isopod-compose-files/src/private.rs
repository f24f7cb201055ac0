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
    if name == ".git" || !is_environment {
        return name == ".git";
    }

    // A sender can put a list into the files, and even a repository, but only below the server's own.
    let has_list =
        |top: &&Path| top.join(IGNORED_LIST).symlink_metadata().is_ok_and(|it| it.is_file());
    match path.ancestors().skip(1).filter(has_list).last() {
        // A file stays out unless the list is known to lack it.
        Some(top) => std::fs::read_to_string(top.join(IGNORED_LIST))
            .map_or(true, |list| list.split_terminator('\0').any(|entry| top.join(entry) == path)),
        None => is_ignored(path, name),
    }
}

fn is_ignored(path: &Path, name: &str) -> bool {
    let git = |words: &[&str]| {
        let mut command = Command::new("git");
        // A pushed repository must not name a program to run, as its monitor or to fetch a missing object.
        command.args(["--no-optional-locks", "-c", "core.fsmonitor="]).args(words);
        command.env("GIT_ALLOW_PROTOCOL", "").env("GIT_NO_LAZY_FETCH", "1");
        command.current_dir(path.parent().unwrap_or(path)).stdin(Stdio::null());
        command.output().is_ok_and(|output| output.status.success())
    };
    // An untracked project may lie in another repository, such as that of a home directory.
    git(&["rev-parse", "--verify", "--quiet", "HEAD:./"])
        && git(&["check-ignore", "--quiet", "--", name])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repository_among_the_files_runs_no_program() {
        let top = tempfile::tempdir().unwrap();
        let script = r#"git init -q . && touch a.env && printf '%040d\n' 1 >.git/HEAD
            git config remote.origin.url . && git config remote.origin.promisor true
            git config remote.origin.uploadpack 'touch ran; false'"#;
        assert!(
            Command::new("sh").args(["-ec", script]).current_dir(&top).status().unwrap().success()
        );

        assert!(!is_private(&top.path().join("a.env")));
        assert!(!top.path().join("ran").exists());
    }

    #[test]
    fn only_the_outermost_list_counts() {
        let top = tempfile::tempdir().unwrap();
        let site = top.path().join("site");
        std::fs::create_dir(&site).unwrap();
        std::fs::write(top.path().join(IGNORED_LIST), "site/a.env\0").unwrap();
        std::fs::write(site.join(IGNORED_LIST), "b.env\0").unwrap();
        assert_eq!(["a.env", "b.env"].map(|name| is_private(&site.join(name))), [true, false]);
    }
}
