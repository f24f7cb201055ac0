//! The planner: the next steps that bring a pod's containers to its spec.

use std::time::Duration;

use isopod_base::Backoff;
use isopod_base::times::Timestamp;
use isopod_kube_types::core::{PodPhase, RestartPolicy};

use crate::observation::{Container, Observation, ProbeKind, State};
use crate::pod::{ContainerSpec, Pod, Role, container_hash};
use crate::resources::differing;

const BACKOFF_FIRST: Duration = Duration::from_secs(10);
const BACKOFF_MAX: Duration = Duration::from_secs(300);
/// A run of this length resets the back-off.
const STABLE_RUN: Duration = Duration::from_secs(600);
/// A container that ended with its sandbox, as in a reboot, restarts without a back-off if it
/// started at least this long ago. A younger container may itself have brought the sandbox down.
const SANDBOX_LOSS_MIN: Duration = Duration::from_secs(3);

/// One step of a plan. The agent takes the steps in order, then observes and plans again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Stops all containers and the sandbox for good: the pod has run to its end.
    Finish,
    /// Stops whatever is left of earlier sandboxes, and runs a new one.
    RunSandbox {
        /// The number of earlier sandboxes.
        attempt: u32,
    },
    /// Stops a container.
    Stop {
        /// The container's ID.
        id: String,
        /// The cause.
        cause: StopCause,
    },
    /// Applies the spec's resources to a running container.
    Resize {
        /// The container's ID.
        id: String,
    },
    /// Creates and starts a container.
    Start {
        /// The container's name.
        name: String,
        /// Its restart count.
        attempt: u32,
        /// The number of short runs directly before it.
        crashes: u32,
    },
    /// Waits before a container restarts.
    BackOff {
        /// The container's name.
        name: String,
        /// The whole delay.
        delay: Duration,
        /// The part of the delay that is left.
        remaining: Duration,
    },
    /// Removes a container that has no processes, with its log.
    Remove {
        /// The container's ID.
        id: String,
    },
    /// Removes an earlier sandbox that has no containers.
    RemoveSandbox {
        /// The sandbox's ID.
        id: String,
    },
}

/// The reason to stop one container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopCause {
    /// Its image changed, or a rule restarts all containers.
    SpecChanged,
    /// A resource changed whose resize policy is `RestartContainer`.
    Resized,
    /// Its startup or liveness probe failed.
    Probe(ProbeKind),
    /// The runtime does not know its state.
    Unknown,
}

/// Returns the steps for a pod that is meant to run.
///
/// The rules are those of the kubelet's `computePodActions`. A pod needs a ready sandbox first. Its
/// containers are then taken in order: an init container holds up those after it until it has
/// succeeded, and a sidecar until it has started. Ephemeral containers never wait, because they
/// serve to debug a pod that is stuck.
pub fn plan(pod: &Pod, observed: &Observation, now: Timestamp) -> Vec<Step> {
    // A spec that could not be read has no containers, which must not look as if all had ended.
    if pod.spec().containers.is_empty() && !pod.unreadable().is_empty() {
        return Vec::new();
    }
    if outcome(pod, observed).is_some() {
        return vec![Step::Finish];
    }

    if observed.ready_sandbox().is_none() {
        // A new sandbox would run the containers a second time.
        let has_run = observed.containers.iter().any(|run| run.state != State::Created);
        if has_run && pod.restart_policy() == RestartPolicy::Never {
            return vec![Step::Finish];
        }
        let attempt = observed.sandboxes.first().map_or(0, |sandbox| sandbox.attempt + 1);
        return [garbage(observed), vec![Step::RunSandbox { attempt }]].concat();
    }

    let kill = |run: &Container| Step::Stop { id: run.id.clone(), cause: StopCause::SpecChanged };
    let kills = Vec::from_iter(observed.blocking_restart(pod).map(kill));
    if !kills.is_empty() {
        return kills;
    }

    let mut steps = garbage(observed);
    let reached = furthest_started(pod, observed);
    let mut blocked = false;
    for (index, (role, spec)) in pod.containers().enumerate() {
        let passed = index < reached;
        if (blocked && role != Role::Ephemeral) || (passed && role == Role::Init) {
            continue;
        }
        steps.extend(container_step(pod, role, spec, observed, now));

        let current = current(pod, observed, &spec.name);
        blocked |= match role {
            Role::Init => !current.is_some_and(Container::has_succeeded),
            Role::Sidecar => !passed && !current.is_some_and(|run| run.has_started(spec)),
            Role::Regular | Role::Ephemeral => false,
        };
    }
    steps
}

/// Returns `Succeeded` or `Failed` if no init or regular container will run again.
pub(crate) fn outcome(pod: &Pod, observed: &Observation) -> Option<PodPhase> {
    let ended = |role, spec: &ContainerSpec| {
        let run = observed.latest(&spec.name).filter(|run| !observed.is_superseded(pod, run));
        run.filter(|run| run.state == State::Exited && !run.will_restart(pod, role))
    };
    let of = |wanted| pod.containers().filter(move |(role, _)| *role == wanted);
    if of(Role::Init).any(|(role, spec)| ended(role, spec).is_some_and(|run| run.exit_code != 0)) {
        return Some(PodPhase::Failed);
    }

    let runs: Option<Vec<_>> = of(Role::Regular).map(|(role, spec)| ended(role, spec)).collect();
    Some(if runs?.iter().all(|run| run.exit_code == 0) {
        PodPhase::Succeeded
    } else {
        PodPhase::Failed
    })
}

/// Returns a container's run since the pod last began its initialization.
fn current<'a>(pod: &Pod, observed: &'a Observation, name: &str) -> Option<&'a Container> {
    observed.current(name).filter(|run| !observed.is_superseded(pod, run))
}

/// Returns the position of the last container that has a [`current`] run. The init containers and
/// sidecars before it have done their part, and no longer hold up later containers.
fn furthest_started(pod: &Pod, observed: &Observation) -> usize {
    let seen = pod.containers().enumerate().filter(|(_, (role, spec))| {
        *role != Role::Ephemeral && current(pod, observed, &spec.name).is_some()
    });
    seen.last().map_or(0, |(index, _)| index)
}

/// Returns the step that one container needs, if any.
fn container_step(
    pod: &Pod,
    role: Role,
    spec: &ContainerSpec,
    observed: &Observation,
    now: Timestamp,
) -> Option<Step> {
    let name = spec.name.as_str();
    let start = |attempt, crashes| Some(Step::Start { name: name.to_owned(), attempt, crashes });
    let Some(run) = observed.latest(name) else { return start(0, 0) };
    let stop = |cause| Some(Step::Stop { id: run.id.clone(), cause });

    match run.state {
        State::Created => start(run.attempt, run.crashes),
        State::Unknown => stop(StopCause::Unknown),
        State::Running if run.hash != container_hash(spec) => stop(StopCause::SpecChanged),
        State::Running => match run.health.failed {
            Some(kind) => stop(StopCause::Probe(kind)),
            None => resize_step(pod, spec, run),
        },
        State::Exited => match restart_after(pod, role, spec, observed, run, now) {
            Restart::Never => None,
            Restart::AtOnce => start(run.attempt + 1, 0),
            Restart::AfterBackOff => Some(start_or_back_off(name, run, now)),
        },
    }
}

/// Whether and when a container that has exited runs again.
enum Restart {
    Never,
    /// The exit does not count as a crash, and the back-off is reset.
    AtOnce,
    AfterBackOff,
}

/// Decides on the restart of a container whose latest run, `run`, has exited.
fn restart_after(
    pod: &Pod,
    role: Role,
    spec: &ContainerSpec,
    observed: &Observation,
    run: &Container,
    now: Timestamp,
) -> Restart {
    // A new sandbox has lost whatever an init container set up in the old sandbox.
    let in_old_sandbox = observed.current(&spec.name).is_none();
    if role == Role::Init && in_old_sandbox {
        return Restart::AtOnce;
    }

    if observed.is_superseded(pod, run) {
        // All containers restart, whatever their policy. Only the one that caused it backs off.
        if !run.restarts_all(pod) {
            return Restart::AtOnce;
        }
    } else if !run.will_restart(pod, role) {
        return Restart::Never;
    }

    // An exit that the container did not cause needs no back-off.
    let spec_changed = run.hash != container_hash(spec);
    let stopped_by_agent = run.health.replace && run.health.failed.is_none();
    let lost_sandbox = in_old_sandbox && run.started_at.elapsed_at(now) >= SANDBOX_LOSS_MIN;
    if spec_changed || stopped_by_agent || lost_sandbox {
        Restart::AtOnce
    } else {
        Restart::AfterBackOff
    }
}

/// Returns the start of the run after `run` if its back-off has passed, and otherwise the wait.
fn start_or_back_off(name: &str, run: &Container, now: Timestamp) -> Step {
    let start = |crashes| Step::Start { name: name.to_owned(), attempt: run.attempt + 1, crashes };

    // An end in the future means that the clock was set back. The wait would then last until the
    // clock has caught up.
    let ends_in_future = now.elapsed_at(run.finished_at) > BACKOFF_FIRST;
    if ends_in_future {
        return start(run.crashes + 1);
    }

    let was_stable =
        run.started_at.nanos() > 0 && run.started_at.elapsed_at(run.finished_at) >= STABLE_RUN;
    let crashes = if was_stable { 0 } else { run.crashes };
    let delay = backoff(crashes);
    match delay.saturating_sub(run.finished_at.elapsed_at(now)) {
        Duration::ZERO => start(crashes + 1),
        remaining => Step::BackOff { name: name.to_owned(), delay, remaining },
    }
}

/// Returns the delay after a number of consecutive failures: none, then 10 s, doubling to 5 min.
pub fn backoff(failures: u32) -> Duration {
    match failures {
        0 => Duration::ZERO,
        _ => Backoff::doubled(BACKOFF_FIRST, BACKOFF_MAX, failures - 1),
    }
}

fn resize_step(pod: &Pod, spec: &ContainerSpec, run: &Container) -> Option<Step> {
    let changed = differing(&run.resources, &pod.effective_resources(&spec.resources));
    let restarts = spec.resize_policy.iter().any(|policy| {
        changed.contains(&policy.resource_name.as_str())
            && policy.restart_policy == "RestartContainer"
    });

    let id = run.id.clone();
    if restarts {
        return Some(Step::Stop { id, cause: StopCause::Resized });
    }
    (!changed.is_empty()).then_some(Step::Resize { id })
}

/// Returns the steps that remove old runs, runs that never started, and old empty sandboxes. Two
/// runs of each container stay, for `lastState` and `logs --previous`.
fn garbage(observed: &Observation) -> Vec<Step> {
    // A run without a sandbox was recalled from the status, and is not in the runtime.
    let known = observed.containers.iter().filter(|run| !run.sandbox_id.is_empty());
    let dead = known.filter(|run| {
        let is_old = observed.runs(&run.name).skip(2).any(|old| old.id == run.id);
        run.state == State::Created || (run.state == State::Exited && is_old)
    });
    let empty = (observed.sandboxes.iter().skip(1))
        .filter(|sandbox| observed.containers.iter().all(|run| run.sandbox_id != sandbox.id));
    dead.map(|run| Step::Remove { id: run.id.clone() })
        .chain(empty.map(|sandbox| Step::RemoveSandbox { id: sandbox.id.clone() }))
        .collect()
}
