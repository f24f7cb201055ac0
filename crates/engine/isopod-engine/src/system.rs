//! Facts about the host, the engine and its storage.

use crate::background::blocking;
use crate::container_store::ContainerStore;
use crate::error::{Error, Result};
use crate::events::EventService;
use crate::host::{Host, total_memory};
use crate::images::ImageService;
use crate::inspect::InspectService;
use crate::live::LiveSettings;
use crate::plugins::{Capability, Plugins};
use crate::volumes::VolumeService;
use crate::{Config, DiskUsage, Info, ListContainers, ListImages, Status, Version};
use isopod_base::times::Timestamp;
use std::fs::read_to_string;
use std::path::Path;
use std::sync::Arc;

/// The warning for a rootless engine without delegated cgroups.
const WITHOUT_GROUPS: &str = "WARNING: Running in rootless-mode without cgroups. To limit containers, start the engine as a service of the user's own systemd";
const WITHOUT_GROUPS_V1: &str = "WARNING: Running in rootless-mode without cgroups. To enable cgroups in rootless-mode, you need to boot the system in cgroup v2 mode";

/// Reports on the engine as a whole.
#[derive(Debug)]
pub struct SystemService {
    config: Arc<Config>,
    host: Arc<Host>,
    events: Arc<EventService>,
    settings: Arc<LiveSettings>,
    containers: Arc<ContainerStore>,
    images: Arc<ImageService>,
    plugins: Arc<Plugins>,
    volumes: Arc<VolumeService>,
    inspector: Arc<InspectService>,

    id: String,
    started_at: Timestamp,
}

impl SystemService {
    #[expect(clippy::too_many_arguments, reason = "one for each dependency")]
    pub(crate) fn new(
        config: &Arc<Config>,
        host: &Arc<Host>,
        events: &Arc<EventService>,
        settings: &Arc<LiveSettings>,
        containers: &Arc<ContainerStore>,
        images: &Arc<ImageService>,
        plugins: &Arc<Plugins>,
        volumes: &Arc<VolumeService>,
        inspector: &Arc<InspectService>,
        id: &str,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            host: Arc::clone(host),
            events: Arc::clone(events),
            settings: Arc::clone(settings),
            containers: Arc::clone(containers),
            images: Arc::clone(images),
            plugins: Arc::clone(plugins),
            volumes: Arc::clone(volumes),
            inspector: Arc::clone(inspector),
            id: id.to_owned(),
            started_at: Timestamp::now(),
        })
    }

    /// Describes the engine and its host.
    pub async fn info(&self) -> Result<Info> {
        let statuses: Vec<_> =
            self.containers.listed().iter().map(|container| container.status()).collect();
        let count = |status: Status| statuses.iter().filter(|&&s| s == status).count();
        let images = self.images.list(ListImages::default()).await?.len();
        let uname = rustix::system::uname();
        let text = |value: &std::ffi::CStr| value.to_string_lossy().into_owned();
        let (operating_system, os_version) = distribution();
        let live = self.settings.live_config();

        let mut warnings = self.warnings();
        let profile = match self.config.seccomp_profile.as_deref() {
            None => "builtin",
            Some("unconfined") => "unconfined",
            Some(_) => "custom",
        };
        if profile != "builtin" {
            warnings.push("WARNING: daemon is not using the default seccomp profile".into());
        }

        let mut security_options = vec![format!("name=seccomp,profile={profile}")];
        if crate::spec::has_apparmor() {
            security_options.push("apparmor".into());
        }
        if self.config.rootless {
            security_options.push("rootless".into());
        }
        if self.host.cgroup_version == 2 {
            security_options.push("cgroupns".into());
        }
        if self.config.no_new_privileges {
            security_options.push("no-new-privileges".into());
        }

        // Those that everybody has are not reported, as in docker.
        let own_pools = self.config.network.pools != isopod_network::pools::default_pools();
        let pools = self.config.network.pools.iter().filter(|_| own_pools);
        let running = count(Status::Running);
        let paused = count(Status::Paused);
        Ok(Info {
            id: self.id.clone(),
            containers: statuses.len(),
            running,
            paused,
            stopped: statuses.len() - running - paused,
            images,
            driver: self.images.store().snapshots().name().to_owned(),
            driver_status: self.driver_status(),
            data_root: self.config.data_root.clone(),
            memory_limit: self.host.memory,
            swap_limit: self.host.swap_limit,
            oom_kill_disable: self.host.oom_kill_disable,
            cpu_cfs: self.host.cpu,
            cpu_shares: self.host.cpu,
            cpuset: self.host.cpuset,
            pids_limit: self.host.pids,
            ipv4_forwarding: isopod_network::forwards_ipv4(),
            cgroup_driver: match (self.host.has_groups, self.config.systemd_cgroups) {
                (_, true) => "systemd",
                (true, false) => "cgroupfs",
                (false, false) => "none",
            }
            .into(),
            cgroup_version: self.host.cgroup_version.to_string(),
            kernel_version: text(uname.release()),
            operating_system,
            os_version,
            architecture: text(uname.machine()),
            cpus: std::thread::available_parallelism().map_or(1, usize::from),
            memory_bytes: total_memory(),
            hostname: text(uname.nodename()),
            started_at: self.started_at,
            system_time: Timestamp::now(),
            open_fds: std::fs::read_dir("/proc/self/fd").map_or(0, Iterator::count),
            event_listeners: self.events.listeners(),
            security_options,
            warnings,
            rootless: self.config.rootless,
            debug: live.debug,
            proxies: self.config.proxies.or_environment(),
            address_pools: pools.map(|pool| (pool.base.to_string(), pool.size)).collect(),
            labels: live.labels.clone(),
            volume_drivers: std::iter::once("local".to_owned())
                .chain(self.plugins.names(Capability::Volume))
                .collect(),
            log_driver: self.config.log_driver.clone(),
            log_drivers: (crate::logs::Driver::NAMES.map(str::to_owned).into_iter())
                .chain(self.plugins.names(Capability::Log))
                .collect(),
            network_drivers: ["bridge", "host", "macvlan", "null"].map(str::to_owned).to_vec(),
            insecure_registries: live.insecure_registries.clone(),
            registry_mirrors: live.registry_mirrors.clone(),
        })
    }

    /// Returns warnings about the features that the host lacks.
    fn warnings(&self) -> Vec<String> {
        let host = &self.host;
        let v1 = host.cgroup_version == 1;
        if !host.has_groups {
            return vec![if v1 { WITHOUT_GROUPS_V1 } else { WITHOUT_GROUPS }.to_owned()];
        }
        let missing = [
            (host.memory, "memory limit"),
            (host.swap_limit, "swap limit"),
            (host.oom_kill_disable || !v1, "oom kill disable"),
            (host.cpu, "cpu cfs quota"),
            (host.cpu, "cpu cfs period"),
            (host.cpu, "cpu shares"),
            (host.cpuset, "cpuset"),
            (host.io.read_bps, if v1 { "blkio throttle.read_bps_device" } else { "io.max (rbps)" }),
            (
                host.io.write_bps,
                if v1 { "blkio throttle.write_bps_device" } else { "io.max (wbps)" },
            ),
        ];
        missing
            .into_iter()
            .filter(|(has, _)| !has)
            .map(|(_, what)| format!("WARNING: No {what} support"))
            .collect()
    }

    /// Describes the file system of the data directory.
    fn driver_status(&self) -> Vec<(String, String)> {
        let mounts = read_to_string("/proc/self/mountinfo").unwrap_or_default();
        let root = &self.config.data_root;
        // ID PARENT DEVICE ROOT MOUNT-POINT OPTIONS [PROPAGATION…] - KIND …
        let kinds = mounts.lines().filter_map(|line| {
            let (before, after) = line.split_once(" - ")?;
            let place = Path::new(before.split(' ').nth(4)?);
            root.starts_with(place)
                .then(|| (place.components().count(), after.split(' ').next().unwrap_or_default()))
        });
        let kind = kinds.max_by_key(|(depth, _)| *depth).map_or("unknown", |(_, kind)| kind);
        vec![("Backing Filesystem".to_owned(), kind.to_owned())]
    }

    /// Returns the versions of isopod and of the kernel.
    #[must_use]
    pub fn version(&self) -> Version {
        Version {
            version: isopod_base::version::current().into(),
            commit: isopod_base::version::commit().into(),
            experimental: self.config.experimental,
            kernel_version: rustix::system::uname().release().to_string_lossy().into_owned(),
            os: "linux".into(),
            architecture: match std::env::consts::ARCH {
                "x86_64" => "amd64",
                "aarch64" => "arm64",
                other => other,
            }
            .into(),
        }
    }

    /// Returns the disk usage.
    pub async fn disk_usage(&self) -> Result<DiskUsage> {
        let store = std::sync::Arc::clone(self.images.store());
        let layers_bytes = blocking(move || {
            let usage = store
                .df()
                .map_err(|source| Error::internal("measure the image store").because(source))?;
            Ok(usage.layers_bytes)
        })
        .await?;
        let list = ListContainers { all: true, size: true, ..ListContainers::default() };
        Ok(DiskUsage {
            images: self
                .images
                .list(ListImages { shared_size: true, ..ListImages::default() })
                .await?,
            layers_bytes,
            containers: self.inspector.containers(list).await?,
            volumes: self.volumes.volumes_usage().await?,
        })
    }
}

/// Name and version of the host's distribution.
fn distribution() -> (String, String) {
    let release = read_to_string("/etc/os-release")
        .or_else(|_| read_to_string("/usr/lib/os-release"))
        .unwrap_or_default();
    let value = |key: &str| {
        release
            .lines()
            .find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
            .map(|value| value.trim_matches('"').to_owned())
    };
    (
        value("PRETTY_NAME").unwrap_or_else(|| "Linux".into()),
        value("VERSION_ID").unwrap_or_default(),
    )
}
