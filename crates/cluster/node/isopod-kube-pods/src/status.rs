//! A pod's `status`, computed from an observation.

use std::collections::HashMap;

use isopod_base::times::Timestamp;
use isopod_kube_types::core::{
    ContainerState, ContainerStateRunning, ContainerStateTerminated, ContainerStateWaiting,
    ContainerStatus, HostIP, PodIP, PodPhase, PodStatus, RecursiveReadOnly, VolumeMount,
    VolumeMountStatus,
};
use isopod_kube_types::{Conditions, Map, Meta, Time};

use crate::conditions;
use crate::observation::{Container, Observation, State};
use crate::plan::outcome;
use crate::pod::{ContainerSpec, Pod, Role};
use crate::pod_level::to_quantities;

/// The exit code, reason and message that the kubelet reports for a container that the runtime no
/// longer has.
pub(crate) const LOST_EXIT_CODE: i32 = 137;
pub(crate) const LOST_REASON: &str = "ContainerStatusUnknown";
pub(crate) const LOST_MESSAGE: &str =
    "The container could not be located when the pod was terminated";

const RESTARTING_ALL_MESSAGE: &str =
    "The container is removed because RestartAllContainers in place";

/// A machine-readable reason with a message for people.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reason {
    /// The reason, such as `ErrImagePull`.
    pub reason: String,
    /// The message.
    pub message: String,
}

impl Reason {
    /// Creates a reason.
    pub fn new(reason: impl Into<String>, message: impl Into<String>) -> Self {
        Self { reason: reason.into(), message: message.into() }
    }
}

/// The agent's knowledge of a pod beyond what the runtime reports.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    /// The reasons for which containers have not started, by name.
    pub waiting: HashMap<String, Reason>,
    /// The reason for which the agent fails the pod, such as `DeadlineExceeded`.
    pub failure: Option<Reason>,
    /// The failure is a rejection at admission.
    pub rejected: bool,
    /// The failure is an eviction or a node shutdown.
    pub disrupted: bool,
    /// No container will start again.
    pub stopping: bool,
    /// All containers have stopped for good.
    pub stopped: bool,
    /// The reason for which the requested resize is not allocated.
    pub resize_pending: Option<Reason>,
    /// The error of the last attempt to apply a resize.
    pub resize_error: Option<String>,
}

/// The inputs of [`pod_status`].
#[derive(Debug, Clone, Copy)]
pub struct StatusInput<'a> {
    /// The pod, with the resources that the node has allocated.
    pub pod: &'a Pod,
    /// The runtime's state.
    pub observed: &'a Observation,
    /// The agent's state.
    pub progress: &'a Progress,
    /// The last status.
    pub previous: &'a PodStatus,
    /// The runtime's name, the scheme of container IDs.
    pub runtime: &'a str,
    /// Whether the runtime can make mounts read-only recursively.
    pub has_recursive_read_only: bool,
    /// Whether the pod's own cgroup has yet to get the allocated resources.
    pub is_cgroup_outdated: bool,
    /// The node's addresses.
    pub host_ips: &'a [String],
    /// The current time.
    pub now: Timestamp,
}

impl StatusInput<'_> {
    /// Returns whether allocated resources are not yet in force.
    pub(crate) fn is_resizing(&self) -> bool {
        self.is_cgroup_outdated || self.observed.awaits_resize(self.pod)
    }
}

/// Formats a time as the API stores it, in whole seconds.
pub fn api_time(time: Timestamp) -> String {
    Timestamp::from_nanos(i128::from(time.seconds()) * 1_000_000_000).rfc3339()
}

/// Rounds a time down to the API's precision.
pub fn to_time(time: Timestamp) -> Time {
    Time::from_seconds(time.seconds())
}

/// Converts a time of the API.
pub fn to_timestamp(time: Time) -> Timestamp {
    Timestamp::from_nanos(i128::from(time.seconds()) * 1_000_000_000)
}

/// Returns whether a status has the phase `Succeeded` or `Failed`.
pub fn is_terminal(status: &PodStatus) -> bool {
    matches!(status.phase, Some(PodPhase::Succeeded | PodPhase::Failed))
}

/// Returns the status of a container of any role. Names are unique in a pod.
pub fn reported_status<'a>(status: &'a PodStatus, name: &str) -> Option<&'a ContainerStatus> {
    let lasting = status.init_container_statuses.iter().chain(&status.container_statuses);
    lasting.chain(&status.ephemeral_container_statuses).find(|it| it.name == name)
}

/// Returns the fields of `status` that the node owns.
pub fn pod_status(input: &StatusInput<'_>) -> PodStatus {
    let StatusInput { pod, progress, previous, host_ips, now, .. } = *input;
    let mut status = PodStatus {
        phase: Some(phase(input)),
        start_time: previous.start_time.or(Some(to_time(now))),
        observed_generation: pod.meta().generation,
        ..PodStatus::default()
    };
    if progress.stopped
        && let Some(failure) = &progress.failure
    {
        status.reason = failure.reason.clone();
        status.message = failure.message.clone();
    } else if is_terminal(previous) {
        status.reason = previous.reason.clone();
        status.message = previous.message.clone();
    }

    // A rejected pod has no container statuses, so that kubectl shows the reason.
    let was_rejected = is_terminal(previous) && previous.container_statuses.is_empty();
    if progress.rejected || was_rejected {
        return status;
    }

    let pod_ips = pod_ips(input);
    status.host_ip = host_ips.first().cloned().unwrap_or_default();
    status.host_ips =
        host_ips.iter().map(|ip| HostIP { ip: ip.clone(), ..HostIP::default() }).collect();
    status.pod_ip = pod_ips.first().cloned().unwrap_or_default();
    status.pod_ips = pod_ips.into_iter().map(|ip| PodIP { ip, ..PodIP::default() }).collect();

    status.init_container_statuses = container_statuses(input, &[Role::Init, Role::Sidecar]);
    status.container_statuses = container_statuses(input, &[Role::Regular]);
    status.ephemeral_container_statuses = container_statuses(input, &[Role::Ephemeral]);
    // As upstream, only init containers keep the order of the spec.
    status.container_statuses.sort_by(|a, b| a.name.cmp(&b.name));
    status.ephemeral_container_statuses.sort_by(|a, b| a.name.cmp(&b.name));

    status.allocated_resources = to_quantities(&pod.requests());
    // Until a resize is complete, the status goes on showing the old resources.
    status.resources = match &previous.resources {
        Some(in_force) if input.is_resizing() => Some(in_force.clone()),
        _ => Some(Box::new(pod.total_resources())),
    };

    status.conditions = conditions::owned(input, &status);
    status
}

/// Returns `current` with the node's fields replaced by those of `owned`. Conditions and fields
/// that belong to others are kept.
pub fn merge_status(current: &PodStatus, owned: &PodStatus) -> PodStatus {
    let foreign = current.conditions.iter().filter(|condition| {
        !conditions::OWNED.contains(&condition.r#type)
            && owned.conditions.get(condition.r#type.clone()).is_none()
    });
    // The status of a rejected pod has no totals.
    let totals = if owned.resources.is_some() { owned } else { current };

    PodStatus {
        conditions: Conditions(foreign.chain(owned.conditions.iter()).cloned().collect()),
        qos_class: current.qos_class.clone(),
        resource_claim_statuses: current.resource_claim_statuses.clone(),
        extended_resource_claim_status: current.extended_resource_claim_status.clone(),
        allocated_resources: totals.allocated_resources.clone(),
        resources: totals.resources.clone(),
        other: current.other.clone(),
        ..owned.clone()
    }
}

/// Returns whether the API has this status already. An older server drops the fields that it does
/// not know, and their absence must not make the agent write the status again and again.
pub fn is_stored(ours: &PodStatus, stored: &PodStatus) -> bool {
    let mut expected = ours.clone();
    if stored.observed_generation == 0 {
        expected.observed_generation = 0;
    }
    for (condition, kept) in expected.conditions.0.iter_mut().zip(stored.conditions.iter()) {
        if kept.observed_generation == 0 {
            condition.observed_generation = 0;
        }
    }

    if stored.resources.is_none() {
        expected.resources = None;
        expected.allocated_resources = stored.allocated_resources.clone();
    }

    let init = expected.init_container_statuses.iter_mut().zip(&stored.init_container_statuses);
    let regular = expected.container_statuses.iter_mut().zip(&stored.container_statuses);
    for (container, kept) in init.chain(regular) {
        if kept.volume_mounts.is_empty() {
            container.volume_mounts.clear();
        }
        if kept.allocated_resources_status.is_empty() {
            container.allocated_resources_status.clear();
        }
        if kept.user.is_none() {
            container.user = None;
        }
        if kept.allocated_resources.is_empty() {
            container.allocated_resources = Map::new();
        }
    }
    expected == *stored
}

fn pod_ips(input: &StatusInput<'_>) -> Vec<String> {
    if input.pod.spec().host_network {
        return input.host_ips.to_vec();
    }

    let ips = input.observed.sandboxes.first().map(|it| it.ips.clone()).unwrap_or_default();
    // A stopped sandbox has given its addresses back, but the pod goes on showing them.
    if ips.is_empty() && input.progress.stopping {
        return input.previous.pod_ips.iter().map(|it| it.ip.clone()).collect();
    }
    ips
}

/// A terminal phase is reported only once nothing runs, because it frees the pod's resources.
fn phase(input: &StatusInput<'_>) -> PodPhase {
    let StatusInput { pod, observed, progress, previous, .. } = *input;
    if is_terminal(previous)
        && let Some(phase) = &previous.phase
    {
        return phase.clone();
    }

    let mut runs = pod.spec().containers.iter().map(|spec| observed.latest(&spec.name));
    if progress.stopped {
        // A success before a restart of all containers no longer counts.
        let epoch = observed.containers.iter().filter_map(|run| run.epoch).max();
        let is_in_last_epoch = |run: &Container| run.epoch.is_none() || run.epoch == epoch;
        // A run that never started, or whose end is unknown, also has the exit code 0.
        let has_completed = |run: &Container| run.state == State::Exited && run.exit_code == 0;
        let succeeded = progress.failure.is_none()
            && outcome(pod, observed) != Some(PodPhase::Failed)
            && runs.all(|run| run.is_some_and(|run| has_completed(run) && is_in_last_epoch(run)));
        return if succeeded { PodPhase::Succeeded } else { PodPhase::Failed };
    }

    let has_run = |run: &Container| {
        run.attempt > 0 || (run.state != State::Created && !run.health.in_post_start)
    };
    if runs.all(|run| run.is_some_and(has_run)) { PodPhase::Running } else { PodPhase::Pending }
}

fn container_statuses(input: &StatusInput<'_>, roles: &[Role]) -> Vec<ContainerStatus> {
    let members = input.pod.containers().filter(|(role, _)| roles.contains(role));
    let mut statuses =
        Vec::from_iter(members.map(|(role, spec)| container_status(input, role, spec)));
    // A collected `Vec` has room for at least four of these large entries, and the status lives as
    // long as the pod.
    statuses.shrink_to_fit();
    statuses
}

fn container_status(input: &StatusInput<'_>, role: Role, spec: &ContainerSpec) -> ContainerStatus {
    let StatusInput { observed, progress, runtime, .. } = *input;
    let mut runs = observed.runs(&spec.name).filter(|run| run.state != State::Created);
    let latest = runs.next();
    let earlier = runs.next();
    let is_superseded =
        !progress.stopping && latest.is_some_and(|run| observed.is_superseded(input.pod, run));

    let mut status = ContainerStatus {
        name: spec.name.clone(),
        image: latest.map_or(&spec.image, |run| &run.image).clone(),
        image_id: latest.map(|run| run.image_ref.clone()).unwrap_or_default(),
        container_id: latest.map(|run| container_id(run, runtime)).unwrap_or_default(),
        user: latest.and_then(|run| run.user.clone()),
        restart_count: latest.map_or(0, |run| run.attempt.into()),
        ready: latest.is_some_and(|run| match role {
            _ if is_superseded => false,
            Role::Init => run.has_succeeded(),
            Role::Ephemeral => false,
            Role::Sidecar | Role::Regular => run.is_ready(spec),
        }),
        ..ContainerStatus::default()
    };
    if role != Role::Ephemeral {
        status.started = Some(latest.is_some_and(|run| run.has_started(spec)));
        status.volume_mounts =
            spec.volume_mounts.iter().map(|it| mount_status(input, it)).collect();
        if let Some(run) = latest {
            let in_force =
                if run.state == State::Running { &run.resources } else { &spec.resources };
            status.resources = Some(Box::new(in_force.clone()));
            status.allocated_resources = spec.resources.requests.clone();
        }
    }

    status.last_state = last_state(input, &spec.name, earlier, &status.container_id);
    if let Some(run) = latest
        && let Some(state) = awaiting_restart(input, role, run, is_superseded)
    {
        status.state = state;
        status.last_state = terminated(run, runtime);
    } else {
        status.state = current_state(input, role, &spec.name, latest);
    }
    status
}

/// Returns the reason for which the agent cannot start a container, unless the pod is stopping.
fn obstacle<'a>(input: &StatusInput<'a>, name: &str) -> Option<&'a Reason> {
    let progress: &'a Progress = input.progress;
    if progress.stopping { None } else { progress.waiting.get(name) }
}

/// Returns the waiting state of a container whose latest run has exited, if its restart is held up.
fn awaiting_restart(
    input: &StatusInput<'_>,
    role: Role,
    run: &Container,
    is_superseded: bool,
) -> Option<ContainerState> {
    if run.state != State::Exited {
        return None;
    }
    match obstacle(input, &run.name) {
        Some(why) if is_superseded || run.will_restart(input.pod, role) => {
            Some(waiting(&why.reason, &why.message))
        }
        None if is_superseded => Some(waiting("RestartingAllContainers", RESTARTING_ALL_MESSAGE)),
        _ => None,
    }
}

/// Returns the state of a container that is not [`awaiting_restart`].
fn current_state(
    input: &StatusInput<'_>,
    role: Role,
    name: &str,
    latest: Option<&Container>,
) -> ContainerState {
    match (latest, obstacle(input, name)) {
        (Some(run), _) if run.state == State::Running && !run.health.in_post_start => running(run),
        (Some(run), _) if run.state == State::Exited => terminated(run, input.runtime),
        (_, Some(why)) => waiting(&why.reason, &why.message),
        _ if input.progress.stopped && counts_as_lost(input, role, name) => lost(),
        _ if input.pod.spec().init_containers.is_empty() => waiting("ContainerCreating", ""),
        _ => waiting("PodInitializing", ""),
    }
}

/// Returns the end of the run before the latest. If the runtime no longer has that run, the last
/// status may still show it.
fn last_state(
    input: &StatusInput<'_>,
    name: &str,
    earlier: Option<&Container>,
    latest_id: &str,
) -> ContainerState {
    if let Some(run) = earlier.filter(|run| run.state == State::Exited) {
        return terminated(run, input.runtime);
    }

    let Some(reported) = reported_status(input.previous, name) else {
        return ContainerState::default();
    };
    let shown = &reported.last_state;
    let shown_id = shown.terminated.as_ref().map_or("", |it| it.container_id.as_str());
    if shown_id == latest_id { ContainerState::default() } else { shown.clone() }
}

/// Returns whether a stopped pod shows a container that never ran as lost, and not as waiting.
///
/// As in the kubelet's `TerminatePod`, that is the first init container, and each regular one once
/// the initialization was complete.
fn counts_as_lost(input: &StatusInput<'_>, role: Role, name: &str) -> bool {
    let StatusInput { pod, observed, previous, .. } = *input;
    // The API server does not let a terminated container wait again.
    if reported_status(previous, name).is_some_and(|it| it.state.terminated.is_some()) {
        return true;
    }

    let init = &pod.spec().init_containers;
    if matches!(role, Role::Init | Role::Sidecar) {
        return init.first().is_some_and(|first| first.name == name);
    }

    let Some((role, last)) = init.last().and_then(|last| pod.container(&last.name)) else {
        return true;
    };
    observed.latest(&last.name).is_some_and(|run| role == Role::Sidecar || run.has_succeeded())
}

fn mount_status(input: &StatusInput<'_>, mount: &VolumeMount) -> VolumeMountStatus {
    let recursive = match mount.recursive_read_only {
        Some(RecursiveReadOnly::Enabled | RecursiveReadOnly::IfPossible)
            if input.has_recursive_read_only =>
        {
            RecursiveReadOnly::Enabled
        }
        _ => RecursiveReadOnly::Disabled,
    };
    VolumeMountStatus {
        name: mount.name.clone(),
        mount_path: mount.mount_path.clone(),
        read_only: mount.read_only,
        recursive_read_only: mount.read_only.then_some(recursive),
        ..VolumeMountStatus::default()
    }
}

fn container_id(run: &Container, runtime: &str) -> String {
    format!("{runtime}://{}", run.id)
}

fn waiting(reason: &str, message: &str) -> ContainerState {
    let waiting = ContainerStateWaiting {
        reason: reason.to_owned(),
        message: message.to_owned(),
        ..ContainerStateWaiting::default()
    };
    ContainerState { waiting: Some(Box::new(waiting)), ..ContainerState::default() }
}

fn running(run: &Container) -> ContainerState {
    let started_at = Some(to_time(run.started_at));
    let running = ContainerStateRunning { started_at, ..ContainerStateRunning::default() };
    ContainerState { running: Some(Box::new(running)), ..ContainerState::default() }
}

fn terminated(run: &Container, runtime: &str) -> ContainerState {
    let fallback = if run.exit_code == 0 { "Completed" } else { "Error" };
    let terminated = ContainerStateTerminated {
        exit_code: run.exit_code.into(),
        reason: if run.reason.is_empty() { fallback } else { &run.reason }.to_owned(),
        message: run.message.clone(),
        started_at: Some(to_time(run.started_at)),
        finished_at: Some(to_time(run.finished_at)),
        container_id: container_id(run, runtime),
        ..ContainerStateTerminated::default()
    };
    ContainerState { terminated: Some(Box::new(terminated)), ..ContainerState::default() }
}

fn lost() -> ContainerState {
    let terminated = ContainerStateTerminated {
        exit_code: LOST_EXIT_CODE.into(),
        reason: LOST_REASON.to_owned(),
        message: LOST_MESSAGE.to_owned(),
        ..ContainerStateTerminated::default()
    };
    ContainerState { terminated: Some(Box::new(terminated)), ..ContainerState::default() }
}
