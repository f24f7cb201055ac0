//! Adds the `-f` and `--env-file` of the last deployment to the flags of `up`.

use std::path::PathBuf;

use anyhow::Result;
use isopod_app_commands::named_files;
use isopod_client::api::apps::Place;
use isopod_compose_executor::ProjectFiles;
use isopod_docker_cli::args::{Parsed, reparse, spell};
use isopod_docker_cli::session::Session;

use crate::{application, up};

/// Returns the flags of `up` with the files that the last deployment has named, if those add any.
/// Files that this checkout lacks are left to the review.
pub(super) async fn recall(
    session: &Session,
    flags: &Parsed,
    files: &ProjectFiles,
) -> Result<Option<Parsed>> {
    let Some(name) = files.name() else { return Ok(None) };
    let record = match application::current_record(session, name).await? {
        Some(record) if record.place == Place::Engine || flags.off("cluster") => Some(record),
        // `up` reports a cluster that does not answer.
        Some(_) => application::find_record(session, name).await.unwrap_or_default(),
        None => None,
    };
    let Some(record) = record else { return Ok(None) };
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
