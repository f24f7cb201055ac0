//! Upgrades of a cluster, one machine at a time.
//!
//! The command plans ([`plan`]) and assigns one step to one machine after the other ([`Driver`]).
//! Each machine's supervisor waits for its step and carries it out ([`follow`]). They meet in
//! records that only the routes under `/v1-isopod/` reach, so the right to write an ordinary
//! object never allows running a binary.

mod api;
mod binary;
mod drain;
mod driver;
mod failure;
mod health;
mod machine;
mod os;
mod planner;
mod pod;
pub(crate) mod records;
mod replicas;
mod trial;
mod workloads;

use isopod_base::Digest;
use serde::{Deserialize, Serialize};

pub use self::api::Overview;
pub use self::binary::describe_binary;
pub use self::driver::{Driver, Error, Timing};
pub use self::machine::{MachineOptions, follow};
pub use self::planner::{Cluster, Plan, PlanOptions, PlannedStep, Skipped, plan, plan_rollback};
pub(crate) use self::records::is_own_key;
pub use self::trial::{TRIAL_COMMAND, run_trial};

/// The release that an upgrade installs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Target {
    /// An isopod binary.
    Binary(Binary),
    /// The reference of a release of the container host OS.
    OsImage(String),
}

/// An executable file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binary {
    /// Its SHA-256.
    pub digest: Digest,
    /// Its version of isopod; empty if unknown.
    pub version: String,
    /// Its ELF machine number; 0 if it is not an ELF file.
    pub architecture: u16,
}

/// The latest upgrade of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// A random ID.
    pub id: String,
    /// The release.
    pub target: Target,
    /// Its progress.
    pub phase: Phase,
    /// The number of machines in its plan.
    pub total: usize,
    /// The reason for a rollback.
    pub error: Option<String>,
}

/// The progress of an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Machines are being upgraded, or the command was interrupted while they were.
    Upgrading,
    /// Machines are being rolled back, or the command was interrupted while they were.
    RollingBack,
    /// Every machine of the plan runs the target.
    Complete,
    /// The machines run their earlier releases again.
    RolledBack,
}

/// The record of a server, witness or joined agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// Its node name.
    pub name: String,
    /// The part that the machine writes.
    pub report: Report,
    /// The part that an administrator writes.
    pub step: Option<Step>,
}

/// A machine's own account of itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The binary that it runs.
    pub binary: Binary,
    /// The reason why that binary cannot be replaced.
    pub obstacle: Option<String>,
    /// The release of the container host OS, if it runs one.
    pub os: Option<OsRelease>,
    /// The result of its last step.
    pub outcome: Option<Outcome>,
}

/// The running release of the container host OS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OsRelease {
    /// Its version.
    pub version: String,
    /// The reference that installed it; empty if unknown.
    pub image: String,
    /// `good` or `trial`; or `current` after a staging step that found its release running.
    pub state: String,
}

/// The result of a step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// The step's ID.
    pub step: String,
    /// The cause of a failure, after which the machine runs the release from before the step.
    pub error: Option<String>,
}

/// The work of one machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Step {
    /// A random ID. A machine carries out each step once.
    pub id: String,
    /// The ID of the upgrade.
    pub upgrade: String,
    /// The change.
    pub action: Action,
    /// The change that undoes it; `None` if this step is itself a rollback.
    pub undo: Option<Action>,
    /// The time that a new binary has to come up.
    pub timeout_s: u64,
    /// Whether the health checks have passed after it.
    pub is_verified: bool,
}

/// A change to a machine. Each does nothing if the machine is in that state already.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Action {
    /// Run this binary.
    Install(Binary),
    /// Boot the release with this reference.
    UpdateOs(String),
    /// Boot the previous release, which has this version.
    RollBackOs(String),
}

/// Separates the random part of a staging step's ID from its reference.
const STAGE_MARK: &str = " stage ";
/// See [`OsRelease::state`].
const CURRENT: &str = "current";

impl Step {
    /// Returns a step that writes a release to the other slot of a machine, which runs `version`.
    ///
    /// Servers of earlier releases refuse an action that they do not know, and drop a new field. So
    /// the action is a rollback to the running version, which changes nothing, and the ID carries
    /// the image's reference. A machine that does not know staging reports success, and fetches the
    /// image after its drain.
    fn staging(upgrade: &str, image: &str, version: &str, timeout_s: u64) -> Self {
        Self {
            id: format!("{}{STAGE_MARK}{image}", isopod_base::id::full()),
            upgrade: upgrade.to_owned(),
            action: Action::RollBackOs(version.to_owned()),
            undo: None,
            timeout_s,
            is_verified: false,
        }
    }

    /// Returns the reference of a step from [`Self::staging`].
    fn staged_image(&self) -> Option<&str> {
        Some(self.id.split_once(STAGE_MARK)?.1)
    }
}

impl Phase {
    /// Returns whether the upgrade is unfinished.
    pub fn is_active(self) -> bool {
        matches!(self, Self::Upgrading | Self::RollingBack)
    }
}

impl std::fmt::Display for Binary {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let version = if self.version.is_empty() { "unknown version" } else { &self.version };
        write!(formatter, "{version} ({})", self.digest.short())
    }
}

impl std::fmt::Display for Target {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Binary(binary) => binary.fmt(formatter),
            Self::OsImage(image) => image.fmt(formatter),
        }
    }
}

impl std::fmt::Display for Action {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Install(binary) => binary.fmt(formatter),
            Self::UpdateOs(release) | Self::RollBackOs(release) => release.fmt(formatter),
        }
    }
}
