//! The commit that a release's files come from. The client asks Git, and the record keeps the answer.

use std::path::Path;
use std::process::{Command, Stdio};

use isopod_app::Commit;

/// The arguments of `git` whose output [`parse_commit`] reads.
pub const COMMIT_QUERY: [&str; 4] = ["log", "-1", "--no-show-signature", "--format=%H%n%an%n%s"];
const LINE_CHARACTERS_MAX: usize = 200;

/// The origin of a project's files.
#[derive(Clone, Debug)]
pub enum Provenance {
    /// They are the user's own, and Git is asked about them.
    Checkout,
    /// They were pushed, fetched or unpacked. Git must not look at them: the configuration in an
    /// archive's `.git` could make it run any command.
    Sent(Option<Commit>),
}

/// Reads the answer to [`COMMIT_QUERY`].
#[must_use]
pub fn parse_commit(text: &str) -> Commit {
    let mut lines = text.lines().map(|line| line.chars().take(LINE_CHARACTERS_MAX).collect());
    let mut next = || lines.next().unwrap_or_default();
    Commit { id: next(), author: next(), subject: next(), is_modified: false }
}

impl Provenance {
    /// Returns the commit that has the files of a project's directory.
    #[must_use]
    pub fn commit(&self, directory: &Path) -> Option<Commit> {
        match self {
            Self::Checkout => checkout_commit(directory),
            Self::Sent(commit) => commit.clone(),
        }
    }
}

/// A commit is only a note, so any failure means that there is none.
fn checkout_commit(directory: &Path) -> Option<Commit> {
    let git = |words: &[&str]| {
        let mut command = Command::new("git");
        command.args(["--no-optional-locks", "-c", "core.fsmonitor="]).args(words);
        let output = command.current_dir(directory).stdin(Stdio::null()).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    };

    // An untracked project may lie in another repository, such as that of a home directory.
    git(&["rev-parse", "--verify", "--quiet", "HEAD:./"])?;
    let is_modified = !git(&["status", "--porcelain", "--untracked-files=no", "."])?.is_empty();
    Some(Commit { is_modified, ..parse_commit(&git(&COMMIT_QUERY)?) })
}
