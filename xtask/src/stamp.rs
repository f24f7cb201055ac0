//! Derives a build's version from the commit of its sources.
//!
//! The build scripts of `isopod` and `isobox` include this file, so it uses only `std`. No library
//! may include it: each commit would then recompile everything that depends on that library.
//!
//! The version holds the commit's time, not the number of commits, because a shallow clone and an
//! archive know only the former.

use std::path::{Path, PathBuf};
use std::process::Command;

/// `git archive` replaces the placeholder in this file by the commit.
const ARCHIVE_FILE: &str = "xtask/commit.txt";
/// Overrides the commit, as `git log -1 --format='%ct %H'` prints it.
const OVERRIDE: &str = "ISOPOD_SOURCE_COMMIT";
const ABBREVIATED_DIGITS: usize = 12;

/// The identity of a build.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) version: String,
    pub(crate) commit: String,
}

impl Stamp {
    /// Returns the stamp of the sources in `root`, if they say which commit they are.
    pub(crate) fn find(root: &Path, release: &str) -> Option<Self> {
        let archived = std::fs::read_to_string(root.join(ARCHIVE_FILE)).unwrap_or_default();

        // An archive comes first: it may have been imported into a packager's own repository.
        Self::parse(release, &archived).or_else(|| {
            let head = git(root, &["log", "-1", "--no-show-signature", "--format=%ct %H"])?;
            Self::parse(release, &head)
        })
    }

    /// Parses `SECONDS HASH`.
    fn parse(release: &str, text: &str) -> Option<Self> {
        let (seconds, hash) = text.trim().split_once(' ')?;
        let time = utc_digits(seconds.parse().ok()?);
        if hash.len() < ABBREVIATED_DIGITS || !hash.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }

        let commit = hash[..ABBREVIATED_DIGITS].to_owned();
        Some(Self { version: format!("{release}+{time}"), commit })
    }
}

/// Sets `ISOPOD_VERSION` and `ISOPOD_COMMIT` for the crate whose build script calls this.
#[allow(dead_code, clippy::print_stdout, reason = "build scripts call it, and talk to cargo")]
pub(crate) fn emit(root: &Path) {
    let release = env!("CARGO_PKG_VERSION");
    println!("cargo::rerun-if-env-changed={OVERRIDE}");
    for path in inputs(root) {
        println!("cargo::rerun-if-changed={}", path.display());
    }

    let stamp = match std::env::var(OVERRIDE) {
        Ok(text) => {
            let stamp = Stamp::parse(release, &text);
            if stamp.is_none() {
                println!("cargo::error={OVERRIDE} is {text:?}: expected 'SECONDS HASH'");
            }
            stamp
        }
        Err(_) => Stamp::find(root, release),
    };
    let Stamp { version, commit } =
        stamp.unwrap_or_else(|| Stamp { version: release.into(), commit: "unknown".into() });

    println!("cargo::rustc-env=ISOPOD_VERSION={version}");
    println!("cargo::rustc-env=ISOPOD_COMMIT={commit}");
}

/// Returns the files that change with the commit. All exist: cargo runs a script on every build if
/// it watches a missing file.
fn inputs(root: &Path) -> Vec<PathBuf> {
    // The whole folder of branches, since a packed branch has no file until its next commit.
    let in_git = ["HEAD", "refs/heads", "packed-refs", "reftable"]
        .into_iter()
        .filter_map(|name| git(root, &["rev-parse", "--git-path", name]))
        .map(|path| root.join(path.trim_end()));

    in_git.chain([root.join(ARCHIVE_FILE)]).filter(|path| path.exists()).collect()
}

/// Runs Git on the repository of `root` itself, never on one that merely contains these sources.
fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    command.current_dir(root).arg("--git-dir=.git").args(arguments);

    let output = command.output().ok().filter(|output| output.status.success())?;
    String::from_utf8(output.stdout).ok()
}

/// Formats seconds since 1970 as `YYYYMMDDhhmmss`.
fn utc_digits(seconds: u32) -> String {
    let is_leap = |year: u32| {
        year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400))
    };
    let mut days = seconds / 86_400;

    let mut year = 1970;
    while days >= 365 + u32::from(is_leap(year)) {
        days -= 365 + u32::from(is_leap(year));
        year += 1;
    }

    let mut month = 1;
    for length in [31, 28 + u32::from(is_leap(year)), 31, 30, 31, 30, 31, 31, 30, 31, 30] {
        if days < length {
            break;
        }
        days -= length;
        month += 1;
    }

    let [hour, minute, second] = [seconds / 3600 % 24, seconds / 60 % 60, seconds % 60];
    format!("{year}{month:02}{:02}{hour:02}{minute:02}{second:02}", days + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a script in `directory`, as a committer in another time zone.
    fn sh(directory: &Path, script: &str) {
        let prelude = "commit() { GIT_COMMITTER_DATE=\"@$1 +0900\" git -c user.name=t \
                       -c user.email=t@example.com -c commit.gpgsign=false commit -q --allow-empty -m m; }";
        let mut command = Command::new("sh");
        command.arg("-ec").arg(format!("{prelude}\n{script}")).current_dir(directory);

        let output = command.output().expect("sh runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    #[test]
    fn times_are_written_in_utc() {
        for (seconds, expected) in [
            (0, "19700101000000"),
            (951_868_799, "20000229235959"),
            (1_735_689_599, "20241231235959"),
            (1_798_558_252, "20261229153052"),
            (4_107_542_400, "21000301000000"),
        ] {
            assert_eq!(utc_digits(seconds), expected);
        }
    }

    #[test]
    fn every_form_of_the_sources_gives_the_same_version() {
        let top = tempfile::tempdir().expect("a folder");
        let root = crate::root();
        let find = |name: &str| Stamp::find(&top.path().join(name), "0.2.0");

        sh(
            top.path(),
            &format!(
                "git init -q clone; cd clone; mkdir xtask
                 cp '{0}/.gitattributes' .; echo '$Format:%ct %H$' >{ARCHIVE_FILE}
                 git add .; commit 1798558252",
                root.display()
            ),
        );
        let first = find("clone").expect("a stamp");
        assert_eq!(first.version, "0.2.0+20261229153052");

        sh(
            top.path(),
            "cd clone; commit 1798558253; git pack-refs --all
             git clone -q --depth 1 \"file://$PWD\" ../shallow
             git worktree add -q --detach ../worktree
             mkdir ../archive vendored; git archive HEAD | tar -x -C ../archive
             cp -r xtask vendored",
        );
        let second = find("clone").expect("a stamp");
        assert_eq!(second.version, "0.2.0+20261229153053");
        assert_ne!(second.commit, first.commit);
        for form in ["shallow", "worktree", "archive"] {
            assert_eq!(find(form).as_ref(), Some(&second), "{form}");
        }

        // A plain copy inside another repository does not take that one's commit.
        assert_eq!(find("clone/vendored"), None);
        assert!(inputs(&top.path().join("clone")).iter().any(|path| path.ends_with("refs/heads")));
    }

    #[test]
    fn a_malformed_commit_is_refused() {
        for text in ["", "$Format:%ct %H$", "1 abc", "x 0123456789abcdef", "1 0123456789abcdeü"] {
            assert_eq!(Stamp::parse("0.2.0", text), None, "{text}");
        }
    }
}
