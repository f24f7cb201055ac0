//! Rewrites the manifest of one project or volume, so that it is restored under another name and
//! shares no data, no port and no domain with the original. Except in a trial, it keeps its mounts of
//! sockets, devices and the system's directories.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_service::reach::{NETWORK_OPTION, NOWHERE};
use isopod_docker_types::{ContainerInspect, NetworkInspect, Volume};

use crate::engine::{
    CONFIG_FILES_LABEL, COPY_LABEL, PROJECT_LABEL, Storage, TRIAL_LABEL, WORKING_DIR_LABEL,
    is_system_path, name_of, storage_of,
};
use crate::links::{self, Link};
use crate::manifest::{Manifest, Outcome, Owner};
use crate::output::warn;

/// The labels that the proxy reads.
const PROXY_PREFIXES: [&str; 2] = ["isopod.proxy.", "traefik."];
/// The annotations that hold a service's definition, with the original's names.
const COMPOSE_ANNOTATIONS: &str = "io.isopod.compose.";
/// The capabilities that act on the whole machine. A program may need the others to start at all.
const HOST_CAPABILITIES: [&str; 8] = [
    "ALL",
    "BPF",
    "DAC_READ_SEARCH",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_MODULE",
    "SYS_RAWIO",
    "SYS_TIME",
];
/// The length of a container's short ID. A shorter reference is taken for a name.
const SHORT_ID_LENGTH: usize = 12;
/// The subdirectory of a copy that gets the host paths from outside the project's directory.
const OUTSIDE: &str = "host";
/// The engine's driver for a bridge that the host has no route to.
pub(super) const DETACHED_DRIVER: &str = "detached";

pub(super) struct Renaming<'a> {
    pub(super) old_name: &'a str,
    pub(super) new_name: &'a str,
    /// The directory for the project's files and bind mounts.
    pub(super) directory: Option<&'a Path>,
    /// Whether the copy is a trial: it gets no socket and no rights over the machine.
    pub(super) is_trial: bool,
    /// Whether it gets a route out, by which it could send production's mail again.
    pub(super) is_online: bool,
    /// Whether its networks keep their subnets, addresses and options, in namespaces of their own.
    pub(super) keeps_networks: bool,
}

/// The places of the host's files, before and after.
struct Places {
    links: Vec<Link>,
    /// The real paths that the copy gets its own version of.
    copied: Vec<PathBuf>,
    old_directory: Option<PathBuf>,
    new_directory: Option<PathBuf>,
}

impl Renaming<'_> {
    pub(super) fn of_volume(&self, mut manifest: Manifest) -> Manifest {
        for volume in &mut manifest.volumes {
            self.detach(volume);
            self.new_name.clone_into(&mut volume.name);
            // It is no part of the original's project, whose `down --volumes` would delete it.
            volume
                .labels
                .retain(|key, _| !key.starts_with("com.docker.compose.") && key != COPY_LABEL);
        }
        for data in &mut manifest.data {
            data.source = Some(data.saved_path());
            data.owner = Owner::Volume { name: self.new_name.to_owned() };
        }
        manifest.links.clear();
        manifest
    }

    pub(super) fn of_project(&self, mut manifest: Manifest) -> Result<Manifest> {
        self.refuse_merged_volumes(&manifest.volumes)?;

        let mut data = std::mem::take(&mut manifest.data);
        data.retain(|data| {
            !manifest.is_application_record(data) && !manifest.is_push_history(data)
        });
        manifest.data = data;
        let places = self.places(&manifest);
        name_neighbours(&mut manifest.containers);

        for data in manifest.data.iter_mut().chain(&mut manifest.unsaved) {
            data.source = Some(data.saved_path());
            match &mut data.owner {
                Owner::Volume { name } => *name = self.rename(name, '_'),
                Owner::Host { projects } => {
                    *projects = vec![self.new_name.to_owned()];
                    data.path = places.relocate(&data.path)?;
                }
                Owner::Claim(_) => {}
            }
        }
        for volume in &mut manifest.volumes {
            self.detach(volume);
            volume.name = self.rename(&volume.name, '_');
        }
        manifest.networks.iter_mut().for_each(|network| self.rewrite_network(network));

        let names = Vec::from_iter(manifest.containers.iter().map(|it| name_of(it).to_owned()));
        let networks = Vec::from_iter(manifest.networks.iter().map(|it| it.name.clone()));
        for container in &mut manifest.containers {
            self.rewrite_mounts(container, &places)?;
            self.rewrite_networking(container, &networks);
            self.rewrite_container(container, &names, &places)?;
        }
        if !self.is_online {
            let mut labels = BTreeMap::new();
            self.relabel(&mut labels);
            super::reach::open_on_engine(&mut manifest, &labels)?;
        }
        for file in &mut manifest.copied_files {
            file.container = self.rename(&file.container, '-');
        }

        for dump in &mut manifest.dumps {
            dump.renamed = Some(self.rename(&dump.name, '-'));
        }

        manifest.links = places.inner_links()?;
        manifest.parents.clear();
        manifest.projects.clear();
        manifest.data_roots.clear();
        if self.is_trial {
            manifest.sockets.clear();
        }
        Ok(manifest)
    }

    /// Fails if two volumes would get one name, as `shop_data` and `data` of the project `shop` do.
    fn refuse_merged_volumes(&self, volumes: &[Volume]) -> Result<()> {
        let mut originals = BTreeMap::new();
        for Volume { name, .. } in volumes {
            let renamed = self.rename(name, '_');
            if let Some(other) = originals.insert(renamed.clone(), name) {
                bail!(
                    "the volumes {other} and {name} would both become {renamed}; \
                     copy each with --volume and --as"
                );
            }
        }
        Ok(())
    }

    fn places(&self, manifest: &Manifest) -> Places {
        let hosts = manifest.data.iter().filter(|it| matches!(it.owner, Owner::Host { .. }));
        let copied = Vec::from_iter(
            hosts.filter(|it| it.outcome == Outcome::Saved).map(|it| it.path.clone()),
        );

        let mut labelled =
            manifest.containers.iter().flat_map(|it| it.config.labels.get(WORKING_DIR_LABEL));
        let recorded = manifest.projects.get(self.old_name).and_then(|it| it.directory.clone());
        let old_directory = labelled.next().map(PathBuf::from).or(recorded);
        let old_directory = old_directory.map(|it| links::follow(&manifest.links, &it));
        // A saved directory around the project's, such as a pushed tree, moves as a whole.
        let outer =
            copied.iter().find(|it| old_directory.as_ref().is_some_and(|old| old.starts_with(it)));
        Places {
            old_directory: outer.cloned().or(old_directory),
            new_directory: self.directory.map(Path::to_owned),
            links: manifest.links.clone(),
            copied,
        }
    }

    /// Replaces the project's name at the start of a name, or puts the new one before it.
    fn rename(&self, name: &str, separator: char) -> String {
        match name.strip_prefix(self.old_name).filter(|rest| rest.starts_with(['-', '_'])) {
            Some(rest) => format!("{}{rest}", self.new_name),
            None => format!("{}{separator}{name}", self.new_name),
        }
    }

    /// Points a link of the form `CONTAINER[:ALIAS]` to that container's copy.
    fn rename_link(&self, link: &str) -> String {
        let (name, alias) = link.split_once(':').unwrap_or((link, link));
        format!("{}:{alias}", self.rename(name.trim_start_matches('/'), '-'))
    }

    /// Relabels a volume, and makes it a plain local volume if its driver or its `device` option
    /// would give it the original's data.
    fn detach(&self, volume: &mut Volume) {
        let is_shared = volume.driver != "local" || volume.options.contains_key("device");
        if is_shared && storage_of(volume) != Storage::Memory {
            "local".clone_into(&mut volume.driver);
            volume.options.clear();
        }
        self.relabel(&mut volume.labels);
    }

    fn relabel(&self, labels: &mut BTreeMap<String, String>) {
        labels.retain(|key, _| {
            let key = key.to_ascii_lowercase();
            !PROXY_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
        });
        labels.insert(PROJECT_LABEL.to_owned(), self.new_name.to_owned());
        labels.entry(COPY_LABEL.to_owned()).and_modify(|it| self.new_name.clone_into(it));
        if self.is_trial {
            labels.insert(TRIAL_LABEL.to_owned(), self.old_name.to_owned());
        }
    }

    fn rewrite_network(&self, network: &mut NetworkInspect) {
        self.relabel(&mut network.labels);
        network.name = self.rename(&network.name, '_');
        if self.keeps_networks {
            DETACHED_DRIVER.clone_into(&mut network.driver);
            return;
        }

        let NetworkInspect { name, labels, internal, .. } = std::mem::take(network);
        *network = NetworkInspect {
            name,
            driver: "bridge".to_owned(),
            enable_ipv4: true,
            internal: internal || !self.is_online,
            labels,
            ..NetworkInspect::default()
        };
        if !self.is_online {
            network.options.insert(NETWORK_OPTION.to_owned(), NOWHERE.to_owned());
        }
    }

    /// Moves a container to the copy's networks, and takes away its published ports. `networks` has
    /// the new names of those networks.
    fn rewrite_networking(&self, container: &mut ContainerInspect, networks: &[String]) {
        let old_name = name_of(container).to_owned();
        let host = &mut container.host_config;
        host.port_bindings.clear();
        host.publish_all_ports = false;
        host.links.clear();
        container.config.mac_address.clear();

        let endpoints = &mut container.network_settings.networks;
        for (network, mut endpoint) in std::mem::take(endpoints) {
            let renamed = self.rename(&network, '_');
            if networks.contains(&renamed) {
                // The other containers may still look this container up by its old name.
                endpoint.aliases.push(old_name.clone());
                if !self.keeps_networks {
                    endpoint.ipam_config = None;
                }
                endpoint.links = endpoint.links.iter().map(|it| self.rename_link(it)).collect();
                endpoints.insert(renamed, endpoint);
            } else if network == "bridge" && self.is_online {
                endpoints.insert(network, endpoint);
            }
        }

        // The mode `host` is replaced too: there the copy would take the original's ports.
        if !host.network_mode.starts_with("container:") {
            let renamed =
                Some(self.rename(&host.network_mode, '_')).filter(|it| endpoints.contains_key(it));
            let primary = renamed.or_else(|| endpoints.keys().next().cloned());
            host.network_mode = primary.unwrap_or_else(|| "none".to_owned());
        }
    }

    /// Rebuilds the binds and mounts from the list of what the container had mounted.
    fn rewrite_mounts(&self, container: &mut ContainerInspect, places: &Places) -> Result<()> {
        let mut sources = BTreeMap::new();
        for mut mount in std::mem::take(&mut container.mounts) {
            if mount.kind == "volume" {
                mount.name = self.rename(&mount.name, '_');
            } else if mount.kind == "bind" {
                let Some(source) = self.bind_source(Path::new(&mount.source), mount.rw, places)?
                else {
                    continue;
                };
                mount.source = source.display().to_string();
            }
            let source = if mount.kind == "volume" { &mount.name } else { &mount.source };
            sources.insert(PathBuf::from(&mount.destination), source.clone());
            container.mounts.push(mount);
        }

        let host = &mut container.host_config;
        host.mounts.retain_mut(|mount| {
            if !["bind", "volume"].contains(&mount.kind.as_str()) {
                return true;
            }
            mount.volume_options.iter_mut().for_each(|options| options.driver_config = None);
            let Some(source) = sources.remove(Path::new(&mount.target)) else { return false };
            mount.source = source;
            true
        });

        // `volumes_from` may name a container of the original. The mounts that it gave are in
        // `container.mounts`, and become binds below.
        host.volumes_from.clear();
        host.volume_driver.clear();
        let others = container
            .mounts
            .iter()
            .filter(|mount| ["bind", "volume"].contains(&mount.kind.as_str()));
        let binds = others.filter_map(|mount| {
            let source = sources.get(Path::new(&mount.destination))?;
            Some(format!("{source}:{}:{}", mount.destination, if mount.rw { "rw" } else { "ro" }))
        });
        host.binds = binds.collect();
        Ok(())
    }

    /// Returns the copy's source for a bind mount, or `None` if it goes without it.
    fn bind_source(
        &self,
        source: &Path,
        is_writable: bool,
        places: &Places,
    ) -> Result<Option<PathBuf>> {
        let real = links::follow(&places.links, source);
        if places.copied.iter().any(|copied| real.starts_with(copied)) {
            return places.relocate(&real).map(Some);
        }

        // A read-only mount does not stop a connection to a socket, nor a write to a device.
        let here = crate::engine::resolved(source);
        let metadata = here.metadata();
        let is_special_file = metadata.as_ref().is_ok_and(|it| !it.is_dir() && !it.is_file());
        let is_root = here.parent().is_none();
        let reaches_system = is_system_path(&here) || is_special_file || is_root;
        if is_writable && !reaches_system {
            return places.relocate(&real).map(Some);
        }

        // A source that cannot be inspected may be a socket too.
        let is_unknown = metadata.is_err_and(|error| error.kind() != ErrorKind::NotFound);
        // The engine's socket, for one, would be a way to production's containers.
        if !self.is_online && (reaches_system || is_unknown) {
            if !self.is_trial {
                warn(format!("the copy goes without {}: --online keeps it", source.display()));
            }
            return Ok(None);
        }
        if is_writable {
            warn(format!("the copy shares {} with the original", source.display()));
        }
        Ok(Some(source.to_owned()))
    }

    fn rewrite_container(
        &self,
        container: &mut ContainerInspect,
        names: &[String],
        places: &Places,
    ) -> Result<()> {
        container.name = format!("/{}", self.rename(name_of(container), '-'));
        let labels = &mut container.config.labels;
        self.relabel(labels);
        for key in [WORKING_DIR_LABEL, CONFIG_FILES_LABEL] {
            if self.directory.is_some()
                && let Some(paths) = labels.get_mut(key)
            {
                let relocate = |path: &str| {
                    let moved = places.relocate(&links::follow(&places.links, Path::new(path)))?;
                    Ok(moved.display().to_string())
                };
                *paths = paths.split(',').map(relocate).collect::<Result<Vec<_>>>()?.join(",");
            }
        }

        if !self.is_online {
            super::reach::drop_inherited_label(container);
        }
        let host = &mut container.host_config;
        host.annotations.retain(|key, _| !key.starts_with(COMPOSE_ANNOTATIONS));
        host.container_id_file.clear();
        for mode in [&mut host.network_mode, &mut host.ipc_mode, &mut host.pid_mode] {
            if let Some(other) = mode.strip_prefix("container:") {
                ensure!(
                    names.iter().any(|name| name == other),
                    "it shares a namespace with container/{other}, which is not in the project"
                );
                *mode = format!("container:{}", self.rename(other, '-'));
            }
        }

        if self.is_trial {
            confine(container);
        }
        Ok(())
    }
}

impl Places {
    /// Returns the copy's path for a real path of the host.
    fn relocate(&self, real: &Path) -> Result<PathBuf> {
        let directory = self.new_directory.as_ref().with_context(|| {
            format!(
                "the project has files such as {}; pass --to with a directory for them",
                real.display()
            )
        })?;
        let inside = self.old_directory.as_ref().and_then(|old| real.strip_prefix(old).ok());
        let outside = || Path::new(OUTSIDE).join(real.strip_prefix("/").unwrap_or(real));
        Ok(directory.join(inside.map_or_else(outside, Path::to_owned)).components().collect())
    }

    /// Returns the links in the project's directory, turned to the copy's files.
    fn inner_links(&self) -> Result<Vec<Link>> {
        let is_inner =
            |link: &&Link| self.old_directory.as_ref().is_some_and(|it| link.path.starts_with(it));
        let relocate = |link: &Link| {
            let resolved = self.relocate(&link.resolved)?;
            Ok(Link { path: self.relocate(&link.path)?, target: resolved.clone(), resolved })
        };
        self.links.iter().filter(is_inner).map(relocate).collect()
    }
}

/// Takes away a trial container's rights over the machine, its devices and its log driver.
fn confine(container: &mut ContainerInspect) {
    let host = &mut container.host_config;
    for mode in [&mut host.ipc_mode, &mut host.pid_mode, &mut host.uts_mode] {
        if *mode == "host" {
            mode.clear();
        }
    }
    host.privileged = false;
    host.cap_add.retain(|name| {
        !HOST_CAPABILITIES.contains(&name.to_ascii_uppercase().trim_start_matches("CAP_"))
    });
    host.resources.devices.clear();
    host.resources.device_requests.clear();
    host.resources.device_cgroup_rules.clear();
    host.log_config = Default::default();
}

/// Replaces the IDs by which containers name each other, so that only names need to be rewritten.
fn name_neighbours(containers: &mut [ContainerInspect]) {
    let names = Vec::from_iter(containers.iter().map(|it| (it.id.clone(), name_of(it).to_owned())));
    for host in containers.iter_mut().map(|container| &mut container.host_config) {
        for mode in [&mut host.network_mode, &mut host.ipc_mode, &mut host.pid_mode] {
            let other =
                mode.strip_prefix("container:").filter(|other| other.len() >= SHORT_ID_LENGTH);
            if let Some((_, name)) =
                other.and_then(|it| names.iter().find(|(id, _)| id.starts_with(it)))
            {
                *mode = format!("container:{name}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_volumes_never_become_one() {
        let renaming = Renaming {
            old_name: "shop",
            new_name: "old",
            directory: None,
            is_trial: false,
            is_online: false,
            keeps_networks: false,
        };
        for (external, is_accepted) in [("uploads", true), ("data", false)] {
            let volumes = ["shop_data", external]
                .map(|name| Volume { name: name.into(), ..Volume::default() });
            let manifest = Manifest { volumes: volumes.into(), ..Manifest::default() };
            assert_eq!(renaming.of_project(manifest).is_ok(), is_accepted, "{external}");
        }
    }
}
