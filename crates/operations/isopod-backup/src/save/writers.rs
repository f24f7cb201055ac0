//! Finds the running containers that can write to saved data.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::path::PathBuf;

use anyhow::{Context, Result};
use isopod_base::times::Timestamp;
use isopod_docker_types::MountPoint;
use isopod_kube_client::{Query, Resource};

use super::inventory::{Inventory, PAUSE_KEY, switch};
use super::units::Scope;
use crate::cluster::{Cluster, Pod, PodVolume};
use crate::engine::{Engine, resolved, summary_name};
use crate::manifest::{Data, Owner};

/// A running container, with the indexes of the data that it can write to.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) data: BTreeSet<usize>,
    /// Its application.
    pub(super) scopes: BTreeSet<Scope>,
}

/// Finds the data that mounts can change.
pub(super) struct Targets<'a> {
    all: &'a [Data],
    among: &'a BTreeSet<usize>,
    /// The indexes that each saved volume can change.
    by_volume: BTreeMap<&'a str, BTreeSet<usize>>,
    sources: &'a BindSources,
}

/// The sources of bind mounts, without symbolic links. Each is resolved once for an inventory, since
/// every application is compared with the mounts of all others.
#[derive(Debug, Default)]
pub(super) struct BindSources(RefCell<HashMap<String, PathBuf>>);

/// Looks at the engine and at the pods of one node.
pub(super) struct Survey<'a> {
    engine: &'a Engine,
    node: Option<(&'a Cluster, &'a str)>,
    pod_binds: &'a BTreeSet<PathBuf>,
    bind_sources: &'a BindSources,
}

impl<'a> Survey<'a> {
    pub(super) fn new(engine: &'a Engine, inventory: &'a Inventory) -> Self {
        let node = inventory.manifest.cluster.as_ref().and_then(|cluster| cluster.node.as_deref());
        Self {
            engine,
            node: inventory.cluster.as_ref().zip(node),
            pod_binds: &inventory.pod_binds,
            bind_sources: &inventory.bind_sources,
        }
    }

    /// Returns the containers that may change the data with these indexes now, and allow a pause.
    pub(super) fn writers(&self, data: &[Data], among: &BTreeSet<usize>) -> Result<Vec<Writer>> {
        if among.is_empty() {
            return Ok(Vec::new());
        }
        let mut writers = self.containers(data, among)?;
        match self.node {
            Some((cluster, node)) => writers.extend(self.pods(cluster, node, data, among)?),
            // Pods outlive their server. Without it, only the mount tables show them.
            None => writers.extend(self.users_of_claims(data, among)?),
        }
        Ok(writers)
    }

    /// Returns the name of a writer that was started within `time`, whether or not it still runs.
    /// [`Survey::writers`] misses a container that both starts and ends between two calls.
    pub(super) fn writer_started_within(
        &self,
        data: &[Data],
        among: &BTreeSet<usize>,
        time: Range<Timestamp>,
    ) -> Result<Option<String>> {
        let targets = Targets::new(data, among, self.bind_sources);
        let writers = self.engine.select_containers(|container| {
            !targets.of(&container.mounts).is_empty() && allows_pause(&container.labels)
        })?;

        for container in writers {
            let Some(details) = self.engine.find_container(&container.id)? else { continue };
            // A container without a valid start time has never been started.
            if Timestamp::parse(&details.state.started_at).is_ok_and(|it| time.contains(&it)) {
                return Ok(Some(crate::engine::name_of(&details).to_owned()));
            }
        }
        Ok(None)
    }

    /// Returns the writers among the containers that the engine lists, which are not those of pods.
    fn containers(&self, data: &[Data], among: &BTreeSet<usize>) -> Result<Vec<Writer>> {
        let targets = Targets::new(data, among, self.bind_sources);
        let containers = self.engine.select_containers(|container| {
            container.state == "running"
                && !targets.of(&container.mounts).is_empty()
                && allows_pause(&container.labels)
        })?;

        let writers = containers.iter().map(|container| {
            let networks = container.network_settings.networks.keys();
            Writer {
                id: container.id.clone(),
                name: summary_name(container).to_owned(),
                data: targets.of(&container.mounts),
                scopes: Scope::of_application(&container.labels, networks),
            }
        });
        Ok(writers.collect())
    }

    /// Returns the writers among the containers of a node's pods. The server is asked only if a pod
    /// can mount some of the data.
    fn pods(
        &self,
        cluster: &Cluster,
        node: &str,
        data: &[Data],
        among: &BTreeSet<usize>,
    ) -> Result<Vec<Writer>> {
        let is_of_pods = |index: &usize| {
            matches!(data[*index].owner, Owner::Claim(_))
                || self.pod_binds.iter().any(|bind| bind.starts_with(&data[*index].path))
        };
        let mut writers = Vec::new();
        if !among.iter().any(is_of_pods) {
            return Ok(writers);
        }

        let query = Query::with_fields(format!("spec.nodeName={node}"));
        for pod in cluster.list::<Pod>(&Resource::PODS, &query)? {
            let is_written = |index: &usize| pod_writes(&pod, &data[*index]);
            self.add_pod(&pod, among.iter().copied().filter(is_written).collect(), &mut writers)?;
        }
        Ok(writers)
    }

    /// Returns the running containers in whose mount tables a claim appears.
    fn users_of_claims(&self, data: &[Data], among: &BTreeSet<usize>) -> Result<Vec<Writer>> {
        let mut writers = Vec::new();
        for &index in among {
            if !matches!(data[index].owner, Owner::Claim(_)) {
                continue;
            }
            for id in crate::mounts::containers_using(&data[index].path) {
                // The ID has 64 digits, and its short form stands in for the pod's unknown name.
                let name = id[..12].to_owned();
                let writer = Writer { id, name, data: [index].into(), scopes: BTreeSet::new() };
                self.add_if_running(writer, &mut writers)?;
            }
        }
        Ok(writers)
    }

    fn add_if_running(&self, writer: Writer, writers: &mut Vec<Writer>) -> Result<()> {
        let state = self.engine.find_container(&writer.id)?.map(|container| container.state);
        if state.is_some_and(|state| state.running && !state.paused) {
            writers.push(writer);
        }
        Ok(())
    }

    fn add_pod(
        &self,
        pod: &Pod,
        written: BTreeSet<usize>,
        writers: &mut Vec<Writer>,
    ) -> Result<()> {
        if written.is_empty() || !allows_pause(&pod.metadata.annotations) {
            return Ok(());
        }
        let name = format!("{}/{}", pod.metadata.namespace, pod.metadata.name);

        for status in pod.status.containers() {
            let advice = || format!("cannot pause pod {name}; annotate it with {PAUSE_KEY}=false");
            let Some(id) = status.engine_id().with_context(advice)? else { continue };
            let scopes = [Scope::Namespace(pod.metadata.namespace.clone())].into();
            let writer =
                Writer { id: id.to_owned(), name: name.clone(), data: written.clone(), scopes };
            self.add_if_running(writer, writers)?;
        }
        Ok(())
    }
}

/// Reads a container's labels or a pod's annotations. An invalid value pauses, which is the safe side.
fn allows_pause(keys: &BTreeMap<String, String>) -> bool {
    switch(keys, PAUSE_KEY).unwrap_or(true)
}

fn pod_writes(pod: &Pod, data: &Data) -> bool {
    let Owner::Claim(claim) = &data.owner else {
        // Other pods with a `hostPath` are often the node's own services, which must go on.
        let mut binds = pod.spec.written_host_paths().map(resolved);
        return pod.project().is_some() && binds.any(|bind| bind.starts_with(&data.path));
    };
    let uses = |volume: &PodVolume| match &volume.persistent_volume_claim {
        Some(source) => source.claim_name == claim.name && !source.read_only,
        // Kubernetes names the claim of a generic ephemeral volume `POD-VOLUME`.
        None => {
            volume.ephemeral.is_some()
                && claim.name == format!("{}-{}", pod.metadata.name, volume.name)
        }
    };
    claim.namespace == pod.metadata.namespace && pod.spec.volumes.iter().any(uses)
}

impl<'a> Targets<'a> {
    /// Prepares the search for the data with the indexes `among`.
    pub(super) fn new(
        all: &'a [Data],
        among: &'a BTreeSet<usize>,
        sources: &'a BindSources,
    ) -> Self {
        let mut by_volume = BTreeMap::<_, BTreeSet<_>>::new();
        for volume in all {
            let Owner::Volume { name } = &volume.owner else { continue };
            // Two volumes can bind the same directory, so paths are compared, and not names.
            let overlaps = |index: &usize| {
                let path = &all[*index].path;
                volume.path.starts_with(path) || path.starts_with(&volume.path)
            };
            by_volume
                .entry(name.as_str())
                .or_default()
                .extend(among.iter().copied().filter(overlaps));
        }
        Self { all, among, by_volume, sources }
    }

    /// Returns the indexes of the data that a container with these mounts can change.
    pub(super) fn of(&self, mounts: &[MountPoint]) -> BTreeSet<usize> {
        let mut written = BTreeSet::new();
        for mount in mounts.iter().filter(|mount| mount.rw) {
            match mount.kind.as_str() {
                "volume" => {
                    written.extend(self.by_volume.get(mount.name.as_str()).into_iter().flatten())
                }
                "bind" => written.extend(self.of_bind(&mount.source)),
                _ => {}
            }
        }
        written
    }

    fn of_bind(&self, source: &str) -> Vec<usize> {
        let mut sources = self.sources.0.borrow_mut();
        let source = sources.entry(source.to_owned()).or_insert_with(|| resolved(source));

        let is_written = |index: &usize| {
            let Data { path, owner, .. } = &self.all[*index];
            // A monitor that binds `/` does not count.
            let surrounds = source.parent().is_some() && path.starts_with(&*source);
            source.starts_with(path) || surrounds && matches!(owner, Owner::Host { .. })
        };
        self.among.iter().copied().filter(is_written).collect()
    }
}
