//! The few fields of a cluster's objects that matter to a backup.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde::Deserialize;

use super::{HOSTNAME_LABEL, PROJECT_LABEL, is_present};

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
