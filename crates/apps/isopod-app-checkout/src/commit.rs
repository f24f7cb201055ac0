//! The commit that a release's files come from. The client asks Git, and the record keeps the answer.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_app::Commit;
use isopod_compose::Project;
use isopod_compose_files::is_placeholder;

use crate::inputs::BuildContext;
use crate::{Unfetched, Upload, git};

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
    Sent(Option<Commit>, Lineage, Box<Unfetched>),
    /// A client has uploaded them, and has asked Git itself.
    Uploaded(Box<Upload>),
}

/// The arguments of `git` whose output [`parse_ancestors`] reads. A commit that runs and is further
/// back counts as missing.
pub const ANCESTORS_QUERY: [&str; 2] = ["rev-list", "--max-count=5000"];
const SHORT_ID_DIGITS: usize = 10;

/// The place of a checkout's files in the history of their repository. That of a shallow clone has no commits.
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
    fn commit(&self, directory: &Path) -> Result<Option<Commit>> {
        match self {
            Self::Checkout => checkout_commit(directory),
            Self::Sent(commit, ..) => Ok(commit.clone()),
            Self::Uploaded(upload) => Ok(upload.commit.clone()),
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
    pub fn trace(&self, directory: &Path, files: &[PathBuf]) -> Result<(Option<Commit>, Lineage)> {
        let Some(commit) = self.commit(directory)? else { return Ok(Default::default()) };
        let lineage = self.lineage(directory, files)?;
        Ok((Some(Commit { root: lineage.root.clone(), ..commit }), lineage))
    }

    /// Fails if a project would use a Git LFS pointer or an empty submodule. With `builds`, the contexts
    /// of its builds count too.
    pub fn check_fetched(&self, project: &Project, builds: bool) -> Result<()> {
        self.unfetched(&project.directory)?.check(project, builds)
    }

    /// Fails if a project without a commit would send an environment file with a mounted directory.
    pub fn check_copies(&self, project: &Project) -> Result<()> {
        match self.commit(&project.directory)? {
            Some(_) => Ok(()),
            None => crate::uncommitted::check_copies(project),
        }
    }

    /// Like [`Self::check_fetched`], for a build outside a compose project.
    pub fn check_context_fetched(&self, directory: &Path) -> Result<()> {
        let dockerfile = Some(directory.join("Dockerfile"));
        let context = BuildContext { directory: directory.to_owned(), dockerfile };
        self.unfetched(directory)?.check_context(&context)
    }

    fn unfetched(&self, directory: &Path) -> Result<Unfetched> {
        match self {
            Self::Checkout => Unfetched::in_checkout(directory),
            Self::Sent(.., unfetched) => Ok(Unfetched::clone(unfetched)),
            Self::Uploaded(upload) => Unfetched::in_files(&upload.top, &upload.top),
        }
    }

    fn lineage(&self, directory: &Path, files: &[PathBuf]) -> Result<Lineage> {
        match self {
            Self::Checkout => {}
            Self::Sent(_, lineage, _) => return Ok(lineage.clone()),
            Self::Uploaded(upload) => return Ok(upload.lineage.clone()),
        }
        let mut lineage = history(directory, "HEAD")?;

        let inside = files.iter().filter_map(|file| file.strip_prefix(directory).ok()?.to_str());
        let query = Vec::from_iter(
            ["--literal-pathspecs", "ls-files", "-z", "--others", "--"].into_iter().chain(inside),
        );
        let untracked = git::ask(directory, &query)?.unwrap_or_default();
        let untracked = untracked.split_terminator('\0').map(|path| directory.join(path));
        lineage.untracked = untracked.filter(|path| files.contains(path)).collect();
        Ok(lineage)
    }
}

/// Returns a commit of one of the server's own repositories, and its place in the history.
pub fn trace_fetched(repository: &Path, id: &str) -> Result<(Commit, Lineage)> {
    let text = git::ask(repository, &[&COMMIT_QUERY[..], &[id, "--"]].concat())?;
    let text = text.context("the fetched commit is gone")?;
    let lineage = history(repository, id)?;
    Ok((Commit { root: lineage.root.clone(), ..parse_commit(&text) }, lineage))
}

fn history(directory: &Path, commit: &str) -> Result<Lineage> {
    let lines = |words: &[&str]| git::ask(directory, words).map(Option::unwrap_or_default);
    // The history of a shallow clone, as CI makes them, ends anywhere.
    if lines(&["rev-parse", "--is-shallow-repository"])?.trim() != "false" {
        return Ok(Lineage::default());
    }

    let ancestors = parse_ancestors(&lines(&[&ANCESTORS_QUERY[..], &[commit]].concat())?);
    let root = lines(&["rev-list", "--first-parent", "--max-parents=0", commit])?;
    Ok(Lineage { root: root.trim().to_owned(), ancestors, untracked: BTreeSet::new() })
}

/// Reports whether Git tracks files at a path below a checkout's directory, apart from those that only
/// keep a directory.
pub fn has_tracked_files(directory: &Path, path: &Path) -> Result<bool> {
    // Git refuses a path outside the repository.
    if !isopod_compose::join_path(directory, path).starts_with(directory) {
        return Ok(false);
    }
    let query = ["--literal-pathspecs", "ls-files", "-z", "--", &path.to_string_lossy()];
    let files = git::ask(directory, &query)?.unwrap_or_default();
    let mut names =
        files.split_terminator('\0').map(|file| file.rsplit('/').next().unwrap_or(file));
    Ok(!names.all(is_placeholder))
}

fn checkout_commit(directory: &Path) -> Result<Option<Commit>> {
    // An untracked project may lie in another repository, such as that of a home directory.
    if git::ask(directory, &["rev-parse", "--verify", "--quiet", "HEAD:./"])?.is_none() {
        return Ok(None);
    }
    let changes = git::ask(directory, &["status", "--porcelain", "--untracked-files=no", "."])?;
    let is_modified = changes.is_some_and(|lines| !lines.is_empty());
    let commit = git::ask(directory, &COMMIT_QUERY)?;
    Ok(commit.map(|text| Commit { is_modified, ..parse_commit(&text) }))
}
