//! Containers: what they are to run, and how they are.

use super::{HostConfig, MountPoint};
use isopod_base::times::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The portable half of a container's configuration.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerConfig {
    /// Host name; empty means the short id.
    pub hostname: String,
    /// NIS domain name.
    pub domainname: String,
    /// `user[:group]` by name or number; empty means the image's, or root.
    pub user: String,
    /// Whether the creating client attaches stdin.
    pub attach_stdin: bool,
    /// Whether the creating client attaches stdout.
    pub attach_stdout: bool,
    /// Whether the creating client attaches stderr.
    pub attach_stderr: bool,
    /// Exposed ports, `80/tcp`.
    pub exposed_ports: BTreeSet<String>,
    /// Whether the process gets a terminal.
    pub tty: bool,
    /// Whether stdin stays open without an attached client.
    pub open_stdin: bool,
    /// Whether stdin closes when its first client leaves.
    pub stdin_once: bool,
    /// `KEY=value`; a bare `KEY` removes the image's.
    pub env: Vec<String>,
    /// Arguments; `None` takes the image's (unless an entry point is given).
    pub cmd: Option<Vec<String>>,
    /// Health check; `None` takes the image's.
    pub healthcheck: Option<Healthcheck>,
    /// Whether `cmd` is already escaped (Windows images).
    pub args_escaped: bool,
    /// The image as the user named it.
    pub image: String,
    /// Anonymous volumes, by path in the container.
    pub volumes: BTreeSet<String>,
    /// Working directory.
    pub working_dir: String,
    /// Entry point; `None` takes the image's, an empty list or `[""]` clears it.
    pub entrypoint: Option<Vec<String>>,
    /// Whether the network is off.
    pub network_disabled: bool,
    /// Build triggers.
    pub on_build: Vec<String>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Signal that stops the container, by name or number; empty means `SIGTERM`.
    pub stop_signal: String,
    /// Seconds between that signal and the kill; `None` means 10, negative means never.
    pub stop_timeout: Option<i64>,
    /// Shell for the shell form of commands.
    pub shell: Vec<String>,
}

/// A container's health check. Durations are nanoseconds, 0 inherits.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Healthcheck {
    /// `[]` inherits; `["NONE"]`; `["CMD", args...]`; `["CMD-SHELL", command]`.
    pub test: Vec<String>,
    /// Time between checks.
    pub interval_ns: i64,
    /// Time after which a check counts as failed.
    pub timeout_ns: i64,
    /// Grace time at the start, during which failures do not count.
    pub start_period_ns: i64,
    /// Time between checks during the start period.
    pub start_interval_ns: i64,
    /// Consecutive failures that make a container unhealthy.
    pub retries: i64,
}

/// A request to create a container.
#[derive(Clone, Debug, Default)]
pub struct CreateContainer {
    /// Name without the slash; `None` lets the engine choose.
    pub name: Option<String>,
    /// `os/arch[/variant]`; `None` takes the host's.
    pub platform: Option<String>,
    /// The portable configuration.
    pub config: ContainerConfig,
    /// The part that depends on the host.
    pub host: HostConfig,
    /// The requested settings in each network, by its name or ID.
    pub networks: BTreeMap<String, super::EndpointSettings>,
    /// Whether read-only binds are so at their top only.
    pub shallow_read_only: bool,
}

/// The result of creating a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedContainer {
    /// Full id.
    pub id: String,
    /// Warnings for the user.
    pub warnings: Vec<String>,
}

/// The states of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Status {
    /// Made, never started.
    #[default]
    Created,
    /// Its process runs.
    Running,
    /// Its processes are frozen.
    Paused,
    /// It ended and waits to be restarted by its policy.
    Restarting,
    /// It is being removed.
    Removing,
    /// It ended.
    Exited,
    /// Its removal failed.
    Dead,
}

impl Status {
    /// Docker's word for it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Restarting => "restarting",
            Self::Removing => "removing",
            Self::Exited => "exited",
            Self::Dead => "dead",
        }
    }

    /// Whether there is a process: running or paused.
    #[must_use]
    pub fn is_alive(self) -> bool {
        matches!(self, Self::Running | Self::Paused)
    }
}

/// The state of a container.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerState {
    /// Its state.
    pub status: Status,
    /// Process id on the host, 0 when not running.
    pub pid: i32,
    /// Exit code of the last run.
    pub exit_code: i32,
    /// Whether the kernel killed a process of it for lack of memory.
    pub oom_killed: bool,
    /// The error that prevented the start.
    pub error: String,
    /// The time of the last start.
    #[serde(with = "super::container::nanos")]
    pub started_at: Option<Timestamp>,
    /// The time of the last exit.
    #[serde(with = "super::container::nanos")]
    pub finished_at: Option<Timestamp>,
    /// Restarts by the policy since the user's last start.
    pub restart_count: u32,
    /// Whether a user stopped it, which `unless-stopped` respects.
    pub stopped_by_user: bool,
    /// Health, when there is a check and the container has run.
    #[serde(skip)]
    pub health: Option<Health>,
}

/// Whether a container is healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HealthStatus {
    /// Not yet known.
    Starting,
    /// The last check passed.
    Healthy,
    /// Checks keep failing.
    Unhealthy,
}

impl HealthStatus {
    /// Docker's word for it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
        }
    }
}

/// Health of a container.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Health {
    /// The verdict.
    pub status: HealthStatus,
    /// Consecutive failures.
    pub failing_streak: u32,
    /// The last five results, the oldest first.
    pub log: Vec<HealthResult>,
}

/// One run of a health check.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HealthResult {
    /// The start time.
    pub start: Timestamp,
    /// The end time.
    pub end: Timestamp,
    /// 0 is healthy.
    pub exit_code: i32,
    /// The check's output, at most 4096 bytes.
    pub output: String,
}

/// Everything about a container.
#[derive(Clone, Debug)]
pub struct ContainerDetails {
    /// Full id.
    pub id: String,
    /// Name without the slash.
    pub name: String,
    /// The creation time.
    pub created: Timestamp,
    /// Its executable (first word of entry point and command).
    pub path: String,
    /// The rest of them.
    pub args: Vec<String>,
    /// The container's state.
    pub state: ContainerState,
    /// Id of its image, `sha256:…`.
    pub image_id: String,
    /// The portable configuration, the image's merged in.
    pub config: ContainerConfig,
    /// The part that depends on the host.
    pub host: HostConfig,
    /// The container's mounts.
    pub mounts: Vec<MountPoint>,
    /// Its networks, and the ports that are published now.
    pub networks: super::ContainerNetworks,
    /// Its names in containers that link to it, as `CONTAINER/ALIAS`; only in lists.
    pub linked_names: Vec<String>,
    /// File on the host that is its `/etc/resolv.conf`.
    pub resolv_conf_path: PathBuf,
    /// Likewise `/etc/hostname`.
    pub hostname_path: PathBuf,
    /// Likewise `/etc/hosts`.
    pub hosts_path: PathBuf,
    /// Its log file; empty when its log driver keeps none.
    pub log_path: PathBuf,
    /// Ids of exec sessions that run.
    pub exec_ids: Vec<String>,
    /// Snapshot driver.
    pub driver: String,
    /// `linux`.
    pub platform: String,
    /// Paths of the snapshot by role (`LowerDir`, `UpperDir`, `WorkDir`, `MergedDir`).
    pub driver_data: BTreeMap<String, String>,
    /// Sizes, when asked for.
    pub size: Option<ContainerSize>,
}

/// The disk usage of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ContainerSize {
    /// Bytes that the container wrote.
    pub written_bytes: u64,
    /// Bytes of its whole root file system.
    pub root_bytes: u64,
}

/// Options for listing containers.
#[derive(Clone, Debug, Default)]
pub struct ListContainers {
    /// Those that do not run, too.
    pub all: bool,
    /// At most so many, the newest (implies `all`).
    pub limit: Option<usize>,
    /// With sizes.
    pub size: bool,
    /// `id name label ancestor before since status exited health network volume publish expose
    /// is-task`.
    pub filters: super::Filters,
}

/// The changes of the list of all containers after a revision.
#[derive(Clone, Debug)]
pub struct ListChanges {
    /// The revision that these changes lead to.
    pub revision: u64,
    /// The containers that are new or have changed.
    pub changed: Vec<ContainerDetails>,
    /// The IDs of all containers, the newest first, if any was added or removed.
    pub order: Option<Vec<String>>,
}

/// The condition that ends a wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WaitCondition {
    /// As soon as the container does not run.
    #[default]
    NotRunning,
    /// At the next exit, even if it does not run now.
    NextExit,
    /// The container has been removed.
    Removed,
}

/// The result of a wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitResult {
    /// Exit code.
    pub exit_code: i32,
    /// The error that ended the wait, e.g. a failed removal.
    pub error: Option<String>,
}

/// Options for removing a container.
#[derive(Clone, Copy, Debug, Default)]
pub struct RemoveContainer {
    /// Kill it first if it runs.
    pub force: bool,
    /// Remove its anonymous volumes.
    pub volumes: bool,
}

/// The processes of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Top {
    /// The columns.
    pub titles: Vec<String>,
    /// A row a process.
    pub processes: Vec<Vec<String>>,
}

/// The kind of a container's change to a path of its image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// It was changed.
    Modified,
    /// It is new.
    Added,
    /// It is gone.
    Deleted,
}

/// A path that differs from the image's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The kind of change.
    pub kind: ChangeKind,
    /// Path in the container, absolute.
    pub path: String,
}

/// A request to make an image of a container.
#[derive(Clone, Debug, Default)]
pub struct CommitContainer {
    /// `repository[:tag]`; empty leaves the image without a name.
    pub reference: String,
    /// The commit message.
    pub comment: String,
    /// By whom.
    pub author: String,
    /// Freeze the container meanwhile.
    pub pause: bool,
    /// Dockerfile instructions applied to the configuration.
    pub changes: Vec<String>,
    /// Fields that replace the container's; `None` leaves its configuration.
    pub config: Option<ContainerConfig>,
}

/// The objects that a prune removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    /// Ids or names.
    pub removed: Vec<String>,
    /// Bytes freed.
    pub reclaimed_bytes: u64,
}

/// A file of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathStat {
    /// Last component.
    pub name: String,
    /// Bytes.
    pub size: u64,
    /// `st_mode` of Unix.
    pub mode: u32,
    /// Modification time.
    pub mtime: Timestamp,
    /// The target of a symbolic link, resolved in the container; empty for other files.
    pub link_target: String,
}

/// Options for unpacking an archive into a container.
#[derive(Clone, Copy, Debug, Default)]
pub struct PutArchive {
    /// Refuse to replace a directory by a file and the reverse.
    pub no_overwrite_dir_non_dir: bool,
    /// Keep the owners of the archive; otherwise root owns what is unpacked.
    pub copy_owners: bool,
    /// Gives the unpacked files to the container's user, if it has one.
    pub for_user: bool,
}

/// Times in the journal: nanoseconds since 1970, absent when never.
pub(crate) mod nanos {
    use isopod_base::times::Timestamp;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<S: Serializer>(
        time: &Option<Timestamp>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        time.map(|t| i64::try_from(t.nanos()).unwrap_or(i64::MAX)).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Timestamp>, D::Error> {
        Ok(Option::<i64>::deserialize(deserializer)?.map(|n| Timestamp::from_nanos(n.into())))
    }
}
