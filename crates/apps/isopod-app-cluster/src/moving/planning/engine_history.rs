//! Takes a project's releases from the cluster to the engine, by translating their sources again.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use isopod_client::ClientError;
use isopod_client::api::apps::{DataPaths, Inventory, Release, Source};
use isopod_client::api::optional;
use isopod_compose_executor::{Model, data, load_source, routes, uncopied_files};
use isopod_kube_client::Query;
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::core::Node;
use isopod_kube_workload::object_name;
use isopod_release::Archive;

use super::Planner;
use crate::compose::release::output;
use crate::compose::{History, is_outage, placement};
use crate::image_name::has_id_tag;
use crate::moving::machines::agent::Agent;
use crate::moving::releases::{self, LeftBehind};

impl Planner<'_> {
    /// Finds the releases that cannot be translated.
    pub(super) async fn plan_engine_history(&self) -> Result<LeftBehind> {
        let history = History::read(&self.connection.client, &self.query).await?;
        let mut left = LeftBehind::default();
        for release in history.application.releases.iter().filter(|release| release.is_kept) {
            match self.translate(&history, release, &mut BTreeMap::new()).await {
                Ok(_) => {
                    left.0.extend(self.lost_image(release).await?.map(|why| (release.number, why)))
                }
                Err(error) if is_outage(&error) || is_engine_outage(&error) => return Err(error),
                Err(error) => drop(left.0.insert(release.number, format!("{error:#}"))),
            }
        }
        Ok(left)
    }

    /// Names a built image of a release that no node has any more. Other images can be pulled.
    async fn lost_image(&self, release: &Release) -> Result<Option<String>> {
        let images = release.services.values().map(|it| &it.image);
        for image in images.filter(|it| has_id_tag(it)) {
            if optional(self.engine.client.images().inspect(image).await)?.is_some() {
                continue;
            }
            let nodes: Vec<Node> =
                objects::list(&self.connection.client, &Query::default()).await?;
            let mut names = nodes.iter().flat_map(|it| &it.status.images).flat_map(|it| &it.names);
            if !names.any(|name| name.ends_with(image)) {
                return Ok(Some(format!("no node lists its image {image}")));
            }
        }
        Ok(None)
    }

    /// Returns the model of the release that runs, if that can be translated.
    pub(super) async fn send_history_to_engine(&self, left: &LeftBehind) -> Result<Option<Model>> {
        let (client, engine) = (&self.connection.client, &self.engine.client);
        let name = &self.project.name;
        let history = History::read(client, &self.query).await?;
        let outputs = output::read(client, name, &self.query).await?;
        let mut archive =
            Archive { application: history.application.clone(), outputs, ..Archive::default() };
        archive.application.name.clone_from(name);

        for release in history.application.releases.iter().filter(|release| release.is_kept) {
            match self.send_release(&history, release, &mut archive.sources).await {
                Ok(model) => drop(archive.models.insert(release.number, model)),
                Err(error) => left.excuse(self.flags, release.number, &error)?,
            }
        }

        let model = releases::current_model(&archive);
        let project =
            model.as_ref().map_or_else(|| self.project.clone(), |it| it.project(name, &[]));
        archive.application.inventory = Inventory {
            directory: project.directory.clone(),
            is_remote: engine.endpoint.is_ssh() || project.directory != self.project.directory,
            files: project.files.iter().cloned().collect(),
            volumes: data::volumes(&project),
            binds: data::binds(&project),
            domains: routes::domains(&project)?,
            data: self.locations(&history).await?,
            ..Inventory::default()
        };
        releases::store(engine, &mut Agent::connect(&engine.endpoint, name).await?, archive)
            .await?;
        Ok(model)
    }

    /// Returns the locations of the relative paths, for all releases. A path that the cluster keeps
    /// in a claim may have another location in each release's source. On the engine all releases must
    /// find the same data, so the current release's location wins.
    async fn locations(&self, history: &History) -> Result<DataPaths> {
        let mut locations = self.source.data.clone();
        let services =
            history.application.current_release().into_iter().flat_map(|it| it.services.values());
        for service in services {
            let source = history.source(&self.connection.client, &service.source_id).await?;
            locations.extend(source.into_iter().flat_map(|source| source.data));
        }
        Ok(locations)
    }

    /// Gives the engine the images and files of a release, and returns its model.
    async fn send_release(
        &self,
        history: &History,
        release: &Release,
        sources: &mut BTreeMap<String, Source>,
    ) -> Result<Model> {
        let mut model = Model::default();
        for mut own in self.translate(history, release, sources).await? {
            for (service, definition) in &mut own.services {
                definition.image_id = self.fetch_image(&release.services[service].image).await?;
            }
            if self.engine.client.endpoint.is_ssh() {
                releases::send_files(&self.engine.client, &self.project.name, &mut own).await?;
            }

            own.services.append(&mut model.services);
            own.variables.append(&mut model.variables);
            model = own;
        }
        Ok(model)
    }

    /// Returns a model for each service, since each may come from another source, and adds
    /// those to `sources`. It changes nothing on the cluster or the engine.
    async fn translate(
        &self,
        history: &History,
        release: &Release,
        sources: &mut BTreeMap<String, Source>,
    ) -> Result<Vec<Model>> {
        let name = &self.project.name;
        let locations = self.locations(history).await?;
        let mut models = Vec::new();
        for (service, summary) in &release.services {
            let source = history.source(&self.connection.client, &summary.source_id).await?;
            let mut source = source.context("its files were not stored")?;
            source.data.extend(locations.clone());

            let mut own = Model::of(&load_source(&source)?);
            own.services.retain(|other, _| other == service);
            let definition = own.services.get_mut(service).context("its files lack a service")?;
            definition.is_enabled = true;

            // The files come from this checkout, which has those of the release that runs.
            let has_files = !uncopied_files(&own.project(name, &[])).is_empty();
            let is_here = source.directory == self.project.directory
                && history.has_present_stores(release.number, &object_name(service));
            ensure!(!has_files || is_here, "{service} mounts files that only the cluster keeps");
            if self.engine.client.endpoint.is_ssh() {
                releases::check_files(&self.engine.client, name, &own).await?;
            }

            models.push(own);
            sources.insert(summary.source_id.clone(), source);
        }
        Ok(models)
    }

    /// Returns the ID of an image, once this node has it.
    async fn fetch_image(&self, image: &str) -> Result<String> {
        let images = self.engine.client.images();
        if optional(images.inspect(image).await)?.is_none() {
            placement::fetch(&self.connection.client, &self.query, image, self.node.name()).await?;
        }
        Ok(images.inspect(image).await?.id)
    }
}

/// Reports whether the engine has failed to answer, which says nothing about a release.
fn is_engine_outage(error: &anyhow::Error) -> bool {
    let request = match error.downcast_ref() {
        Some(isopod_compose_executor::Error::Client(request)) => Some(request),
        _ => error.downcast_ref::<ClientError>(),
    };
    request.is_some_and(|request| matches!(request.status(), None | Some(500..)))
}
