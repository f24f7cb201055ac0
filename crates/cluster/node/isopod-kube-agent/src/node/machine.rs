//! Facts about the host: its capacity, identity and free resources.

use std::path::Path;

use isopod_base::times::Timestamp;
use isopod_kube_pods::Signal;
use isopod_kube_pods::resources::{Amounts, to_amounts};
use isopod_kube_types::core::NodeSystemInfo;

use crate::{KUBELET_VERSION, Options};

pub(crate) struct Machine {
    pub(crate) capacity: Amounts,
    /// The capacity without reservations and eviction thresholds.
    pub(crate) allocatable: Amounts,
    pub(crate) booted_at: Timestamp,
}

/// The size and free space of a file system.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FileSystem {
    pub(crate) capacity_bytes: u64,
    pub(crate) available_bytes: u64,
    pub(crate) used_bytes: u64,
    pub(crate) inodes: u64,
    pub(crate) inodes_free: u64,
}

impl FileSystem {
    pub(crate) fn at(path: &Path) -> Option<Self> {
        let status = rustix::fs::statvfs(path).ok()?;
        Some(Self {
            capacity_bytes: status.f_blocks * status.f_frsize,
            available_bytes: status.f_bavail * status.f_frsize,
            used_bytes: status.f_blocks.saturating_sub(status.f_bfree) * status.f_frsize,
            inodes: status.f_files,
            inodes_free: status.f_ffree,
        })
    }
}

impl Machine {
    pub(crate) fn read(options: &Options) -> Self {
        let statistics = read("/proc/stat");
        let cpus = statistics.lines().filter(|line| line.starts_with("cpu")).count().max(2) - 1;
        let disk_bytes = FileSystem::at(&options.root_directory).unwrap_or_default().capacity_bytes;
        let [memory_bytes] = meminfo(["MemTotal"]);
        let capacity = [
            ("cpu", cpus as u64 * 1000),
            ("memory", memory_bytes),
            ("ephemeral-storage", disk_bytes),
            ("pods", options.max_pods.into()),
        ];

        let reserved = to_amounts(&options.reservations());
        let allocatable = capacity.map(|(name, capacity)| {
            let thresholds =
                options.eviction_thresholds.iter().filter(|it| it.signal != Signal::ImageFs);
            let margin: u64 = thresholds
                .filter(|it| it.signal.resource() == name)
                .map(|it| it.minimum(capacity))
                .sum();
            (
                name,
                capacity
                    .saturating_sub(margin)
                    .saturating_sub(reserved.get(name).map_or(0, |it| it.unsigned_abs())),
            )
        });

        let amounts = |list: [(&str, u64); 4]| {
            list.map(|(name, amount)| (name.to_owned(), amount.cast_signed())).into()
        };
        let booted_s =
            statistics.lines().find_map(|line| line.strip_prefix("btime ")?.parse::<i128>().ok());
        Self {
            capacity: amounts(capacity),
            allocatable: amounts(allocatable),
            booted_at: Timestamp::from_nanos(booted_s.unwrap_or(0) * 1_000_000_000),
        }
    }

    pub(crate) fn memory_bytes(&self) -> i64 {
        self.capacity.get("memory").copied().unwrap_or(0)
    }
}

/// Returns fields of `/proc/meminfo` in bytes.
pub(crate) fn meminfo<const N: usize>(fields: [&str; N]) -> [u64; N] {
    let text = read("/proc/meminfo");
    fields.map(|field| {
        let line = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0)
            * 1024
    })
}

/// Returns the number of process IDs that are free, and that of all.
pub(super) fn pids() -> Option<(u64, u64)> {
    let limit = |name| read(&format!("/proc/sys/kernel/{name}")).parse::<u64>().ok();
    let capacity = limit("pid_max")?.min(limit("threads-max")?);
    let tasks: u64 = read("/proc/loadavg").split([' ', '/']).nth(4)?.parse().ok()?;
    Some((capacity.saturating_sub(tasks), capacity))
}

/// Returns the processor's architecture as Go names it.
pub(super) fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

/// Returns the Node's `status.nodeInfo`.
pub(super) fn node_info(runtime: &isopod_cri::v1::VersionResponse) -> NodeSystemInfo {
    let release = read("/etc/os-release");
    let system =
        release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME=")).unwrap_or("Linux");
    let version = runtime.runtime_version.trim_start_matches('v');

    let mut info = NodeSystemInfo {
        architecture: architecture().into(),
        boot_id: read("/proc/sys/kernel/random/boot_id"),
        container_runtime_version: format!("{}://{version}", runtime.runtime_name),
        kernel_version: read("/proc/sys/kernel/osrelease"),
        kubelet_version: KUBELET_VERSION.into(),
        machine_id: read("/etc/machine-id"),
        operating_system: "linux".into(),
        os_image: system.trim_matches('"').into(),
        system_uuid: read("/sys/class/dmi/id/product_uuid"),
        ..NodeSystemInfo::default()
    };
    info.set_running_in_user_namespace(Some(isopod_cgroups::in_user_namespace()));
    info
}

fn read(path: &str) -> String {
    std::fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}
