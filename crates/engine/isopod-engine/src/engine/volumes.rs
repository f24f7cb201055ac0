//! The public methods for volumes.

use super::Engine;
use crate::error::Result;
use crate::{CreateVolume, Filters, Pruned, Volume};

impl Engine {
    /// Creates a volume. One of that name that already exists is returned as it is.
    pub async fn create_volume(&self, request: CreateVolume) -> Result<Volume> {
        self.volumes.create_volume(request).await
    }

    /// Returns a volume by its name.
    pub async fn volume(&self, name: &str) -> Result<Volume> {
        self.volumes.volume(name).await
    }

    /// Lists volumes by the filters `name label dangling driver`, with warnings for the user.
    pub async fn volumes(&self, filters: &Filters) -> Result<(Vec<Volume>, Vec<String>)> {
        self.volumes.volumes(filters).await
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
