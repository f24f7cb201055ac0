//! Finds the data that belongs into an application's checkpoint, and the others who write to it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use isopod_app::Application;
use isopod_base::files::FileError;
use isopod_checkpoint::Item;
use isopod_client::api::optional;
use isopod_compose::labels;
use isopod_compose_executor::{Labeled, is_copy, label_filter};
use isopod_docker_types::{ContainerSummary, Filters, Volume};
use isopod_trash::{AnonymousMount, Origin};

use super::Engine;
use super::pause::{PAUSE_LABEL, refuses_pause};
use super::survey::is_writable_data;
use crate::error::Result;
use crate::operations::is_anonymous;

/// The data for a checkpoint.
#[derive(Default)]
pub(crate) struct Data {
    pub(crate) items: Vec<Item>,
    /// See [`isopod_app::Checkpoint::gaps`].
    pub(crate) gaps: BTreeSet<String>,
}

impl Data {
    /// Returns the names of the items. The copies of a project's files are part of its release.
    pub(crate) fn names(&self) -> Vec<String> {
        self.items.iter().map(|item| item.origin.name()).filter(|name| !is_copy(name)).collect()
    }

    /// Adds an item, unless another contains it. A container could otherwise put a link in its place.
    pub(crate) fn add(&mut self, item: Item) {
        if !self.has(&item.path) {
            self.items.retain(|inner| !inner.path.starts_with(&item.path));
            self.items.push(item);
        }
    }

    fn has(&self, path: &Path) -> bool {
        self.items.iter().any(|outer| path.starts_with(&outer.path))
    }
}

impl Engine<'_> {
    /// Returns an application's volumes, the writable paths within its project, and its copies of files.
    ///
    /// Any other path of the host is left out: it may be terabytes of media or the host's own files,
    /// which no rollback may replace.
    pub(crate) async fn data_of(&self, application: &Application) -> Result<Data> {
        let own = self.client.containers().list(true, &label_filter(self.name)).await?;
        let mut data = Data::default();

        let data_root = resolve(self.data_root)?.unwrap_or_default();
        let locations = application.inventory.data_paths();
        // A link leads out of the project, and a container can put one at an inner location.
        let is_own = |path: &&PathBuf| {
            let is_inner =
                locations.values().any(|outer| outer != *path && path.starts_with(outer));
            !is_inner && !path.is_symlink()
        };
        for location in locations.values().filter(is_own) {
            let is_data =
                |path: &PathBuf| (path.is_dir() || path.is_file()) && !data_root.starts_with(path);
            if let Some(path) = resolve(location)?.filter(is_data) {
                data.add(Item { origin: Origin::Path(path.clone()), path });
            }
        }
        for (volume, anonymous) in self.volumes_of(application, &own).await? {
            add_volume(&mut data, volume, anonymous)?;
        }

        let binds = own
            .iter()
            .flat_map(|it| &it.mounts)
            .filter(|it| it.kind == "bind" && is_writable_data(it));
        for bind in binds {
            let is_lacking = |path: PathBuf| !data.has(&path) && (path.is_dir() || path.is_file());
            if resolve(bind.source.as_ref())?.is_some_and(is_lacking) {
                data.gaps.insert(format!(
                    "Lacks {}, which is no volume and no path within the project",
                    bind.source
                ));
            }
        }

        let is_running = |container: &&ContainerSummary| container.state == "running";
        for container in own.iter().filter(is_running).filter(|it| refuses_pause(it)) {
            data.gaps.insert(format!(
                "Does not pause {}, which has {PAUSE_LABEL}=false",
                container.name()
            ));
        }
        for container in self.possible_writers(&data.items).await?.iter().filter(is_running) {
            if data.items.iter().any(|item| writes_to(container, &item.path)) {
                data.gaps.insert(format!(
                    "Does not pause {}, which is not the application's",
                    container.name()
                ));
            }
        }
        Ok(data)
    }

    /// Returns the live containers of others that mount one of the volumes, or any path of the host.
    async fn possible_writers(&self, items: &[Item]) -> Result<Vec<ContainerSummary>> {
        let mut with_bind = Filters::default();
        with_bind.add("mount-type", "bind".to_owned());
        let mut found = self.client.containers().list(false, &with_bind).await?;

        let mut with_volume = Filters::default();
        for item in items {
            if let Origin::Volume { name, .. } = &item.origin {
                with_volume.add("volume", name.clone());
            }
        }
        if with_volume != Filters::default() {
            found.extend(self.client.containers().list(false, &with_volume).await?);
        }
        found.retain(|container| !self.owns(container));
        Ok(found)
    }

    /// Returns the containers of others that can write to a path, whether or not they run.
    pub(crate) async fn other_writers(&self, path: &Path) -> Result<Vec<ContainerSummary>> {
        let mut all = self.client.containers().list(true, &Filters::default()).await?;
        all.retain(|container| !self.owns(container) && writes_to(container, path));
        Ok(all)
    }

    /// Returns the volumes that the application writes to or owns. One that it only reads is another's.
    async fn volumes_of(
        &self,
        application: &Application,
        containers: &[ContainerSummary],
    ) -> Result<Vec<(Volume, Option<AnonymousMount>)>> {
        let mut used = BTreeMap::new();
        for container in containers.iter().filter(|it| !it.is_one_off()) {
            for mount in container.mounts.iter().filter(|it| it.kind == "volume" && it.rw) {
                let anonymous = is_anonymous(&mount.name).then(|| AnonymousMount {
                    service: container.service().to_owned(),
                    container: container.name().to_owned(),
                    target: mount.destination.clone(),
                });
                used.insert(&mount.name, anonymous);
            }
        }
        let copies = application.current_release().into_iter().flat_map(|release| &release.copies);
        used.extend(copies.map(|name| (name, None)));

        let declared = application.inventory.volumes.iter().map(|volume| &volume.name);
        let mut volumes = Vec::new();
        for name in BTreeSet::from_iter(declared.chain(used.keys().copied())) {
            let Some(volume) = optional(self.client.volumes().inspect(name).await)? else {
                continue;
            };
            let is_own =
                volume.labels.get(labels::PROJECT).is_some_and(|project| project == self.name);
            match used.remove(name) {
                Some(anonymous) => volumes.push((volume, anonymous)),
                None if is_own => volumes.push((volume, None)),
                None => {}
            }
        }
        Ok(volumes)
    }

    fn owns(&self, container: &ContainerSummary) -> bool {
        container.label(labels::PROJECT) == self.name
    }
}

fn add_volume(data: &mut Data, volume: Volume, anonymous: Option<AnonymousMount>) -> Result<()> {
    let Volume { name, labels, driver, options, mountpoint, .. } = volume;
    if driver == "local" && options.is_empty() {
        let origin = Origin::Volume { name, labels, anonymous };
        data.add(Item { origin, path: mountpoint.into() });
        return Ok(());
    }

    // Such a volume has its files only while it is mounted, unless it binds a path.
    let device = options.get("device").filter(|device| device.starts_with('/'));
    let bound = device.map(|device| resolve(device.as_ref())).transpose()?.flatten();
    let is_memory = options.get("type").is_some_and(|kind| kind == "tmpfs");
    if !is_memory && !bound.is_some_and(|path| data.has(&path)) {
        data.gaps.insert(format!("Lacks {name}, which has a driver or options"));
    }
    Ok(())
}

fn writes_to(container: &ContainerSummary, path: &Path) -> bool {
    // A path that cannot be resolved is compared as it is.
    let resolved = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let mut mounts = container.mounts.iter().filter(|mount| is_writable_data(mount));
    mounts.any(|mount| resolved(mount.source.as_ref()).starts_with(resolved(path)))
}

/// Returns a path without symbolic links, unless it is missing.
pub(crate) fn resolve(path: &Path) -> Result<Option<PathBuf>> {
    match path.canonicalize() {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        resolved => Ok(Some(resolved.map_err(FileError::at("resolve", path))?)),
    }
}
