//! The repository's files, each with an identifier of its content.
//!
//! Git's object names serve as identifiers, so committing a file does not change its identifier.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::{git, manifests};

/// The most paths on one command line.
const PATHS_PER_CALL: usize = 500;

/// Content identifiers by path. The root's manifest and lock file are split into parts.
#[derive(Debug, Clone)]
pub(in crate::test) struct Snapshot(BTreeMap<String, String>);

impl Snapshot {
    pub(in crate::test) fn of_commit(root: &Path, commit: &str) -> Result<Self> {
        let mut files = committed_files(root, commit)?;
        manifests::split(&mut files, |path| {
            git::run(root, &["cat-file", "blob", &format!("{commit}:./{path}")])
        })?;
        Ok(Self(files))
    }

    /// Returns the files as they are on the disk, with the untracked ones that Git does not ignore.
    pub(in crate::test) fn of_working_tree(root: &Path) -> Result<Self> {
        let mut files = committed_files(root, "HEAD")?;
        let modified = ["diff", "-z", "--name-only", "--no-renames", "--relative", "HEAD", "--"];
        let mut dirty = git::records(root, &modified)?;
        dirty.extend(git::records(root, &["ls-files", "-z", "--others", "--exclude-standard"])?);

        let mut regular = Vec::new();
        for path in dirty {
            files.remove(&path);
            match read_kind(&root.join(&path)).with_context(|| format!("read {path}"))? {
                Kind::Missing => {}
                Kind::Regular { mode } => regular.push((path, mode)),
                Kind::Other(description) => {
                    files.insert(path, description);
                }
            }
        }

        for chunk in regular.chunks(PATHS_PER_CALL) {
            let mut arguments = vec!["hash-object", "--"];
            arguments.extend(chunk.iter().map(|(path, _)| path.as_str()));
            let objects = git::run(root, &arguments)?;
            ensure!(objects.lines().count() == chunk.len(), "git hash-object left out a file");

            for ((path, mode), object) in chunk.iter().zip(objects.lines()) {
                files.insert(path.clone(), format!("{mode} blob {object}"));
            }
        }

        manifests::split(&mut files, |path| {
            fs::read_to_string(root.join(path)).with_context(|| format!("read {path}"))
        })?;
        Ok(Self(files))
    }

    /// Returns the paths that were added, removed or modified between the two snapshots.
    pub(in crate::test) fn changes<'a>(&'a self, other: &'a Self) -> BTreeSet<&'a str> {
        let paths = self.0.keys().chain(other.0.keys());
        paths.filter(|path| self.0.get(*path) != other.0.get(*path)).map(String::as_str).collect()
    }

    pub(in crate::test) fn files(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(path, content)| (path.as_str(), content.as_str()))
    }
}

fn committed_files(root: &Path, commit: &str) -> Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    for record in git::records(root, &["ls-tree", "-r", "-z", commit])? {
        let fields = record.split_once('\t');
        let (content, path) = fields.with_context(|| format!("git ls-tree printed {record:?}"))?;
        files.insert(path.to_owned(), content.to_owned());
    }
    Ok(files)
}

enum Kind {
    Missing,
    /// A regular file, with its mode as Git writes it.
    Regular {
        mode: &'static str,
    },
    /// A symbolic link or a nested repository, with a text that stands for its content.
    Other(String),
}

fn read_kind(path: &Path) -> std::io::Result<Kind> {
    let metadata = match fs::symlink_metadata(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(Kind::Missing);
        }
        metadata => metadata?,
    };

    if metadata.is_symlink() {
        return Ok(Kind::Other(format!("link to {}", fs::read_link(path)?.display())));
    }
    if !metadata.is_file() {
        return Ok(Kind::Other("directory".into()));
    }
    let is_executable = metadata.permissions().mode() & 0o100 != 0;
    Ok(Kind::Regular { mode: if is_executable { "100755" } else { "100644" } })
}
