//! Gives a version without a compose file or a Dockerfile the files that `isopod init` would write.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result};
use isopod_app_init::{Options, generate};
use isopod_compose::FILE_NAMES;
use isopod_docker_cli::output::{sanitize, stderr};

use super::flag_of;
use crate::console::warn;

/// Adds the files before the version is stored, so that every server and every later release has the same
/// ones. `words` are the flags of its `up`.
pub(super) fn complete(top: &Path, words: &[String], domain: Option<&str>) -> Result<()> {
    let has = |name: &&str| top.join(name).symlink_metadata().is_ok();
    let has_compose_file =
        FILE_NAMES.iter().any(has) || words.iter().any(|it| flag_of(it) == "--file");
    if has_compose_file || has(&"Dockerfile") {
        if let Some(domain) = domain {
            warn(format!(
                "`deploy init --domain {domain}` has no effect on a project with a compose file or Dockerfile"
            ));
        }
        return Ok(());
    }

    let options = Options { domain: domain.map(str::to_owned), ..Options::default() };
    let project = generate(top, &options).context("there is no compose file or Dockerfile")?;
    // The deployment reports a project in no known language.
    let Some(project) = project else { return Ok(()) };
    for (path, text) in project.iter() {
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
    Ok(())
}
