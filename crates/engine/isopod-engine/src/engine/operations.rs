//! The operations that span services. A removal first makes room, since it must write its record
//! on a full disk too.

use super::Engine;
use crate::error::Result;
use crate::{Config, Filters, ImageRemoval, ImagesPruned, Pruned};
use isopod_build::PruneCache;
use isopod_journal::Journal;
use std::path::PathBuf;
use std::sync::Arc;

impl Engine {
    /// Frees a part of the disk's reserve if the disk is full, for a process that must write beside
    /// the engine.
    pub async fn make_room(&self) {
        self.reserve.make_room().await;
    }

    /// Removes images without a name, or with `dangling=false` all that no container uses,
    /// and frees their layers. The only copy of an image that a cluster needs stays.
    pub async fn prune_images(&self, filters: &Filters) -> Result<ImagesPruned> {
        self.reserve.make_room().await;
        self.images.prune_images(filters).await
    }

    /// Removes a name, or an image with all its names when it is called by its id.
    pub async fn remove_image(
        &self,
        name: &str,
        force: bool,
        prune_parents: bool,
    ) -> Result<Vec<ImageRemoval>> {
        self.reserve.make_room().await;
        self.images.remove_image(name, force, prune_parents).await
    }

    /// Prunes the build cache.
    pub async fn prune_build_cache(&self, what: PruneCache) -> Result<isopod_build::Pruned> {
        self.reserve.make_room().await;
        self.builds.prune_build_cache(what).await
    }

    /// Removes a network that no running container is in.
    pub async fn remove_network(&self, name: &str) -> Result<()> {
        self.reserve.make_room().await;
        self.networks.remove_network(name).await
    }

    /// Removes networks that no container names, by the filters `label label! until`; returns
    /// their names.
    pub async fn prune_networks(&self, filters: &Filters) -> Result<Vec<String>> {
        self.reserve.make_room().await;
        self.networks.prune_networks(filters).await
    }

    /// Ends all event subscriptions, and releases the host's network if no container runs.
    /// Containers keep running.
    pub async fn shutdown(&self) {
        self.events.close();
        self.networks.close_if_idle();
    }

    /// Lets containers' DNS queries wait for the next engine. Call it just before the process ends.
    pub async fn hold_dns_queries(&self) {
        let networks = Arc::clone(&self.networks);
        if let Err(error) = crate::background::blocking(move || networks.hold_resolvers()).await {
            let error = error.full_message();
            tracing::warn!(%error, "containers' DNS queries fail until the next engine has started");
        }
    }

    /// The configuration it was opened with.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The journal, for services that keep records under a prefix and format name of their own.
    pub fn journal(&self) -> &Arc<Journal> {
        &self.journal
    }

    /// A path by which this process can execute a sealed copy of its own program.
    pub fn sealed_program(&self) -> PathBuf {
        self.launcher.program_path()
    }

    /// Removes a volume that no container uses. With `force`, a missing volume is no error.
    pub async fn remove_volume(&self, name: &str, force: bool) -> Result<()> {
        self.reserve.make_room().await;
        self.volumes.remove_volume(name, force).await
    }

    /// Removes volumes that no container uses: anonymous ones, with the filter `all=true` also
    /// those with a name.
    pub async fn prune_volumes(&self, filters: &Filters) -> Result<Pruned> {
        self.reserve.make_room().await;
        self.volumes.prune_volumes(filters).await
    }
}
