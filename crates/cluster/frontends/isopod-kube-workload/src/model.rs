//! The description of a service that compose files and swarm's `ServiceSpec` both convert into.
//!
//! Every type has a `Default` that equals Docker's, so build values with `..Default::default()`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Labels, annotations or other string pairs.
pub type Pairs = BTreeMap<String, String>;

/// A Docker-style service.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Workload {
    /// The name that resolves on each of its networks. It need not be a DNS label.
    pub name: String,
    /// The name of its objects, and the prefix of the others. See [`crate::object_name`].
    pub object_name: String,
    /// The namespace of its objects.
    pub namespace: String,
    /// Kubernetes labels for every object and pod.
    pub labels: Pairs,
    /// Annotations for the Deployment, DaemonSet or Jobs.
    pub annotations: Pairs,
    /// Annotations for the pods. Changing one replaces the pods, or runs a job again.
    pub pod_annotations: Pairs,
    /// The container.
    pub container: Container,
    /// The number and kind of its tasks.
    pub mode: Mode,
    /// The policy for replacing tasks.
    pub update: UpdatePolicy,
    /// The policy for tasks that end.
    pub restart: RestartPolicy,
    /// The choice of nodes.
    pub placement: Placement,
    /// Its networks. Without any, other pods reach only its published ports.
    pub networks: Vec<Attachment>,
    /// Whether it uses the node's network namespace.
    pub host_network: bool,
    /// The addresses that its names resolve to.
    pub endpoint_mode: EndpointMode,
    /// Its published ports.
    pub ports: Vec<Port>,
}

/// A task's container.
#[derive(Debug, Clone, Default, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "they are Docker's independent switches")]
pub struct Container {
    /// The image reference.
    pub image: String,
    /// When the node pulls the image.
    pub pull_policy: PullPolicy,
    /// The names of Secrets with registry credentials.
    pub pull_secrets: Vec<String>,
    /// The entrypoint (swarm's `Command`), or none for the image's.
    pub entrypoint: Vec<String>,
    /// The arguments (swarm's `Args`, compose's `command`).
    pub arguments: Vec<String>,
    /// The environment. Values are literal.
    pub environment: Vec<(String, String)>,
    /// The working directory, or empty.
    pub working_directory: String,
    /// `USER[:GROUP]` as names or numbers, or empty.
    pub user: String,
    /// Supplementary groups.
    pub groups: Vec<String>,
    /// The host name, or empty for the pod's name.
    pub hostname: String,
    /// Entries for `/etc/hosts`: a name and its address.
    pub hosts: Vec<(String, IpAddr)>,
    /// Additions to `/etc/resolv.conf`.
    pub dns: Dns,
    /// Whether it has a terminal.
    pub tty: bool,
    /// Whether its standard input stays open.
    pub stdin: bool,
    /// Whether its root file system is read-only.
    pub read_only: bool,
    /// Whether an init process is PID 1.
    pub init: bool,
    /// Whether it shares the node's PID namespace.
    pub host_pid: bool,
    /// Whether it shares the node's IPC namespace.
    pub host_ipc: bool,
    /// Its privileges.
    pub security: Security,
    /// Namespaced kernel parameters.
    pub sysctls: Pairs,
    /// The signal that stops it, such as `SIGINT`, or empty for the image's.
    pub stop_signal: String,
    /// The time between the stop signal and SIGKILL; 10 s by default.
    pub stop_grace_period: Option<Duration>,
    /// Containers that must succeed, in order, before it starts.
    pub pre_start: Vec<InitContainer>,
    /// A command that runs in it after it starts.
    pub post_start: Vec<String>,
    /// A command that runs in it before it stops.
    pub pre_stop: Vec<String>,
    /// Its health check.
    pub health_check: Option<HealthCheck>,
    /// Upper bounds.
    pub limits: Resources,
    /// Amounts that the scheduler sets aside.
    pub reservations: Resources,
    /// Its mounts, secrets and configs.
    pub mounts: Vec<Mount>,
}

/// A container that runs before a task's own, with the same mounts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InitContainer {
    /// The image reference.
    pub image: String,
    /// When the node pulls the image.
    pub pull_policy: PullPolicy,
    /// The arguments, or none for the image's.
    pub arguments: Vec<String>,
    /// The environment. Values are literal, and the last of a name wins.
    pub environment: Vec<(String, String)>,
    /// The working directory, or empty.
    pub working_directory: String,
    /// `USER[:GROUP]` as names or numbers, or empty.
    pub user: String,
    /// Whether it is privileged.
    pub privileged: bool,
}

/// When a node pulls an image.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PullPolicy {
    /// If the node lacks it.
    #[default]
    Missing,
    /// For each container.
    Always,
    /// Never.
    Never,
}

/// Resolver settings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Dns {
    /// Servers, which are asked after the cluster's.
    pub servers: Vec<IpAddr>,
    /// Search domains.
    pub searches: Vec<String>,
    /// Options such as `timeout:3`.
    pub options: Vec<String>,
}

/// A container's privileges.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "they are Docker's independent switches")]
pub struct Security {
    /// Whether it is privileged.
    pub privileged: bool,
    /// Capabilities to add, with or without `CAP_`.
    pub add_capabilities: Vec<String>,
    /// Capabilities to drop.
    pub drop_capabilities: Vec<String>,
    /// Whether `no_new_privs` is set.
    pub no_new_privileges: bool,
    /// Whether it runs without the default seccomp profile.
    pub seccomp_unconfined: bool,
    /// Whether it runs without the default AppArmor profile.
    pub apparmor_unconfined: bool,
}

/// A health check. A zero duration or count means Docker's default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HealthCheck {
    /// Docker's form: `CMD` and the words, `CMD-SHELL` and a script, or `NONE`.
    pub test: Vec<String>,
    /// The time between checks.
    pub interval: Duration,
    /// The time that one check may take.
    pub timeout: Duration,
    /// The time after the start in which failures do not count.
    pub start_period: Duration,
    /// The time between checks in the start period.
    pub start_interval: Duration,
    /// The number of consecutive failures that make the container unhealthy.
    pub retries: u32,
    /// Whether an unhealthy container is restarted, as in swarm. Otherwise it is only not ready.
    pub restarts: bool,
}

/// Amounts of CPU and memory. Zero means none is stated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Resources {
    /// Billionths of a CPU.
    pub nano_cpus: u64,
    /// Memory.
    pub memory_bytes: u64,
}

/// A mount in the container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mount {
    /// The content.
    pub source: MountSource,
    /// The absolute path in the container.
    pub target: String,
    /// Whether it is read-only. Secrets and configs always are.
    pub read_only: bool,
}

/// The content of a mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MountSource {
    /// A PersistentVolumeClaim, which all tasks share.
    Claim {
        /// The claim's name.
        name: String,
        /// A directory in the volume, or empty.
        subpath: String,
        /// Whether an empty volume gets the image's files.
        populate: bool,
    },
    /// A volume that lives as long as its task.
    Anonymous {
        /// Whether it gets the image's files.
        populate: bool,
    },
    /// A path of the node.
    Bind {
        /// The absolute path.
        path: String,
        /// Whether a missing path is created as a directory.
        create: bool,
        /// Docker's propagation mode, such as `rslave`, or empty.
        propagation: String,
    },
    /// A tmpfs.
    Tmpfs {
        /// Its size, or zero.
        size_bytes: u64,
    },
    /// One key of a Secret or ConfigMap, as a file.
    File(Store, File),
    /// Keys of a Secret or ConfigMap, as a directory. Each has its relative path.
    Directory(Store, Vec<(String, File)>),
}

/// An object that holds files. See [`Store::object`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Store {
    /// A Secret, by name.
    Secret(String),
    /// A ConfigMap, by name.
    ConfigMap(String),
}

/// A file whose content is a key of a [`Store`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    /// The key; [`crate::DATA_KEY`] by default.
    pub key: String,
    /// The permission bits; 0444 by default.
    pub mode: u32,
    /// The owner. All files of a directory have that of the first.
    pub uid: u32,
    /// The group.
    pub gid: u32,
}

impl Default for File {
    fn default() -> Self {
        Self { key: crate::DATA_KEY.to_owned(), mode: 0o444, uid: 0, gid: 0 }
    }
}

/// The number and kind of a service's tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mode {
    /// A Deployment; a Job if the restart condition is not [`RestartCondition::Any`].
    Replicated(u32),
    /// A DaemonSet.
    Global,
    /// A Job.
    ReplicatedJob {
        /// The number of tasks that must succeed.
        completions: u32,
        /// The number of tasks that run at once.
        concurrency: u32,
    },
    /// A Job on each of these nodes. [`Placement::admits_labels`] tells which nodes qualify.
    GlobalJob(Vec<String>),
}

impl Default for Mode {
    fn default() -> Self {
        Self::Replicated(1)
    }
}

/// The policy for replacing tasks. The caller carries out a failure action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdatePolicy {
    /// The number of tasks that are replaced at once; zero means all.
    pub parallelism: u32,
    /// The time between batches.
    pub delay: Duration,
    /// Whether a new task starts before the old one stops.
    pub start_first: bool,
    /// The time that a task keeps running after it stopped getting new connections.
    pub drain: Duration,
}

impl Default for UpdatePolicy {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay: Duration::ZERO,
            start_first: false,
            drain: Duration::from_secs(2),
        }
    }
}

/// The policy for tasks that end. The delay is the node's exponential back-off.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RestartPolicy {
    /// The exits that cause a restart. A job treats `Any` as `OnFailure`.
    pub condition: RestartCondition,
    /// The limit of restarts for each task, or zero.
    pub max_attempts: u32,
}

/// The exits that cause a restart.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RestartCondition {
    /// All.
    #[default]
    Any,
    /// Those with a status other than zero.
    OnFailure,
    /// None.
    Never,
}

/// The choice of nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Placement {
    /// Conditions that a node must meet.
    pub constraints: Vec<crate::Constraint>,
    /// Keys of node labels over whose values tasks are spread. See [`crate::node_label`].
    pub spread: Vec<String>,
    /// The limit of tasks on one node, or zero.
    pub max_per_node: u32,
}

/// A service's membership in a network of its namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Attachment {
    /// The network's name.
    pub network: String,
    /// Further names of the service on this network.
    pub aliases: Vec<String>,
    /// Whether the network has no route to the outside.
    pub internal: bool,
}

/// The addresses that a service's names resolve to. `tasks.NAME` always gives those of the tasks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum EndpointMode {
    /// One virtual IP, which forwards every port.
    #[default]
    Vip,
    /// The tasks' addresses.
    DnsRoundRobin,
}

/// A published port.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Port {
    /// The container's port.
    pub target: u16,
    /// The nodes' port. With zero, an ingress port gets a node port from the API server.
    pub published: u16,
    /// The protocol.
    pub protocol: Protocol,
    /// The nodes on which it is open.
    pub mode: PublishMode,
}

/// A transport protocol.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Protocol {
    /// TCP.
    #[default]
    Tcp,
    /// UDP.
    Udp,
    /// SCTP.
    Sctp,
}

/// The nodes on which a port is open.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PublishMode {
    /// Every node, which forwards to any task.
    #[default]
    Ingress,
    /// The node of each task, on one address or all.
    Host(Option<IpAddr>),
}
