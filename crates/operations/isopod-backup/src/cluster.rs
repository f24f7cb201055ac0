//! A blocking client of this machine's cluster, with the few fields of its objects that matter here.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use http::Method;
use isopod_app_cluster::backups;
use isopod_kube_client::{Client, Config, Key, Query, Resource};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::engine::Engine;
use crate::output::warn;
use crate::settings::Settings;

const CA_CERTIFICATE: &str = "server/pki/ca.crt";
pub(crate) const ADMIN_KUBECONFIG: &str = "server/cred/supervisor.kubeconfig";
/// An agent's add-ons may read the pods, claims and volumes of the whole cluster.
const ADDONS_KUBECONFIG: &str = "agent/cred/addons.kubeconfig";

/// The label of `up --cluster`. Its value is the project's name, if that is a valid value.
pub(crate) const PROJECT_LABEL: &str = "isopod.io/project";
pub(crate) const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
/// The path of a provisioned volume's data, below the volume's directory.
pub(crate) const VOLUME_DATA: &str = "mount/data";
/// The links to replicated volumes, which lead to their data only on the primary.
pub(crate) const REPLICAS_DIRECTORY: &str = "/run/isopod-replicas/";

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) client: Client,
    pub(crate) data_dir: PathBuf,
    runtime: Arc<Runtime>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Metadata {
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) uid: String,

    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) annotations: BTreeMap<String, String>,
    pub(crate) deletion_timestamp: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Object<Spec: Default, Status: Default = Phase> {
    pub(crate) metadata: Metadata,
    pub(crate) spec: Spec,
    pub(crate) status: Status,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Phase {
    pub(crate) phase: String,
}

pub(crate) type Node = Object<serde::de::IgnoredAny>;
pub(crate) type PersistentVolume = Object<VolumeSpec>;
pub(crate) type PersistentVolumeClaim = Object<ClaimSpec>;

pub(crate) type Pod = Object<PodSpec, PodStatus>;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct VolumeSpec {
    pub(crate) claim_ref: Metadata,
    pub(crate) persistent_volume_reclaim_policy: String,
    local: Option<HostPath>,
    host_path: Option<HostPath>,
    node_affinity: Option<NodeAffinity>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct HostPath {
    pub(crate) path: PathBuf,
}

#[derive(Debug, Deserialize)]
struct NodeAffinity {
    required: NodeSelector,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct NodeSelector {
    node_selector_terms: Vec<Term>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Term {
    match_expressions: Vec<Requirement>,
    match_fields: Vec<Requirement>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Requirement {
    key: String,
    operator: String,
    values: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ClaimSpec {
    pub(crate) volume_name: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodSpec {
    pub(crate) node_name: String,
    pub(crate) containers: Vec<Container>,
    pub(crate) init_containers: Vec<Container>,
    pub(crate) volumes: Vec<PodVolume>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Container {
    pub(crate) name: String,
    pub(crate) image: String,
    pub(crate) volume_mounts: Vec<VolumeMount>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct VolumeMount {
    pub(crate) mount_path: PathBuf,
    pub(crate) name: String,
    pub(crate) read_only: bool,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PodVolume {
    pub(crate) name: String,
    pub(crate) persistent_volume_claim: Option<ClaimSource>,
    pub(crate) ephemeral: Option<serde::de::IgnoredAny>,
    pub(crate) host_path: Option<HostPath>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ClaimSource {
    pub(crate) claim_name: String,
    pub(crate) read_only: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodStatus {
    pub(crate) phase: String,
    container_statuses: Vec<ContainerStatus>,
    init_container_statuses: Vec<ContainerStatus>,
    ephemeral_container_statuses: Vec<ContainerStatus>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ContainerStatus {
    pub(crate) name: String,
    /// `RUNTIME://ID`, or empty.
    #[serde(rename = "containerID")]
    pub(crate) container_id: String,
    ready: bool,
    state: ContainerState,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ContainerState {
    running: Option<serde::de::IgnoredAny>,
    waiting: Option<Cause>,
    terminated: Option<Cause>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Cause {
    reason: String,
}

/// Returns whether a server keeps its state in a data directory.
pub(crate) fn is_server(data_dir: &Path) -> bool {
    is_present(&data_dir.join(ADMIN_KUBECONFIG)) || is_present(&data_dir.join("server/store"))
}

/// Returns the ID of a server's cluster, which is the hash of its CA certificate. Other machines
/// have none.
pub(crate) fn identity(data_dir: &Path) -> Option<String> {
    let path = data_dir.join(CA_CERTIFICATE);
    let certificate = std::fs::read(&path).inspect_err(|it| warn_if_unexpected(&path, it)).ok()?;
    Some(isopod_base::Digest::sha256(&certificate).to_string())
}

/// Returns whether a server or an agent keeps its state in a data directory.
pub(crate) fn is_member(data_dir: &Path) -> bool {
    is_server(data_dir) || is_present(&data_dir.join(ADDONS_KUBECONFIG))
}

fn is_present(path: &Path) -> bool {
    path.metadata().inspect_err(|error| warn_if_unexpected(path, error)).is_ok()
}

/// Reports why a file of the cluster counts as absent. A denied access is expected, because a user
/// other than root backs up only their own engine.
fn warn_if_unexpected(path: &Path, error: &io::Error) {
    let is_expected = matches!(
        error.kind(),
        ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied
    );
    if !is_expected {
        warn(format!("cannot read {}, so it counts as absent: {error}", path.display()));
    }
}

impl Cluster {
    /// Connects with a kubeconfig, or else with the credentials in the data directory.
    pub(crate) fn connect(
        data_dir: &Path,
        kubeconfig: Option<&Path>,
        runtime: Arc<Runtime>,
    ) -> Result<Self> {
        let own =
            data_dir.join(if is_server(data_dir) { ADMIN_KUBECONFIG } else { ADDONS_KUBECONFIG });
        let client = client(kubeconfig.unwrap_or(&own))?;
        Ok(Self { client, data_dir: data_dir.to_owned(), runtime })
    }

    /// Returns the cluster, if this machine is one of its servers.
    pub(crate) fn of_server(settings: &Settings, engine: &Engine) -> Result<Option<Self>> {
        let data_dir = crate::places::cluster_directory(settings, engine)?;
        if !is_server(&data_dir) {
            return Ok(None);
        }
        Self::connect(&data_dir, None, engine.runtime.clone()).map(Some)
    }

    pub(crate) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    pub(crate) fn list<T: DeserializeOwned>(
        &self,
        resource: &Resource,
        query: &Query,
    ) -> Result<Vec<T>> {
        let context = || format!("cannot list {}", resource.plural);
        let objects = self.run(self.client.list(resource, query)).with_context(context)?;
        objects
            .into_iter()
            .map(|object| serde_json::from_value(object).with_context(context))
            .collect()
    }

    pub(crate) fn find<T: DeserializeOwned>(
        &self,
        resource: &Resource,
        key: &Key,
    ) -> Result<Option<T>> {
        let context = || format!("cannot read {} {key}", resource.kind);
        let object = self.run(self.client.find(resource, key)).with_context(context)?;
        object.map(serde_json::from_value).transpose().with_context(context)
    }

    /// Returns the applications of a namespace, or with an empty name those of all.
    pub(crate) fn applications(&self, namespace: &str) -> Result<Vec<backups::Listed>> {
        self.run(backups::list(&self.client, namespace))
            .context("cannot list the cluster's applications")
    }

    /// Returns the names of the ClusterRoleBindings that name each namespace's service accounts.
    pub(crate) fn service_account_bindings(&self) -> Result<BTreeMap<String, BTreeSet<String>>> {
        #[derive(Deserialize)]
        struct List {
            items: Vec<Binding>,
        }
        #[derive(Deserialize)]
        struct Binding {
            metadata: Metadata,
            subjects: Option<Vec<Metadata>>,
        }

        let path = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
        let answer = self.run(self.client.send(Method::GET, path, &Value::Null));
        let list = List::deserialize(answer.context("cannot list the ClusterRoleBindings")?)?;

        let mut bindings: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for Binding { metadata, subjects } in list.items {
            // Only a service account has a namespace.
            for subject in subjects.into_iter().flatten().filter(|it| !it.namespace.is_empty()) {
                bindings.entry(subject.namespace).or_default().insert(metadata.name.clone());
            }
        }
        Ok(bindings)
    }

    /// Returns this machine's node, whose name the server reads from the node's certificate.
    pub(crate) fn own_node(&self) -> Result<Option<Node>> {
        let role = if is_server(&self.data_dir) { "server" } else { "agent" };
        let kubeconfig = self.data_dir.join(role).join("cred/node.kubeconfig");
        if !is_present(&kubeconfig) {
            return Ok(None);
        }

        let path = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
        let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"});
        let answer = self.run(client(&kubeconfig)?.send(Method::POST, path, &review))?;
        let user = answer.pointer("/status/userInfo/username").and_then(Value::as_str);
        let name = user.and_then(|user| user.strip_prefix("system:node:"));
        let name = name.with_context(|| format!("{} is not a node's", kubeconfig.display()))?;
        self.find(&Resource::NODES, &Key::new("", name))
    }
}

fn client(kubeconfig: &Path) -> Result<Client> {
    Ok(Client::new(&Config::load(Some(kubeconfig), None)?, "isopod-backup")?)
}

impl VolumeSpec {
    /// Returns the directory of a volume that lies on a node's disk.
    pub(crate) fn path(&self) -> Option<&Path> {
        self.local.as_ref().or(self.host_path.as_ref()).map(|source| source.path.as_path())
    }

    pub(crate) fn names_nodes(&self) -> bool {
        self.node_affinity.is_some()
    }

    /// Returns whether the volume lies on a node. Without a node affinity, it does if its path exists
    /// on this machine.
    pub(crate) fn is_on(&self, node: &Node) -> bool {
        let Some(affinity) = &self.node_affinity else {
            return self.path().is_some_and(is_present);
        };
        affinity.required.node_selector_terms.iter().any(|term| {
            let labels = &node.metadata.labels;
            term.match_expressions.iter().all(|it| it.accepts(labels.get(&it.key)))
                && term.match_fields.iter().all(|it| it.accepts(Some(&node.metadata.name)))
        })
    }
}

impl Requirement {
    fn accepts(&self, value: Option<&String>) -> bool {
        let is_listed = value.is_some_and(|value| self.values.contains(value));
        match self.operator.as_str() {
            "In" => is_listed,
            "NotIn" => !is_listed,
            "Exists" => value.is_some(),
            "DoesNotExist" => value.is_none(),
            // The volume then counts as another node's, which the backup reports.
            _ => false,
        }
    }
}

impl Node {
    pub(crate) fn hostname(&self) -> &str {
        self.metadata.labels.get(HOSTNAME_LABEL).unwrap_or(&self.metadata.name)
    }
}

impl Pod {
    pub(crate) fn project(&self) -> Option<&str> {
        self.metadata.labels.get(PROJECT_LABEL).map(String::as_str)
    }
}

impl PodSpec {
    pub(crate) fn written_host_paths(&self) -> impl Iterator<Item = &Path> {
        let is_written = |volume: &&PodVolume| {
            let containers = self.containers.iter().chain(&self.init_containers);
            let mut mounts = containers.flat_map(|container| &container.volume_mounts);
            mounts.any(|mount| mount.name == volume.name && !mount.read_only)
        };
        self.volumes.iter().filter(is_written).flat_map(|it| &it.host_path).map(|it| &*it.path)
    }
}

impl PodStatus {
    /// Returns whether a container runs, or is about to be started again.
    pub(crate) fn is_running(&self) -> bool {
        let is_up = |it: &ContainerStatus| it.state.running.is_some() || it.state.waiting.is_some();
        self.phase == "Running" && self.container_statuses.iter().any(is_up)
    }

    /// Returns why the pod is not ready, as the predicate of a sentence.
    pub(crate) fn problem(&self) -> Option<String> {
        if self.container_statuses.is_empty() {
            return Some(format!("is {}", self.phase));
        }
        let state = &self.container_statuses.iter().find(|status| !status.ready)?.state;
        Some(match state.waiting.as_ref().or(state.terminated.as_ref()) {
            Some(cause) => format!("does not run ({})", cause.reason),
            None => "fails its health check".to_owned(),
        })
    }

    pub(crate) fn containers(&self) -> impl Iterator<Item = &ContainerStatus> {
        let others = self.init_container_statuses.iter().chain(&self.ephemeral_container_statuses);
        self.container_statuses.iter().chain(others)
    }
}

impl ContainerStatus {
    /// Returns the container's ID in the engine, if it has one yet. Fails for another runtime's.
    pub(crate) fn engine_id(&self) -> Result<Option<&str>> {
        match self.container_id.split_once("://") {
            None => Ok(None),
            Some(("isopod", id)) => Ok(Some(id)),
            Some((runtime, _)) => anyhow::bail!("it runs on {runtime}, not on isopod's engine"),
        }
    }
}

/// Returns the directory of a provisioned volume, given the path of its data.
pub(crate) fn volume_directory(data: &Path) -> Option<&Path> {
    if data.ends_with(VOLUME_DATA) { data.parent()?.parent() } else { None }
}
