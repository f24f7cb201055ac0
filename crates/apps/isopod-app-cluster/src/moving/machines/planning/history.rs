//! Takes an application's releases, keys and pushed source along to another machine.

use std::collections::BTreeSet;
use std::io::Write;

use anyhow::{Context, Result};
use isopod_client::Client;
use isopod_client::api::optional;
use isopod_command::output::stderr;
use isopod_compose::labels;
use isopod_compose_executor::{Executor, Labeled, Model, relay_copy};
use isopod_docker_types::ContainerSummary;
use isopod_release::Archive;

use super::super::agent::Request;
use super::creation::relay_image;
use super::{Machine, Planner};
use crate::compose::warn;
use crate::moving::releases::{self, LeftBehind, Warnings};

impl Planner<'_> {
    /// Finds the releases whose files or images are gone.
    pub(super) async fn plan_history(&mut self) -> Result<LeftBehind> {
        let mut left = LeftBehind::default();
        for (number, model) in self.export_history().await?.models {
            let engine = &self.source.engine.client;
            let checked = releases::check_files(engine, &self.project.name, &model).await;
            let mut obstacle = checked.err().map(|error| error.to_string());
            if model.services.values().all(|it| it.image_id.is_empty()) {
                obstacle = Some("it has no image".into());
            }
            for service in model.services.values().filter(|it| !it.image_id.is_empty()) {
                let image = engine.images().inspect(&service.image_id).await;
                if optional(image)?.is_none() {
                    obstacle = Some(format!("its version of {} was deleted", service.image));
                }
            }
            left.0.extend(obstacle.map(|why| (number, why)));
        }
        Ok(left)
    }

    async fn export_history(&mut self) -> Result<Archive> {
        let exported = self.source.agent.call(&Request::ExportHistory).await;
        exported.context("cannot read the releases; both machines need this version of isopod")
    }

    /// Returns the model of the containers, unless no release that came along describes them.
    pub(super) async fn send_history(
        &mut self,
        target: &mut Machine,
        left: &LeftBehind,
    ) -> Result<Option<Model>> {
        let mut archive = self.export_history().await?;
        let current = archive.application.current_release();
        let is_described = |container: &ContainerSummary| {
            current.and_then(|it| it.services.get(container.service())).is_some_and(|known| {
                // No rollback replaces the container of a job.
                known.is_job || known.config_hash == container.label(labels::CONFIG_HASH)
            })
        };
        if !self.containers.iter().all(is_described) {
            archive.application.current = None;
        }

        let to = &target.engine.client;
        let mut sent = BTreeSet::new();
        for (number, mut model) in std::mem::take(&mut archive.models) {
            match self.send_release(to, &mut model, &mut sent).await {
                Ok(()) => drop(archive.models.insert(number, model)),
                Err(error) => left.excuse(self.flags, number, &error)?,
            }
        }

        archive.application.inventory.is_remote = true;
        let model = releases::current_model(&archive);
        releases::store(to, &mut target.agent, archive).await?;
        Ok(model)
    }

    pub(super) async fn send_pushes(&mut self, target: &mut Machine) -> Result<()> {
        let bundle = self.source.agent.call(&Request::ExportPushes).await?;
        let notes: Vec<String> = target.agent.call(&Request::ImportPushes(bundle)).await?;
        notes.iter().for_each(warn);
        Ok(())
    }

    /// Sends the images and the files of a release. `sent` names the copies that the target has got.
    async fn send_release(
        &self,
        to: &Client,
        model: &mut Model,
        sent: &mut BTreeSet<String>,
    ) -> Result<()> {
        let from = &self.source.engine.client;
        let with_image = || model.services.iter().filter(|(_, it)| !it.image_id.is_empty());
        for (_, service) in with_image() {
            if optional(to.images().inspect(&service.image_id).await)?.is_none() {
                writeln!(stderr(), "Sending a kept version of the image {}", service.image)?;
                relay_image(from, to, &service.image_id).await?;
            }
        }

        // The engines reach a volume through a container, for which any of the images will do.
        let project = model.project(&self.project.name, &[]);
        let any = with_image().find_map(|(name, it)| Some((project.service(name)?, &it.image_id)));
        let (service, image) = any.context("it has no image")?;
        let [sender, receiver] = [from, to].map(|it| Executor::new(it, &project, &Warnings));
        for volume in &model.copies() - sent {
            // The files of a service without replicas were never sent.
            if optional(from.volumes().inspect(&volume).await)?.is_some() {
                relay_copy(&sender, &receiver, service, image, &volume).await?;
            }
            sent.insert(volume);
        }
        releases::send_files(to, &project.name, model).await
    }
}
