//! The translation of a pod's spec to CRI's configurations.

pub(crate) mod annotations;
mod container;
pub(crate) mod docker;
mod env_files;
mod sandbox;
mod security;
pub(crate) mod user_namespace;

use std::collections::BTreeMap;
use std::path::PathBuf;

pub(crate) use container::ContainerRequest;
use isopod_base::files::FileError;
use isopod_cgroups::Mode;
use isopod_cri::v1;
use isopod_kube_pods::names::HostnameTooLong;
use isopod_kube_pods::resources::{CPU_PERIOD_US, CgroupLimits};
use isopod_kube_pods::{ContainerSpec, EnvironmentError, Pod};
use isopod_kube_types::Meta;
use isopod_kube_volumes::PodDirectory;
pub(crate) use sandbox::sandbox;

use crate::FileWorkError;
use crate::agent::Agent;
use crate::runtime::POD_UID_LABEL;

/// A spec that cannot be translated, or not yet. Most texts are the kubelet's.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Hostname(#[from] HostnameTooLong),
    #[error("{violation} (pod: {pod:?}, container: {container})")]
    Security { violation: security::Violation, pod: String, container: String },
    #[error("unable to find target container {0}")]
    NoTarget(String),
    #[error("services have not yet been read at least once, cannot construct envvars")]
    ServicesUnknown,
    #[error(transparent)]
    Source(#[from] isopod_kube_client::Error),
    #[error(transparent)]
    Environment(#[from] EnvironmentError),
    #[error("cannot find the volume {0:?} referenced by FileKeyRef")]
    NoEnvVolume(String),
    #[error("cannot read env file {name:?}")]
    EnvFile { name: String, source: std::io::Error },
    #[error("cannot find volume {volume:?} to mount into container {container:?}")]
    NoVolume { volume: String, container: String },
    #[error("failed to prepare subPath for volumeMount {volume:?} of container {container:?}")]
    Subpath { volume: String, container: String, source: Box<FileWorkError> },
    #[error(
        "volume {0:?} requested recursive read-only mode, but it is not supported by the runtime"
    )]
    NoRecursiveReadOnly(String),
    #[error("subPath {path:?} of the image volume {volume:?} must be relative and contain no '..'")]
    ImageSubpath { volume: String, path: String },
    #[error("volume {0:?} is not a block volume")]
    NotBlock(String),
    #[error("{annotation}: unknown signal {0:?}", annotation = docker::STOP_SIGNAL)]
    UnknownSignal(String),
    #[error(transparent)]
    UserNamespace(#[from] user_namespace::Error),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    MountPoint(#[from] isopod_kube_volumes::Error),
}

/// Returns the path of a container's log in its pod's log directory.
pub(crate) fn log_path(name: &str, attempt: u32) -> String {
    format!("{name}/{attempt}.log")
}

/// Returns the file that is mounted at a container's `terminationMessagePath`.
pub(crate) fn termination_log(directory: &PodDirectory, name: &str, attempt: u32) -> PathBuf {
    directory.path().join(format!("containers/{name}/{attempt}"))
}

pub(crate) fn container_resources(
    agent: &Agent,
    pod: &Pod,
    spec: &ContainerSpec,
) -> v1::LinuxContainerResources {
    let mut linux = linux_resources(pod.container_limits(spec));
    linux.oom_score_adj = pod.oom_score_adj(spec, agent.machine.facts().memory_bytes());
    // Pods do not swap, even if the node gets its swap space later. In cgroup v1 the limit is one
    // on memory and swap together, so it cannot hold for a container without a memory limit.
    match agent.cgroups.swap_controller() {
        Some(Mode::V2) => drop(linux.unified.insert("memory.swap.max".to_owned(), "0".to_owned())),
        Some(_) => linux.memory_swap_limit_in_bytes = linux.memory_limit_in_bytes,
        None => {}
    }
    // As with the kubelet, an OOM kill of one process kills the whole container.
    if agent.cgroups.has_v2_memory() {
        linux.unified.insert("memory.oom.group".to_owned(), "1".to_owned());
    }
    linux
}

fn linux_resources(limits: CgroupLimits) -> v1::LinuxContainerResources {
    v1::LinuxContainerResources {
        cpu_period: CPU_PERIOD_US,
        cpu_quota: limits.cpu_quota_us.unwrap_or(0),
        cpu_shares: limits.cpu_shares,
        memory_limit_in_bytes: limits.memory_bytes.unwrap_or(0),
        ..Default::default()
    }
}

fn pod_labels(pod: &Pod) -> BTreeMap<String, String> {
    [
        ("io.kubernetes.pod.name", pod.name()),
        ("io.kubernetes.pod.namespace", pod.namespace()),
        (POD_UID_LABEL, pod.uid()),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into()
}
