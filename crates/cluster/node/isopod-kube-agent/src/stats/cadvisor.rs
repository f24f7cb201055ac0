//! `/metrics/cadvisor`: the counters of each pod's and container's cgroup, under cAdvisor's names.
//!
//! CRI has neither throttling nor packets nor disk traffic, so the cgroups are read directly.

use std::collections::BTreeMap;

use isopod_base::times::Timestamp;
use isopod_cgroups::{BlkioEntry, Stats};
use isopod_daemon::metrics::Text;
use isopod_kube_pods::State;
use isopod_kube_pods::resources::{CPU_PERIOD_US, CgroupLimits};
use isopod_kube_types::Meta;

use super::network::{self, Interface, Traffic};
use super::{NodeMemory, node_cpu_ns, pod_interfaces};
use crate::agent::Agent;
use crate::cgroups::Group;
use crate::worker::Worker;

const COUNTER: &str = "counter";
const GAUGE: &str = "gauge";
const NANOSECONDS: f64 = 1e9;

/// A metric family: its name, type and description.
type Family = (&'static str, &'static str, &'static str);

#[rustfmt::skip]
mod family {
    use super::{COUNTER, Family, GAUGE};

    pub(super) const CPU: Family = ("container_cpu_usage_seconds_total", COUNTER, "CPU time used.");
    pub(super) const CPU_USER: Family = ("container_cpu_user_seconds_total", COUNTER, "CPU time in user mode.");
    pub(super) const CPU_SYSTEM: Family = ("container_cpu_system_seconds_total", COUNTER, "CPU time in the kernel.");
    pub(super) const PERIODS: Family = ("container_cpu_cfs_periods_total", COUNTER, "Elapsed periods of the CPU limit.");
    pub(super) const THROTTLED_PERIODS: Family = ("container_cpu_cfs_throttled_periods_total", COUNTER, "Periods in which the CPU limit was reached.");
    pub(super) const THROTTLED: Family = ("container_cpu_cfs_throttled_seconds_total", COUNTER, "Time spent waiting for the CPU limit.");
    pub(super) const MEMORY: Family = ("container_memory_usage_bytes", GAUGE, "Memory in use, with the page cache.");
    pub(super) const MEMORY_MAX: Family = ("container_memory_max_usage_bytes", GAUGE, "The most memory that was in use.");
    pub(super) const WORKING_SET: Family = ("container_memory_working_set_bytes", GAUGE, "Memory in use, without inactive files.");
    pub(super) const RSS: Family = ("container_memory_rss", GAUGE, "Anonymous memory in bytes.");
    pub(super) const CACHE: Family = ("container_memory_cache", GAUGE, "Page cache in bytes.");
    pub(super) const MAPPED: Family = ("container_memory_mapped_file", GAUGE, "Mapped files in bytes.");
    pub(super) const SWAP: Family = ("container_memory_swap", GAUGE, "Swap in use, in bytes.");
    pub(super) const LIMIT_HITS: Family = ("container_memory_failcnt", COUNTER, "Times that the memory limit was reached.");
    pub(super) const FAULTS: Family = ("container_memory_failures_total", COUNTER, "Page faults.");
    pub(super) const OOM: Family = ("container_oom_events_total", COUNTER, "Processes killed for lack of memory.");
    pub(super) const PROCESSES: Family = ("container_processes", GAUGE, "Processes.");
    pub(super) const THREADS: Family = ("container_threads", GAUGE, "Threads.");
    pub(super) const READS: Family = ("container_fs_reads_total", COUNTER, "Reads from a block device.");
    pub(super) const WRITES: Family = ("container_fs_writes_total", COUNTER, "Writes to a block device.");
    pub(super) const READ_BYTES: Family = ("container_fs_reads_bytes_total", COUNTER, "Bytes read from a block device.");
    pub(super) const WRITTEN_BYTES: Family = ("container_fs_writes_bytes_total", COUNTER, "Bytes written to a block device.");
    pub(super) const SHARES: Family = ("container_spec_cpu_shares", GAUGE, "CPU weight in shares.");
    pub(super) const PERIOD: Family = ("container_spec_cpu_period", GAUGE, "Period of the CPU limit in microseconds.");
    pub(super) const QUOTA: Family = ("container_spec_cpu_quota", GAUGE, "CPU limit in microseconds for each period.");
    pub(super) const MEMORY_LIMIT: Family = ("container_spec_memory_limit_bytes", GAUGE, "Memory limit, or zero.");
    pub(super) const START: Family = ("container_start_time_seconds", GAUGE, "Start time since the Unix epoch.");
    pub(super) const LAST_SEEN: Family = ("container_last_seen", GAUGE, "Time of this scrape since the Unix epoch.");
    pub(super) const CORES: Family = ("machine_cpu_cores", GAUGE, "Logical processors.");
    pub(super) const MACHINE_MEMORY: Family = ("machine_memory_bytes", GAUGE, "Installed memory.");
    pub(super) const RECEIVED: [Family; 4] = [
        ("container_network_receive_bytes_total", COUNTER, "Bytes received."),
        ("container_network_receive_packets_total", COUNTER, "Packets received."),
        ("container_network_receive_errors_total", COUNTER, "Errors in receiving."),
        ("container_network_receive_packets_dropped_total", COUNTER, "Incoming packets that were dropped."),
    ];
    pub(super) const SENT: [Family; 4] = [
        ("container_network_transmit_bytes_total", COUNTER, "Bytes sent."),
        ("container_network_transmit_packets_total", COUNTER, "Packets sent."),
        ("container_network_transmit_errors_total", COUNTER, "Errors in sending."),
        ("container_network_transmit_packets_dropped_total", COUNTER, "Outgoing packets that were dropped."),
    ];
}

/// The labels of a cgroup. As in the kubelet, a pod's own has no container, image or name, and
/// queries tell it from its containers by that.
#[derive(Default)]
struct Subject<'a> {
    id: String,
    namespace: &'a str,
    pod: &'a str,
    container: &'a str,
    image: &'a str,
    name: &'a str,
}

type Labels = Vec<(&'static str, String)>;

/// Samples by family, since the format wants each family's together.
#[derive(Default)]
struct Samples(BTreeMap<Family, Vec<(Labels, f64)>>);

/// Returns the page. It reads files, and so blocks.
pub(crate) fn cadvisor_metrics(agent: &Agent) -> String {
    let mut samples = Samples::default();
    samples.add_node(agent);
    for worker in agent.all_workers() {
        samples.add_pod(&worker);
    }

    let mut page = Text::default();
    for ((name, kind, help), samples) in samples.0 {
        page.family(name, kind, help);
        for (labels, value) in samples {
            let labels = Vec::from_iter(labels.iter().map(|(name, value)| (*name, value.as_str())));
            page.labelled(name, &labels, value);
        }
    }
    page.finish()
}

impl Samples {
    fn add(
        &mut self,
        family: Family,
        subject: &Subject<'_>,
        extra: &[(&'static str, &str)],
        value: f64,
    ) {
        let Subject { id, namespace, pod, container, image, name } = subject;
        let own = [
            ("container", *container),
            ("id", id.as_str()),
            ("image", *image),
            ("name", *name),
            ("namespace", *namespace),
            ("pod", *pod),
        ];
        let mut labels: Labels =
            own.iter().chain(extra).map(|(name, value)| (*name, (*value).to_owned())).collect();
        labels.sort();
        self.0.entry(family).or_default().push((labels, value));
    }

    fn add_node(&mut self, agent: &Agent) {
        let machine = agent.machine.facts();
        let capacity = |name: &str| machine.capacity.get(name).copied().unwrap_or(0) as f64;
        self.0.insert(family::CORES, vec![(Vec::new(), capacity("cpu") / 1000.0)]);
        self.0.insert(family::MACHINE_MEMORY, vec![(Vec::new(), capacity("memory"))]);

        let root = Subject { id: "/".into(), ..Subject::default() };
        let memory = NodeMemory::read();
        self.add(family::CPU, &root, &[("cpu", "total")], node_cpu_ns() as f64 / NANOSECONDS);
        self.add(family::MEMORY, &root, &[], memory.usage_bytes as f64);
        self.add(family::WORKING_SET, &root, &[], memory.working_set_bytes as f64);
        self.add(family::RSS, &root, &[], memory.rss_bytes as f64);
        self.add_traffic(&root, &network::of_node());
    }

    fn add_pod(&mut self, worker: &Worker) {
        let pod = worker.pod();
        let observed = worker.observation();
        if observed.ready_sandbox().is_none() {
            return;
        }

        let cgroups = &worker.agent.cgroups;
        let group = cgroups.of_pod(&pod);
        let of_pod =
            |id| Subject { id, namespace: pod.namespace(), pod: pod.name(), ..Subject::default() };
        self.add_group(&of_pod(group.id()), &group, pod.cgroup_limits());
        self.add_traffic(&of_pod(group.id()), &pod_interfaces(worker));

        for run in observed.containers.iter().filter(|run| run.state == State::Running) {
            let Some((_, spec)) = pod.container(&run.name) else { continue };
            let Some(own) = group.of_container(&run.id) else { continue };
            let subject = Subject {
                container: &run.name,
                image: &run.image,
                name: &run.id,
                ..of_pod(own.id())
            };
            self.add_group(&subject, &own, pod.container_limits(spec));
            self.add(family::START, &subject, &[], run.started_at.seconds() as f64);
        }
    }

    fn add_group(&mut self, subject: &Subject<'_>, group: &Group, limits: CgroupLimits) {
        // The container may have ended since it was observed.
        let Some(stats) = group.stats() else { return };
        self.add_cpu(subject, &stats, limits);
        self.add_memory(subject, &stats);
        self.add_disks(subject, &stats.blkio.serviced, [family::READS, family::WRITES]);
        self.add_disks(
            subject,
            &stats.blkio.service_bytes,
            [family::READ_BYTES, family::WRITTEN_BYTES],
        );

        self.add(family::MEMORY_LIMIT, subject, &[], limits.memory_bytes.unwrap_or(0) as f64);
        self.add(family::OOM, subject, &[], group.oom_kills() as f64);
        self.add(family::PROCESSES, subject, &[], group.processes().len() as f64);
        self.add(family::THREADS, subject, &[], stats.pids.current as f64);
        self.add(family::LAST_SEEN, subject, &[], Timestamp::now().seconds() as f64);
    }

    fn add_cpu(&mut self, subject: &Subject<'_>, stats: &Stats, limits: CgroupLimits) {
        let cpu = &stats.cpu;
        self.add(family::CPU, subject, &[("cpu", "total")], cpu.total as f64 / NANOSECONDS);
        self.add(family::CPU_USER, subject, &[], cpu.user as f64 / NANOSECONDS);
        self.add(family::CPU_SYSTEM, subject, &[], cpu.kernel as f64 / NANOSECONDS);
        self.add(family::SHARES, subject, &[], limits.cpu_shares as f64);
        self.add(family::PERIOD, subject, &[], CPU_PERIOD_US as f64);

        // cAdvisor has these only where there is a limit.
        if let Some(quota_us) = limits.cpu_quota_us {
            self.add(family::QUOTA, subject, &[], quota_us as f64);
            self.add(family::PERIODS, subject, &[], cpu.periods as f64);
            self.add(family::THROTTLED_PERIODS, subject, &[], cpu.throttled_periods as f64);
            self.add(family::THROTTLED, subject, &[], cpu.throttled_time as f64 / NANOSECONDS);
        }
    }

    fn add_memory(&mut self, subject: &Subject<'_>, stats: &Stats) {
        let memory = &stats.memory;
        // The names of cgroup v1, with the groups below, and those of v2.
        let read =
            |v1: &str, v2: &str| memory.raw.get(v1).or(memory.raw.get(v2)).copied().unwrap_or(0);
        let inactive = read("total_inactive_file", "inactive_file");

        for (family, value) in [
            (family::MEMORY, memory.usage.usage),
            (family::MEMORY_MAX, memory.usage.max_usage),
            (family::WORKING_SET, memory.usage.usage.saturating_sub(inactive)),
            (family::RSS, read("total_rss", "anon")),
            (family::CACHE, read("total_cache", "file")),
            (family::MAPPED, read("total_mapped_file", "file_mapped")),
            (family::SWAP, memory.swap_only.usage),
            (family::LIMIT_HITS, memory.usage.failcnt),
        ] {
            self.add(family, subject, &[], value as f64);
        }
        for kind in ["pgfault", "pgmajfault"] {
            let count = read(&format!("total_{kind}"), kind) as f64;
            for scope in ["container", "hierarchy"] {
                self.add(
                    family::FAULTS,
                    subject,
                    &[("failure_type", kind), ("scope", scope)],
                    count,
                );
            }
        }
    }

    fn add_disks(
        &mut self,
        subject: &Subject<'_>,
        entries: &[BlkioEntry],
        [reads, writes]: [Family; 2],
    ) {
        for entry in entries {
            let family = match entry.op.to_ascii_lowercase().as_str() {
                "read" => reads,
                "write" => writes,
                _ => continue,
            };
            self.add(family, subject, &[("device", &device_name(entry))], entry.value as f64);
        }
    }

    fn add_traffic(&mut self, subject: &Subject<'_>, interfaces: &[Interface]) {
        for Interface { name, received, sent } in interfaces {
            for (families, traffic) in [(family::RECEIVED, received), (family::SENT, sent)] {
                let Traffic { bytes, packets, errors, dropped } = *traffic;
                for (family, value) in families.into_iter().zip([bytes, packets, errors, dropped]) {
                    self.add(family, subject, &[("interface", name)], value as f64);
                }
            }
        }
    }
}

/// Returns `/dev/NAME`, by which dashboards select disks, or else the device's numbers.
fn device_name(entry: &BlkioEntry) -> String {
    let numbers = format!("{}:{}", entry.major, entry.minor);
    let target = std::fs::read_link(format!("/sys/dev/block/{numbers}")).unwrap_or_default();
    target.file_name().map_or(numbers, |name| format!("/dev/{}", name.display()))
}
