//! Facts about the host: its capacity, identity and free resources.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, Mutex};

use isopod_base::files::FileError;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_kube_pods::Signal;
use isopod_kube_pods::resources::{Amounts, to_amounts};
use isopod_kube_types::core::NodeSystemInfo;

use crate::{KUBELET_VERSION, Options, describe};

/// The [`Facts`] of this host. They are read at the start, and again until all could be read.
pub(crate) struct Machine(Mutex<Arc<Facts>>);

/// The facts that hold until a reboot. An amount that could not be read is zero.
pub(crate) struct Facts {
    pub(crate) capacity: Amounts,
    /// The capacity without reservations and eviction thresholds.
    pub(crate) allocatable: Amounts,
    pub(crate) booted_at: Timestamp,
    is_complete: bool,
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

impl Machine {
    pub(crate) fn read(options: &Options) -> Self {
        Self(Mutex::new(Arc::new(Facts::read(options))))
    }

    pub(crate) fn facts(&self) -> Arc<Facts> {
        Arc::clone(&lock(&self.0))
    }

    /// Reads the facts again if some are missing.
    pub(super) fn complete(&self, options: &Options) {
        if !self.facts().is_complete {
            let facts = Arc::new(Facts::read(options));
            *lock(&self.0) = facts;
        }
    }
}

impl Facts {
    fn read(options: &Options) -> Self {
        let statistics = try_read("/proc/stat");
        let memory = try_read("/proc/meminfo");
        let disk = FileSystem::read(&options.root_directory);

        let errors = [statistics.as_ref().err(), memory.as_ref().err(), disk.as_ref().err()];
        let is_complete = errors.iter().all(Option::is_none);
        for error in errors.into_iter().flatten() {
            tracing::warn!("the node reports less than its capacity: {}", describe(error));
        }

        let statistics = statistics.unwrap_or_default();
        let capacity = [
            ("cpu", count_cpus(&statistics) * 1000),
            ("memory", meminfo_bytes(&memory.unwrap_or_default(), "MemTotal")),
            ("ephemeral-storage", disk.unwrap_or_default().capacity_bytes),
            ("pods", options.max_pods.into()),
        ];
        let allocatable = capacity.map(|(name, amount)| (name, allocatable(options, name, amount)));
        let amounts = |list: [(&str, u64); 4]| {
            list.map(|(name, amount)| (name.to_owned(), amount.cast_signed())).into()
        };

        let booted_s =
            statistics.lines().find_map(|line| line.strip_prefix("btime ")?.parse::<i128>().ok());
        Self {
            capacity: amounts(capacity),
            allocatable: amounts(allocatable),
            booted_at: Timestamp::from_nanos(booted_s.unwrap_or(0) * 1_000_000_000),
            is_complete,
        }
    }

    pub(crate) fn memory_bytes(&self) -> i64 {
        self.capacity.get("memory").copied().unwrap_or(0)
    }
}

impl FileSystem {
    /// Returns `None` if it cannot be read now.
    pub(crate) fn at(path: &Path) -> Option<Self> {
        Self::read(path).inspect_err(|error| tracing::debug!("{}", describe(error))).ok()
    }

    fn read(path: &Path) -> Result<Self, FileError> {
        let status = rustix::fs::statvfs(path).map_err(io::Error::from);
        let status = status.map_err(FileError::at("inspect", path))?;
        Ok(Self {
            capacity_bytes: status.f_blocks * status.f_frsize,
            available_bytes: status.f_bavail * status.f_frsize,
            used_bytes: status.f_blocks.saturating_sub(status.f_bfree) * status.f_frsize,
            inodes: status.f_files,
            inodes_free: status.f_ffree,
        })
    }
}

/// Counts the lines `cpu0`, `cpu1` and so on of `/proc/stat`. The line `cpu` is their sum.
fn count_cpus(statistics: &str) -> u64 {
    let is_one_cpu = |line: &&str| line.starts_with("cpu") && !line.starts_with("cpu ");
    // If the file could not be read, the machine still has at least one CPU.
    statistics.lines().filter(is_one_cpu).count().max(1) as u64
}

/// Returns the part of a resource's capacity that pods may request.
fn allocatable(options: &Options, resource: &str, capacity: u64) -> u64 {
    // Ephemeral storage is that of the node's file system, and images may have another.
    let thresholds = options.eviction_thresholds.iter().filter(|it| it.signal != Signal::ImageFs);
    let own = thresholds.filter(|it| it.signal.resource() == resource);
    let margin: u64 = own.map(|it| it.minimum(capacity)).sum();

    let reserved = to_amounts(&options.reservations()).remove(resource).unwrap_or(0);
    capacity.saturating_sub(margin).saturating_sub(reserved.unsigned_abs())
}

/// Returns fields of `/proc/meminfo` in bytes. All are zero if it cannot be read.
pub(crate) fn meminfo<const N: usize>(fields: [&str; N]) -> [u64; N] {
    let text = read("/proc/meminfo");
    fields.map(|field| meminfo_bytes(&text, field))
}

fn meminfo_bytes(meminfo: &str, field: &str) -> u64 {
    let line = meminfo.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kib.unwrap_or(0) * 1024
}

/// Returns the free and the total number of process IDs.
pub(super) fn pids() -> Option<(u64, u64)> {
    let limit = |name| read(&format!("/proc/sys/kernel/{name}")).parse::<u64>().ok();
    let capacity = limit("pid_max")?.min(limit("threads-max")?);
    // The file is like `0.20 0.18 0.12 1/80 11206`, where 80 is the number of all tasks.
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

    NodeSystemInfo {
        architecture: architecture().into(),
        boot_id: read("/proc/sys/kernel/random/boot_id"),
        container_runtime_version: format!("{}://{version}", runtime.runtime_name),
        kernel_version: read("/proc/sys/kernel/osrelease"),
        kubelet_version: KUBELET_VERSION.into(),
        machine_id: read("/etc/machine-id"),
        operating_system: "linux".into(),
        os_image: system.trim_matches('"').into(),
        system_uuid: read("/sys/class/dmi/id/product_uuid"),
        running_in_user_namespace: Some(isopod_cgroups::in_user_namespace()),
        ..NodeSystemInfo::default()
    }
}

/// Returns an empty text for a file that cannot be read. Some machines have no DMI or machine ID.
fn read(path: &str) -> String {
    try_read(path).unwrap_or_else(|error| {
        if error.source.kind() != ErrorKind::NotFound {
            tracing::debug!("{}", describe(&error));
        }
        String::new()
    })
}

fn try_read(path: &str) -> Result<String, FileError> {
    let text = std::fs::read_to_string(path).map_err(FileError::at("read", Path::new(path)))?;
    Ok(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_could_not_be_measured_is_measured_again() {
        let directory = tempfile::tempdir().unwrap();
        let mut options =
            Options::new("a", [127, 0, 0, 1].into(), directory.path().join("cri.sock"));
        options.root_directory = directory.path().join("late");
        let machine = Machine::read(&options);
        assert_eq!(machine.facts().capacity["ephemeral-storage"], 0);

        std::fs::create_dir(&options.root_directory).unwrap();
        machine.complete(&options);
        assert!(machine.facts().allocatable["ephemeral-storage"] > 0);
        assert!(machine.facts().is_complete);
    }
}
