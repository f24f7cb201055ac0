//! Docker's `TaskStatus`, derived from the status of a task's pod.

use isopod_base::times::Timestamp;
use isopod_kube_types::core::{ContainerStateTerminated, ContainerStatus, Pod, PodPhase};
use isopod_kube_types::{ConditionType, Meta, Time};
use serde::Serialize;
use serde_json::{Value, json};

use crate::labels;

/// The reasons for which a waiting container rejects its task.
const REJECTIONS: [&str; 6] = [
    "ErrImagePull",
    "ImagePullBackOff",
    "ErrImageNeverPull",
    "InvalidImageName",
    "CreateContainerConfigError",
    "CreateContainerError",
];

/// The states of swarmkit that a pod can show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum State {
    Pending,
    Preparing,
    /// The container runs, and has not passed its health check yet.
    Starting,
    Running,
    Complete,
    Failed,
    /// The node could not create the container.
    Rejected,
}

/// Returns Docker's `Status`, without the timestamp.
pub(crate) fn describe(pod: &Pod) -> Value {
    let (state, message, error) = state(pod);
    let mut status = json!({"State": state, "Message": message, "Err": error, "PortStatus": {}});

    if let Some((_, id)) = container(pod).and_then(|it| it.container_id.split_once("://")) {
        let code = terminated(pod).map_or(0, |end| end.exit_code);
        status["ContainerStatus"] = json!({"ContainerID": id, "PID": 0, "ExitCode": code});
    }

    let ports = pod.spec.containers.iter().flat_map(|container| &container.ports);
    let ports = Vec::from_iter(ports.map(|port| {
        let protocol = port.protocol.as_ref().map_or("TCP", |protocol| protocol.as_str());
        json!({"Protocol": protocol.to_lowercase(), "PublishMode": "host",
            "TargetPort": port.container_port, "PublishedPort": port.host_port})
    }));
    if state == State::Running && !ports.is_empty() {
        status["PortStatus"]["Ports"] = ports.into();
    }
    status
}

/// Returns the time at which a pod was first running and healthy. The start of its container does
/// not count: a task that never passes its health check never starts.
pub(crate) fn started(pod: &Pod) -> Option<Timestamp> {
    let noted = pod.annotation(labels::STARTED).and_then(|text| Timestamp::parse(text).ok());
    let ready = pod.status.conditions.get(ConditionType::Ready).filter(|ready| ready.is_true());
    noted.or_else(|| timestamp(ready?.last_transition_time))
}

/// Returns the end of a pod's container, if it has ended.
pub(crate) fn terminated(pod: &Pod) -> Option<&ContainerStateTerminated> {
    container(pod)?.state.terminated.as_deref()
}

/// Converts a time, unless it is the zero that stands for none.
pub(crate) fn timestamp(time: Option<Time>) -> Option<Timestamp> {
    let seconds = Some(time?.seconds()).filter(|seconds| *seconds > 0)?;
    Some(Timestamp::from_nanos(i128::from(seconds) * 1_000_000_000))
}

fn container(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status.container_statuses.first()
}

/// Returns the `State`, the `Message` and the `Err`.
fn state(pod: &Pod) -> (State, &'static str, Option<String>) {
    let waiting = container(pod).and_then(|container| container.state.waiting.as_deref());
    let is_ready = container(pod).is_some_and(|container| container.ready);

    match (&pod.status.phase, waiting) {
        (Some(PodPhase::Succeeded), _) => (State::Complete, "finished", None),
        (Some(PodPhase::Failed), _) => failure(pod),
        (_, Some(waiting)) if REJECTIONS.contains(&waiting.reason.as_str()) => {
            let mut error = waiting.message.clone();
            if let Some(spec) = pod.spec.containers.first()
                && waiting.reason.contains("Pull")
            {
                error = format!("No such image: {}: {error}", spec.image);
            }
            (State::Rejected, "preparing", Some(error))
        }
        _ if pod.spec.node_name.is_empty() => {
            (State::Pending, "pending task scheduling", obstacle(pod))
        }
        _ if is_ready => (State::Running, "started", None),
        // A task's state never goes back, as readiness does.
        (Some(PodPhase::Running), _)
            if pod.metadata.deletion_timestamp.is_some() || started(pod).is_some() =>
        {
            (State::Running, "started", None)
        }
        (Some(PodPhase::Running), _) => (State::Starting, "starting", None),
        _ => {
            let message = waiting.map(|waiting| waiting.message.clone());
            (State::Preparing, "preparing", message.filter(|message| !message.is_empty()))
        }
    }
}

fn failure(pod: &Pod) -> (State, &'static str, Option<String>) {
    match terminated(pod) {
        Some(end) if end.reason == "StartError" => {
            (State::Failed, "starting", Some(format!("starting container failed: {}", end.message)))
        }
        Some(end) if end.exit_code != 0 => {
            let is_unhealthy = end.reason == "Unhealthy";
            let cause = if is_unhealthy { ": dockerexec: unhealthy container" } else { "" };
            let error = format!("task: non-zero exit ({}){cause}", end.exit_code);
            (State::Failed, "started", Some(error))
        }
        _ => (State::Rejected, "preparing", Some(pod.status.message.clone())),
    }
}

/// Returns the scheduler's reason for not placing a pod, in Docker's words where Docker has some.
fn obstacle(pod: &Pod) -> Option<String> {
    let scheduled = pod.status.conditions.get(ConditionType::PodScheduled);
    let message = &scheduled.filter(|condition| condition.reason == "Unschedulable")?.message;
    let is_limit = message.contains("topology spread") || message.contains("pod anti-affinity");
    let message = if is_limit { "max replicas per node limit exceed" } else { message };
    Some(format!("no suitable node ({message})"))
}
