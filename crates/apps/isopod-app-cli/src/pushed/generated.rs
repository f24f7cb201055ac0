//! Gives a version without a compose file or a Dockerfile the files that `isopod init` would write.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_app_commands::first_up;
use isopod_app_init::{IGNORE_FILE, Options, generate};
use isopod_app_source::Source;
use isopod_compose::FILE_NAMES;
use isopod_docker_cli::output::{sanitize, stderr};
use isopod_docker_cli::session::Session;

use super::{flag_of, running_or_last};
use crate::application::find_record;
use crate::console::warn;

/// Adds the files before the version is stored, so that every server and every later release has the same
/// ones. `words` are the flags of its `up`. Returns whether it has added any.
pub(super) async fn complete(
    session: &Session,
    source: &Source,
    top: &Path,
    words: &[String],
    domain: Option<&str>,
) -> Result<bool> {
    let has = |name: &&str| top.join(name).symlink_metadata().is_ok();
    let has_compose_file =
        FILE_NAMES.iter().any(has) || words.iter().any(|it| flag_of(it) == "--file");
    if has_compose_file || has(&"Dockerfile") {
        if let Some(domain) = domain {
            warn(format!(
                "`deploy init --domain {domain}` has no effect on a project with a compose file or Dockerfile"
            ));
        }
        return Ok(false);
    }

    // A generated project would replace one that has only lost its file, and remove its other services.
    let record = find_record(session, &source.name).await?.unwrap_or_default();
    ensure!(
        first_up::is_first(&record.releases)
            || running_or_last(source, &record)?.is_some_and(|it| it.is_generated),
        "there is no compose file or Dockerfile at the top of the project, and the last release of {} was not \
         generated: bring the file back, or name the file with `-f PATH`, after `isopod up`, or after `isopod deploy init` \
         for Git's pushes",
        source.name
    );

    let options = Options { domain: domain.map(str::to_owned), ..Options::default() };
    let project = generate(top, &options).context("there is no compose file or Dockerfile")?;
    // The deployment reports a project in no known language.
    let Some(project) = project else { return Ok(false) };
    for (path, text) in project.iter() {
        if path == IGNORE_FILE && has(&path) {
            std::fs::remove_file(top.join(path)).context("cannot replace .dockerignore")?;
        }
        // This follows no link, and the generator names no directory behind one.
        let written =
            File::create_new(top.join(path)).and_then(|mut file| file.write_all(text.as_bytes()));
        written.with_context(|| format!("cannot write {path}"))?;
    }

    writeln!(stderr(), "Building with the files that `isopod init` writes for {}", project.origin)?;
    project.notes.iter().for_each(|note| warn(sanitize(note)));
    if domain.is_none() {
        warn(
            "only this server can reach the site: push it with Git, after `isopod deploy init NAME --domain DOMAIN`",
        );
    }
    Ok(true)
}
