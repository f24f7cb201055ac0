//! The cgroups of QoS classes and pods, above those that the runtime makes for containers.

mod group;

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use isopod_base::files::FileError;
use isopod_cgroups::{Hierarchy, Mode};
use isopod_kube_pods::Pod;
use isopod_kube_pods::resources::{Amounts, CPU_PERIOD_US, CgroupLimits, Qos};
use isopod_kube_types::Meta;

pub(crate) use self::group::Group;

/// A limit that could not be set.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("pod-max-pids needs the pids cgroup controller")]
    NoPidsController,
    #[error("run systemctl")]
    Spawn(#[source] std::io::Error),
    /// The program's complaint.
    #[error("systemctl: {0}")]
    Systemctl(String),
}

pub(crate) struct Cgroups {
    hierarchy: Hierarchy,
    /// The names from the top down to `kubepods`.
    root: Vec<String>,
    /// The groups are slices of systemd.
    systemd: bool,
    /// The most processes of a pod.
    pids_max: Option<u64>,
}

impl Cgroups {
    pub(crate) fn new(
        root: &str,
        systemd: bool,
        pids_max: Option<u64>,
    ) -> Result<Self, isopod_cgroups::Error> {
        let names = root.split('/').filter(|name| !name.is_empty()).chain(["kubepods"]);
        Ok(Self {
            hierarchy: Hierarchy::detect()?,
            root: names.map(str::to_owned).collect(),
            systemd,
            pids_max,
        })
    }

    /// Returns whether the host has cgroup v2 with its memory controller, which can be disabled.
    pub(crate) fn has_v2_memory(&self) -> bool {
        let root = self.hierarchy.v2().filter(|_| self.hierarchy.mode() == Mode::V2);
        root.and_then(|root| fs::read_to_string(root.mountpoint.join("cgroup.controllers")).ok())
            .is_some_and(|names| names.split_ascii_whitespace().any(|name| name == "memory"))
    }

    /// Returns the mode of the host's cgroups, if they account for swap.
    pub(crate) fn swap_controller(&self) -> Option<Mode> {
        let mode = self.hierarchy.mode();
        let is_present = if mode == Mode::V2 {
            // The top group of all has no limits.
            let groups = fs::read_dir(&self.hierarchy.v2()?.mountpoint).ok()?;
            groups.flatten().any(|group| group.path().join("memory.swap.max").exists())
        } else {
            let top = &self.hierarchy.v1_mount("memory")?.mountpoint;
            top.join("memory.memsw.limit_in_bytes").exists()
        };
        is_present.then_some(mode)
    }

    /// Returns a pod's `cgroup_parent`.
    pub(crate) fn parent(&self, pod: &Pod) -> String {
        format!("/{}", self.path(&self.names(pod.qos(), Some(pod.uid()))).display())
    }

    /// Returns a pod's group, for reading.
    pub(crate) fn of_pod(&self, pod: &Pod) -> Group {
        Group::new(&self.hierarchy, self.path(&self.names(pod.qos(), Some(pod.uid()))))
    }

    /// Confines all pods to the allocatable resources, and weighs the classes by their requests.
    pub(crate) async fn apply_classes(
        &self,
        allocatable: &Amounts,
        burstable_millicores: i64,
    ) -> Result<(), Error> {
        let weigh =
            |millicores| CgroupLimits::new(&[("cpu".into(), millicores)].into(), &Amounts::new());
        let all =
            CgroupLimits { cpu_quota_us: None, ..CgroupLimits::new(allocatable, allocatable) };
        self.apply(&self.names(Qos::BestEffort, None), weigh(0)).await?;
        self.apply(&self.names(Qos::Burstable, None), weigh(burstable_millicores)).await?;
        self.apply(&self.root, all).await
    }

    pub(crate) async fn apply_pod(&self, pod: &Pod, limits: CgroupLimits) -> Result<(), Error> {
        let names = self.names(pod.qos(), Some(pod.uid()));
        self.apply(&names, limits).await?;
        match self.pids_max {
            Some(count) => self.limit_pids(&names, count).await,
            None => Ok(()),
        }
    }

    /// Limits a group's processes. Unlike other limits, this one fails if the kernel lacks it,
    /// because no runtime would report that.
    async fn limit_pids(&self, names: &[String], count: u64) -> Result<(), Error> {
        if self.systemd {
            return set_properties(names, &[format!("TasksMax={count}")]).await;
        }

        let is_v2 = self.hierarchy.mode() == Mode::V2;
        let v2 = self.hierarchy.v2().filter(|_| is_v2).map(|mount| &mount.mountpoint);
        let mount = v2.or(self.hierarchy.v1_mount("pids").map(|mount| &mount.mountpoint));
        let mut group = mount.ok_or(Error::NoPidsController)?.clone();
        for name in &self.path(names) {
            if is_v2 {
                delegate(&group, "pids");
            }
            group.push(name);
        }

        let file = group.join("pids.max");
        let written = fs::create_dir_all(&group).and_then(|()| fs::write(&file, count.to_string()));
        Ok(written.map_err(FileError::at("write", &file))?)
    }

    /// Removes a pod's group, which is empty by now, from whichever class has it.
    pub(crate) async fn remove_pod(&self, uid: &str) {
        let v1 = self.hierarchy.v1_mounts().iter().map(|mount| &mount.mountpoint);
        let mounts: Vec<_> = v1.chain(self.hierarchy.v2().map(|mount| &mount.mountpoint)).collect();
        for qos in [Qos::Guaranteed, Qos::Burstable, Qos::BestEffort] {
            let names = self.names(qos, Some(uid));
            let groups: Vec<_> = mounts.iter().map(|mount| mount.join(self.path(&names))).collect();
            if self.systemd && groups.iter().any(|group| group.exists()) {
                remove_slice(&slice(&names)).await;
            }
            for group in &groups {
                crate::log_leftover(group, fs::remove_dir(group));
            }
        }
    }

    fn names(&self, qos: Qos, uid: Option<&str>) -> Vec<String> {
        let class = (qos != Qos::Guaranteed).then(|| format!("{qos:?}").to_lowercase());
        self.root.iter().cloned().chain(class).chain(uid.map(|uid| format!("pod{uid}"))).collect()
    }

    /// Returns a group's path below the mount point.
    fn path(&self, names: &[String]) -> PathBuf {
        if self.systemd {
            (1..=names.len()).map(|depth| slice(&names[..depth])).collect()
        } else {
            names.iter().collect()
        }
    }

    async fn apply(&self, names: &[String], limits: CgroupLimits) -> Result<(), Error> {
        if self.systemd {
            return set_properties(names, &slice_properties(limits)).await;
        }

        let written = match self.hierarchy.v2().filter(|_| self.hierarchy.mode() == Mode::V2) {
            Some(mount) => write_v2(&mount.mountpoint, &self.path(names), limits),
            None => self.write_v1(&self.path(names), limits),
        };
        Ok(written?)
    }

    fn write_v1(&self, path: &Path, limits: CgroupLimits) -> Result<(), FileError> {
        let settings = [
            ("cpu", "cpu.shares", Some(limits.cpu_shares)),
            ("cpu", "cpu.cfs_quota_us", limits.cpu_quota_us),
            ("memory", "memory.limit_in_bytes", limits.memory_bytes),
        ];
        for (controller, file, value) in settings {
            let Some(mount) = self.hierarchy.v1_mount(controller) else { continue };
            let group = mount.mountpoint.join(path);
            fs::create_dir_all(&group).map_err(FileError::at("create", &group))?;
            set(&group.join(file), &value.unwrap_or(-1).to_string())?;
        }
        Ok(())
    }
}

fn write_v2(mount: &Path, path: &Path, limits: CgroupLimits) -> Result<(), FileError> {
    let mut group = mount.to_owned();
    for name in path {
        delegate(&group, "cpu");
        delegate(&group, "memory");
        group.push(name);
        fs::create_dir_all(&group).map_err(FileError::at("create", &group))?;
    }

    let or_max = |limit: Option<i64>| limit.map_or("max".to_owned(), |limit| limit.to_string());
    set(&group.join("cpu.weight"), &weight(limits.cpu_shares).to_string())?;
    set(&group.join("cpu.max"), &format!("{} {CPU_PERIOD_US}", or_max(limits.cpu_quota_us)))?;
    set(&group.join("memory.max"), &or_max(limits.memory_bytes))
}

/// Enables a controller for a v2 group's children. The kernel may lack it, and they then lack its files.
fn delegate(group: &Path, controller: &str) {
    if let Err(error) = fs::write(group.join("cgroup.subtree_control"), format!("+{controller}")) {
        tracing::debug!(group = %group.display(), controller, %error, "cannot enable a controller");
    }
}

/// Writes a setting if the kernel has it. The runtime reports a container's limit that it lacks.
fn set(file: &Path, value: &str) -> Result<(), FileError> {
    let opened = fs::OpenOptions::new().write(true).open(file);
    match opened.and_then(|mut file| std::io::Write::write_all(&mut file, value.as_bytes())) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(FileError::at("write", file)(error))
        }
        _ => Ok(()),
    }
}

/// Converts shares to a cgroup v2 weight, as the kubelet does.
fn weight(shares: i64) -> i64 {
    1 + (shares - 2) * 9999 / 262_142
}

/// Returns the name of a group's slice. A hyphen separates its levels (systemd.slice(5)).
fn slice(names: &[String]) -> String {
    names.iter().map(|name| name.replace('-', "_")).collect::<Vec<_>>().join("-") + ".slice"
}

/// Returns limits as the properties of systemd.resource-control(5).
fn slice_properties(limits: CgroupLimits) -> [String; 3] {
    // The quota is in percent of a period of 100 ms, and an empty one is no limit.
    let percent = |quota_us: i64| format!("{}%", quota_us.unsigned_abs().div_ceil(1000));
    let quota = limits.cpu_quota_us.map(percent).unwrap_or_default();
    let memory = limits.memory_bytes.map_or("infinity".to_owned(), |bytes| bytes.to_string());
    [
        format!("CPUWeight={}", weight(limits.cpu_shares)),
        format!("CPUQuota={quota}"),
        format!("MemoryMax={memory}"),
    ]
}

async fn set_properties(names: &[String], properties: &[String]) -> Result<(), Error> {
    let slice = slice(names);
    let mut arguments = vec!["set-property", "--runtime", &slice];
    arguments.extend(properties.iter().map(String::as_str));
    systemctl(&arguments).await
}

/// Stops a slice and deletes its properties. One that stays is empty, and ends with the boot.
async fn remove_slice(slice: &str) {
    for verb in ["stop", "revert"] {
        if let Err(error) = systemctl(&[verb, "--no-reload", slice]).await {
            tracing::debug!(slice, "cannot {verb} a pod's slice: {}", crate::describe(&error));
        }
    }
}

async fn systemctl(arguments: &[&str]) -> Result<(), Error> {
    let output = tokio::process::Command::new("systemctl").args(arguments).output().await;
    let output = output.map_err(Error::Spawn)?;
    let complaint = || Error::Systemctl(String::from_utf8_lossy(&output.stderr).trim().into());
    output.status.success().then_some(()).ok_or_else(complaint)
}
