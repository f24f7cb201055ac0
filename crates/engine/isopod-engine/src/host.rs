//! The host's kernel and cgroup features, detected once at startup.

use crate::error::{Error, Result};
use isopod_cgroups::{Hierarchy, Mode};
use std::fs::read_to_string;
use std::path::Path;

/// The host's capabilities, detected once.
#[derive(Debug, Default)]
pub(crate) struct Host {
    /// Major and minor number of the kernel's release.
    pub(crate) kernel: (u32, u32),
    pub(crate) cgroup_version: u32,
    /// Whether containers can have groups of their own.
    pub(crate) has_groups: bool,
    pub(crate) swap_limit: bool,
    pub(crate) swappiness: bool,
    pub(crate) oom_kill_disable: bool,
    pub(crate) memory: bool,
    pub(crate) cpu: bool,
    pub(crate) cpu_realtime: bool,
    pub(crate) cpuset: bool,
    pub(crate) pids: bool,
    pub(crate) io: IoLimits,
}

/// The supported limits on disk reads and writes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct IoLimits {
    pub(crate) weight: bool,
    pub(crate) weight_device: bool,
    pub(crate) read_bps: bool,
    pub(crate) write_bps: bool,
    pub(crate) read_iops: bool,
    pub(crate) write_iops: bool,
}

impl IoLimits {
    /// Of the old hierarchy. Its weights are in a group's own directory only where a scheduler
    /// of disks has them.
    fn of_v1(root: &Path) -> Self {
        let throttles = |name: &str| root.join(format!("blkio.throttle.{name}_device")).exists();
        let weighs = |name: &str| {
            let groups = std::fs::read_dir(root).into_iter().flatten().flatten();
            let mut places = groups.map(|entry| entry.path()).chain([root.to_owned()]);
            places.any(|place| {
                place.join(format!("blkio.{name}")).exists()
                    || place.join(format!("blkio.bfq.{name}")).exists()
            })
        };
        Self {
            weight: weighs("weight"),
            weight_device: weighs("weight_device"),
            read_bps: throttles("read_bps"),
            write_bps: throttles("write_bps"),
            read_iops: throttles("read_iops"),
            write_iops: throttles("write_iops"),
        }
    }

    fn of_v2(has: bool) -> Self {
        Self {
            weight: has,
            weight_device: has,
            read_bps: has,
            write_bps: has,
            read_iops: has,
            write_iops: has,
        }
    }
}

impl Host {
    /// Detects the features. A rootless engine has only the controllers that are delegated to its
    /// user.
    pub(crate) fn detect(rootless: bool) -> Result<Self> {
        let hierarchy = Hierarchy::detect()
            .map_err(|source| Error::internal("detect the host's cgroups").because(source))?;
        let release = rustix::system::uname().release().to_string_lossy().into_owned();
        let mut numbers =
            release.split(|c: char| !c.is_ascii_digit()).filter_map(|n| n.parse().ok());
        let kernel = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));

        if hierarchy.mode() == Mode::V2 {
            let root = hierarchy.v2().map(|v2| v2.mountpoint.clone()).unwrap_or_default();
            let controllers = if rootless {
                hierarchy.delegated_controllers()
            } else {
                Some(read_to_string(root.join("cgroup.controllers")).unwrap_or_default())
            };
            let has_groups = controllers.is_some();
            let controllers = controllers.unwrap_or_default();
            let has = |name: &str| {
                controllers.split_ascii_whitespace().any(|controller| controller == name)
            };
            return Ok(Self {
                kernel,
                cgroup_version: 2,
                has_groups,
                swap_limit: has("memory"),
                swappiness: false,
                oom_kill_disable: false,
                memory: has("memory"),
                cpu: has("cpu"),
                cpu_realtime: false,
                cpuset: has("cpuset"),
                pids: has("pids"),
                io: IoLimits::of_v2(has("io")),
            });
        }

        if rootless {
            return Ok(Self { kernel, cgroup_version: 1, ..Self::default() });
        }
        let mount = |name: &str| hierarchy.v1_mount(name).map(|mount| mount.mountpoint.clone());
        Ok(Self {
            kernel,
            cgroup_version: 1,
            has_groups: true,
            swap_limit: mount("memory")
                .is_some_and(|path| path.join("memory.memsw.limit_in_bytes").exists()),
            swappiness: mount("memory").is_some_and(|path| path.join("memory.swappiness").exists()),
            oom_kill_disable: mount("memory")
                .is_some_and(|path| path.join("memory.oom_control").exists()),
            memory: mount("memory").is_some(),
            cpu: mount("cpu").is_some(),
            cpu_realtime: mount("cpu").is_some_and(|path| path.join("cpu.rt_runtime_us").exists()),
            cpuset: mount("cpuset").is_some(),
            pids: mount("pids").is_some(),
            io: mount("blkio").map(|path| IoLimits::of_v1(&path)).unwrap_or_default(),
        })
    }
}

impl Host {
    /// Reports whether a weight for IO is known to work. In cgroup v2 the controller has one only if the
    /// kernel has BFQ or the cost model, and only groups below the root show that.
    pub(crate) fn has_io_weight(&self) -> bool {
        let has_file = |group: std::fs::DirEntry| {
            ["io.weight", "io.bfq.weight"].iter().any(|name| group.path().join(name).exists())
        };
        let groups = || std::fs::read_dir("/sys/fs/cgroup").into_iter().flatten().flatten();
        self.io.weight && (self.cgroup_version == 1 || groups().any(has_file))
    }
}

pub(crate) fn total_memory() -> u64 {
    memory_bytes("MemTotal:")
}

/// Returns the memory that a new program can have without swapping, or 0 if that is not known.
pub(crate) fn available_memory() -> u64 {
    memory_bytes("MemAvailable:")
}

/// Returns the swap space that is not in use.
pub(crate) fn free_swap() -> u64 {
    memory_bytes("SwapFree:")
}

fn memory_bytes(key: &str) -> u64 {
    let info = read_to_string("/proc/meminfo").unwrap_or_default();
    info.lines()
        .find_map(|line| line.strip_prefix(key))
        .and_then(|rest| rest.trim().trim_end_matches("kB").trim().parse::<u64>().ok())
        .map_or(0, |kib| kib * 1024)
}
