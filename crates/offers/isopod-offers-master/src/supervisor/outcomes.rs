//! Explains the failure or the end of a pod in Mesos' states and reasons.

use isopod_kube_types::core::{ContainerStateTerminated, Pod};
use isopod_kube_types::{ConditionType, Meta};

use crate::cluster::PodProgress;
use crate::messages::{Reason, TaskState};
use crate::tasks::Outcome;

/// The reasons for which a container waits until somebody acts.
const LAUNCH_FAILURES: [&str; 6] = [
    "ErrImagePull",
    "ImagePullBackOff",
    "ErrImageNeverPull",
    "InvalidImageName",
    "CreateContainerConfigError",
    "CreateContainerError",
];
/// The reason of a container whose process could not be started.
pub(super) const START_ERROR: &str = "StartError";
/// The reason of a container that its node has lost track of.
const STATUS_UNKNOWN: &str = "ContainerStatusUnknown";

/// Returns whether a container that has ended ever ran.
pub(super) fn has_run(ended: &ContainerStateTerminated) -> bool {
    ended.reason != START_ERROR && (ended.reason != STATUS_UNKNOWN || ended.started_at.is_some())
}

/// Returns the end of the first container, which is the executor if the pod has one.
pub(super) fn first_container_end(pod: &Pod) -> Option<&ContainerStateTerminated> {
    pod.status.container_statuses.first()?.state.terminated.as_deref()
}

/// Explains why a container will not start by itself, if one will not.
pub(super) fn launch_failure(pod: &Pod) -> Option<Outcome> {
    let statuses = pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses);
    let mut waiting = statuses.filter_map(|status| status.state.waiting.as_ref());
    let waiting = waiting.find(|waiting| LAUNCH_FAILURES.contains(&waiting.reason.as_str()))?;
    Some(failed(Reason::ContainerLaunchFailed, format!("{}: {}", waiting.reason, waiting.message)))
}

/// Explains a deletion that the master did not ask for.
pub(super) fn disruption(pod: &Pod) -> Outcome {
    let condition = pod.status.conditions.get(ConditionType::DisruptionTarget);
    let message = condition.map(|it| it.message.as_str()).filter(|message| !message.is_empty());
    let message = message.unwrap_or("the task's pod was deleted");

    match condition.map_or("", |condition| &condition.reason) {
        "PreemptionByScheduler" => {
            Outcome::new(TaskState::Gone, Reason::ContainerPreempted, message)
        }
        "EvictionByEvictionAPI" => Outcome::new(TaskState::Killed, Reason::AgentDraining, message),
        "" => Outcome::because(TaskState::Killed, message),
        _ => Outcome::because(TaskState::Gone, message),
    }
}

/// Explains the end of a container.
pub(super) fn exit_outcome(pod: &Pod, ended: &ContainerStateTerminated) -> Outcome {
    let code = ended.exit_code;
    let exited = format!("Command exited with status {code}");
    match ended.reason.as_str() {
        _ if pod.status.reason == "Evicted" => {
            failed(Reason::ContainerLimitation, &pod.status.message)
        }
        "OOMKilled" => {
            failed(Reason::ContainerLimitationMemory, "the task exceeded its memory limit")
        }
        START_ERROR => failed(Reason::ContainerLaunchFailed, &ended.message),
        STATUS_UNKNOWN => Outcome::new(TaskState::Gone, Reason::AgentRestarted, &ended.message),
        _ if code == 0 => Outcome::because(TaskState::Finished, exited),
        // A status above 128 stands for a signal.
        _ if pod.is_terminating() && code > 128 => disruption(pod),
        _ => Outcome::because(TaskState::Failed, exited),
    }
}

/// Explains the end of a pod to the tasks that have no result of their own.
pub(super) fn pod_outcome(pod: &Pod) -> Outcome {
    let dropped =
        |message: String| Outcome::new(TaskState::Dropped, Reason::InvalidOffers, message);
    if !pod.is_bound() {
        let condition = pod.status.conditions.get(ConditionType::PodScheduled);
        let cause = condition.map_or("it was deleted", |condition| &condition.message);
        return dropped(format!("the task's pod got no room: {cause}"));
    }

    let fetchers = pod.status.init_container_statuses.iter();
    let mut ends = fetchers.filter_map(|status| status.state.terminated.as_ref());
    if let Some(fetcher) = ends.find(|ended| ended.exit_code != 0) {
        let message = format!("cannot fetch the URIs: {}", fetcher.message.trim());
        return failed(Reason::ContainerLaunchFailed, message);
    }

    // The node has refused the pod for lack of room.
    let reason = &pod.status.reason;
    let message = &pod.status.message;
    if reason.starts_with("OutOf") || reason == "NodePorts" {
        return dropped(message.clone());
    }

    match first_container_end(pod).filter(|ended| !ended.reason.is_empty()) {
        None if pod.is_terminating() => disruption(pod),
        None => failed(Reason::ContainerLaunchFailed, format!("{reason}: {message}")),
        Some(ended) if reason.is_empty() && matches!(&*ended.reason, "Completed" | "Error") => {
            let message = format!("Executor terminated with status {}", ended.exit_code);
            failed(Reason::ExecutorTerminated, message)
        }
        Some(ended) => exit_outcome(pod, ended),
    }
}

fn failed(reason: Reason, message: impl Into<String>) -> Outcome {
    Outcome::new(TaskState::Failed, reason, message)
}
