//! Where an engine keeps its things and how it makes containers.

use crate::error::{Error, Result};
use isopod_base::user_places;
use std::path::PathBuf;

/// Configuration of an engine.
#[derive(Clone, Debug)]
pub struct Config {
    /// Durable data: images, containers, volumes, the journal.
    pub data_root: PathBuf,
    /// The folder for state that need not survive a reboot: supervisors' sockets, FIFOs and runtime
    /// state.
    pub exec_root: PathBuf,
    /// The program that holds `supervisor` and `init` modes; `None` means the running one.
    pub program: Option<PathBuf>,
    /// Parent of the containers' cgroups; without one they are beside the engine's own.
    pub cgroup_parent: String,
    /// Whether cgroups are made by systemd.
    pub systemd_cgroups: bool,
    /// Default log driver.
    pub log_driver: String,
    /// Its options.
    pub log_options: std::collections::BTreeMap<String, String>,
    /// Network of containers that name none.
    pub default_network: crate::NetworkMode,
    /// The defaults for networks.
    pub network: crate::NetworkOptions,
    /// Whether containers get an init by default.
    pub init: bool,
    /// Default ulimits.
    pub ulimits: Vec<crate::Ulimit>,
    /// Default size of `/dev/shm`.
    pub shm_size_bytes: u64,
    /// Cgroup namespace of containers that say nothing.
    pub cgroup_namespace: crate::CgroupNamespace,
    /// IPC namespace of containers that say nothing.
    pub ipc_mode: crate::IpcMode,
    /// Whether containers can gain no privileges unless they say otherwise.
    pub no_new_privileges: bool,
    /// Whether clients should offer the features that Docker calls experimental. They are always served.
    pub experimental: bool,
    /// Filter of system calls of containers that name none: a profile in JSON, or `unconfined`;
    /// `None` is docker's.
    pub seccomp_profile: Option<String>,
    /// Proxies towards registries.
    pub proxies: Proxies,
    /// The settings that can change while the engine runs.
    pub live: crate::LiveConfig,
    /// Whether the engine runs without root's rights, as root of a user namespace only.
    pub rootless: bool,
}

/// Proxies towards registries; what is not set is as the environment has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proxies {
    /// For addresses of `http`.
    pub http: Option<String>,
    /// For addresses of `https`.
    pub https: Option<String>,
    /// Hosts that are spoken to directly, with commas.
    pub exceptions: Option<String>,
}

impl Proxies {
    /// With what the environment says of those that are not set.
    #[must_use]
    pub fn or_environment(&self) -> Self {
        let read = |own: &Option<String>, name: &str| {
            let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
            own.clone().or_else(|| variable(name)).or_else(|| variable(&name.to_lowercase()))
        };
        Self {
            http: read(&self.http, "HTTP_PROXY"),
            https: read(&self.https, "HTTPS_PROXY"),
            exceptions: read(&self.exceptions, "NO_PROXY"),
        }
    }
}

impl Config {
    /// The usual places: those of root, or those of the user who runs this.
    pub fn for_host() -> Result<Self> {
        if rustix::process::geteuid().is_root() { Ok(Self::for_root()) } else { Self::for_user() }
    }

    /// The usual places of root.
    #[must_use]
    pub fn for_root() -> Self {
        Self::in_directories("/var/lib/isopod".into(), "/run/isopod".into())
    }

    /// The usual places of somebody else. Such an engine needs [`crate::rootless::enter`].
    pub fn for_user() -> Result<Self> {
        let data = user_places::data_directory()
            .ok_or_else(|| Error::invalid("neither XDG_DATA_HOME nor HOME is set"))?;
        let run = user_places::runtime_directory();
        Ok(Self {
            rootless: true,
            cgroup_parent: String::new(),
            ..Self::in_directories(data.join("isopod"), run.join("isopod"))
        })
    }

    /// The usual settings with everything below two directories.
    #[must_use]
    pub fn in_directories(data_root: PathBuf, exec_root: PathBuf) -> Self {
        Self {
            data_root,
            exec_root,
            program: None,
            cgroup_parent: "/isopod".into(),
            systemd_cgroups: false,
            // Clients know what they can read by this name (docker-py prints nothing of others).
            log_driver: "json-file".into(),
            log_options: std::collections::BTreeMap::new(),
            default_network: crate::NetworkMode::Named("bridge".into()),
            network: crate::NetworkOptions::default(),
            init: false,
            ulimits: Vec::new(),
            shm_size_bytes: 64 << 20,
            cgroup_namespace: crate::CgroupNamespace::Default,
            ipc_mode: crate::IpcMode::Private,
            no_new_privileges: false,
            experimental: false,
            seccomp_profile: None,
            proxies: Proxies::default(),
            live: crate::LiveConfig::default(),
            rootless: false,
        }
    }

    /// The durable directory of a container.
    pub(crate) fn data_dir(&self, id: &str) -> PathBuf {
        self.data_root.join("containers").join(id)
    }

    /// The run-time directory of a container.
    pub(crate) fn exec_dir(&self, id: &str) -> PathBuf {
        self.exec_root.join("containers").join(id)
    }

    /// Returns whether a mount's source is a file that the node made for a pod, such as its
    /// `/etc/hosts` or a secret. Docker does not list those of a task.
    pub(crate) fn is_pod_file(&self, source: &str) -> bool {
        let source = std::path::Path::new(source);
        source.starts_with(self.exec_root.join("pods"))
            || source.starts_with(self.data_root.join("cluster/agent/kubelet/pods"))
    }
}
