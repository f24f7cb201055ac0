//! Remembers `-f` and `--env-file`, so that a deployment which forgets them does not send a
//! developer's files to the server.

use std::path::{Path, PathBuf};

use anyhow::Result;
use isopod_app_commands::named_files;
use isopod_client::api::apps::{NamedFiles, Source};
use isopod_compose_executor::ProjectFiles;
use isopod_docker_cli::args::{Parsed, reparse, spell};
use isopod_docker_cli::session::Session;

use crate::{application, up};

/// Returns the files of a source that flags have named. One outside the project is not remembered,
/// since it means nothing on another laptop.
pub(super) fn of(flags: &Parsed, source: &Source) -> NamedFiles {
    let relative = |flag: &str, paths: &[PathBuf]| {
        let inside = |path: &PathBuf| path.strip_prefix(&source.directory).ok().map(Path::to_owned);
        let all: Option<Vec<_>> = paths.iter().map(inside).collect();
        all.filter(|_| flags.given(flag)).unwrap_or_default()
    };
    NamedFiles {
        compose_files: relative("file", &source.compose_files),
        env_files: relative("env-file", &source.env_files),
    }
}

/// Returns the flags of `up` with the files that the last deployment has named, if those add any.
/// Files that this checkout lacks are left to the review.
pub(super) async fn recall(
    session: &Session,
    flags: &Parsed,
    files: &ProjectFiles,
) -> Result<Option<Parsed>> {
    let Some(name) = files.name() else { return Ok(None) };
    let Some(record) = application::current_record(session, name).await? else { return Ok(None) };
    let directory = match files.without_variables() {
        Ok(found) => found.project.directory.clone(),
        Err(_) => PathBuf::from(flags.get("project-directory").unwrap_or(".")),
    };

    let added = named_files::recall(flags, &record.inventory.named_files, &directory)?;
    if added.is_empty() {
        return Ok(None);
    }

    // With `-f`, a directory among the operands would be taken for a service.
    let found = files.without_variables();
    let operands = found.map_or_else(|_| flags.operands.clone(), |found| found.services.clone());
    let mut words = spell(flags, up::UP.flags);
    words.extend(added.iter().map(ToString::to_string));
    words.extend([
        format!("--project-name={name}"),
        format!("--project-directory={}", directory.display()),
    ]);
    reparse(up::UP.flags, &words, operands).map(Some)
}
