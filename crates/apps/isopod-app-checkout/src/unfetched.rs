//! Finds the content that a commit only points to: the objects of Git LFS, and submodules.
//!
//! A server fetches neither, and a checkout may lack them. A build succeeds all the same, and the site
//! then serves a pointer in place of an image. So a project that would use such a path is refused.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use isopod_compose::{Project, join_path};
use walkdir::WalkDir;

use crate::git;
use crate::inputs::{BuildContext, binds, environment_files, granted_files};

/// The first line of a pointer file, which the specification of Git LFS limits to 1024 bytes.
const POINTER_START: &[u8] = b"version https://git-lfs.github.com/spec/v1";
const POINTER_BYTES_MAX: u64 = 1024;
const SUBMODULE_MODE: &str = "160000";

/// The paths of a tree that lack their content. They have no symbolic links in them.
#[derive(Clone, Debug, Default)]
pub struct Unfetched {
    top: PathBuf,
    paths: BTreeMap<PathBuf, Kind>,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Pointer,
    Submodule,
}

impl Unfetched {
    /// Searches the `files` that were sent for the tree at `top`. That tree itself may have a
    /// service's data, which is large and comes from strangers.
    pub fn in_files(files: &Path, top: &Path) -> Result<Self> {
        let mut found = Self { top: resolve(top), ..Self::default() };
        for entry in WalkDir::new(files) {
            let entry = entry.with_context(|| format!("list {}", files.display()))?;
            let name = entry.path().strip_prefix(files)?;
            found.examine(files, name, Kind::Pointer)?;

            if entry.file_type().is_file() && entry.file_name() == ".gitmodules" {
                let text = fs::read(entry.path()).with_context(|| name.display().to_string())?;
                for path in submodule_paths(&String::from_utf8_lossy(&text)) {
                    found.examine(files, &name.with_file_name(path), Kind::Submodule)?;
                }
            }
        }
        Ok(found)
    }

    /// Searches the files of a bare repository's commit, which are checked out at `top`.
    pub fn in_commit(repository: &Path, commit: &str, top: &Path) -> Result<Self> {
        let listing = git::ask(repository, &["--git-dir=.", "ls-tree", "-rz", commit])?;
        Self::in_listing(&listing.context("the fetched commit is gone")?, top)
    }

    /// Searches the tracked files of the repository that a directory lies in, if there is one.
    pub(crate) fn in_checkout(directory: &Path) -> Result<Self> {
        let Some(way_up) = git::ask(directory, &["rev-parse", "--show-cdup"])? else {
            return Ok(Self::default());
        };
        let top = join_path(&resolve(directory), way_up.trim_end());
        Self::in_listing(&git::ask(&top, &["ls-files", "-sz"])?.unwrap_or_default(), &top)
    }

    /// Reads entries of the form `MODE …<tab>PATH`.
    fn in_listing(listing: &str, top: &Path) -> Result<Self> {
        let mut found = Self { top: resolve(top), ..Self::default() };
        for (mode, name) in listing.split('\0').filter_map(|entry| entry.split_once('\t')) {
            let kind =
                if mode.starts_with(SUBMODULE_MODE) { Kind::Submodule } else { Kind::Pointer };
            found.examine(top, name.as_ref(), kind)?;
        }
        Ok(found)
    }

    /// Notes a path below `files` if it is of this kind.
    fn examine(&mut self, files: &Path, name: &Path, kind: Kind) -> Result<()> {
        let path = files.join(name);
        let is_unfetched = path.symlink_metadata().and_then(|metadata| match kind {
            Kind::Pointer if metadata.is_file() && metadata.len() <= POINTER_BYTES_MAX => {
                Ok(fs::read(&path)?.starts_with(POINTER_START))
            }
            Kind::Submodule if metadata.is_dir() => Ok(path.read_dir()?.next().is_none()),
            Kind::Pointer | Kind::Submodule => Ok(false),
        });

        // A file that is missing or unreadable is not deployed either.
        let absent = [ErrorKind::NotFound, ErrorKind::NotADirectory, ErrorKind::PermissionDenied];
        match is_unfetched {
            Ok(true) => drop(self.paths.insert(self.top.join(name), kind)),
            Ok(false) => {}
            Err(error) if absent.contains(&error.kind()) => {}
            Err(error) => return Err(error).with_context(|| format!("examine {}", path.display())),
        }
        Ok(())
    }

    /// Fails if an enabled service would get one of the paths. With `builds`, its build counts too.
    pub(crate) fn check(&self, project: &Project, builds: bool) -> Result<()> {
        if self.paths.is_empty() {
            return Ok(());
        }

        let mut used = environment_files(project);
        for service in project.services.values() {
            used.extend(binds(service).map(|(source, _)| source));
            used.extend(granted_files(project, service));
            for context in BuildContext::all_of(service).iter().filter(|_| builds) {
                self.check_context(context)?;
            }
        }

        // A mount of `/`, as monitors have it, is not meant for the project's files.
        for source in used.iter().map(|it| resolve(it)).filter(|it| it.starts_with(&self.top)) {
            self.refuse(|path| path.starts_with(&source) || source.starts_with(path), "")?;
        }
        Ok(())
    }

    /// Fails if the builder would get one of the paths.
    pub(crate) fn check_context(&self, context: &BuildContext) -> Result<()> {
        let directory = resolve(&context.directory);
        self.refuse(|path| directory.starts_with(path), "")?;

        let rules = context.rules()?;
        let is_sent = |path: &Path| {
            let Ok(inner) = path.strip_prefix(&directory) else { return false };
            // `theme/*` leaves out all that a submodule would have, but not its directory.
            let content = match self.paths[path] {
                Kind::Pointer => inner.to_owned(),
                Kind::Submodule => inner.join("file"),
            };
            !rules.excludes(&content.to_string_lossy())
        };
        self.refuse(is_sent, ". If no build needs it, list it in .dockerignore")
    }

    fn refuse(&self, is_used: impl Fn(&Path) -> bool, alternative: &str) -> Result<()> {
        let Some((path, kind)) = self.paths.iter().find(|(path, _)| is_used(path)) else {
            return Ok(());
        };
        let (problem, command) = match kind {
            Kind::Pointer => ("a Git LFS pointer, and not the file's content", "lfs pull"),
            Kind::Submodule => ("a submodule without its files", "submodule update --init"),
        };
        bail!(
            "{} is {problem}: run `git {command}` in a checkout, and deploy that with `isopod up \
             --host`, or with `tar -cz . | ssh SERVER isopod up -`{alternative}",
            path.strip_prefix(&self.top)?.display()
        )
    }
}

/// Returns the values of `path` in a `.gitmodules` that stay below it.
fn submodule_paths(text: &str) -> impl Iterator<Item = &str> {
    let settings = text.lines().filter_map(|line| line.split_once('='));
    let paths = settings.filter(|(key, _)| key.trim() == "path");
    let paths = paths.map(|(_, path)| path.trim().trim_matches('"'));
    paths.filter(|path| path.split('/').all(|name| !matches!(name, "" | "..")))
}

/// Follows the symbolic links in as much of a path as exists.
fn resolve(path: &Path) -> PathBuf {
    let resolved =
        |above: &Path| Some(join_path(&above.canonicalize().ok()?, path.strip_prefix(above).ok()?));
    path.ancestors().find_map(resolved).unwrap_or_else(|| path.to_owned())
}
