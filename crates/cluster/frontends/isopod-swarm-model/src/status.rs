//! Docker's `TaskStatus`, derived from the status of a task's pod.

use isopod_base::times::Timestamp;
use isopod_kube_types::core::{self, ContainerStateTerminated, ContainerStatus, Pod, PodPhase};
use isopod_kube_types::{ConditionType, Meta, Time};
use serde::{Deserialize, Serialize};

use crate::labels;
use crate::spec::{Protocol, PublishMode};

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
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    #[default]
    Pending,
    Preparing,
    /// The container runs, and has not passed its health check yet.
    Starting,
    Running,
    Complete,
    Failed,
    /// The node could not create the container.
    Rejected,
    /// It was stopped.
    Shutdown,
}

/// Docker's `TaskStatus`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct TaskStatus {
    pub(crate) state: State,
    pub(crate) message: String,
    pub(crate) err: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) container_status: Option<TaskContainer>,
    port_status: PortStatus,
    /// It is only shown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) timestamp: Option<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct TaskContainer {
    #[serde(rename = "ContainerID")]
    pub(crate) container_id: String,
    /// A pod's status does not have it.
    #[serde(rename = "PID")]
    pid: u32,
    exit_code: i64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct PortStatus {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ports: Vec<HostPort>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HostPort {
    protocol: Protocol,
    publish_mode: PublishMode,
    target_port: i64,
    published_port: i64,
}

impl State {
    /// Returns whether the task ended by itself.
    pub(crate) fn is_over(self) -> bool {
        matches!(self, Self::Complete | Self::Failed | Self::Rejected)
    }
}

impl TaskStatus {
    /// Returns a pod's status, without the timestamp.
    pub(crate) fn of(pod: &Pod) -> Self {
        let (state, message, err) = state(pod);
        let id = container(pod).and_then(|container| container.container_id.split_once("://"));
        let container_status = id.map(|(_, id)| TaskContainer {
            container_id: id.to_owned(),
            pid: 0,
            exit_code: terminated(pod).map_or(0, |end| end.exit_code),
        });

        let ports = pod.spec.containers.iter().flat_map(|container| &container.ports);
        let ports = ports.filter(|_| state == State::Running).map(|port| HostPort {
            protocol: match port.protocol {
                Some(core::Protocol::Udp) => Protocol::Udp,
                Some(core::Protocol::Sctp) => Protocol::Sctp,
                _ => Protocol::Tcp,
            },
            publish_mode: PublishMode::Host,
            target_port: port.container_port,
            published_port: port.host_port,
        });

        let port_status = PortStatus { ports: ports.collect() };
        Self {
            state,
            message: message.to_owned(),
            err,
            container_status,
            port_status,
            timestamp: None,
        }
    }

    pub(crate) fn shut_down(&mut self) {
        self.state = State::Shutdown;
        "shutdown".clone_into(&mut self.message);
        self.err = None;
    }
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
