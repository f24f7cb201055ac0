//! The resource usage of the node and its pods, for eviction and for monitoring.

mod cadvisor;
mod kubelet;
mod network;
pub(crate) mod operations;
mod summary;
pub(crate) mod timeline;
mod volumes;

use std::collections::BTreeMap;
use std::path::PathBuf;

pub(crate) use cadvisor::cadvisor_metrics;
use isopod_cri::v1;
use isopod_kube_pods::{Container, State};
use isopod_kube_volumes::{Usage, disk_usage};
pub(crate) use kubelet::{health_metrics, kubelet_metrics, probe_metrics};
pub(crate) use summary::{CpuRates, Summary};
pub(crate) use volumes::{Gauge, Meter, measure_volume};

use crate::agent::Agent;
use crate::blocking;
use crate::node::meminfo;
use crate::runtime::{POD_UID_LABEL, call};
use crate::worker::Worker;

/// The disk space that a pod takes on the node.
#[derive(Default)]
pub(crate) struct PodUsage {
    /// The emptyDir volumes on disk, by name.
    pub(crate) volumes: BTreeMap<String, Usage>,
    /// The logs and the writable layer, by container name.
    pub(crate) containers: BTreeMap<String, Usage>,
    /// The logs alone.
    logs: BTreeMap<String, Usage>,
}

impl PodUsage {
    pub(crate) async fn measure(worker: &Worker, stats: &[v1::ContainerStats]) -> Self {
        let pod = worker.pod();
        let directory = worker.directory.clone();
        let log_directory = worker.log_directory.clone();
        let measured = blocking(move || {
            let mut usage = Self::default();
            for volume in &pod.spec().volumes {
                if volume.empty_dir.as_ref().is_some_and(|source| source.medium.is_empty()) {
                    let name = &volume.name;
                    let shared =
                        directory.group_volume().filter(|_| name == crate::volumes::GROUP_VOLUME);
                    let path = shared.unwrap_or_else(|| directory.volume("empty-dir", name));
                    usage.volumes.insert(name.into(), disk_usage(&path));
                }
            }
            for (_, container) in pod.containers() {
                let name = &container.name;
                usage.logs.insert(name.into(), disk_usage(&log_directory.join(name)));
            }
            Ok(usage)
        });
        let mut usage = measured.await.unwrap_or_default();

        usage.containers = usage.logs.clone();
        for (container, stats) in running(worker, stats) {
            let layer = stats.writable_layer.clone().unwrap_or_default();
            let total = usage.containers.entry(container.name).or_default();
            total.bytes += value(layer.used_bytes);
            total.inodes += value(layer.inodes_used);
        }
        usage
    }

    pub(crate) fn total(&self) -> Usage {
        let all = || self.volumes.values().chain(self.containers.values());
        Usage { bytes: all().map(|it| it.bytes).sum(), inodes: all().map(|it| it.inodes).sum() }
    }
}

/// The node's memory, in the terms of a cgroup.
struct NodeMemory {
    available_bytes: u64,
    usage_bytes: u64,
    working_set_bytes: u64,
    rss_bytes: u64,
}

impl NodeMemory {
    fn read() -> Self {
        let [total, available_bytes, free, rss_bytes] =
            meminfo(["MemTotal", "MemAvailable", "MemFree", "AnonPages"]);
        Self {
            available_bytes,
            usage_bytes: total.saturating_sub(free),
            working_set_bytes: total.saturating_sub(available_bytes),
            rss_bytes,
        }
    }
}

/// Returns the directory in which the runtime keeps images.
pub(crate) async fn image_directory(agent: &Agent) -> Option<PathBuf> {
    let info = call(agent.runtime.images().image_fs_info(v1::ImageFsInfoRequest {})).await.ok()?;
    Some(info.image_filesystems.into_iter().next()?.fs_id?.mountpoint.into())
}

pub(crate) fn working_set_bytes(stats: &[v1::ContainerStats], uid: &str) -> u64 {
    let of_pod = stats.iter().filter(|it| {
        it.attributes.iter().any(|it| it.labels.get(POD_UID_LABEL).is_some_and(|it| it == uid))
    });
    of_pod.map(|stats| value(stats.memory.unwrap_or_default().working_set_bytes)).sum()
}

fn value(number: Option<v1::UInt64Value>) -> u64 {
    number.map_or(0, |number| number.value)
}

fn running<'a>(
    worker: &Worker,
    stats: &'a [v1::ContainerStats],
) -> Vec<(Container, &'a v1::ContainerStats)> {
    let of = |id: &str| stats.iter().find(|stats| stats.attributes.iter().any(|it| it.id == id));
    let containers =
        worker.observation().containers.into_iter().filter(|it| it.state == State::Running);
    containers.filter_map(|container| of(&container.id).map(|stats| (container, stats))).collect()
}

/// Returns a pod's interfaces, as the oldest of its processes sees them. A pod on the host's
/// network has none: its counters would be the node's, and be summed up once for each such pod.
fn pod_interfaces(worker: &Worker) -> Vec<network::Interface> {
    let pod = worker.pod();
    if pod.spec().host_network {
        return Vec::new();
    }

    let group = worker.agent.cgroups.of_pod(&pod);
    let observed = worker.observation();
    let runs = observed.containers.iter().filter(|run| run.state == State::Running);
    let first_processes =
        runs.filter_map(|run| group.of_container(&run.id)?.processes().into_iter().min());
    first_processes.filter_map(network::of_process).next().unwrap_or_default()
}

/// Returns the time that all processors have worked: user, nice, system, irq and softirq.
fn node_cpu_ns() -> u64 {
    let text = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    let columns =
        text.split_whitespace().take(8).enumerate().filter(|(index, _)| ![4, 5].contains(index));
    let ticks: u64 = columns.filter_map(|(_, ticks)| ticks.parse::<u64>().ok()).sum();
    ticks * (1_000_000_000 / rustix::param::clock_ticks_per_second())
}
