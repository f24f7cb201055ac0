//! Gives the engine to which an application moves its history, and the containers of its release.
//!
//! Those come from the release's own model, so a checkout that is ahead of it, as after a rollback,
//! deploys nothing.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, bail};
use isopod_client::Client;
use isopod_command::Parsed;
use isopod_command::output::sanitize;
use isopod_compose::{Project, UpOptions};
use isopod_compose_executor::{
    Event, Executor, Model, Reporter, ServiceModel, mark_copies, plan_up, uncopied_files,
};
use isopod_release::Archive;

use super::machines::agent::Agent;
use super::translation::Translation;
use crate::compose::warn;

/// Prints an executor's warnings, and nothing else.
pub(super) struct Warnings;

impl Reporter for Warnings {
    fn report(&self, event: Event<'_>) {
        if let Event::Warning(text) = event {
            warn(text);
        }
    }
}

/// Sends the files that a model mounts by their paths, from this machine, and makes it use the copies.
pub(super) async fn send_files(engine: &Client, name: &str, model: &mut Model) -> Result<()> {
    for (service, old) in model.services.clone() {
        let own = Model { services: [(service.clone(), old.clone())].into(), ..model.clone() };
        let mut project = own.project(name, &[]);
        if uncopied_files(&project).is_empty() {
            continue;
        }
        mark_all_copies(engine, &mut project, &model.directory).await?;

        let Some(definition) = project.service(&service) else { continue };
        let mut new = ServiceModel::of(&project, definition);
        new.image_id = old.image_id;
        if !new.image_id.is_empty() {
            let mut executor = Executor::new(engine, &project, &Warnings);
            executor.supervision.image_ids.insert(service.clone(), new.image_id.clone());
            executor.provide(definition).await?;
        }
        model.services.insert(service, new);
    }
    Ok(())
}

/// Fails if [`send_files`] could not find a model's files. It sends nothing.
pub(super) async fn check_files(engine: &Client, name: &str, model: &Model) -> Result<()> {
    let mut project = model.project(name, &[]);
    if uncopied_files(&project).is_empty() {
        return Ok(());
    }
    mark_all_copies(engine, &mut project, &model.directory).await
}

async fn mark_all_copies(engine: &Client, project: &mut Project, root: &Path) -> Result<()> {
    mark_copies(engine, project, root).await?;
    if let Some(path) = uncopied_files(project).first() {
        bail!("it mounts {}, which this machine lacks", path.display());
    }
    Ok(())
}

/// The releases that a plan leaves behind, each with the reason. They stay in the list, but no
/// rollback reaches them.
#[derive(Default)]
pub(super) struct LeftBehind(pub(super) BTreeMap<u64, String>);

impl LeftBehind {
    pub(super) fn rows(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(number, why)| {
            format!("leave\trelease {number}\tno rollback will reach it: {}", sanitize(why))
        })
    }

    /// Fails for a release that could not be copied, unless the user has agreed to its loss.
    pub(super) fn excuse(&self, flags: &Parsed, number: u64, cause: &anyhow::Error) -> Result<()> {
        if self.0.contains_key(&number) {
            return Ok(());
        }
        let loss = format!("release {number} cannot be run in the new place: {cause:#}");
        if !flags.on("force") {
            bail!("{loss}; --force leaves it behind");
        }
        warn(loss);
        Ok(())
    }
}

/// Stores a history on an engine. The releases that have a model are the kept ones.
pub(super) async fn store(engine: &Client, agent: &mut Agent, mut archive: Archive) -> Result<()> {
    let Archive { application, models, .. } = &mut archive;
    application.current.take_if(|number| !models.contains_key(number));
    let mut translation = Translation::default();
    for release in &mut application.releases {
        let old = release.clone();
        let model = models.get(&release.number);
        release.is_kept = model.is_some();
        release.copies = model.map(Model::copies).unwrap_or_default();
        for (name, service) in model.iter().flat_map(|model| &model.services) {
            let Some(entry) = release.services.get_mut(name) else { continue };
            entry.image.clone_from(&service.image);
            entry.image_id.clone_from(&service.image_id);
            entry.config_hash.clone_from(&service.config_hash);
        }
        if release.is_kept {
            translation.learn(&old, &release.services);
        }
    }
    for release in application.releases.iter_mut().filter(|it| !it.is_kept) {
        translation.apply(release);
    }

    let _lock = engine.apps().lock(&application.name, "move", |_| {}).await?;
    agent.import_history(archive).await
}

/// Returns the model of the release that runs, if it has come along.
pub(super) fn current_model(archive: &Archive) -> Option<Model> {
    archive.models.get(&archive.application.current?).cloned()
}

/// Creates as many containers of each service as `scale` says, and starts none.
pub(super) async fn create_containers(
    engine: &Client,
    name: &str,
    model: &Model,
    scale: BTreeMap<String, u32>,
) -> Result<()> {
    let project = model.project(name, &[]);
    let mut executor = Executor::new(engine, &project, &Warnings);
    executor.default_environment.clone_from(&model.default_environment);
    let pinned = model.services.iter().filter(|(_, service)| !service.image_id.is_empty());
    executor.supervision.image_ids =
        pinned.map(|(name, it)| (name.clone(), it.image_id.clone())).collect();

    let services = scale.keys().cloned().collect();
    let options =
        UpOptions { services, scale, no_deps: true, no_start: true, ..UpOptions::default() };
    let plan = plan_up(&executor, &options, false).await?;
    Ok(executor.execute(&plan).await?)
}
