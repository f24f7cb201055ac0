//! A pod's `status`, computed from an observation.

use std::collections::HashMap;

use isopod_base::times::Timestamp;
use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::fields::set_nonempty;
use crate::{Container, Fields, Observation, Pod, Role, State, api_time, conditions, plan};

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
    pub previous: &'a Value,
    /// The runtime's name, the scheme of container IDs.
    pub runtime: &'a str,
    /// The node's addresses.
    pub host_ips: &'a [String],
    /// The current time.
    pub now: Timestamp,
}

/// Returns whether a status has the phase `Succeeded` or `Failed`.
pub fn is_terminal(status: &Value) -> bool {
    matches!(status["phase"].text(), "Succeeded" | "Failed")
}

/// Returns the fields of `status` that the node owns.
pub fn pod_status(input: &StatusInput<'_>) -> Value {
    let StatusInput { pod, observed, progress, previous, .. } = *input;
    let mut status = json!({"phase": phase(input)});
    status["startTime"] =
        previous["startTime"].as_str().map_or(api_time(input.now), Into::into).into();
    set_nonempty(&mut status, "observedGeneration", pod.metadata()["generation"].clone());
    if let Some(failure) = progress.failure.as_ref().filter(|_| progress.stopped) {
        set_nonempty(&mut status, "reason", failure.reason.as_str());
        set_nonempty(&mut status, "message", failure.message.as_str());
    } else if is_terminal(previous) {
        set_nonempty(&mut status, "reason", previous["reason"].text());
        set_nonempty(&mut status, "message", previous["message"].text());
    }
    // A rejected pod has no container statuses, so that kubectl shows the reason.
    if progress.rejected || (is_terminal(previous) && previous["containerStatuses"].is_null()) {
        return status;
    }
    set_addresses(&mut status, "hostIP", input.host_ips);
    let mut ips = observed.sandboxes.first().map(|sandbox| sandbox.ips.clone()).unwrap_or_default();
    if pod.spec().flag("hostNetwork") {
        ips = input.host_ips.to_vec();
    } else if ips.is_empty() && progress.stopping {
        ips = previous["podIPs"].items().iter().map(|ip| ip["ip"].text().to_owned()).collect();
    }
    set_addresses(&mut status, "podIP", &ips);
    for list in [Role::Init, Role::Regular, Role::Ephemeral] {
        let members = pod.containers().filter(|(role, _)| role.spec_field() == list.spec_field());
        let mut statuses: Vec<_> =
            members.map(|(role, spec)| container_status(input, role, spec)).collect();
        if list != Role::Init {
            statuses.sort_by(|a, b| a["name"].text().cmp(b["name"].text()));
        }
        set_nonempty(&mut status, list.status_field(), statuses);
    }
    status["conditions"] = conditions::owned(input, &status).into();
    status
}

/// Returns `current` with the node's fields replaced by those of `owned`. Conditions and fields
/// that belong to others are kept.
pub fn merge_status(current: &Value, owned: &Value) -> Value {
    let mut merged = owned.clone();
    for field in ["qosClass", "resourceClaimStatuses", "extendedResourceClaimStatus"] {
        set_nonempty(&mut merged, field, current[field].clone());
    }
    let foreign = current["conditions"].items().iter().filter(|condition| {
        let kind = condition["type"].text();
        !conditions::OWNED.contains(&kind) && owned.find("conditions", "type", kind).is_none()
    });
    set_nonempty(
        &mut merged,
        "conditions",
        foreign.chain(owned["conditions"].items()).cloned().collect::<Value>(),
    );
    merged
}

fn set_addresses(status: &mut Value, field: &str, ips: &[String]) {
    if let Some(first) = ips.first() {
        status[field] = first.as_str().into();
        status[format!("{field}s")] = ips.iter().map(|ip| json!({"ip": ip})).collect();
    }
}

/// A terminal phase is reported only once nothing runs, because it frees the pod's resources.
fn phase<'a>(input: &StatusInput<'a>) -> &'a str {
    let StatusInput { pod, observed, progress, previous, .. } = *input;
    if is_terminal(previous) {
        return previous["phase"].text();
    }
    let mut runs =
        pod.spec()["containers"].items().iter().map(|spec| observed.latest(spec["name"].text()));
    if progress.stopped {
        let succeeded = progress.failure.is_none()
            && plan::outcome(pod, observed) != Some("Failed")
            && runs.all(|run| run.is_some_and(|run| run.exit_code == 0));
        return if succeeded { "Succeeded" } else { "Failed" };
    }
    let has_run = |run: &Container| {
        run.attempt > 0 || (run.state != State::Created && !run.health.in_post_start)
    };
    if runs.all(|run| run.is_some_and(has_run)) { "Running" } else { "Pending" }
}

fn container_status(input: &StatusInput<'_>, role: Role, spec: &Value) -> Value {
    let StatusInput { pod, observed, progress, previous, runtime, .. } = *input;
    let name = spec["name"].text();
    let mut runs = observed.runs(name).filter(|run| run.state != State::Created);
    let (latest, earlier) = (runs.next(), runs.next());
    let ready = latest.is_some_and(|run| match role {
        Role::Init => run.has_succeeded(),
        Role::Ephemeral => false,
        Role::Sidecar | Role::Regular => run.is_ready(spec),
    });
    let mut status = json!({
        "name": name,
        "image": latest.map_or(spec["image"].text(), |run| &run.image),
        "imageID": latest.map_or("", |run| &run.image_ref),
        "ready": ready,
        "restartCount": latest.map_or(0, |run| run.attempt),
        "lastState": {},
    });
    if role != Role::Ephemeral {
        status["started"] = latest.is_some_and(|run| run.has_started(spec)).into();
        let running = latest.filter(|run| run.state == State::Running);
        if let Some(resources) =
            latest.map(|_| running.map_or(&spec["resources"], |run| &run.resources))
        {
            status["resources"] = if resources.is_null() { json!({}) } else { resources.clone() };
            set_nonempty(&mut status, "allocatedResources", spec["resources"]["requests"].clone());
        }
        let mounts: Vec<_> = spec["volumeMounts"].items().iter().map(mount_status).collect();
        set_nonempty(&mut status, "volumeMounts", mounts);
    }
    if let Some(run) = latest {
        status["containerID"] = format!("{runtime}://{}", run.id).into();
    }
    if let Some(run) = earlier.filter(|run| run.state == State::Exited) {
        status["lastState"] = terminated(run, runtime);
    } else if let Some(reported) = previous.find(role.status_field(), "name", name)
        && reported["lastState"]["terminated"]["containerID"] != status["containerID"]
    {
        set_nonempty(&mut status, "lastState", reported["lastState"].clone());
    }
    let obstacle = progress.waiting.get(name).filter(|_| !progress.stopping);
    status["state"] = match (latest, obstacle) {
        (Some(run), _) if run.state == State::Running && !run.health.in_post_start => {
            json!({"running": {"startedAt": api_time(run.started_at)}})
        }
        (Some(run), Some(obstacle)) if run.state == State::Exited => {
            status["lastState"] = terminated(run, runtime);
            waiting(&obstacle.reason, &obstacle.message)
        }
        (Some(run), None) if run.state == State::Exited => terminated(run, runtime),
        (_, Some(obstacle)) => waiting(&obstacle.reason, &obstacle.message),
        _ if progress.stopped && is_initialized_up_to(input, name) => json!({"terminated": {
            "exitCode": 137,
            "reason": "ContainerStatusUnknown",
            "message": "The container could not be located when the pod was terminated",
        }}),
        _ if pod.spec()["initContainers"].items().is_empty() => waiting("ContainerCreating", ""),
        _ => waiting("PodInitializing", ""),
    };
    status
}

/// Returns whether all init containers before this container have succeeded.
fn is_initialized_up_to(input: &StatusInput<'_>, name: &str) -> bool {
    let before = input.pod.containers().take_while(|(_, spec)| spec["name"].text() != name);
    before.filter(|(role, _)| *role == Role::Init).all(|(_, spec)| {
        input.observed.latest(spec["name"].text()).is_some_and(Container::has_succeeded)
    })
}

fn mount_status(mount: &Value) -> Value {
    let mut status = json!({"name": mount["name"], "mountPath": mount["mountPath"]});
    if mount.flag("readOnly") {
        status["readOnly"] = true.into();
        let recursive = mount["recursiveReadOnly"] == "Enabled";
        status["recursiveReadOnly"] = if recursive { "Enabled" } else { "Disabled" }.into();
    }
    status
}

fn waiting(reason: &str, message: &str) -> Value {
    let mut state = json!({"reason": reason});
    set_nonempty(&mut state, "message", message);
    json!({"waiting": state})
}

fn terminated(run: &Container, runtime: &str) -> Value {
    let mut state =
        json!({"exitCode": run.exit_code, "containerID": format!("{runtime}://{}", run.id)});
    let fallback = if run.exit_code == 0 { "Completed" } else { "Error" };
    state["reason"] = if run.reason.is_empty() { fallback } else { &run.reason }.into();
    set_nonempty(&mut state, "message", run.message.as_str());
    state["startedAt"] = api_time(run.started_at).into();
    state["finishedAt"] = api_time(run.finished_at).into();
    json!({"terminated": state})
}
