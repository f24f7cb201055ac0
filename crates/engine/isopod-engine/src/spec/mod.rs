//! From a container's record to the configuration that the OCI runtime takes, with the defaults
//! that users of Docker expect.

mod apparmor;
mod capabilities;
mod cdi;
mod devices;
mod init;
mod mounts;
mod namespaces;
mod passwd;
mod prepared;
mod process;
mod provided;
mod resources;
mod seccomp;
mod security;
mod support;
mod user_namespace;

pub use apparmor::apparmor_profile;
pub(crate) use apparmor::is_available as has_apparmor;
pub(crate) use cdi::DEFAULT_DIRECTORIES as CDI_DIRECTORIES;
pub(crate) use init::{INIT_LIBRARIES, INIT_PATH};
pub(crate) use passwd::{owner, resolve as find_user};
pub(crate) use prepared::mount_of;
pub(crate) use process::exec_user;
pub(crate) use provided::{PROVIDED, add_docker_files};
pub(crate) use resources::check as check_resources;
pub(crate) use security::Security;
pub(crate) use support::discard_unsupported;
pub use user_namespace::IdMappings;
pub(crate) use user_namespace::PodUserNamespace;

use crate::background::blocking;
use crate::config::Config;
use crate::container_store::{ContainerStore, Record};
use crate::error::Result;
use crate::host::Host;
use crate::images::ImageService;
use crate::networks::NetworkService;
use crate::supervision::Launcher;
use crate::volumes::VolumeService;
use crate::{CgroupNamespace, HostConfig, IpcMode, PidMode, Resources};
use isopod_oci::defaults::{MASKED_PATHS, READONLY_PATHS};
use isopod_oci::runtime::{Linux, LinuxPids, LinuxResources, Root, Spec, VERSION};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::sync::Arc;

/// Turns containers' records into OCI runtime configurations.
#[derive(Debug)]
pub struct SpecService {
    config: Arc<Config>,
    host: Arc<Host>,
    launcher: Arc<Launcher>,
    containers: Arc<ContainerStore>,
    images: Arc<ImageService>,
    volumes: Arc<VolumeService>,
    networks: Arc<NetworkService>,

    /// Directories of CDI specifications.
    cdi_directories: Vec<PathBuf>,
}

impl SpecService {
    #[expect(clippy::too_many_arguments, reason = "one for each dependency")]
    pub(crate) fn new(
        config: &Arc<Config>,
        host: &Arc<Host>,
        launcher: &Arc<Launcher>,
        containers: &Arc<ContainerStore>,
        images: &Arc<ImageService>,
        volumes: &Arc<VolumeService>,
        networks: &Arc<NetworkService>,
        cdi_directories: Vec<PathBuf>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            host: Arc::clone(host),
            launcher: Arc::clone(launcher),
            containers: Arc::clone(containers),
            images: Arc::clone(images),
            volumes: Arc::clone(volumes),
            networks: Arc::clone(networks),
            cdi_directories,
        })
    }

    /// Returns the capabilities of a container's process that has the settings `host`.
    fn capabilities_of(&self, record: &Record, mut host: crate::HostConfig) -> Result<Vec<String>> {
        if crate::app_defaults::is_kept_from_metadata(&self.config.data_root, record) {
            host.withhold_packet_sockets();
        }
        capabilities::of(&host)
    }

    /// Builds the configuration of a container that is about to start; `root` is its root file
    /// system, where its users are looked up.
    ///
    /// Along with it come detached mounts, by the destinations that they are for.
    pub(crate) fn build(
        &self,
        record: &Record,
        root: BorrowedFd<'_>,
    ) -> Result<(Spec, Vec<(String, OwnedFd)>)> {
        let security = Security::of(&self.config, &record.host)?;
        let capabilities = self.capabilities_of(record, record.host.clone())?;
        let namespaces = namespaces::of(self, record)?;

        let wants_init = record.host.init.unwrap_or(self.config.init)
            && record.host.pid_mode == PidMode::Private;
        let init = wants_init.then(|| init::Init::prepare(self)).transpose()?;
        let mut process = process::build(self, record, root, &security, &capabilities)?;
        if let Some(init) = &init {
            init.wrap(&mut process.args, &mut process.env);
        }

        let (mounts, prepared) =
            mounts::build(self, record, &namespaces, &security, init.as_ref())?;
        let devices = devices::of(record)?;
        let mut limits = self.limits(record)?;
        limits.devices.extend(devices.rules);
        let (masked_paths, readonly_paths) = hidden_paths(&record.host, &security);

        // A pod's sandbox has set the host name and the sysctls.
        let pod = record.pod.as_deref();
        let uts = isopod_oci::runtime::NamespaceKind::Uts;
        let joins_uts =
            pod.is_some_and(|pod| pod.namespaces.iter().any(|joined| joined.kind == uts));
        let hostname =
            (!joins_uts && !namespaces.shares(uts)).then(|| self.containers.hostname_of(record));
        let domainname = Some(record.config.domainname.clone())
            .filter(|name| !name.is_empty() && hostname.is_some());

        let mut spec = Spec {
            oci_version: VERSION.into(),
            process: Some(process),
            root: Some(Root {
                path: isopod_supervisor::file::ROOTFS.into(),
                readonly: record.host.readonly_rootfs,
            }),
            hostname,
            domainname,
            mounts,
            hooks: None,
            annotations: record.host.annotations.clone(),
            linux: Some(Linux {
                sysctl: pod
                    .map_or_else(|| namespaces::sysctls(&record.host), |_| Default::default()),
                resources: Some(limits),
                cgroups_path: self.cgroups_path(record),
                namespaces: namespaces.list(),
                devices: devices.nodes,
                seccomp: seccomp::of(record, &security, &capabilities, self.host.kernel)?,
                rootfs_propagation: mounts::root_propagation(record),
                masked_paths,
                readonly_paths,
                mount_label: security.mount_label.clone(),
                ..Linux::default()
            }),
        };

        cdi::inject(&self.cdi_directories, &record.host.resources, &mut spec)?;
        Ok((spec, prepared))
    }

    /// Writes into the configuration what it leaves to the engine, so that its user sees it.
    pub(crate) fn fill_hidden_paths(&self, host: &mut HostConfig) -> Result<()> {
        if !host.privileged {
            let (masked, read_only) = hidden_paths(host, &Security::of(&self.config, host)?);
            host.masked_paths = Some(masked);
            host.readonly_paths = Some(read_only);
        }
        Ok(())
    }

    /// Checks what can be known before the start; returns what the user should know.
    pub(crate) fn check(&self, record: &Record) -> Result<Vec<String>> {
        let security = Security::of(&self.config, &record.host)?;
        let capabilities = capabilities::of(&record.host)?;
        namespaces::check(record)?;
        seccomp::of(record, &security, &capabilities, self.host.kernel)?;
        devices::check(record)?;
        process::check(record)?;
        self.limits(record)?;
        let mut warnings = Vec::new();
        if record.host.resources.memory_bytes > 0 && !self.host.swap_limit {
            warnings.push("Your kernel does not support swap limit capabilities or the cgroup is not mounted. Memory limited without swap.".into());
        }
        Ok(warnings)
    }

    fn limits(&self, record: &Record) -> Result<LinuxResources> {
        let limits = match &record.pod {
            Some(member) => member.resources.clone(),
            None => resources::limits(&record.host.resources)?,
        };
        Ok(self.without_unsupported_swap(limits))
    }

    /// Returns the host, if it runs something that is meant to stay up: a pod, or a container with a
    /// restart policy.
    pub(crate) fn host_of_services(&self) -> Option<&Host> {
        let is_service = |record: &Record| {
            record.pod.is_some() || record.host.restart_policy != crate::RestartPolicy::No
        };
        let all = self.containers.all();
        all.iter().any(|it| it.status().is_alive() && it.look(is_service)).then_some(&*self.host)
    }

    /// Drops the swap limit if the kernel does not account for swap.
    pub(crate) fn without_unsupported_swap(&self, mut limits: LinuxResources) -> LinuxResources {
        if !self.host.swap_limit
            && let Some(memory) = &mut limits.memory
        {
            memory.swap = None;
        }
        limits
    }

    /// The limits that an update writes: what it names, with what that makes of the rest.
    pub(crate) fn updated_resources(
        &self,
        asked: &Resources,
        all: &Resources,
    ) -> Result<LinuxResources> {
        let mut limits = resources::limits(asked)?;
        if asked.pids_limit.is_some_and(|limit| limit <= 0) {
            limits.pids = Some(LinuxPids { limit: Some(-1) });
        }
        if let Some(memory) = &mut limits.memory {
            // The kernel takes a new memory limit only together with a swap limit that fits.
            memory.swap = resources::limits(all)?.memory.and_then(|memory| memory.swap);
            if !self.host.swap_limit {
                memory.swap = None;
            }
        }
        Ok(limits)
    }

    fn cgroups_path(&self, record: &Record) -> Option<String> {
        let own = record.host.resources.cgroup_parent.as_str();
        if self.config.systemd_cgroups {
            let usual = if self.config.rootless { "user.slice" } else { "system.slice" };
            let slice = if own.is_empty() { usual } else { own };
            return Some(format!("{slice}:isopod:{}", record.id));
        }
        let parent = if own.is_empty() { self.config.cgroup_parent.as_str() } else { own };
        if parent.is_empty() && self.config.rootless && self.host.has_groups {
            // Beside the engine's own group. systemd takes controllers that it does not need away
            // from the children of its slices, but cannot while a child passes them on.
            return Some(format!("isopod/{}", record.id));
        }
        (!parent.is_empty()).then(|| format!("/{}/{}", parent.trim_matches('/'), record.id))
    }

    /// Writes into the configuration which namespaces the engine chooses, so that its user sees it.
    pub(crate) fn fill_namespaces(&self, host: &mut HostConfig) {
        if host.cgroupns_mode == CgroupNamespace::Default {
            let unified = self.host.cgroup_version == 2;
            host.cgroupns_mode = match &self.config.cgroup_namespace {
                CgroupNamespace::Default if unified => CgroupNamespace::Private,
                CgroupNamespace::Default => CgroupNamespace::Host,
                _ if host.privileged && !unified => CgroupNamespace::Host,
                given => given.clone(),
            };
        }
        if host.ipc_mode == IpcMode::Default {
            host.ipc_mode = self.config.ipc_mode.clone();
        }
    }

    /// Returns the directories of CDI specifications.
    #[must_use]
    pub fn cdi_directories(&self) -> &[PathBuf] {
        &self.cdi_directories
    }

    /// Returns the qualified names of the CDI devices that the specifications define.
    pub async fn cdi_devices(&self) -> Result<Vec<String>> {
        let directories = self.cdi_directories.clone();
        blocking(move || Ok(cdi::device_names(&directories))).await
    }
}

/// Returns a container's masked and read-only paths.
fn hidden_paths(host: &HostConfig, security: &Security) -> (Vec<String>, Vec<String>) {
    let unconfined = host.privileged || security.system_paths_unconfined;
    let paths = |own: &Option<Vec<String>>, usual: &[&str]| match own {
        Some(paths) => paths.clone(),
        None if unconfined => Vec::new(),
        None => usual.iter().map(|&path| path.to_owned()).collect(),
    };
    (paths(&host.masked_paths, &MASKED_PATHS), paths(&host.readonly_paths, &READONLY_PATHS))
}
