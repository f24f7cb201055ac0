//! The previews of an application as a group: their limit, their expiry and their removal.

use std::io::Write;
use std::process::Command as Process;

use anyhow::{Result, ensure};
use isopod_client::api::apps::{PREVIEW_INFIX, Place};
use isopod_docker_cli::output::stderr;
use isopod_docker_cli::session::Session;

use super::settings::Settings;
use super::source::Source;
use crate::application;
use crate::console::warn;

/// Fails if `project` would be one preview too many.
pub(super) fn check_limit(application: &str, project: &str, settings: &Settings) -> Result<()> {
    let present = names(application)?;
    ensure!(
        present.len() < settings.preview_limit || present.iter().any(|name| name == project),
        "{application} has {} previews, and may have {}: delete the branch of one that `isopod apps` \
         lists, or raise `isopod deploy init --preview-limit`",
        present.len(),
        settings.preview_limit
    );
    Ok(())
}

/// Removes the previews that have had no push for their lifetime, except the one being `pushed`.
pub(super) async fn expire(
    session: &Session,
    application: &str,
    pushed: &str,
    settings: &Settings,
) -> Result<()> {
    let Some(lifetime) = settings.preview_lifetime else { return Ok(()) };
    let expire_one = async |name: &str| {
        // The first look spares a push the wait for a preview that is being deployed.
        if Source::idle_time(name)? < lifetime {
            return Ok(());
        }
        let source = Source::open(name)?;
        let is_preview = source.last()?.is_some_and(|deployment| deployment.preview.is_some());
        if !is_preview || Source::idle_time(name)? < lifetime {
            return Ok(());
        }
        writeln!(stderr(), "The preview {name} has expired")?;
        delete(session, source).await
    };

    for name in names(application)?.iter().filter(|name| *name != pushed) {
        // A preview that stays must not hold up a hotfix.
        if let Err(error) = expire_one(name).await {
            warn(format!("{name} cannot expire: {error:#}"));
        }
    }
    Ok(())
}

/// Deletes a preview with its data. A project of that name which was never pushed stays.
pub(super) async fn remove(session: &Session, project: &str) -> Result<()> {
    match Source::open_existing(project)? {
        Some(source) => delete(session, source).await,
        None => Ok(()),
    }
}

fn names(application: &str) -> Result<Vec<String>> {
    let mut names = Source::names()?;
    names.retain(|name| {
        name.split_once(PREVIEW_INFIX).is_some_and(|(parent, _)| parent == application)
    });
    Ok(names)
}

async fn delete(session: &Session, source: Source) -> Result<()> {
    let project = &source.name.clone();
    let is_on_cluster =
        matches!(application::place(session, project).await?, Some(Place::Cluster { .. }));

    let mut command = Process::new("/proc/self/exe");
    std::os::unix::process::CommandExt::arg0(&mut command, "isopod");
    // Below the home directory, `down` would find a compose file there, and remove its volumes too.
    command.args(["down", "--volumes", "--project-name", project]).current_dir("/");
    command.args(if is_on_cluster { ["--cluster"] } else { ["--rmi=local"] });
    ensure!(command.status()?.success(), "the preview {project} cannot be removed");

    // Its images all have its name, and that of no other project.
    let filters = isopod_docker_types::Filters::default();
    let images = session.client.images().list(&filters).await?.into_iter();
    for tag in
        images.flat_map(|image| image.repo_tags).filter(|it| it.starts_with(&format!("{project}:")))
    {
        if let Err(error) = session.client.images().remove(&tag, false).await {
            warn(format!("the image {tag} stays: {}", isopod_base::chain(&error)));
        }
    }
    source.delete()?;
    writeln!(stderr(), "Removed the preview {project}")?;
    Ok(())
}
