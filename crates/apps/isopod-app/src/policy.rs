//! The terms on which a release judges a service.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The purpose of a service, which decides what its exit means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ServiceKind {
    /// It has a domain or a published port, so any exit is a failure.
    Server,
    /// It may run indefinitely. If it exits with code 0, it counts as a job.
    #[default]
    Worker,
    /// It must exit with code 0.
    Job,
    /// It runs on a schedule, and no run decides a release.
    Schedule,
}

/// The treatment of a service's new containers after its release has failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnFailure {
    /// They are rolled back, unless they still run and have taken over writable data from the
    /// containers that they replaced.
    #[default]
    SpareData,
    /// They are always rolled back: `update_config.failure_action: rollback`.
    Return,
    /// They are always left running: `update_config.failure_action: pause`.
    Stay,
}

/// The parts of a service's definition that matter to the verdict.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Policy {
    /// Its kind.
    pub kind: ServiceKind,
    /// `update_config.monitor`: the least time that it gets to become ready.
    pub patience_s: u64,
    /// Its fate after a failed release.
    pub on_failure: OnFailure,
    /// Whether it is a job that every dependent can do without.
    pub is_optional: bool,
    /// The services that it depends on, apart from the jobs whose end it awaits.
    pub dependencies: BTreeSet<String>,
    /// The volumes and paths that it mounts for writing.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub storage: BTreeSet<String>,
    /// Whether it can take the host's ports without publishing them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uses_host_network: bool,
}

/// The time for which each sign of trouble in a service means "not ready yet", and not "has failed".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Patience {
    /// Its health check has no result yet, or it is a job that still runs.
    pub starting: Duration,
    /// Its health check fails.
    pub unhealthy: Duration,
    /// It keeps restarting.
    pub crashing: Duration,
    /// The number of restarts from which `crashing` applies. With fewer, `starting` applies.
    pub restarts: u32,
    /// It has no health check, and does not run or does not answer its routes.
    pub silent: Duration,
    /// Its health check passes, and it does not answer its routes.
    pub unreachable: Duration,
}

impl Patience {
    /// Returns the time in which a running service must answer its routes.
    #[must_use]
    pub fn for_routes(&self, has_passed_check: bool) -> Duration {
        if has_passed_check { self.unreachable } else { self.silent }
    }
}
