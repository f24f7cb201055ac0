//! Repeats the `-f` and `--env-file` of the last deployment, so that one which forgets them does not
//! send a developer's files to the server.

use std::fmt;
use std::io::Write;
use std::path::{Component, Path, PathBuf};

use anyhow::Result;
use isopod_app::{NamedFiles, Source};
use isopod_command::Parsed;
use isopod_command::output::{sanitize, stderr};
use isopod_compose_files::ProjectLookup;

/// A flag that the command line lacks.
pub enum Recalled {
    /// `-f`
    File(PathBuf),
    /// `--env-file`
    EnvFile(PathBuf),
}

/// Returns the files of a source that flags have named. One outside the project is not remembered,
/// since it means nothing on another laptop.
#[must_use]
pub fn of(lookup: &ProjectLookup, source: &Source) -> NamedFiles {
    let relative = |given: &[String], paths: &[PathBuf]| {
        let inside = |path: &PathBuf| path.strip_prefix(&source.directory).ok().map(Path::to_owned);
        let all: Option<Vec<_>> = paths.iter().map(inside).collect();
        all.filter(|_| !given.is_empty()).unwrap_or_default()
    };
    NamedFiles {
        compose_files: relative(&lookup.files, &source.compose_files),
        env_files: relative(&lookup.env_files, &source.env_files),
    }
}

/// Returns the flags to add for a project's directory, and says so. Files that this checkout lacks are
/// left to the review.
pub fn recall(flags: &Parsed, named: &NamedFiles, directory: &Path) -> Result<Vec<Recalled>> {
    // The record is the server's, and must not name a file outside the project.
    let is_here = |path: &PathBuf| {
        path.components().all(|it| matches!(it, Component::Normal(_)))
            && directory.join(path).is_file()
    };
    let missing = |flag: &str, paths: &[PathBuf]| {
        let is_usable = !flags.given(flag) && paths.iter().all(is_here);
        Vec::from_iter(paths.iter().filter(|_| is_usable).map(|path| directory.join(path)))
    };

    let files = missing("file", &named.compose_files).into_iter().map(Recalled::File);
    let env_files = missing("env-file", &named.env_files).into_iter().map(Recalled::EnvFile);
    let added = Vec::from_iter(files.chain(env_files));
    if !added.is_empty() {
        let words = Vec::from_iter(added.iter().map(ToString::to_string)).join(" ");
        writeln!(stderr(), "Using {}, as the last deployment did", sanitize(&words))?;
    }
    Ok(added)
}

impl fmt::Display for Recalled {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(formatter, "--file={}", path.display()),
            Self::EnvFile(path) => write!(formatter, "--env-file={}", path.display()),
        }
    }
}
