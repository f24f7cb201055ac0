//! Takes a project's releases from the cluster to the engine, by translating their sources again.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use isopod_client::api::apps::{DataPaths, Inventory, Release, Source};
use isopod_client::api::optional;
use isopod_compose_executor::{Model, data, load_source, routes, uncopied_files};
use isopod_kube_types::Meta;
use isopod_kube_workload::object_name;
use isopod_release::Archive;

use super::Planner;
use crate::compose::release::output;
use crate::compose::{History, placement};
use crate::moving::machines::agent::Agent;
use crate::moving::releases;

impl Planner<'_> {
    /// Returns the model of the release that runs, if that can be translated.
    pub(super) async fn send_history_to_engine(&self) -> Result<Option<Model>> {
        let (client, engine) = (&self.connection.client, &self.engine.client);
        let name = &self.project.name;
        let history = History::read(client, &self.query).await?;
        let outputs = output::read(client, name, &self.query).await?;
        let mut archive =
            Archive { application: history.application.clone(), outputs, ..Archive::default() };
        archive.application.name.clone_from(name);

        for release in history.application.releases.iter().filter(|release| release.is_kept) {
            match self.translate(&history, release, &mut archive.sources).await {
                Ok(model) => drop(archive.models.insert(release.number, model)),
                Err(error) => releases::warn_of_loss(release.number, &error),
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
        };
        releases::store(engine, &mut Agent::connect(&engine.endpoint, name).await?, archive)
            .await?;
        Ok(model)
    }

    /// Returns the locations of the relative paths. One that is a claim has had that of each
    /// release's checkout, and from now on all releases must agree on it.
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

    async fn translate(
        &self,
        history: &History,
        release: &Release,
        sources: &mut BTreeMap<String, Source>,
    ) -> Result<Model> {
        let name = &self.project.name;
        let locations = self.locations(history).await?;
        let mut model = Model::default();
        for (service, summary) in &release.services {
            let source = history.source(&self.connection.client, &summary.source_id).await?;
            let mut source = source.context("its files were not stored")?;
            source.data.extend(locations.clone());

            let mut own = Model::of(&load_source(&source)?);
            own.services.retain(|other, _| other == service);
            let definition = own.services.get_mut(service).context("its files lack a service")?;
            definition.is_enabled = true;
            definition.image_id = self.fetch_image(&summary.image).await?;

            // The files come from this checkout, which has those of the release that runs.
            let has_files = !uncopied_files(&own.project(name, &[])).is_empty();
            let is_here = source.directory == self.project.directory
                && history.has_present_stores(release.number, &object_name(service));
            ensure!(!has_files || is_here, "{service} mounts files that only the cluster keeps");
            if self.engine.client.endpoint.is_ssh() {
                releases::send_files(&self.engine.client, name, &mut own).await?;
            }

            own.services.append(&mut model.services);
            own.variables.append(&mut model.variables);
            model = own;
            sources.insert(summary.source_id.clone(), source);
        }
        Ok(model)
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
