//! The engine's share of the inventory: containers, volumes, networks and images.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use isopod_docker_types::{ContainerInspect, Filters, Volume};

use super::inventory::Inventory;
use super::units::Scope;
use crate::engine::{
    Engine, PROJECT_LABEL, SERVICE_LABEL, SOCKETS, Storage, TASK_LABEL, TRIAL_LABEL, is_mounted,
    is_one_off, name_of, storage_of, unnamed_volumes,
};
use crate::hooks::{COMMAND_KEY, LOAD_KEY, parse_command};
use crate::manifest::{Data, Dump, Image, Outcome, Owner};
use crate::output::warn;

const BUILT_IN_NETWORKS: [&str; 4] = ["bridge", "host", "none", "docker_gwbridge"];

impl Inventory {
    pub(super) fn add_engine(&mut self, engine: &Engine) -> Result<()> {
        let transient_volumes = self.add_containers(engine)?;

        for volume in engine.run(engine.client.volumes().list(&Filters::default()))? {
            let is_wanted = self.is_in_scope(&volume.labels) || self.is_used(&volume);
            if is_wanted && !transient_volumes.contains(&volume.name) {
                self.add_volume(volume);
            }
        }

        self.add_networks(engine)?;

        // Docker's own engine has no such route.
        let sockets = isopod_client::api::optional(engine.run(engine.client.get(SOCKETS)));
        self.manifest.sockets = sockets.context("cannot list the sockets")?.unwrap_or_default();
        Ok(())
    }

    /// Adds the containers. Returns the anonymous volumes of `run --rm` containers, which vanish
    /// with them, apart from the volumes that a saved container mounts too.
    fn add_containers(&mut self, engine: &Engine) -> Result<BTreeSet<String>> {
        let mut transient_volumes = BTreeSet::new();
        // The backup of one application must not cost more with each other one.
        let is_whole = self.manifest.scope.is_none();
        for summary in engine.select_containers(|it| is_whole || self.is_in_scope(&it.labels))? {
            let Some(container) = engine.find_container(&summary.id)? else { continue };
            // With `--volumes-from`, a volume that it does not name may be another container's.
            if container.host_config.auto_remove && container.host_config.volumes_from.is_empty() {
                transient_volumes
                    .extend(unnamed_volumes(&container).map(|mount| mount.name.clone()));
            }
            if self.is_in_scope(&container.config.labels) {
                self.add_container(engine, container);
            }
        }
        self.manifest.containers.sort_by(|one, other| one.name.cmp(&other.name));

        for mount in self.manifest.containers.iter().flat_map(|container| &container.mounts) {
            transient_volumes.remove(&mount.name);
        }
        Ok(transient_volumes)
    }

    /// Adds the user-defined local networks that are in scope, or that a saved container is on.
    fn add_networks(&mut self, engine: &Engine) -> Result<()> {
        let mut networks = engine.run(engine.client.networks().list(&Filters::default()))?;
        networks.retain(|it| it.scope != "swarm" && !BUILT_IN_NETWORKS.contains(&it.name.as_str()));
        networks.retain(|network| {
            let mut attached = self.manifest.containers.iter().map(|it| &it.network_settings);
            self.is_in_scope(&network.labels)
                || attached.any(|it| it.networks.contains_key(&network.name))
        });
        self.manifest.networks = networks;
        Ok(())
    }

    /// Returns whether an object with these labels belongs to what is being saved.
    fn is_in_scope(&self, labels: &BTreeMap<String, String>) -> bool {
        let scope = self.manifest.scope.as_ref();
        !labels.contains_key(TRIAL_LABEL)
            && !labels
                .get(PROJECT_LABEL)
                .is_some_and(|name| isopod_client::api::apps::is_fork(name))
            && scope.is_none_or(|scope| labels.get(PROJECT_LABEL) == Some(&scope.project))
    }

    /// Returns whether a saved container mounts a volume, or a saved project declares it.
    fn is_used(&self, volume: &Volume) -> bool {
        let mut mounts = self.manifest.containers.iter().flat_map(|container| &container.mounts);
        mounts.any(|mount| mount.name == volume.name)
            || self.manifest.projects.values().any(|it| it.volumes.contains(&volume.name))
    }

    fn add_container(&mut self, engine: &Engine, container: ContainerInspect) {
        let labels = &container.config.labels;
        let is_one_off = is_one_off(labels);
        let is_task = labels.contains_key(TASK_LABEL);

        let is_finished = !container.state.running && (is_one_off || is_task);
        if !is_finished {
            if !is_one_off {
                self.add_dump_of(&container);
            }
            self.add_files_of(&container);
        }
        // These containers are temporary. A swarm's tasks come back with the cluster's objects.
        if is_one_off || is_task || container.host_config.auto_remove {
            return;
        }
        match crate::copied::download(engine, &container) {
            Ok(files) => self.manifest.copied_files.extend(files),
            Err(error) => {
                let name = format!("container/{}", name_of(&container));
                self.add_gap(&name, format!("cannot read its secrets and configs: {error:#}"));
            }
        }
        if let Some(project) = labels.get(PROJECT_LABEL) {
            self.manifest.applications.entry(project.clone()).or_default();
        }
        self.manifest.containers.push(container);
    }

    /// Adds a container's backup command, if it has one.
    fn add_dump_of(&mut self, container: &ContainerInspect) {
        let labels = &container.config.labels;
        let Some(command) = labels.get(COMMAND_KEY) else { return };

        let service = match (labels.get(PROJECT_LABEL), labels.get(SERVICE_LABEL)) {
            (Some(project), Some(service)) => Some(format!("service/{project}/{service}")),
            _ => None,
        };
        let dump = Dump { name: name_of(container).to_owned(), service, ..Dump::default() };
        if let Some(Err(error)) = labels.get(LOAD_KEY).map(|it| parse_command(LOAD_KEY, it)) {
            warn(format!("{} cannot be loaded: {error:#}", dump.label()));
        }

        let is_running = container.state.running && !container.state.paused;
        let id =
            if is_running { Ok(container.id.clone()) } else { Err(anyhow!("it is not running")) };
        self.add_command(dump, Scope::of_container(container), command, id);
    }

    fn add_volume(&mut self, volume: Volume) {
        let name = format!("volume/{}", volume.name);
        let is_left_out = self.is_left_out(&name, &volume.labels);

        match storage_of(&volume) {
            Storage::Memory => {}
            Storage::External if is_left_out => {}
            Storage::External => {
                self.add_gap(&name, "its data is on a plugin, a share or a device")
            }
            Storage::Directory(path) => {
                let outcome = if is_left_out {
                    Outcome::Excluded
                } else if let Some(reason) = why_unavailable(&volume, &path) {
                    self.add_gap(&name, reason);
                    Outcome::Failed
                } else {
                    Outcome::Saved
                };
                let owner = Owner::Volume { name: volume.name.clone() };
                self.add_data(Data::new(owner, path, outcome));
            }
        }
        self.manifest.volumes.push(volume);
    }

    /// Adds the images that have a name, a container or a kept release. Pulled ones count too: by
    /// the time of a restore, a tag may name a version that cannot open the saved data.
    pub(super) fn add_images(&mut self, engine: &Engine) -> Result<()> {
        let mut images = self.list_images(engine)?;
        if self.manifest.scope.is_some() {
            let references =
                self.manifest.cluster.iter().flat_map(|it| it.pod_images.values()).flatten();
            let of_pods =
                Vec::from_iter(references.flat_map(|it| crate::restore::engine_names(it)));
            images.retain(|image| {
                self.manifest.uses_image(&image.id)
                    || of_pods.iter().any(|name| image.is_called(name))
            });
        }

        for image in images {
            let names = image.names.iter().chain([&image.id]).map(|name| format!("image/{name}"));
            if !self.is_any_excluded(names) {
                self.manifest.images.push(image);
            }
        }
        Ok(())
    }

    /// Returns the engine's named images, and the nameless ones of containers and kept releases.
    fn list_images(&self, engine: &Engine) -> Result<Vec<Image>> {
        let mut unlisted: BTreeSet<_> =
            self.manifest.containers.iter().map(|container| container.image.clone()).collect();
        for id in self.manifest.projects.values().flat_map(|project| &project.images) {
            // The last release of a project that is down may have lost its images to a prune.
            if !id.is_empty() {
                unlisted.extend(engine.find_image(id)?);
            }
        }
        let without_placeholders = |mut names: Vec<String>| {
            names.retain(|name| !name.starts_with("<none>"));
            names.sort();
            names
        };

        let mut images = Vec::new();
        for summary in engine.run(engine.client.images().list(&Filters::default()))? {
            let tags = without_placeholders(summary.repo_tags);
            let digests = without_placeholders(summary.repo_digests);
            let names = if tags.is_empty() { digests.clone() } else { tags };
            if !names.is_empty() {
                unlisted.remove(&summary.id);
                images.push(Image { id: summary.id, names, digests });
            }
        }
        images.extend(unlisted.into_iter().map(|id| Image {
            id,
            names: Vec::new(),
            digests: Vec::new(),
        }));
        Ok(images)
    }
}

/// Returns why a volume's data is not at `path`, or `None` if it is there.
fn why_unavailable(volume: &Volume, path: &Path) -> Option<String> {
    let has_own_disk = volume.options.contains_key("size");
    if has_own_disk && !is_mounted(path) {
        return Some("its disk is not mounted; see the engine's log".to_owned());
    }
    // A path that cannot be examined is reported here too.
    if !path.is_dir() {
        return Some(format!("{} is no directory; is its disk mounted?", path.display()));
    }
    None
}
