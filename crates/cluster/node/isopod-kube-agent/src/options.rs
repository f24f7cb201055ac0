//! The agent's settings.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File, TryLockError};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use isopod_base::files::FileError;
use isopod_kube_pods::Threshold;
use isopod_kube_types::core::Taint;
use isopod_kube_types::{Json, Map, Quantity, decode_lossy};
use serde_json::Value;

use crate::Error;

/// An agent that was just killed needs a moment to exit, so its lock is tried for two seconds.
const LOCK_ATTEMPTS: u32 = 100;
const LOCK_PAUSE: Duration = Duration::from_millis(20);

/// The sysctls that the kubelet's `--protect-kernel-defaults` checks.
const KERNEL_DEFAULTS: [(&str, &str); 6] = [
    ("kernel.keys.root_maxbytes", "25000000"),
    ("kernel.keys.root_maxkeys", "1000000"),
    ("kernel.panic", "10"),
    ("kernel.panic_on_oops", "1"),
    ("vm.overcommit_memory", "1"),
    ("vm.panic_on_oom", "0"),
];

/// The settings of [`run`](crate::run).
#[derive(Debug, Clone)]
pub struct Options {
    /// The Node's name.
    pub node_name: String,
    /// The node's addresses: one, or one of each family.
    pub node_ips: Vec<IpAddr>,
    /// The addresses at which clients outside the cluster reach the node, as behind 1:1 NAT.
    pub external_ips: Vec<IpAddr>,
    /// The node's DNS names inside the cluster.
    pub internal_names: Vec<String>,
    /// The node's DNS names outside the cluster.
    pub external_names: Vec<String>,
    /// Labels to set on the Node.
    pub node_labels: BTreeMap<String, String>,
    /// Taints with which a new Node is registered.
    pub node_taints: Vec<Value>,
    /// The path of the runtime's CRI socket, with or without `unix://`.
    pub runtime_endpoint: PathBuf,
    /// The directory for volumes and plugins.
    pub root_directory: PathBuf,
    /// The directory for container logs.
    pub log_directory: PathBuf,
    /// The directory of static pod manifests.
    pub static_pod_directory: Option<PathBuf>,
    /// The address of the node's HTTPS API.
    pub listen: SocketAddr,
    /// The serving certificate and its key; without them, the agent signs its own.
    pub tls_identity: Option<(PathBuf, PathBuf)>,
    /// The CA of client certificates; without it, clients need a token.
    pub client_ca: Option<PathBuf>,
    /// The addresses of the cluster's DNS.
    pub cluster_dns: Vec<IpAddr>,
    /// The cluster's DNS domain.
    pub cluster_domain: String,
    /// The cluster's pod CIDRs, to which the runtime need not masquerade traffic.
    pub cluster_cidrs: Vec<String>,
    /// The cluster's pod network, which decides the MTU of pods. `None` leaves it to the runtime.
    pub network_backend: Option<isopod_kube_overlay::Backend>,
    /// The kubeconfig with which other nodes are listed and called, for images and probes.
    pub peer_kubeconfig: Option<PathBuf>,
    /// The resolver settings that pods inherit; by default the host's.
    pub resolv_conf: Option<PathBuf>,
    /// The cgroup in which `kubepods` is created.
    pub cgroup_root: String,
    /// Whether systemd manages cgroups, for a runtime that does not report its driver.
    pub systemd_cgroups: bool,
    /// The most pods that the node runs.
    pub max_pods: u32,
    /// The resources that are kept from pods, as a resource list.
    pub reserved: Value,
    /// The thresholds below which pods are evicted.
    pub eviction_thresholds: Vec<Threshold>,
    /// The disk usage in percent at which image collection starts, and that at which it stops.
    pub image_gc_percent: (u8, u8),
    /// The size at which a container's log is rotated.
    pub log_max_bytes: u64,
    /// The number of log files of a container.
    pub log_max_files: usize,
    /// Further sysctls that pods may set; a name may end with `*`.
    pub unsafe_sysctls: Vec<String>,
    /// The time by which the host's shutdown is delayed to stop pods; zero turns that off.
    pub shutdown_grace_period: Duration,
    /// The most processes and threads of a pod.
    pub pod_pids_max: Option<u64>,
    /// Whether a container that names no seccomp profile gets the runtime's.
    pub seccomp_default: bool,
    /// Whether the kernel must have the kubelet's settings: see [`Self::missing_kernel_defaults`].
    pub protect_kernel_defaults: bool,
    /// The `registries.yaml` by which isopod's engine pulls images. It is read for each pull.
    pub registries_file: Option<PathBuf>,
    /// Whether a registry that has mirrors in that file is never asked itself.
    pub disable_default_endpoint: bool,
    /// The file below `/run` in which the Lease's renewals are noted, for `watch_singletons`.
    pub renewal_file: Option<PathBuf>,
    /// Whether a cloud controller initialises the Node, and maintains its addresses.
    pub has_cloud_controller: bool,
    /// The machine's ID at its cloud provider, for the Node's `spec.providerID`.
    pub provider_id: Option<String>,
    /// The unix socket of this node's Ingress proxy, to which `/ingress` is relayed.
    pub ingress_socket: Option<PathBuf>,
    /// The data root of this machine's engine, which has the timelines of compose projects.
    pub engine_data_root: Option<PathBuf>,
    /// The socket of that engine, which knows what containers have written.
    pub engine_endpoint: Option<isopod_client::Endpoint>,
}

impl Options {
    /// The default of `eviction_thresholds`. A percentage of a large disk would evict too early.
    pub const EVICTION_DEFAULT: &str =
        "memory.available<100Mi,nodefs.available<500Mi,imagefs.available<500Mi";

    /// Returns the defaults for a node.
    pub fn new(node_name: &str, node_ip: IpAddr, runtime_endpoint: impl Into<PathBuf>) -> Self {
        Self {
            node_name: node_name.to_owned(),
            node_ips: vec![node_ip],
            external_ips: Vec::new(),
            internal_names: Vec::new(),
            external_names: Vec::new(),
            node_labels: BTreeMap::new(),
            node_taints: Vec::new(),
            runtime_endpoint: runtime_endpoint.into(),
            root_directory: "/var/lib/kubelet".into(),
            log_directory: "/var/log/pods".into(),
            static_pod_directory: None,
            listen: (Ipv4Addr::UNSPECIFIED, 10250).into(),
            tls_identity: None,
            client_ca: None,
            cluster_dns: Vec::new(),
            cluster_domain: "cluster.local".into(),
            cluster_cidrs: Vec::new(),
            network_backend: None,
            peer_kubeconfig: None,
            resolv_conf: None,
            cgroup_root: "/".into(),
            systemd_cgroups: false,
            max_pods: 110,
            reserved: Value::Null,
            eviction_thresholds: Self::EVICTION_DEFAULT
                .split(',')
                .flat_map(Threshold::parse)
                .collect(),
            image_gc_percent: (85, 80),
            log_max_bytes: 10 << 20,
            log_max_files: 5,
            unsafe_sysctls: Vec::new(),
            shutdown_grace_period: Duration::ZERO,
            pod_pids_max: None,
            seccomp_default: false,
            protect_kernel_defaults: false,
            registries_file: None,
            disable_default_endpoint: false,
            renewal_file: None,
            has_cloud_controller: false,
            provider_id: None,
            ingress_socket: None,
            engine_data_root: None,
            engine_endpoint: None,
        }
    }

    /// Returns the sysctls, as `NAME=VALUE`, that `protect_kernel_defaults` wants and the kernel
    /// does not have. One that cannot be read counts as missing. The agent never changes them.
    pub fn missing_kernel_defaults(&self) -> Vec<String> {
        if !self.protect_kernel_defaults {
            return Vec::new();
        }
        let is_missing = |(name, wanted): &&(&str, &str)| {
            let file = Path::new("/proc/sys").join(name.replace('.', "/"));
            !std::fs::read_to_string(file).is_ok_and(|value| value.trim() == *wanted)
        };
        let missing = KERNEL_DEFAULTS.iter().filter(is_missing);
        missing.map(|(name, value)| format!("{name}={value}")).collect()
    }

    pub(crate) fn taints(&self) -> Vec<Taint> {
        self.node_taints.iter().map(|taint| decode_setting("node_taints", taint)).collect()
    }

    pub(crate) fn reservations(&self) -> Map<Quantity> {
        decode_setting("reserved", &self.reserved)
    }

    /// Creates the directories, makes their paths canonical, and locks the root directory.
    pub(crate) async fn claim_root_directory(&mut self) -> Result<File, Error> {
        let create = |path: &Path, mode| {
            let created = DirBuilder::new().recursive(true).mode(mode).create(path);
            created.and_then(|()| path.canonicalize()).map_err(FileError::at("create", path))
        };
        self.log_directory = create(&self.log_directory, 0o755)?;
        self.root_directory = create(&self.root_directory, 0o755)?;
        for name in ["pods", "plugins", "plugins_registry"] {
            create(&self.root_directory.join(name), 0o750)?;
        }

        let path = self.root_directory.join("agent.lock");
        let file = File::create(&path).map_err(FileError::at("create", &path))?;
        for _ in 0..LOCK_ATTEMPTS {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(error)) => {
                    return Err(Error::File(FileError::at("lock", &path)(error)));
                }
            }
            tokio::time::sleep(LOCK_PAUSE).await;
        }
        Err(Error::Locked(self.root_directory.clone()))
    }
}

/// Reads a setting that a user of the library has given as JSON.
fn decode_setting<T: Json + Default>(setting: &str, json: &Value) -> T {
    let (value, errors) = decode_lossy(json);
    errors.iter().for_each(|error| tracing::warn!(setting, "ignoring a value: {error}"));
    value
}
