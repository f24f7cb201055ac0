//! Reads the cgroup of a pod or of one of its containers.
//!
//! A cgroup vanishes when its container ends, which may happen during any read. So a cgroup that
//! cannot be read counts as absent: its metrics are left out or zero, and a resize of its pod is
//! not checked against the memory in use.

use std::fs;
use std::path::{Path, PathBuf};

use isopod_cgroups::{Hierarchy, Manager, Mode, Paths, Stats};

/// The controllers of cgroup v1 that have counters.
const V1_CONTROLLERS: [&str; 5] = ["blkio", "cpu", "cpuacct", "memory", "pids"];

/// A cgroup, in each hierarchy that has it.
pub(crate) struct Group {
    /// The path below the mount points.
    path: PathBuf,
    paths: Paths,
}

impl Group {
    pub(super) fn new(hierarchy: &Hierarchy, path: PathBuf) -> Self {
        let mode = hierarchy.mode();
        let mounts: Vec<(&str, &Path)> = if mode == Mode::V2 {
            Vec::from_iter(hierarchy.v2().map(|mount| ("", &*mount.mountpoint)))
        } else {
            let mount = |name| Some((name, &*hierarchy.v1_mount(name)?.mountpoint));
            V1_CONTROLLERS.into_iter().filter_map(mount).collect()
        };

        let groups = mounts.into_iter().map(|(name, mount)| (name.to_owned(), mount.join(&path)));
        let groups = groups.filter(|(_, directory)| directory.exists()).collect();
        Self { path, paths: Paths { mode, groups, unit: None, rootless: false } }
    }

    /// Returns the path as cAdvisor's label `id` has it.
    pub(crate) fn id(&self) -> String {
        format!("/{}", self.path.display())
    }

    /// Finds a container's group in this one. Runtimes name it `ID` or `PREFIX-ID.scope`.
    pub(crate) fn of_container(&self, id: &str) -> Option<Self> {
        let directory = self.paths.of("cpu").or(self.paths.of("memory"))?;
        let names = fs::read_dir(directory).ok()?.flatten().map(|entry| entry.file_name());
        let mut names = names.filter_map(|name| name.into_string().ok());
        // CRI-O's monitor has a group beside the container's.
        let name = names.find(|name| name.contains(id) && !name.contains("conmon"))?;

        let mut paths = self.paths.clone();
        paths.groups.values_mut().for_each(|directory| directory.push(&name));
        paths.groups.retain(|_, directory| directory.exists());
        Some(Self { path: self.path.join(name), paths })
    }

    pub(crate) fn stats(&self) -> Option<Stats> {
        if self.paths.groups.is_empty() {
            return None;
        }
        let stats = Manager::load(&self.paths).and_then(|group| group.stats());
        if let Err(error) = &stats {
            tracing::debug!(cgroup = %self.path.display(), %error, "cannot read the statistics");
        }
        stats.ok()
    }

    /// Returns the memory in use, without the inactive files that the kernel can drop.
    pub(crate) fn working_set_bytes(&self) -> Option<u64> {
        let memory = self.stats()?.memory;
        let inactive = memory.raw.get("total_inactive_file").or(memory.raw.get("inactive_file"));
        Some(memory.usage.usage.saturating_sub(*inactive?))
    }

    /// Returns the IDs of the processes in this cgroup and its descendants.
    pub(crate) fn processes(&self) -> Vec<i32> {
        Manager::load(&self.paths).and_then(|group| group.processes(true)).unwrap_or_default()
    }

    /// Returns the number of processes that the OOM killer has ended, or 0 if that is unknown.
    pub(crate) fn oom_kills(&self) -> u64 {
        let file = if self.paths.mode == Mode::V2 { "memory.events" } else { "memory.oom_control" };
        let text = self.paths.of("memory").and_then(|it| fs::read_to_string(it.join(file)).ok());
        let count = |line: &str| line.strip_prefix("oom_kill ")?.parse().ok();
        text.unwrap_or_default().lines().find_map(count).unwrap_or(0)
    }
}
