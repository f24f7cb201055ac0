//! The Summary API, `/stats/summary`, and its form for metrics-server, `/metrics/resource`.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_cri::v1;
use isopod_daemon::metrics::Text;
use isopod_kube_pods::{Container, api_time};
use isopod_kube_types::{Meta, Time};
use isopod_kube_volumes::Usage;
use serde::Serialize;

use super::network::{self, Interface};
use super::volumes::{self, FsStats};
use super::{NodeMemory, PodUsage, image_directory, node_cpu_ns, pod_interfaces, running, value};
use crate::agent::Agent;
use crate::runtime::CallError;
use crate::worker::Worker;

/// The shortest interval over which a CPU rate is computed.
const RATE_WINDOW: Duration = Duration::from_secs(1);
const NODE_RATE: &str = "node";
/// The interface whose counters stand for all in the summary.
const DEFAULT_INTERFACE: &str = "eth0";

#[derive(Serialize)]
pub(crate) struct Summary {
    node: NodeStats,
    pods: Vec<PodStats>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct NodeStats {
    node_name: String,
    start_time: String,
    cpu: CpuStats,
    memory: MemoryStats,
    #[serde(skip_serializing_if = "Option::is_none")]
    network: Option<NetworkStats>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fs: Option<FsStats>,
    #[serde(skip_serializing_if = "Option::is_none")]
    runtime: Option<RuntimeStats>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RuntimeStats {
    image_fs: FsStats,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PodStats {
    pod_ref: Reference,
    start_time: Option<Time>,
    cpu: CpuStats,
    memory: MemoryStats,
    containers: Vec<ContainerStats>,
    #[serde(skip_serializing_if = "Option::is_none")]
    network: Option<NetworkStats>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    volume: Vec<VolumeStats>,
    #[serde(rename = "ephemeral-storage", skip_serializing_if = "Option::is_none")]
    ephemeral_storage: Option<FsStats>,
}

#[derive(Serialize)]
struct Reference {
    name: String,
    namespace: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    uid: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ContainerStats {
    name: String,
    start_time: String,
    #[serde(skip)]
    started_s: i64,
    cpu: CpuStats,
    memory: MemoryStats,
    #[serde(skip_serializing_if = "Option::is_none")]
    rootfs: Option<FsStats>,
    #[serde(skip_serializing_if = "Option::is_none")]
    logs: Option<FsStats>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct CpuStats {
    time: String,
    usage_nano_cores: u64,
    usage_core_nano_seconds: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct MemoryStats {
    time: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    available_bytes: Option<u64>,
    usage_bytes: u64,
    working_set_bytes: u64,
    rss_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    page_faults: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    major_page_faults: Option<u64>,
}

#[derive(Serialize)]
struct NetworkStats {
    time: String,
    #[serde(flatten)]
    default: InterfaceStats,
    interfaces: Vec<InterfaceStats>,
}

#[derive(Clone, Serialize)]
#[serde(rename_all = "camelCase")]
struct InterfaceStats {
    name: String,
    rx_bytes: u64,
    rx_errors: u64,
    tx_bytes: u64,
    tx_errors: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct VolumeStats {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pvc_ref: Option<Reference>,
    #[serde(flatten)]
    stats: FsStats,
}

/// The last CPU sample of the node and of each container.
#[derive(Default)]
pub(crate) struct CpuRates(Mutex<HashMap<String, CpuSample>>);

struct CpuSample {
    taken_at: Timestamp,
    used_ns: u64,
    /// The rate since the sample before.
    nano_cores: u64,
}

impl CpuRates {
    /// Takes a sample. The first rate is the average since `started`.
    fn sample(&self, id: &str, started: Timestamp, used_ns: u64) -> CpuStats {
        let now = Timestamp::now();
        let at_start = CpuSample { taken_at: started, used_ns: 0, nano_cores: 0 };
        let mut samples = lock(&self.0);
        let last = samples.entry(id.to_owned()).or_insert(at_start);

        let elapsed = last.taken_at.elapsed_at(now);
        let is_first = last.used_ns == 0;
        if is_first || elapsed >= RATE_WINDOW {
            let seconds = elapsed.max(RATE_WINDOW).as_secs_f64();
            let nano_cores = (used_ns.saturating_sub(last.used_ns) as f64 / seconds) as u64;
            *last = CpuSample { taken_at: now, used_ns, nano_cores };
        }
        CpuStats {
            time: api_time(now),
            usage_nano_cores: last.nano_cores,
            usage_core_nano_seconds: used_ns,
        }
    }
}

impl Summary {
    /// Measures the node and its pods: CPU and memory, and if `is_full` also disks and networks.
    pub(crate) async fn measure(
        agent: &Agent,
        rates: &CpuRates,
        is_full: bool,
    ) -> Result<Self, CallError> {
        let stats = agent.runtime.container_stats().await?;
        let is_listed = |id: &str| stats.iter().flat_map(|it| &it.attributes).any(|it| it.id == id);
        lock(&rates.0).retain(|id, _| id == NODE_RATE || is_listed(id));

        let mut node = NodeStats::measure(agent, rates);
        if is_full {
            node.network = NetworkStats::of(&network::of_node());
            node.fs = FsStats::of_file_system(&agent.options.root_directory);
            let image_fs = image_directory(agent).await.and_then(|it| FsStats::of_file_system(&it));
            node.runtime = image_fs.map(|image_fs| RuntimeStats { image_fs });
        }

        let mut pods = Vec::new();
        for worker in agent.all_workers() {
            let Some(mut pod) = PodStats::of(&worker, &stats, rates) else { continue };
            if is_full {
                pod.network = NetworkStats::of(&pod_interfaces(&worker));
                pod.add_storage(&worker, &stats, &node).await;
            }
            pods.push(pod);
        }
        Ok(Self { node, pods })
    }

    /// Renders it in Prometheus's format, with the timestamps that metrics-server needs.
    pub(crate) fn resource_metrics(&self) -> String {
        let mut pods = Vec::new();
        let mut containers = Vec::new();
        let mut starts = Vec::new();
        for pod in &self.pods {
            let labels = [("namespace", &*pod.pod_ref.namespace), ("pod", &*pod.pod_ref.name)];
            pods.push((labels.to_vec(), &pod.cpu, &pod.memory));
            for container in &pod.containers {
                let labels = vec![("container", &*container.name), labels[0], labels[1]];
                starts.push((labels.clone(), container.started_s));
                containers.push((labels, &container.cpu, &container.memory));
            }
        }
        let node = vec![(Vec::new(), &self.node.cpu, &self.node.memory)];

        let now_ms = Timestamp::now().nanos() / 1_000_000;
        let mut page = Text::default();
        for (scope, subjects) in [("container", containers), ("node", node), ("pod", pods)] {
            let name = format!("{scope}_cpu_usage_seconds_total");
            page.family(&name, "counter", "CPU time used, in core-seconds.");
            for (labels, cpu, _) in &subjects {
                let seconds = cpu.usage_core_nano_seconds as f64 / 1e9;
                page.labelled(&name, labels, format_args!("{seconds} {now_ms}"));
            }

            let name = format!("{scope}_memory_working_set_bytes");
            page.family(&name, "gauge", "Working set in bytes.");
            for (labels, _, memory) in &subjects {
                page.labelled(&name, labels, format_args!("{} {now_ms}", memory.working_set_bytes));
            }
        }

        let name = "container_start_time_seconds";
        page.family(name, "gauge", "Start time since the Unix epoch.");
        for (labels, started_s) in starts {
            page.labelled(name, &labels, format_args!("{started_s} {now_ms}"));
        }
        page.finish()
    }
}

impl NodeStats {
    fn measure(agent: &Agent, rates: &CpuRates) -> Self {
        let memory = NodeMemory::read();
        Self {
            node_name: agent.options.node_name.clone(),
            start_time: api_time(agent.machine.facts().booted_at),
            cpu: rates.sample(NODE_RATE, agent.machine.facts().booted_at, node_cpu_ns()),
            memory: MemoryStats {
                time: api_time(Timestamp::now()),
                available_bytes: Some(memory.available_bytes),
                usage_bytes: memory.usage_bytes,
                working_set_bytes: memory.working_set_bytes,
                rss_bytes: memory.rss_bytes,
                page_faults: None,
                major_page_faults: None,
            },
            network: None,
            fs: None,
            runtime: None,
        }
    }
}

impl PodStats {
    /// Sums up the running containers. A pod without one is left out.
    fn of(worker: &Worker, stats: &[v1::ContainerStats], rates: &CpuRates) -> Option<Self> {
        let containers = running(worker, stats).into_iter();
        let containers =
            Vec::from_iter(containers.map(|(run, stats)| ContainerStats::of(run, stats, rates)));
        let time = containers.first()?.cpu.time.clone();
        let sum = |field: fn(&ContainerStats) -> u64| containers.iter().map(field).sum::<u64>();

        let pod = worker.pod();
        Some(Self {
            pod_ref: Reference {
                name: pod.name().to_owned(),
                namespace: pod.namespace().to_owned(),
                uid: pod.uid().to_owned(),
            },
            start_time: worker.status().start_time,
            cpu: CpuStats {
                time: time.clone(),
                usage_nano_cores: sum(|it| it.cpu.usage_nano_cores),
                usage_core_nano_seconds: sum(|it| it.cpu.usage_core_nano_seconds),
            },
            memory: MemoryStats {
                time,
                available_bytes: None,
                usage_bytes: sum(|it| it.memory.usage_bytes),
                working_set_bytes: sum(|it| it.memory.working_set_bytes),
                rss_bytes: sum(|it| it.memory.rss_bytes),
                page_faults: Some(sum(|it| it.memory.page_faults.unwrap_or(0))),
                major_page_faults: Some(sum(|it| it.memory.major_page_faults.unwrap_or(0))),
            },
            containers,
            network: None,
            volume: Vec::new(),
            ephemeral_storage: None,
        })
    }

    async fn add_storage(
        &mut self,
        worker: &Worker,
        stats: &[v1::ContainerStats],
        node: &NodeStats,
    ) {
        let Some(node_fs) = &node.fs else { return };
        let image_fs = node.runtime.as_ref().map_or(node_fs, |runtime| &runtime.image_fs);
        let usage = PodUsage::measure(worker, stats).await;
        self.ephemeral_storage = Some(node_fs.with_usage(usage.total()));

        for container in &mut self.containers {
            let both = usage.containers.get(&container.name).copied().unwrap_or_default();
            let logs = usage.logs.get(&container.name).copied().unwrap_or_default();
            let layer = Usage { bytes: both.bytes - logs.bytes, inodes: both.inodes - logs.inodes };
            container.rootfs = Some(image_fs.with_usage(layer));
            container.logs = Some(node_fs.with_usage(logs));
        }

        for (name, usage) in usage.volumes {
            self.volume.push(VolumeStats { name, pvc_ref: None, stats: node_fs.with_usage(usage) });
        }
        for reading in volumes::read(worker, Duration::ZERO, |_| true).await {
            let pvc_ref = reading.claim.map(|claim| Reference {
                name: claim.name,
                namespace: claim.namespace,
                uid: String::new(),
            });
            self.volume.push(VolumeStats { name: reading.name, pvc_ref, stats: reading.stats });
        }
    }
}

impl ContainerStats {
    fn of(run: Container, stats: &v1::ContainerStats, rates: &CpuRates) -> Self {
        let used_ns = value(stats.cpu.unwrap_or_default().usage_core_nano_seconds);
        let memory = stats.memory.unwrap_or_default();
        Self {
            start_time: api_time(run.started_at),
            started_s: run.started_at.seconds(),
            cpu: rates.sample(&run.id, run.started_at, used_ns),
            memory: MemoryStats {
                time: api_time(Timestamp::now()),
                available_bytes: memory.available_bytes.map(|it| it.value).filter(|it| *it > 0),
                usage_bytes: value(memory.usage_bytes),
                working_set_bytes: value(memory.working_set_bytes),
                rss_bytes: value(memory.rss_bytes),
                page_faults: Some(value(memory.page_faults)),
                major_page_faults: Some(value(memory.major_page_faults)),
            },
            name: run.name,
            rootfs: None,
            logs: None,
        }
    }
}

impl NetworkStats {
    fn of(interfaces: &[Interface]) -> Option<Self> {
        let interfaces = Vec::from_iter(interfaces.iter().map(|it| InterfaceStats {
            name: it.name.clone(),
            rx_bytes: it.received.bytes,
            rx_errors: it.received.errors,
            tx_bytes: it.sent.bytes,
            tx_errors: it.sent.errors,
        }));
        let named = interfaces.iter().find(|it| it.name == DEFAULT_INTERFACE);
        let default = named.or_else(|| interfaces.iter().max_by_key(|it| it.rx_bytes))?.clone();
        Some(Self { time: api_time(Timestamp::now()), default, interfaces })
    }
}
