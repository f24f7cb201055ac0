//! Volumes that plugins make. Their record says whose they are; where they are mounted is the
//! plugin's to say, each time that a container with them starts.

use super::VolumeService;
use crate::error::{Error, Result};
use crate::plugins::{Capability, Plugin, PluginVolume};
use crate::{CreateVolume, MountKind, MountPoint, Volume};
use isopod_base::times::Timestamp;
use std::collections::BTreeMap;

impl Volume {
    /// Whether a plugin has it.
    #[must_use]
    pub fn is_of_plugin(&self) -> bool {
        self.driver != "local"
    }

    fn of_plugin(plugin: &str, scope: String, reported: PluginVolume) -> Self {
        let created = reported.created_at.as_deref().and_then(|text| Timestamp::parse(text).ok());
        Self {
            name: reported.name,
            driver: plugin.to_owned(),
            mountpoint: reported.mountpoint,
            created,
            labels: BTreeMap::new(),
            options: BTreeMap::new(),
            anonymous: false,
            scope,
            status: reported.status.unwrap_or_default(),
        }
    }
}

impl MountPoint {
    pub(crate) fn is_of_plugin(&self) -> bool {
        self.kind == MountKind::Volume && !matches!(self.driver.as_str(), "" | "local")
    }
}

impl VolumeService {
    /// Has a plugin make a volume; the caller records it.
    pub(super) async fn make_plugin_volume(
        &self,
        name: &str,
        request: &CreateVolume,
    ) -> Result<Volume> {
        let failed = |error: Error| {
            Error::new(error.kind(), format_args!("create {name}: {}", error.full_message()))
        };
        let plugin =
            self.plugins.wait_for(&request.driver, Capability::Volume).await.map_err(failed)?;
        plugin.create(name, &request.options).await.map_err(failed)?;
        let reported = plugin
            .get(name)
            .await
            .map_err(failed)?
            .unwrap_or_else(|| PluginVolume { name: name.to_owned(), ..PluginVolume::default() });
        let scope = plugin.scope().await.map_err(failed)?;
        let mut volume = Volume::of_plugin(&request.driver, scope, reported);
        volume.name = name.to_owned();
        volume.labels.clone_from(&request.labels);
        volume.options.clone_from(&request.options);
        volume.created = volume.created.or(Some(Timestamp::now()));
        Ok(volume)
    }

    /// A volume that a plugin has and nobody made here.
    pub(super) async fn find_in_plugins(&self, name: &str) -> Option<Volume> {
        for driver in self.plugins.names(Capability::Volume) {
            let found = async {
                let plugin = self.plugins.find(&driver).await?;
                match plugin.get(name).await? {
                    Some(reported) => {
                        Ok(Some(Volume::of_plugin(&driver, plugin.scope().await?, reported)))
                    }
                    None => Ok::<_, Error>(None),
                }
            };
            match found.await {
                Ok(Some(volume)) => return Some(volume),
                Ok(None) => {}
                Err(error) => {
                    tracing::debug!(driver, error = %error.full_message(), "the plugin did not answer")
                }
            }
        }
        None
    }

    /// All volumes that plugins have, and what went wrong with those that do not answer.
    pub(super) async fn volumes_of_plugins(&self) -> (Vec<Volume>, Vec<String>) {
        let mut volumes = Vec::new();
        let mut warnings = Vec::new();
        for driver in self.plugins.names(Capability::Volume) {
            let reported = async {
                let plugin = self.plugins.find(&driver).await?;
                let scope = plugin.scope().await?;
                let all = plugin.list().await?;
                Ok::<_, Error>(all.into_iter().map(move |one| (scope.clone(), one)))
            };
            match reported.await {
                Ok(reported) => volumes
                    .extend(reported.map(|(scope, one)| Volume::of_plugin(&driver, scope, one))),
                Err(error) => {
                    warnings.push(format!("list volumes of {driver}: {}", error.full_message()));
                }
            }
        }
        (volumes, warnings)
    }

    /// Updates a volume from its plugin. The record stands in for a plugin that fails.
    pub(super) async fn refresh_volume(&self, mut volume: Volume) -> Result<Volume> {
        let reported =
            async { self.plugins.find(&volume.driver).await?.describe(&volume.name).await };
        match reported.await {
            Ok(Some(reported)) => {
                volume.mountpoint = reported.mountpoint;
                volume.status = reported.status.unwrap_or_default();
            }
            Ok(None) => return Err(Error::no_volume(&volume.name)),
            Err(error) => {
                let error = error.full_message();
                tracing::debug!(volume = volume.name, error, "the plugin did not describe it");
            }
        }
        Ok(volume)
    }

    /// Tests whether a volume that no container uses was deleted behind the engine's back. Only the
    /// plugin's list tells: its error for one volume may also mean that its storage is down.
    pub(super) async fn is_deleted_by_plugin(&self, volume: &Volume) -> bool {
        // The container that is being created with it does not count.
        if !volume.is_of_plugin() || !self.containers.recorded_volume_users(&volume.name).is_empty()
        {
            return false;
        }
        let listed = async { self.plugins.find(&volume.driver).await?.list().await };
        listed.await.is_ok_and(|all| all.iter().all(|other| other.name != volume.name))
    }

    /// Has a plugin remove a volume.
    pub(super) async fn remove_from_plugin(&self, volume: &Volume) -> Result<()> {
        let outcome = async { self.plugins.find(&volume.driver).await?.remove(&volume.name).await };
        outcome.await.map_err(|error| {
            let message = error.full_message();
            Error::new(error.kind(), format_args!("remove {}: {message}", volume.name))
        })
    }

    /// Has plugins mount the volumes of a container, and notes where they are.
    pub(super) async fn mount_plugin_volumes(
        &self,
        points: &mut [MountPoint],
        user: &str,
    ) -> Result<()> {
        let mut volumes = BTreeMap::new();
        for point in points.iter().filter(|point| point.is_of_plugin()) {
            volumes.insert(
                point.name.clone(),
                self.plugins.wait_for(&point.driver, Capability::Volume).await?,
            );
        }

        let mut places = BTreeMap::new();
        for (mounted, (name, plugin)) in volumes.iter().enumerate() {
            tracing::debug!(volume = %name, "asking the plugin to mount the volume");
            match plugin.mount(name, user).await {
                Ok(place) => _ = places.insert(name, place.to_string_lossy().into_owned()),
                Err(error) => {
                    unmount(volumes.iter().take(mounted), user).await;
                    let message = error.full_message();
                    return Err(Error::internal(format_args!(
                        "error while mounting volume {name:?}: {message}"
                    )));
                }
            }
        }
        for point in points {
            if let Some(place) = places.get(&point.name) {
                point.source.clone_from(place);
            }
        }
        Ok(())
    }

    /// Tells plugins that a container needs its volumes no longer.
    pub(super) async fn unmount_plugin_volumes(&self, points: &[MountPoint], user: &str) {
        match self.plugins_of(points).await {
            Ok(volumes) => unmount(volumes.iter(), user).await,
            Err(error) => {
                tracing::warn!(container = user, error = %error.full_message(), "failed to unmount volumes");
            }
        }
    }

    /// The volumes of a container that plugins have, each once.
    async fn plugins_of(&self, points: &[MountPoint]) -> Result<BTreeMap<String, Plugin>> {
        let mut volumes = BTreeMap::new();
        for point in points.iter().filter(|point| point.is_of_plugin()) {
            volumes.insert(point.name.clone(), self.plugins.find(&point.driver).await?);
        }
        Ok(volumes)
    }
}

async fn unmount(volumes: impl Iterator<Item = (&String, &Plugin)>, user: &str) {
    for (name, plugin) in volumes {
        if let Err(error) = plugin.unmount(name, user).await {
            tracing::warn!(volume = %name, container = user, error = %error.full_message(), "failed to unmount a volume");
        }
    }
}
