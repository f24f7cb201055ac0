//! The client's side of an application that the engine owns: its submission, lock and record.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_api::{Change, Request, Restart};
use isopod_app_commands::{Backend, ensure_success};
use isopod_app_server::waiting_text;
use isopod_app_service::consent;
use isopod_client::Endpoint;
use isopod_client::api::apps::{
    self, Application, Commit, Inventory, Lock, Lookup, Loss, Operation, Options, Place, Submission,
};
use isopod_compose::{Node, Service};
use isopod_compose_executor::{Labeled, Model, containers, data, routes};
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::session::Session;

use super::console::warn;
use super::project::Loaded;
use super::site;

/// Describes a project for the engine.
pub(super) fn submission(
    session: &Session,
    loaded: &Loaded,
    model: &Model,
    commit: Option<&Commit>,
    options: Options,
) -> Result<Submission> {
    let inventory = inventory(session, loaded)?;
    let is_written = |path: &Path| {
        let mut written = inventory.binds.iter().filter(|bind| bind.is_writable);
        written.any(|it| it.source.starts_with(path) || path.starts_with(&it.source))
    };
    // A directory that services only read is of no use when it is empty.
    let is_needed = |path: &PathBuf| path.is_file() || (!is_written(path) && data::has_data(path));
    let sources = inventory.binds.iter().map(|bind| bind.source.clone());
    Ok(Submission {
        model: serde_json::to_value(model).context("encode the project")?,
        bound_files: sources.filter(is_needed).collect(),
        inventory,
        options,
        source: Some(loaded.source.clone()),
        commit: commit.cloned(),
        ..Submission::default()
    })
}

fn inventory(
    session: &Session,
    Loaded { project, files, source, .. }: &Loaded,
) -> Result<Inventory> {
    let file = |node: &Node| Some(project.directory.join(node.get("file")?.as_str()?));
    let grants = project.secrets.values().chain(project.configs.values());
    // The path of a copy is relative.
    let granted = grants.filter_map(|node| std::path::absolute(file(node)?).ok());
    let files = files.iter().cloned().chain(granted.filter(|path| path.is_file() || path.is_dir()));

    Ok(Inventory {
        directory: project.directory.clone(),
        is_remote: !matches!(session.client.endpoint, Endpoint::Unix(_)),
        files: files.collect(),
        volumes: data::volumes(project),
        binds: data::binds(project),
        domains: routes::domains(project)?,
        data: source.data.clone(),
        ..Inventory::default()
    })
}

/// Returns the engine's record of an application, if it has one.
pub(super) async fn current_record(session: &Session, name: &str) -> Result<Option<Application>> {
    Ok(match session.client.apps().find(name).await? {
        Lookup::Known(record) => Some(*record),
        Lookup::Unknown | Lookup::Unsupported => None,
    })
}

/// Reports whether the engine runs a server's application of this name. A move creates the containers
/// of one whose place is still elsewhere.
pub(super) async fn is_guarded(session: &Session, name: &str) -> Result<bool> {
    let record = current_record(session, name).await?;
    Ok(record.is_some_and(|it| it.is_guarded() && it.place == Place::Engine))
}

/// Fails if this client may not start `services` of a server's application: its data is half replaced,
/// or the files here would decide what runs on it. `advice` ends that message. Returns the record.
pub(super) async fn check_startable(
    session: &Session,
    name: &str,
    services: &[&Service],
    advice: &str,
) -> Result<Application> {
    let flags = Parsed::default();
    let site = site::Site::new(site::Router::to_engine(session, &flags)?, &flags, name);
    let request = Request { is_dry_run: true, ..site.request(Change::Restart(Restart::default())) };
    ensure_success(site.backend.change(request, &mut |_| {}).await?)?;

    let record = current_record(session, name).await?.unwrap_or_default();
    let existing = containers(&session.client, name).await?;
    for service in services {
        let exists = existing.iter().any(|it| it.service() == service.name);
        let Some(current) = record.current_release() else {
            // Those of a first release that has failed have passed the review.
            ensure!(exists, "{name} is down, and only a release starts {}: use `up`", service.name);
            continue;
        };
        if !has_mounts(service) {
            continue;
        }
        // A renamed database would start beside its predecessor, on the same data.
        ensure!(
            current.services.contains_key(&service.name),
            "release {} has no service {}: {advice}",
            current.number,
            service.name
        );
        ensure!(exists, "{} is down, and only a release starts it: {advice}", service.name);
    }
    Ok(record)
}

/// Reports whether a service may have data.
pub(super) fn has_mounts(service: &Service) -> bool {
    ["volumes", "volumes_from"].into_iter().any(|field| !service.items(field).is_empty())
}

/// Returns the place of an application, or `None` if the engine keeps no records.
pub(super) async fn place(session: &Session, name: &str) -> Result<Option<Place>> {
    Ok(match session.client.apps().find(name).await? {
        Lookup::Unsupported => site::has_records(session).await.map(|_| None)?,
        Lookup::Unknown => Some(Place::Engine),
        Lookup::Known(application) => Some(application.place),
    })
}

/// Fails if `move` has taken an application away since its place was read, as it may during a
/// build. Its data on this engine is then out of date.
pub(super) async fn check_not_moved(
    session: &Session,
    name: &str,
    was: &Option<Place>,
) -> Result<()> {
    if *was == Some(Place::Engine) && place(session, name).await? != *was {
        bail!("{name} has just been moved: run the command again");
    }
    Ok(())
}

/// Fails unless the engine has a container of the application, for `--existing`.
pub(super) async fn check_deployed(session: &Session, name: &str) -> Result<()> {
    if containers(&session.client, name).await?.is_empty() {
        bail!(isopod_app_service::Error::NotDeployed(name.to_owned()));
    }
    Ok(())
}

/// Returns whether a failure or a rollback has left another release running than the last `up`'s.
pub(super) fn has_returned(application: &apps::Application) -> bool {
    let Some(current) = application.current_release() else { return false };
    let is_last = application.releases.last().is_some_and(|last| last.number == current.number);
    // `env set` keeps the code of the release before it, which may be a rollback's.
    let is_later_code = |it: &&apps::Release| it.deployment_id.is_empty();
    let last_code = application.releases.iter().rfind(is_later_code);
    let has_earlier_code = last_code.is_some_and(|it| !has_same_images(it, current));
    !is_last || has_earlier_code || matches!(current.origin, apps::Origin::Rollback(_))
}

fn has_same_images(one: &apps::Release, other: &apps::Release) -> bool {
    let mut services = one.services.iter();
    services
        .all(|(name, own)| other.services.get(name).is_none_or(|it| it.image_id == own.image_id))
}

/// Fails unless `--accept` covers the losses of a change that this process makes on the engine.
pub(super) async fn review(
    session: &Session,
    flags: &Parsed,
    name: &str,
    losses: impl FnOnce(&Application) -> BTreeSet<Loss>,
) -> Result<()> {
    let Some(record) = current_record(session, name).await? else { return Ok(()) };
    Ok(consent(losses(&record), &flags.list("accept").iter().cloned().collect())?)
}

/// Waits for the application's lock, if the engine has one, for a command that changes containers.
pub(super) async fn lock(session: &Session, name: &str, command: &str) -> Result<Option<Lock>> {
    Ok(session.client.apps().lock(name, command, |holder| warn(waiting_text(name, holder))).await?)
}

/// Records what a command has done to the containers. These stay as they are if that fails.
pub(super) async fn record(session: &Session, name: &str, command: &str, operation: Operation) {
    if let Err(error) = session.client.apps().run(name, &apps::request(command, operation)).await {
        warn(format!("the record of {name} is out of date: {}", isopod_base::chain(&error)));
    }
}

/// Returns a project's record on the engine or the cluster, if it has one.
pub(super) async fn find_record(session: &Session, name: &str) -> Result<Option<Application>> {
    let project = super::project::named(name.to_owned());
    match super::cluster::find_loaded(session, &Parsed::default(), &project).await? {
        Some(found) => found.record().map(Some),
        None => current_record(session, name).await,
    }
}
