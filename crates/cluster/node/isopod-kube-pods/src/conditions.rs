//! The pod conditions that the node owns.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::fields::set_nonempty;
use crate::{Fields, Reason, Role, State, StatusInput, api_time, is_terminal, resources};

/// The types that only the node writes. `DisruptionTarget` is shared with the control plane.
pub(crate) const OWNED: [&str; 7] = [
    "PodResizePending",
    "PodResizeInProgress",
    "PodReadyToStartContainers",
    "Initialized",
    "Ready",
    "ContainersReady",
    "PodScheduled",
];

/// A condition's truth, reason and message.
type Verdict = (bool, Reason);

/// Returns the conditions for a status whose phase and container statuses are set.
pub(crate) fn owned(input: &StatusInput<'_>, status: &Value) -> Vec<Value> {
    let progress = input.progress;
    let mut verdicts = Vec::new();
    if let Some(failure) = progress.failure.as_ref().filter(|_| progress.disrupted) {
        let reason = Reason::new("TerminationByKubelet", &failure.message);
        verdicts.push(("DisruptionTarget", (true, reason)));
    }
    if !progress.stopping {
        verdicts
            .extend(progress.resize_pending.clone().map(|why| ("PodResizePending", (true, why))));
        verdicts.extend(resize_in_progress(input).map(|why| ("PodResizeInProgress", (true, why))));
    }
    let containers_ready = containers_ready(input, status);
    let has_sandbox = input.observed.ready_sandbox().is_some();
    verdicts.extend([
        ("PodReadyToStartContainers", (has_sandbox, Reason::default())),
        ("Initialized", initialized(input, status)),
        ("Ready", ready(input, containers_ready.clone())),
        ("ContainersReady", containers_ready),
        ("PodScheduled", (true, Reason::default())),
    ]);
    verdicts.into_iter().map(|(kind, verdict)| condition(input, kind, verdict)).collect()
}

fn condition(input: &StatusInput<'_>, kind: &str, (holds, why): Verdict) -> Value {
    let truth = if holds { "True" } else { "False" };
    let unchanged =
        input.previous.find("conditions", "type", kind).filter(|old| old["status"] == truth);
    let since = unchanged.and_then(|old| old.time("lastTransitionTime")).unwrap_or(input.now);
    let mut condition =
        json!({"type": kind, "status": truth, "lastTransitionTime": api_time(since)});
    set_nonempty(&mut condition, "observedGeneration", input.pod.metadata()["generation"].clone());
    set_nonempty(&mut condition, "reason", why.reason);
    set_nonempty(&mut condition, "message", why.message);
    condition
}

fn resize_in_progress(input: &StatusInput<'_>) -> Option<Reason> {
    let lags = input.pod.containers().any(|(_, spec)| {
        let run =
            input.observed.latest(spec["name"].text()).filter(|run| run.state == State::Running);
        run.is_some_and(|run| !resources::resized(&run.resources, &spec["resources"]).is_empty())
    });
    let error = input.progress.resize_error.as_ref().map(|error| Reason::new("Error", error));
    lags.then(|| error.unwrap_or_default())
}

/// Returns the names of the containers with these roles for which a status flag is false.
fn lacking(input: &StatusInput<'_>, status: &Value, flags: &[(Role, &str)]) -> String {
    let names = input.pod.containers().filter_map(|(role, spec)| {
        let (_, flag) = flags.iter().find(|(wanted, _)| *wanted == role)?;
        let reported = status.find(role.status_field(), "name", spec["name"].text())?;
        (!reported.flag(flag)).then(|| spec["name"].text())
    });
    names.collect::<Vec<_>>().join(" ")
}

fn initialized(input: &StatusInput<'_>, status: &Value) -> Verdict {
    if status["phase"] == "Succeeded" {
        return (true, Reason::new("PodCompleted", ""));
    }
    let incomplete = lacking(input, status, &[(Role::Init, "ready"), (Role::Sidecar, "started")]);
    let has_run =
        status["containerStatuses"].items().iter().any(|it| it["containerID"].is_string());
    if incomplete.is_empty() || has_run {
        return (true, Reason::default());
    }
    let message = format!("containers with incomplete status: [{incomplete}]");
    (false, Reason::new("ContainersNotInitialized", message))
}

fn containers_ready(input: &StatusInput<'_>, status: &Value) -> Verdict {
    if is_terminal(status) {
        let reason = if status["phase"] == "Succeeded" { "PodCompleted" } else { "PodFailed" };
        return (false, Reason::new(reason, ""));
    }
    match lacking(input, status, &[(Role::Sidecar, "ready"), (Role::Regular, "ready")]).as_str() {
        "" => (true, Reason::default()),
        names => {
            let message = format!("containers with unready status: [{names}]");
            (false, Reason::new("ContainersNotReady", message))
        }
    }
}

fn ready(input: &StatusInput<'_>, containers_ready: Verdict) -> Verdict {
    let closed = input.pod.spec()["readinessGates"].items().iter().filter_map(|gate| {
        let kind = gate["conditionType"].text();
        match input.pod.status().find("conditions", "type", kind).map(|it| it["status"].text()) {
            Some("True") => None,
            Some(other) => Some(format!(
                "the status of pod readiness gate {kind:?} is not \"True\", but {other}"
            )),
            None => Some(format!(
                "corresponding condition of pod readiness gate {kind:?} does not exist."
            )),
        }
    });
    let closed: Vec<_> = closed.collect();
    if !containers_ready.0 || closed.is_empty() {
        return containers_ready;
    }
    (false, Reason::new("ReadinessGatesNotReady", closed.join(", ")))
}
