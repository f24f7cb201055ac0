//! The cluster's share of the inventory: claims and backup commands, and on a server all objects.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use http::Method;
use isopod_app_cluster::trash::FORMER_NAME;
use isopod_kube_client::{Discovery, Object, Query, Resource};
use isopod_restic::{Content, Part};
use serde::Deserialize;
use serde_json::{Value, json};

use super::inventory::{CONTAINER_KEY, Inventory, KIND_PREFIX, matches};
use super::nodes::Elsewhere;
use super::pod_binds::{self, DeclaredBind};
use super::units::Scope;
use crate::cluster::{self, Cluster, Node, PersistentVolume, PersistentVolumeClaim, Pod};
use crate::engine::{Engine, resolved};
use crate::hooks::{COMMAND_KEY, LOAD_KEY};
use crate::manifest::{
    self, CLUSTER_SNAPSHOT, CLUSTER_TOKEN, Claim, Data, Dump, Manifest, Outcome, Owner,
};
use crate::output::warn;

const MEMBERS: &str = "/v1-isopod/members";
const SNAPSHOTS: &str = "/v1-isopod/snapshots";
/// The file in a volume's directory that holds the file system of a volume with a size.
const DISK_IMAGE: &str = "disk.img";
/// The files of the data directory that belong to this machine and are in no snapshot.
const MACHINE_FILES: [&str; 3] = ["node-password", "server/manifests", "agent/pod-manifests"];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SnapshotSummary {
    name: String,
    size_bytes: usize,
}

#[derive(Deserialize)]
struct Members {
    servers: Vec<Member>,
}

#[derive(Deserialize)]
struct Member {
    name: String,
}

impl Inventory {
    /// Adds this machine's share of a cluster. With `is_expected`, a data directory without a server
    /// or an agent is a gap.
    pub(super) fn add_cluster(
        &mut self,
        data_dir: &Path,
        is_expected: bool,
        engine: &Engine,
        previous: Option<&Manifest>,
    ) {
        if self.is_excluded("cluster") {
            return;
        }
        // If the directory cannot be listed, `add_unknown_volumes` records the gap.
        let has_claims = crate::directories::may_have_entries(&data_dir.join("storage"));
        if !cluster::is_member(data_dir) {
            // A restored node has claims before it has joined again.
            if is_expected || has_claims {
                let reason = "holds no server or agent, which would name its claims; start one";
                self.add_gap("cluster", format!("{} {reason}", data_dir.display()));
                self.add_claims_offline(data_dir, previous);
            }
            return;
        }

        for name in MACHINE_FILES {
            self.add_existing_path(&resolved(data_dir).join(name), None);
        }
        let connected = Cluster::connect(data_dir, None, engine.runtime.clone());
        match connected.and_then(|cluster| self.add_workloads(&cluster).map(|()| cluster)) {
            Ok(cluster) => self.cluster = Some(cluster),
            Err(error) => {
                self.add_gap("cluster", format!("its objects need a server: {error:#}"));
                self.add_claims_offline(data_dir, previous);
            }
        }
    }

    /// Adds the claims without asking a server: those of the last backup, and all that are on disk.
    fn add_claims_offline(&mut self, data_dir: &Path, previous: Option<&Manifest>) {
        let mut known = self.volume_names();
        for data in previous.iter().flat_map(|previous| &previous.data) {
            let Owner::Claim(claim) = &data.owner else { continue };
            // The data of a volume with a size is out of sight while its disk is not mounted.
            let location = cluster::volume_directory(&data.path).unwrap_or(&data.path);
            // A volume that cannot be inspected stays, so that saving it reports the error.
            let is_gone = matches!(metadata_if_exists(location), Ok(None));
            if !is_gone && known.insert(claim.volume_name.clone()) {
                let is_left_out =
                    self.is_excluded(&data.name()) || data.outcome == Outcome::Excluded;
                let outcome = if is_left_out { Outcome::Excluded } else { Outcome::Saved };
                self.add_data(Data::new(data.owner.clone(), data.path.clone(), outcome));
            }
        }
        self.add_unknown_volumes(data_dir, &known);

        let earlier = previous.and_then(|previous| previous.cluster.as_ref());
        self.manifest.cluster = Some(manifest::Cluster {
            data_dir: data_dir.to_owned(),
            node: earlier.and_then(|earlier| earlier.node.clone()),
            node_uid: earlier.and_then(|earlier| earlier.node_uid.clone()),
            servers: earlier.map(|earlier| earlier.servers.clone()).unwrap_or_default(),
            ..manifest::Cluster::default()
        });
    }

    fn volume_names(&self) -> BTreeSet<String> {
        let name = |data: &Data| match &data.owner {
            Owner::Claim(claim) => Some(claim.volume_name.clone()),
            _ => None,
        };
        self.manifest.data.iter().filter_map(name).collect()
    }

    /// Adds the provisioned directories that no PersistentVolume names, as after the restore of an
    /// older snapshot.
    fn add_unknown_volumes(&mut self, data_dir: &Path, known: &BTreeSet<String>) {
        for directory in self.entries_of(&data_dir.join("storage")) {
            let volume_name =
                directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let path = resolved(directory.join(cluster::VOLUME_DATA));
            let is_saved = self.manifest.data.iter().any(|data| data.path == path);
            // The provisioner builds and deletes a directory under a name with an extension.
            let is_volume = !volume_name.contains('.') && volume_name != "lost+found";
            if !is_volume || is_saved || known.contains(&volume_name) {
                continue;
            }

            let name = manifest::claim_name("", "", &volume_name);
            let disk = self.metadata_or_gap(&name, &directory.join(DISK_IMAGE));
            let disk_bytes = disk.map(|disk| disk.len());
            let has_data = disk_bytes.is_some()
                || self.metadata_or_gap(&name, &path).is_some_and(|it| it.is_dir());
            if !has_data {
                continue;
            }

            let outcome = if self.is_excluded(&name) { Outcome::Excluded } else { Outcome::Saved };
            if outcome == Outcome::Saved {
                warn(format!(
                    "no known PersistentVolume names {}; it is saved as {name}",
                    path.display()
                ));
            }
            let claim = Claim {
                namespace: String::new(),
                name: String::new(),
                volume_name,
                volume: Value::Null,
                disk_bytes,
            };
            self.add_data(Data::new(Owner::Claim(claim), path, outcome));
        }
    }

    /// Returns the metadata of a path of the claim `name`, if the path exists. A path that cannot be
    /// inspected is a gap, unless the claim is excluded.
    fn metadata_or_gap(&mut self, name: &str, path: &Path) -> Option<std::fs::Metadata> {
        match metadata_if_exists(path) {
            Ok(metadata) => metadata,
            Err(error) => {
                if !self.is_excluded(name) {
                    self.add_gap(name, format!("cannot read {}: {error}", path.display()));
                }
                None
            }
        }
    }

    /// Adds the claims, backup commands and bind mounts that a running cluster knows of.
    pub(super) fn add_workloads(&mut self, cluster: &Cluster) -> Result<()> {
        let all = Query::default();
        let own_node = cluster.own_node()?;
        let nodes: Vec<Node> = cluster.list(&Resource::NODES, &all)?;
        let mut pods: Vec<Pod> = cluster.list(&Resource::PODS, &all)?;
        pods.retain(|pod| self.covers(&pod.metadata.namespace));
        let mut volumes: Vec<Value> = cluster.list(&Resource::PERSISTENT_VOLUMES, &all)?;
        volumes.retain(|volume| self.covers(volume["spec"]["claimRef"]["namespace"].text()));
        let claims: Vec<PersistentVolumeClaim> =
            cluster.list(&Resource::PERSISTENT_VOLUME_CLAIMS, &all)?;

        let is_server = cluster::is_server(&cluster.data_dir);
        let place = Place { own_node: own_node.as_ref(), nodes: &nodes, is_server };
        let known = volumes.iter().map(|volume| volume.name().to_owned()).collect();
        for volume in volumes {
            self.add_claim(volume, &claims, &place)?;
        }
        let is_whole = self.manifest.scope.is_none();
        if is_whole {
            self.add_unknown_volumes(&cluster.data_dir, &known);
        }

        let pod_images = self.add_pods(&pods, &place);
        if is_server {
            self.declared_binds = pod_binds::declared(cluster)?;
            self.add_distant_binds(cluster, &place)?;
            self.add_records(cluster)?;
        }
        if let Some(node) = &own_node {
            self.add_data_locations(cluster, node)?;
            self.add_idle_binds(node);
        }

        self.manifest.cluster = Some(manifest::Cluster {
            data_dir: cluster.data_dir.clone(),
            node_uid: own_node.as_ref().map(|node| node.metadata.uid.clone()),
            node: own_node.map(|node| node.metadata.name),
            has_snapshot: is_server && is_whole,
            servers: if is_server { servers(cluster)? } else { Vec::new() },
            pod_images,
            ..manifest::Cluster::default()
        });
        Ok(())
    }

    /// Adds the pods' backup commands and bind mounts. Returns the images of this node's pods, by
    /// namespace.
    fn add_pods(&mut self, pods: &[Pod], place: &Place<'_>) -> BTreeMap<String, BTreeSet<String>> {
        let mut pod_images: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for pod in pods {
            self.add_pod(pod, place);
            if place.own_node.is_some_and(|own| own.metadata.name == pod.spec.node_name) {
                self.add_host_paths(pod);
                let containers = pod.spec.containers.iter().chain(&pod.spec.init_containers);
                let images = pod_images.entry(pod.metadata.namespace.clone()).or_default();
                images.extend(containers.map(|container| container.image.clone()));
            }
        }
        pod_images
    }

    /// Records the IDs of the cluster and its applications. If another server of the cluster has
    /// started this backup, the applications are left out: their restore needs the other nodes'
    /// backups, which only that server knows.
    fn add_records(&mut self, cluster: &Cluster) -> Result<()> {
        self.manifest.cluster_id = cluster::identity(&cluster.data_dir);
        let is_led_by_peer = self.leader.is_some() && self.leader == self.manifest.cluster_id;
        if !is_led_by_peer {
            for record in
                cluster.applications(self.manifest.only_namespace().unwrap_or_default())?
            {
                self.manifest.applications.insert(record.name, record.id);
            }
        }
        Ok(())
    }

    fn add_claim(
        &mut self,
        object: Value,
        claims: &[PersistentVolumeClaim],
        place: &Place<'_>,
    ) -> Result<()> {
        let volume = PersistentVolume::deserialize(&object)?;
        let spec = &volume.spec;
        let volume_name = volume.metadata.name.clone();
        let bound = claims.iter().find(|claim| claim.spec.volume_name == volume_name);
        let is_being_deleted = bound.is_none()
            && volume.status.phase == "Released"
            && spec.persistent_volume_reclaim_policy == "Delete";
        if is_being_deleted {
            return Ok(());
        }

        // A retained volume still names its old claim, whose name may have been taken again.
        let claim = bound.map(|claim| &claim.metadata);
        let namespace = claim.map(|claim| claim.namespace.clone()).unwrap_or_default();
        let name = claim.map(|claim| claim.name.clone()).unwrap_or_default();
        let label = manifest::claim_name(&namespace, &name, &volume_name);
        let annotations = &claim.unwrap_or(&volume.metadata).annotations;
        // A claim in the trash has another name than the one that the user has excluded.
        let was_excluded = annotations.get(FORMER_NAME).is_some_and(|former| {
            self.is_excluded(&manifest::claim_name(&namespace, former, &volume_name))
        });
        let is_left_out = self.is_left_out(&label, annotations) || was_excluded;

        let is_here = place.own_node.is_some_and(|node| spec.is_on(node));
        let local_path = if is_here { spec.path() } else { None };
        let Some(path) = local_path else {
            if place.is_server && !is_left_out {
                let claim_uid = claim.map(|claim| claim.uid.clone());
                self.add_distant_claim(label, volume_name, claim_uid, spec, place);
            }
            return Ok(());
        };

        let disk_bytes = disk_size(path).unwrap_or_else(|error| {
            warn(format!("{label}: cannot read its size, so a restore sets no limit: {error}"));
            None
        });
        let claim = Claim { namespace, name, volume_name, volume: object, disk_bytes };
        let outcome = if is_left_out { Outcome::Excluded } else { Outcome::Saved };
        // A replicated volume's path is a link that only the node may set: it keeps pods off a replica
        // that must not be written. So that link is not saved.
        if !path.starts_with(cluster::REPLICAS_DIRECTORY) {
            self.add_links(path);
        }
        self.add_data(Data::new(Owner::Claim(claim), resolved(path), outcome));
        Ok(())
    }

    fn add_distant_claim(
        &mut self,
        name: String,
        volume_name: String,
        claim_uid: Option<String>,
        spec: &cluster::VolumeSpec,
        place: &Place<'_>,
    ) {
        if spec.path().is_none() {
            return self.add_gap(&name, "its data is on a storage system, not on a node's disk");
        }
        let node = place.nodes.iter().find(|node| spec.is_on(node));
        let node = node.map(|node| node.metadata.name.clone());
        self.elsewhere.push(Elsewhere {
            name,
            node,
            volume_name: Some(volume_name),
            claim_uid,
            ..Elsewhere::default()
        });
    }

    /// Notes the bind mounts that are tied to other nodes, whose backups a server answers for.
    fn add_distant_binds(&mut self, cluster: &Cluster, place: &Place<'_>) -> Result<()> {
        let is_distant = |name: &str| place.own_node.is_none_or(|own| own.hostname() != name);
        for DeclaredBind { bind, hostname, .. } in self.declared_binds.clone() {
            if let Some(hostname) =
                hostname.filter(|it| is_distant(it) && self.covers(&bind.namespace))
            {
                let node = place.nodes.iter().find(|node| node.hostname() == hostname);
                self.add_distant_path(&bind.source, node, Some(bind.source.clone()));
            }
        }

        // A node finds the relative paths of a project that is down by itself, if they still exist.
        for node in place.nodes.iter().filter(|node| is_distant(node.hostname())) {
            for bind in self.data_locations(cluster, node)? {
                self.add_distant_path(&bind.source, Some(node), None);
            }
        }
        Ok(())
    }

    fn add_distant_path(
        &mut self,
        path: &Path,
        node: Option<&Node>,
        bind: Option<std::path::PathBuf>,
    ) {
        let name = path.display().to_string();
        let (node, node_uid) =
            node.map(|it| (it.metadata.name.clone(), it.metadata.uid.clone())).unzip();
        let is_known = self.elsewhere.iter().any(|it| it.name == name && it.node == node);
        if !is_known && !self.is_excluded(&name) {
            self.elsewhere.push(Elsewhere { name, node, node_uid, bind, ..Elsewhere::default() });
        }
    }

    fn add_pod(&mut self, pod: &Pod, place: &Place<'_>) {
        let metadata = &pod.metadata;
        let has_ended = metadata.deletion_timestamp.is_some()
            || ["Succeeded", "Failed"].contains(&pod.status.phase.as_str());
        if has_ended {
            return;
        }
        let Some(command) = metadata.annotations.get(COMMAND_KEY) else { return };

        let name = format!("{}/{}", metadata.namespace, metadata.name);
        let dump = Dump { name: name.clone(), service: deployment_of(pod), ..Dump::default() };
        if metadata.annotations.contains_key(LOAD_KEY) && pod.project().is_none() {
            warn(format!("pod {name}: a restore runs {LOAD_KEY} only for a compose project"));
        }
        let scopes = [Scope::Namespace(metadata.namespace.clone())].into();

        let node = &pod.spec.node_name;
        if place.own_node.is_some_and(|own| own.metadata.name == *node) {
            self.add_command(dump, scopes, command, command_container(pod));
        } else if place.is_server && node.is_empty() {
            let unscheduled = anyhow::anyhow!("the pod is not scheduled");
            self.add_command(dump, scopes, command, Err(unscheduled));
        } else if place.is_server && !self.is_excluded(&dump.label()) {
            let known = place.nodes.iter().find(|it| it.metadata.name == *node);
            self.elsewhere.push(Elsewhere {
                name: dump.label(),
                node: Some(node.clone()),
                node_uid: known.map(|it| it.metadata.uid.clone()),
                ..Elsewhere::default()
            });
        }
    }
}

/// This machine's position in the cluster. A server answers for what lies elsewhere.
struct Place<'a> {
    own_node: Option<&'a Node>,
    nodes: &'a [Node],
    is_server: bool,
}

/// Returns a path's metadata, or `None` if nothing is there.
fn metadata_if_exists(path: &Path) -> io::Result<Option<std::fs::Metadata>> {
    match path.metadata() {
        Ok(metadata) => Ok(Some(metadata)),
        Err(it) if matches!(it.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the size in bytes of the disk image that holds a volume's data, if the volume has one.
fn disk_size(data: &Path) -> io::Result<Option<u64>> {
    let Some(directory) = cluster::volume_directory(data) else { return Ok(None) };
    Ok(metadata_if_exists(&directory.join(DISK_IMAGE))?.map(|disk| disk.len()))
}

/// Returns the name of a pod's Deployment, whose pods are called `DEPLOYMENT-HASH-SUFFIX`.
fn deployment_of(pod: &Pod) -> Option<String> {
    let cluster::Metadata { namespace, name, labels, .. } = &pod.metadata;
    let (deployment, _) = name.rsplit_once(&format!("-{}-", labels.get("pod-template-hash")?))?;
    Some(format!("deployment/{namespace}/{deployment}"))
}

/// Returns the ID of the container that runs a pod's backup and load commands.
pub(crate) fn command_container(pod: &Pod) -> Result<String> {
    let first = pod.spec.containers.first().map(|container| &container.name);
    let name =
        pod.metadata.annotations.get(CONTAINER_KEY).or(first).context("it has no container")?;
    let status = pod.status.containers().find(|status| status.name == *name);
    let id = status.map(cluster::ContainerStatus::engine_id).transpose()?.flatten();
    Ok(id.with_context(|| format!("its container {name} is not running"))?.to_owned())
}

fn servers(cluster: &Cluster) -> Result<Vec<String>> {
    let answer = cluster.run(cluster.client.send(Method::GET, MEMBERS, &Value::Null));
    let members = Members::deserialize(answer.context("cannot list the servers")?)?;
    Ok(members.servers.into_iter().map(|server| server.name).collect())
}

/// Returns a server's snapshot and token, and each namespace's objects. Whatever fails is one gap.
pub(super) fn export(
    cluster: &Cluster,
    only_namespace: Option<&str>,
    excluded: &[String],
    saved: &mut manifest::Cluster,
    gaps: &mut Vec<String>,
) -> Vec<Part> {
    let state = if saved.has_snapshot { export_state(cluster) } else { Ok(Vec::new()) };
    let mut parts = state.unwrap_or_else(|error| {
        saved.has_snapshot = false;
        gaps.push(format!("cluster: {error:#}"));
        Vec::new()
    });

    let objects = namespaces(cluster, only_namespace, excluded, gaps).unwrap_or_else(|error| {
        gaps.push(format!("cluster: {error:#}"));
        BTreeMap::new()
    });
    for (namespace, items) in objects {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string();
        parts.push(Part::new(manifest::namespace_path(&namespace), Content::Bytes(list.into())));
        saved.namespaces.push(namespace);
    }

    match cluster.service_account_bindings() {
        Ok(bindings) => saved.role_bindings = bindings,
        Err(error) => warn(format!("{error:#}")),
    }
    parts
}

fn export_state(cluster: &Cluster) -> Result<Vec<Part>> {
    let token = cluster.data_dir.join("server/token");
    let token =
        std::fs::read(&token).with_context(|| format!("cannot read {}", token.display()))?;
    let snapshot = snapshot(cluster).context("cannot take a snapshot")?;
    Ok(vec![
        Part::new(CLUSTER_SNAPSHOT, Content::Bytes(snapshot)),
        Part::new(CLUSTER_TOKEN, Content::Bytes(token)),
    ])
}

fn snapshot(cluster: &Cluster) -> Result<Vec<u8>> {
    let client = &cluster.client;
    cluster.run(async {
        let saved = client.send(Method::POST, &format!("{SNAPSHOTS}/backup"), &Value::Null).await?;
        let summary = SnapshotSummary::deserialize(saved)?;
        let path = format!("{SNAPSHOTS}/{}", summary.name);

        let download = async {
            let mut content = Vec::new();
            while content.len() < summary.size_bytes {
                let path = format!("{path}/{}", content.len());
                let request =
                    client.request(Method::POST, &path, Default::default(), Default::default());
                let piece = request.await?.into_body().bytes().await?;
                ensure!(!piece.is_empty(), "the server's file ends early");
                content.extend_from_slice(&piece);
            }
            Ok(content)
        };
        let content = download.await;
        if let Err(error) = client.send(Method::DELETE, &path, &Value::Null).await {
            warn(format!("the server keeps its snapshot {}: {error}", summary.name));
        }
        content
    })
}

/// Returns the objects of each namespace, the Namespace first.
fn namespaces(
    cluster: &Cluster,
    only: Option<&str>,
    excluded: &[String],
    gaps: &mut Vec<String>,
) -> Result<BTreeMap<String, Vec<Value>>> {
    let all = Query::in_namespace(only.unwrap_or_default());
    let mut namespaces: Vec<Value> = cluster.list(&Resource::NAMESPACES, &Query::default())?;
    namespaces.retain(|it| only.is_none_or(|name| it.name() == name));
    // Another server may be verifying its backup just now.
    namespaces.retain(|it| it.label(crate::engine::TRIAL_LABEL).is_none());
    let mut objects: BTreeMap<String, Vec<Value>> =
        namespaces.into_iter().map(|object| (object.name().to_owned(), vec![object])).collect();

    let discovery = cluster.run(Discovery::fetch(&cluster.client))?;
    for group in &discovery.stale {
        warn(format!("{group} does not answer, so a restore of one namespace lacks its objects"));
    }
    for found in discovery.resources.iter().filter(|it| it.is_preferred && it.resource.namespaced) {
        let has_verb = |verb| found.verbs.iter().any(|known| known == verb);
        if !has_verb("list") || !has_verb("create") || found.resource.kind == "Event" {
            continue;
        }
        let plural = &found.resource.plural;
        let group = found.resource.group();
        let name = format!("{KIND_PREFIX}{plural}.{group}").trim_end_matches('.').to_owned();
        let excludes_kind =
            |pattern: &String| pattern.starts_with(KIND_PREFIX) && matches(pattern, &name);
        if excluded.iter().any(excludes_kind) {
            continue;
        }

        let listed = cluster.list::<Value>(&found.resource, &all).unwrap_or_else(|error| {
            gaps.push(format!("{name}: {error:#}"));
            Vec::new()
        });
        for object in listed {
            if let Some(list) = objects.get_mut(object.namespace()) {
                list.push(object);
            }
        }
    }
    Ok(objects)
}
