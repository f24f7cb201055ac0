//! Keeps a caller with limits from other applications' images. The engine judges, by the cluster's records.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use isopod_app::{ImageCheck, ImageUses, parent_of};
use isopod_app_service::check_images;

use crate::Address;
use crate::compose::{History, history};
use crate::engine::Engine;
use crate::lifecycle::{Controller, view};
use crate::server::Connection;

/// The checks of one release.
pub(crate) struct Confinement<'a> {
    engine: &'a Engine,
    applications: Vec<String>,
    uses: ImageUses,
}

impl<'a> Confinement<'a> {
    /// Reads the images that the cluster's applications run. `source` is that of a promotion.
    pub(crate) async fn read(
        engine: &'a Engine,
        connection: &Connection,
        address: &Address,
        project: &str,
        source: Option<&str>,
    ) -> Result<Self> {
        let client = &connection.client;
        let mut uses = ImageUses::new();
        // The engine knows the workloads of a damaged record, and counts them as another's.
        for record in history::all_records(client).await?.into_iter().flatten() {
            let last = record.current_release().or(record.releases.last());
            let services = last.into_iter().flat_map(|it| it.services.values());
            uses.insert(record.name.clone(), services.map(|it| it.image.clone()).collect());
        }

        // A record lacks the images of hooks.
        for name in [project].into_iter().chain(parent_of(project)) {
            for service in History::read(client, &address.query(name)).await?.present().values() {
                let controller: Controller = view(service.controller());
                let hooks = controller.pod().init_containers.iter().map(|it| it.image.clone());
                uses.entry(name.to_owned()).or_default().extend(hooks);
            }
        }

        let applications = [project].into_iter().chain(source).map(str::to_owned).collect();
        Ok(Self { engine, applications, uses })
    }

    /// Fails if one of some images is another application's. Later builds are judged by the same facts.
    pub(crate) async fn check(&self, images: BTreeSet<String>) -> Result<()> {
        let applications = self.applications.clone();
        let check = ImageCheck { applications, images, on_cluster: Some(self.uses.clone()) };
        check_images(&self.engine.client, &check).await.context("check the images")
    }
}
