//! The commit that a release's files come from. The client asks Git, and the record keeps the answer.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use isopod_app::Commit;
use isopod_compose_files::is_placeholder;

use crate::Upload;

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
    Sent(Option<Commit>, Lineage),
    /// A client has uploaded them, and has asked Git itself.
    Uploaded(Box<Upload>),
}

/// The arguments of `git` whose output [`parse_ancestors`] reads. A commit that runs and is further
/// back counts as missing.
pub const ANCESTORS_QUERY: [&str; 2] = ["rev-list", "--max-count=5000"];
const SHORT_ID_DIGITS: usize = 10;

/// The place of a checkout's files in the history of their repository. Whatever Git cannot tell is empty.
#[derive(Clone, Debug, Default)]
pub struct Lineage {
    /// The ID of the first commit.
    pub root: String,
    /// The short IDs of the checkout's commit and its recent ancestors.
    pub ancestors: Vec<String>,
    /// The project's files that the commit lacks.
    pub untracked: BTreeSet<PathBuf>,
}

/// Reads the answer to [`COMMIT_QUERY`].
#[must_use]
pub fn parse_commit(text: &str) -> Commit {
    let mut lines = text.lines().map(|line| line.chars().take(LINE_CHARACTERS_MAX).collect());
    let mut next = || lines.next().unwrap_or_default();
    Commit { id: next(), author: next(), subject: next(), ..Commit::default() }
}

/// Reads the answer to [`ANCESTORS_QUERY`].
#[must_use]
pub fn parse_ancestors(text: &str) -> Vec<String> {
    text.lines().map(|id| id.chars().take(SHORT_ID_DIGITS).collect()).collect()
}

impl Provenance {
    /// Returns the commit that has the files of a project's directory.
    #[must_use]
    pub fn commit(&self, directory: &Path) -> Option<Commit> {
        match self {
            Self::Checkout => checkout_commit(directory),
            Self::Sent(commit, _) => commit.clone(),
            Self::Uploaded(upload) => upload.commit.clone(),
        }
    }

    /// Returns the upload, if the files are one.
    #[must_use]
    pub fn upload(&self) -> Option<&Upload> {
        match self {
            Self::Uploaded(upload) => Some(upload),
            Self::Checkout | Self::Sent(..) => None,
        }
    }

    /// Returns that commit, and the place of the project's `files` in its history.
    #[must_use]
    pub fn trace(&self, directory: &Path, files: &[PathBuf]) -> (Option<Commit>, Lineage) {
        let Some(commit) = self.commit(directory) else { return Default::default() };
        let lineage = self.lineage(directory, files);
        (Some(Commit { root: lineage.root.clone(), ..commit }), lineage)
    }

    fn lineage(&self, directory: &Path, files: &[PathBuf]) -> Lineage {
        match self {
            Self::Checkout => {}
            Self::Sent(_, lineage) => return lineage.clone(),
            Self::Uploaded(upload) => return upload.lineage.clone(),
        }
        let lines = |words: &[&str]| git(directory, words).unwrap_or_default();

        let mut lineage = Lineage::default();
        // The history of a shallow clone, as CI makes them, ends anywhere.
        if lines(&["rev-parse", "--is-shallow-repository"]).trim() == "false" {
            lineage.ancestors =
                parse_ancestors(&lines(&[&ANCESTORS_QUERY[..], &["HEAD"]].concat()));
            let root = lines(&["rev-list", "--first-parent", "--max-parents=0", "HEAD"]);
            root.trim().clone_into(&mut lineage.root);
        }

        let inside = files.iter().filter_map(|file| file.strip_prefix(directory).ok()?.to_str());
        let query = Vec::from_iter(
            ["--literal-pathspecs", "ls-files", "-z", "--others", "--"].into_iter().chain(inside),
        );
        let untracked = lines(&query);
        let untracked = untracked.split_terminator('\0').map(|path| directory.join(path));
        lineage.untracked = untracked.filter(|path| files.contains(path)).collect();
        lineage
    }
}

/// Reports whether Git tracks files at a path of a checkout, apart from those that only keep a directory.
#[must_use]
pub fn has_tracked_files(directory: &Path, relative: &Path) -> bool {
    let query = ["--literal-pathspecs", "ls-files", "-z", "--", &relative.to_string_lossy()];
    let files = git(directory, &query).unwrap_or_default();
    files
        .split_terminator('\0')
        .any(|file| !is_placeholder(file.rsplit('/').next().unwrap_or(file)))
}

/// A commit is only a note, so any failure means that there is none.
fn checkout_commit(directory: &Path) -> Option<Commit> {
    let git = |words: &[&str]| git(directory, words);
    // An untracked project may lie in another repository, such as that of a home directory.
    git(&["rev-parse", "--verify", "--quiet", "HEAD:./"])?;
    let is_modified = !git(&["status", "--porcelain", "--untracked-files=no", "."])?.is_empty();
    Some(Commit { is_modified, ..parse_commit(&git(&COMMIT_QUERY)?) })
}

pub(crate) fn git(directory: &Path, words: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    command.args(["--no-optional-locks", "-c", "core.fsmonitor="]).args(words);
    let output = command.current_dir(directory).stdin(Stdio::null()).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}
