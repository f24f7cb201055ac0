//! The state of one pod in the container runtime, with the results of its probes.

use isopod_base::times::Timestamp;
use isopod_kube_types::core::{
    ContainerStatus, ContainerUser, PodStatus, Probe, ResourceRequirements,
};

use crate::pod::{ContainerSpec, Pod, container_hash};
use crate::status::{LOST_EXIT_CODE, LOST_MESSAGE, LOST_REASON, reported_status, to_timestamp};

/// A pod's sandboxes and containers, each newest first.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Observation {
    /// The sandboxes.
    pub sandboxes: Vec<Sandbox>,
    /// The containers of all sandboxes.
    pub containers: Vec<Container>,
}

/// A pod sandbox.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Sandbox {
    /// The runtime's ID.
    pub id: String,
    /// The number of earlier sandboxes.
    pub attempt: u32,
    /// Whether containers can run in it.
    pub ready: bool,
    /// The pod's addresses; empty on the host network.
    pub ips: Vec<String>,
}

/// A container's state, as CRI has it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum State {
    /// Not yet started.
    Created,
    /// Running.
    Running,
    /// Ended.
    #[default]
    Exited,
    /// Lost by the runtime.
    Unknown,
}

/// One run of a container.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Container {
    /// The runtime's ID.
    pub id: String,
    /// The sandbox's ID; empty if only the pod's status remembers the container.
    pub sandbox_id: String,
    /// The name in the pod.
    pub name: String,
    /// The state.
    pub state: State,
    /// The restart count.
    pub attempt: u32,
    /// The number of short runs directly before this one, which sets the back-off.
    pub crashes: u32,
    /// The number of restarts of all containers before this run; `None` if that is not known.
    pub epoch: Option<u32>,
    /// The [`container_hash`] of the spec that it was created from.
    pub hash: String,
    /// The start time; zero if it never started.
    pub started_at: Timestamp,
    /// The end time.
    pub finished_at: Timestamp,
    /// The exit code.
    pub exit_code: i32,
    /// The runtime's reason for the exit, such as `OOMKilled`.
    pub reason: String,
    /// The termination message.
    pub message: String,
    /// The image's name.
    pub image: String,
    /// The image's digest or ID.
    pub image_ref: String,
    /// The `resources` that are in force, with the limits that it has from its pod.
    pub resources: ResourceRequirements,
    /// The identity of its first process, if the runtime reports that.
    pub user: Option<Box<ContainerUser>>,
    /// The results of probes and hooks.
    pub health: Health,
}

/// The agent's own knowledge of a container.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Health {
    /// The postStart hook is still running.
    pub in_post_start: bool,
    /// The startup probe has succeeded.
    pub started: bool,
    /// The readiness probe succeeds.
    pub ready: bool,
    /// The startup or liveness probe that has failed.
    pub failed: Option<ProbeKind>,
    /// The agent stopped the container in order to start it again.
    pub replace: bool,
}

/// The three probes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeKind {
    /// `startupProbe`.
    Startup,
    /// `livenessProbe`.
    Liveness,
    /// `readinessProbe`.
    Readiness,
}

impl ProbeKind {
    /// Returns a container's probe of this kind.
    pub fn of(self, spec: &ContainerSpec) -> Option<&Probe> {
        match self {
            Self::Startup => spec.startup_probe.as_deref(),
            Self::Liveness => spec.liveness_probe.as_deref(),
            Self::Readiness => spec.readiness_probe.as_deref(),
        }
    }
}

impl Container {
    /// Returns whether it may have processes.
    pub fn is_active(&self) -> bool {
        matches!(self.state, State::Running | State::Unknown)
    }

    /// Returns whether it runs and has passed its postStart hook and startup probe.
    pub fn has_started(&self, spec: &ContainerSpec) -> bool {
        self.state == State::Running
            && !self.health.in_post_start
            && (self.health.started || spec.startup_probe.is_none())
    }

    /// Returns whether it has started and passes its readiness probe.
    pub fn is_ready(&self, spec: &ContainerSpec) -> bool {
        self.has_started(spec) && (self.health.ready || spec.readiness_probe.is_none())
    }

    /// Returns whether it exited with status 0.
    pub fn has_succeeded(&self) -> bool {
        self.state == State::Exited && self.exit_code == 0 && !self.health.replace
    }
}

impl Observation {
    /// Returns the newest sandbox if it is ready.
    pub fn ready_sandbox(&self) -> Option<&Sandbox> {
        self.sandboxes.first().filter(|sandbox| sandbox.ready)
    }

    /// Returns the runs of a container, newest first.
    pub fn runs<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Container> {
        self.containers.iter().filter(move |container| container.name == name)
    }

    /// Returns the newest run of a container.
    pub fn latest(&self, name: &str) -> Option<&Container> {
        self.runs(name).next()
    }

    /// Returns the newest run of a container, if it is in the newest sandbox.
    pub fn current(&self, name: &str) -> Option<&Container> {
        let sandbox = self.sandboxes.first()?;
        self.latest(name).filter(|container| container.sandbox_id == sandbox.id)
    }

    /// Adds the containers that `status` reports and the runtime no longer has, so that a finished
    /// container does not run again and restart counts do not fall.
    pub fn recall(&mut self, pod: &Pod, status: &PodStatus) {
        for (_, spec) in pod.containers() {
            let reported = reported_status(status, &spec.name);
            let Some(lost) = reported.and_then(|it| as_lost(spec, it)) else { continue };
            if self.runs(&spec.name).all(|run| run.attempt < lost.attempt) {
                self.containers.insert(0, lost);
            }
        }
    }
}

/// Rebuilds an exited run from a container's status, or returns `None` if it never ran. If the
/// status does not say how the run ended, it gets [`LOST_EXIT_CODE`].
fn as_lost(spec: &ContainerSpec, reported: &ContainerStatus) -> Option<Container> {
    let (_, id) = reported.container_id.split_once("://")?;
    let mut lost = Container {
        id: id.to_owned(),
        name: spec.name.clone(),
        attempt: u32::try_from(reported.restart_count).unwrap_or(0),
        hash: container_hash(spec),
        exit_code: LOST_EXIT_CODE,
        reason: LOST_REASON.into(),
        message: LOST_MESSAGE.into(),
        image: reported.image.clone(),
        image_ref: reported.image_id.clone(),
        user: reported.user.clone(),
        ..Container::default()
    };

    // While a container waits for its restart, the run that ended is in `lastState`.
    let is_waiting = reported.state.waiting.is_some();
    let state = if is_waiting { &reported.last_state } else { &reported.state };
    if let Some(ended) = &state.terminated {
        lost.exit_code = i32::try_from(ended.exit_code).unwrap_or(LOST_EXIT_CODE);
        lost.reason = ended.reason.clone();
        lost.message = ended.message.clone();
        lost.started_at = ended.started_at.map(to_timestamp).unwrap_or_default();
        lost.finished_at = ended.finished_at.map(to_timestamp).unwrap_or_default();
    }
    Some(lost)
}
