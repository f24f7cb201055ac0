//! The translation of a pod's spec to CRI's configurations.

mod container;
pub(crate) mod docker;
mod sandbox;
mod security;

use std::collections::BTreeMap;
use std::path::PathBuf;

pub(crate) use container::ContainerRequest;
use isopod_cri::v1;
use isopod_kube_pods::Pod;
use isopod_kube_pods::resources::{self, CPU_PERIOD_US, CgroupLimits};
use isopod_kube_volumes::PodDirectory;
pub(crate) use sandbox::sandbox;
use serde_json::Value;

use crate::agent::Agent;
use crate::runtime::POD_UID_LABEL;

/// The annotations with which a container keeps what the agent needs after a restart.
pub(crate) mod annotations {
    pub(crate) const HASH: &str = "io.kubernetes.container.hash";
    pub(crate) const RESTART_COUNT: &str = "io.kubernetes.container.restartCount";
    /// This and the next are for the engine, which stops containers when the host shuts down.
    pub(crate) const GRACE_PERIOD: &str = "io.kubernetes.pod.terminationGracePeriod";
    pub(crate) const PRE_STOP: &str = "io.kubernetes.container.preStopHandler";
    pub(crate) const CRASHES: &str = "dev.isopod.container.crashes";
    pub(crate) const RESOURCES: &str = "dev.isopod.container.resources";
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
    spec: &Value,
) -> v1::LinuxContainerResources {
    let mut linux = linux_resources(CgroupLimits::of_container(pod, spec));
    linux.oom_score_adj = resources::oom_score_adj(pod, spec, agent.machine.capacity["memory"]);
    // Pods do not swap.
    linux.memory_swap_limit_in_bytes =
        if agent.machine.has_swap { linux.memory_limit_in_bytes } else { 0 };
    // As with the kubelet, a container does not go on without a process that ran out of memory.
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
