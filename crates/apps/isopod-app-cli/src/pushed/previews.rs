//! The previews of an application as a group: their limit, their expiry and their removal.

use std::io::Write;

use anyhow::{Context, Result, ensure};
use isopod_app_api::{Change, Down};
use isopod_app_source::{Source, Sources};
use isopod_client::api::apps::parent_of;
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::output::stderr;
use isopod_docker_cli::session::Session;

use super::settings::Settings;
use crate::console::warn;
use crate::project::named;
use crate::{cluster, site};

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
    let sources = Sources::own()?;
    let expire_one = async |name: &str| {
        // This check needs no lock, so a push does not wait for a preview that is being deployed.
        if sources.pushes(name)?.idle_time() < lifetime {
            return Ok(());
        }
        let source = sources.open(name)?;
        // A push may have come in before the lock was taken, so the check is repeated.
        let pushes = source.pushes()?;
        let is_preview =
            pushes.last.as_ref().is_some_and(|deployment| deployment.preview.is_some());
        if !is_preview || pushes.idle_time() < lifetime {
            return Ok(());
        }
        writeln!(stderr(), "The preview {name} has expired")?;
        delete(session, source).await
    };

    for name in names(application)?.iter().filter(|name| *name != pushed) {
        // A preview that cannot be removed must not hold up the push, which may be a hotfix.
        if let Err(error) = expire_one(name).await {
            warn(format!("{name} cannot expire: {error:#}"));
        }
    }
    Ok(())
}

/// Deletes a preview with its data. A project of that name which was never pushed stays.
pub(super) async fn remove(session: &Session, project: &str) -> Result<()> {
    match Sources::own()?.open_existing(project)? {
        Some(source) => delete(session, source).await,
        None => Ok(()),
    }
}

/// Reports whether a project belongs to the cluster. The local engine's record is not enough, since
/// only the engine of the server that first deployed the project has recorded its place.
pub(super) async fn is_on_cluster(session: &Session, name: &str) -> Result<bool> {
    let project = named(name.to_owned());
    Ok(Box::pin(cluster::find_loaded(session, &Parsed::default(), &project)).await?.is_some())
}

fn names(application: &str) -> Result<Vec<String>> {
    let mut names = Sources::own()?.names()?;
    names.retain(|name| parent_of(name) == Some(application));
    Ok(names)
}

async fn delete(session: &Session, source: Source) -> Result<()> {
    let project = &source.name.clone();
    let flags = Parsed::default();
    let site = site::open(session, &flags, project)?;
    let down = Change::Down(Down { volumes: true, ..Down::default() });
    let removed = Box::pin(site.change(site.request(down))).await;
    removed.with_context(|| format!("the preview {project} cannot be removed"))?;

    // The preview's images are all in the repository of its name, which no other project uses.
    let prefix = format!("{project}:");
    let filters = isopod_docker_types::Filters::default();
    let images = session.client.images().list(&filters).await?;
    let tags = images.into_iter().flat_map(|image| image.repo_tags);
    for tag in tags.filter(|tag| tag.starts_with(&prefix)) {
        if let Err(error) = session.client.images().remove(&tag, false).await {
            warn(format!("the image {tag} stays: {}", isopod_base::chain(&error)));
        }
    }
    source.delete()?;
    super::share(session, project).await;
    writeln!(stderr(), "Removed the preview {project}")?;
    Ok(())
}
