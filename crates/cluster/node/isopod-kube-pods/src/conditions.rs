//! The pod conditions that the node owns.

use isopod_kube_types::core::{ContainerStatus, PodPhase, PodStatus};
use isopod_kube_types::{Condition, ConditionType, Conditions, Meta};

use crate::pod::Role;
use crate::status::{Reason, StatusInput, is_terminal, reported_status, to_time};

/// The types that only the node writes. `DisruptionTarget` is shared with the control plane.
pub(crate) const OWNED: [ConditionType; 7] = [
    ConditionType::PodResizePending,
    ConditionType::PodResizeInProgress,
    ConditionType::PodReadyToStartContainers,
    ConditionType::Initialized,
    ConditionType::Ready,
    ConditionType::ContainersReady,
    ConditionType::PodScheduled,
];

/// A condition's truth, reason and message.
#[derive(Clone)]
struct Verdict {
    holds: bool,
    why: Reason,
}

impl Verdict {
    fn met(why: Reason) -> Self {
        Self { holds: true, why }
    }

    fn unmet(why: Reason) -> Self {
        Self { holds: false, why }
    }
}

/// Returns the conditions for a status whose phase and container statuses are set.
pub(crate) fn owned(input: &StatusInput<'_>, status: &PodStatus) -> Conditions {
    let progress = input.progress;
    let mut verdicts = Vec::new();
    if progress.disrupted
        && let Some(failure) = &progress.failure
    {
        let reason = Reason::new("TerminationByKubelet", &failure.message);
        verdicts.push((ConditionType::DisruptionTarget, Verdict::met(reason)));
    }
    if !progress.stopping {
        if let Some(why) = progress.resize_pending.clone() {
            verdicts.push((ConditionType::PodResizePending, Verdict::met(why)));
        }
        if let Some(why) = resize_in_progress(input) {
            verdicts.push((ConditionType::PodResizeInProgress, Verdict::met(why)));
        }
    }

    let containers_ready = containers_ready(input, status);
    verdicts.extend([
        (ConditionType::PodReadyToStartContainers, sandbox_ready(input)),
        (ConditionType::Initialized, initialized(input, status)),
        (ConditionType::Ready, ready(input, containers_ready.clone())),
        (ConditionType::ContainersReady, containers_ready),
        (ConditionType::PodScheduled, Verdict::met(Reason::default())),
    ]);
    if input.pod.can_restart_all() {
        verdicts.push(("AllContainersRestarting".into(), all_restarting(input, status)));
    }
    Conditions(verdicts.into_iter().map(|(kind, it)| condition(input, kind, it)).collect())
}

fn sandbox_ready(input: &StatusInput<'_>) -> Verdict {
    if input.observed.ready_sandbox().is_some() {
        return Verdict::met(Reason::default());
    }
    let message = if input.observed.sandboxes.is_empty() {
        "no pod sandbox exists"
    } else {
        "pod sandbox is not ready"
    };
    Verdict::unmet(Reason::new("PodSandboxNotReady", message))
}

fn condition(input: &StatusInput<'_>, kind: ConditionType, verdict: Verdict) -> Condition {
    let Verdict { holds, why } = verdict;
    let old = input.previous.conditions.get(kind.clone());
    let mut condition = Condition::new(kind, holds, &why.reason, &why.message);

    let unchanged = old.filter(|old| old.status == condition.status);
    let since = unchanged.and_then(|old| old.last_transition_time);
    condition.last_transition_time = since.or(Some(to_time(input.now)));
    condition.observed_generation = input.pod.meta().generation;
    condition
}

fn resize_in_progress(input: &StatusInput<'_>) -> Option<Reason> {
    if !input.is_resizing() {
        return None;
    }
    let error = input.progress.resize_error.as_ref().map(|error| Reason::new("Error", error));
    Some(error.unwrap_or_default())
}

fn all_restarting(input: &StatusInput<'_>, status: &PodStatus) -> Verdict {
    if is_terminal(status) {
        return ended(status);
    }
    if input.progress.stopping || input.observed.blocking_restart(input.pod).next().is_none() {
        return Verdict::unmet(Reason::default());
    }
    Verdict::met(Reason::new(
        "RestartAllContainersStarted",
        "container exited with restart policy rule",
    ))
}

fn ended(status: &PodStatus) -> Verdict {
    let succeeded = status.phase == Some(PodPhase::Succeeded);
    Verdict::unmet(Reason::new(if succeeded { "PodCompleted" } else { "PodFailed" }, ""))
}

/// Returns the names of the containers whose status fails `passes`, separated by spaces.
fn lacking(
    input: &StatusInput<'_>,
    status: &PodStatus,
    passes: fn(Role, &ContainerStatus) -> bool,
) -> String {
    let names = input.pod.containers().filter_map(|(role, spec)| {
        let reported = reported_status(status, &spec.name)?;
        (!passes(role, reported)).then_some(spec.name.as_str())
    });
    Vec::from_iter(names).join(" ")
}

fn initialized(input: &StatusInput<'_>, status: &PodStatus) -> Verdict {
    if status.phase == Some(PodPhase::Succeeded) {
        return Verdict::met(Reason::new("PodCompleted", ""));
    }

    let incomplete = lacking(input, status, |role, container| match role {
        Role::Init => container.ready,
        Role::Sidecar => container.started == Some(true),
        Role::Regular | Role::Ephemeral => true,
    });
    // A sidecar that restarts later does not undo the initialization.
    let has_run = status.container_statuses.iter().any(|it| !it.container_id.is_empty());
    if incomplete.is_empty() || has_run {
        return Verdict::met(Reason::default());
    }

    let message = format!("containers with incomplete status: [{incomplete}]");
    Verdict::unmet(Reason::new("ContainersNotInitialized", message))
}

fn containers_ready(input: &StatusInput<'_>, status: &PodStatus) -> Verdict {
    if is_terminal(status) {
        return ended(status);
    }

    let unready = lacking(input, status, |role, container| match role {
        Role::Sidecar | Role::Regular => container.ready,
        Role::Init | Role::Ephemeral => true,
    });
    if unready.is_empty() {
        return Verdict::met(Reason::default());
    }

    let message = format!("containers with unready status: [{unready}]");
    Verdict::unmet(Reason::new("ContainersNotReady", message))
}

/// A pod is ready if its containers are, and if the condition of each readiness gate is true.
fn ready(input: &StatusInput<'_>, containers_ready: Verdict) -> Verdict {
    let closed = input.pod.spec().readiness_gates.iter().filter_map(|gate| {
        let kind = gate.condition_type.clone().unwrap_or_default();
        let name = kind.to_string();
        match input.pod.status().conditions.get(kind) {
            Some(condition) if condition.is_true() => None,
            Some(Condition { status, .. }) => Some(format!(
                "the status of pod readiness gate {name:?} is not \"True\", but {status}"
            )),
            None => Some(format!(
                "corresponding condition of pod readiness gate {name:?} does not exist."
            )),
        }
    });

    let closed = Vec::from_iter(closed);
    if !containers_ready.holds || closed.is_empty() {
        return containers_ready;
    }
    Verdict::unmet(Reason::new("ReadinessGatesNotReady", closed.join(", ")))
}
