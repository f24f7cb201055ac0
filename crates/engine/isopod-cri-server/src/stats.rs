//! Resource usage of containers and sandboxes.

use std::time::{Duration, Instant};

use isopod_cri::v1::{self, UInt64Value};
use isopod_engine::{PodContainer, Stats};
use isopod_pods::Sandbox;

use crate::service::{Service, lock, nanos};
use crate::{containers, sandboxes};

/// The cache lifetime of a writable layer's size: measuring it walks the files.
const DISK_PERIOD: Duration = Duration::from_secs(30);

/// A container's previous readings.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sample {
    /// Time and CPU time, in nanoseconds.
    cpu: Option<(i64, u64)>,
    /// Time, bytes and inodes.
    disk: Option<(Instant, u64, u64)>,
}

fn value(value: u64) -> Option<UInt64Value> {
    Some(UInt64Value { value })
}

impl Service {
    async fn read_counters(&self, id: &str) -> Option<Stats> {
        self.engine.inspector.container_stats(id, false, true).await.ok()?.recv().await?.ok()
    }

    /// Returns `None` for a container that was removed meanwhile.
    pub(crate) async fn usage(&self, container: &PodContainer) -> Option<v1::ContainerStats> {
        let counters = self.read_counters(&container.id).await?;
        let timestamp = nanos(counters.read);
        let mut sample = lock(&self.samples).get(&container.id).copied().unwrap_or_default();
        if sample.disk.is_none_or(|(time, ..)| time.elapsed() > DISK_PERIOD) {
            let usage = self.engine.images.writable_layer_usage(&container.id).await.ok();
            sample.disk = usage.map(|usage| (Instant::now(), usage.bytes, usage.entries));
            lock(&self.samples).retain(|id, _| self.engine.inspector.pod_container(id).is_ok());
        }
        let cpu = counters.cgroup.as_ref().map(|cgroup| {
            let total = cgroup.cpu.total;
            let before =
                sample.cpu.replace((timestamp, total)).filter(|(time, _)| *time < timestamp);
            let rate = |(time, used): (i64, u64)| {
                value((total.saturating_sub(used) as f64 * 1e9 / (timestamp - time) as f64) as u64)
            };
            let usage_core_nano_seconds = value(total);
            let usage_nano_cores = before.and_then(rate);
            v1::CpuUsage { timestamp, usage_core_nano_seconds, usage_nano_cores, psi: None }
        });
        lock(&self.samples).insert(container.id.clone(), sample);
        let v1::Container { id, metadata, labels, annotations, .. } =
            containers::summary(container);
        let limit = container.member.resources.memory.as_ref().and_then(|memory| memory.limit);
        Some(v1::ContainerStats {
            attributes: Some(v1::ContainerAttributes { id, metadata, labels, annotations }),
            cpu,
            memory: counters.cgroup.map(|cgroup| memory(&cgroup.memory, limit, timestamp)),
            writable_layer: sample.disk.map(|(_, bytes, inodes)| self.file_system(bytes, inodes)),
            ..Default::default()
        })
    }

    /// A sandbox has no process of its own to count, so it uses the sum of its containers.
    pub(crate) async fn sandbox_usage(&self, sandbox: &Sandbox) -> v1::PodSandboxStats {
        let mut linux = v1::LinuxPodSandboxStats::default();
        let timestamp = nanos(isopod_base::times::Timestamp::now());
        let mut processes = 0;
        for container in self.containers_of(&sandbox.id) {
            let Some(counters) = self.read_counters(&container.id).await else { continue };
            let Some(cgroup) = &counters.cgroup else { continue };
            processes += cgroup.pids.current;
            linux.network = Some(network(&counters, timestamp));
            linux.containers.extend(self.usage(&container).await);
        }
        let sum = |field: fn(&v1::ContainerStats) -> Option<UInt64Value>| {
            value(linux.containers.iter().filter_map(field).map(|one| one.value).sum())
        };
        linux.cpu = Some(v1::CpuUsage {
            timestamp,
            usage_core_nano_seconds: sum(|one| one.cpu?.usage_core_nano_seconds),
            usage_nano_cores: sum(|one| one.cpu?.usage_nano_cores),
            psi: None,
        });
        linux.memory = Some(v1::MemoryUsage {
            timestamp,
            working_set_bytes: sum(|one| one.memory?.working_set_bytes),
            usage_bytes: sum(|one| one.memory?.usage_bytes),
            rss_bytes: sum(|one| one.memory?.rss_bytes),
            ..Default::default()
        });
        linux.process = Some(v1::ProcessUsage { timestamp, process_count: value(processes) });
        let v1::PodSandbox { id, metadata, labels, annotations, .. } = sandboxes::summary(sandbox);
        let attributes = Some(v1::PodSandboxAttributes { id, metadata, labels, annotations });
        v1::PodSandboxStats { attributes, linux: Some(linux) }
    }

    /// Describes usage of the file system that holds images and writable layers.
    pub(crate) fn file_system(&self, bytes: u64, inodes: u64) -> v1::FilesystemUsage {
        let mountpoint = self.engine.config().data_root.join("images").display().to_string();
        v1::FilesystemUsage {
            timestamp: nanos(isopod_base::times::Timestamp::now()),
            fs_id: Some(v1::FilesystemIdentifier { mountpoint }),
            used_bytes: value(bytes),
            inodes_used: value(inodes),
        }
    }
}

fn memory(
    stats: &isopod_cgroups::MemoryStats,
    limit: Option<i64>,
    timestamp: i64,
) -> v1::MemoryUsage {
    let read = |v1, v2| stats.raw.get(v1).or(stats.raw.get(v2)).copied().unwrap_or_default();
    let working_set =
        stats.usage.usage.saturating_sub(read("total_inactive_file", "inactive_file"));
    let limit = limit.and_then(|limit| u64::try_from(limit).ok());
    v1::MemoryUsage {
        timestamp,
        working_set_bytes: value(working_set),
        available_bytes: limit.and_then(|limit| value(limit.saturating_sub(working_set))),
        usage_bytes: value(stats.usage.usage),
        rss_bytes: value(read("total_rss", "anon")),
        page_faults: value(read("total_pgfault", "pgfault")),
        major_page_faults: value(read("total_pgmajfault", "pgmajfault")),
        psi: None,
    }
}

fn network(counters: &Stats, timestamp: i64) -> v1::NetworkUsage {
    let mut usage = v1::NetworkUsage { timestamp, ..Default::default() };
    for (name, counted) in &counters.networks {
        let interface = v1::NetworkInterfaceUsage {
            name: name.clone(),
            rx_bytes: value(counted.rx_bytes),
            rx_errors: value(counted.rx_errors),
            tx_bytes: value(counted.tx_bytes),
            tx_errors: value(counted.tx_errors),
        };
        match name.as_str() {
            "eth0" => usage.default_interface = Some(interface),
            _ => usage.interfaces.push(interface),
        }
    }
    usage
}
