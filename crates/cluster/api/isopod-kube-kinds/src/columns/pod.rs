//! The computed columns of pods.

use serde_json::Value;

use super::age;
use super::cells::{NONE, condition, list, text};

fn is_sidecar(pod: &Value, name: &Value) -> bool {
    list(&pod["spec"]["initContainers"])
        .iter()
        .any(|own| own["name"] == *name && own["restartPolicy"] == "Always")
}

/// Returns the statuses of the containers that run for the pod's whole life.
fn long_running(pod: &Value) -> impl Iterator<Item = &Value> {
    let sidecars = list(&pod["status"]["initContainerStatuses"]).iter();
    sidecars
        .filter(|own| is_sidecar(pod, &own["name"]))
        .chain(list(&pod["status"]["containerStatuses"]))
}

/// Returns the index and the status of the init container that a pod is waiting for.
fn pending_init_container(pod: &Value) -> Option<(usize, &Value)> {
    if condition(pod, "Initialized") == "True" {
        return None;
    }
    let is_done = |status: &Value| {
        status["state"]["terminated"]["exitCode"] == 0
            || (is_sidecar(pod, &status["name"]) && status["started"] == true)
    };
    let statuses = list(&pod["status"]["initContainerStatuses"]);
    statuses.iter().enumerate().find(|(_, status)| !is_done(status))
}

pub(super) fn ready(pod: &Value, _: i64) -> String {
    let sidecars =
        list(&pod["spec"]["initContainers"]).iter().filter(|own| own["restartPolicy"] == "Always");
    let ready = long_running(pod).filter(|status| status["ready"] == true).count();
    format!("{ready}/{}", list(&pod["spec"]["containers"]).len() + sidecars.count())
}

pub(super) fn restarts(pod: &Value, now: i64) -> String {
    let init = list(&pod["status"]["initContainerStatuses"]);
    let counted: Vec<&Value> = if pending_init_container(pod).is_some() {
        init.iter().collect()
    } else {
        long_running(pod).collect()
    };
    let count: i64 = counted.iter().filter_map(|status| status["restartCount"].as_i64()).sum();
    let ends = counted.iter().map(|status| &status["lastState"]["terminated"]["finishedAt"]);
    match ends.filter(|end| end.is_string() && count > 0).max_by_key(|end| end.as_str()) {
        Some(last) => format!("{count} ({} ago)", age(last, now)),
        None => count.to_string(),
    }
}

/// Returns why a container waits or has ended.
fn reason(status: &Value) -> Option<String> {
    let state = &status["state"];
    let Some(ended) = state.get("terminated") else {
        return state["waiting"].get("reason").map(text);
    };
    Some(match (ended.get("reason"), ended.get("signal")) {
        (Some(reason), _) => text(reason),
        (None, Some(signal)) => format!("Signal:{signal}"),
        (None, None) => format!("ExitCode:{}", ended["exitCode"]),
    })
}

pub(super) fn status(pod: &Value, _: i64) -> String {
    let own = &pod["status"];
    if pod["metadata"].get("deletionTimestamp").is_some()
        && own["phase"] != "Succeeded"
        && own["phase"] != "Failed"
    {
        return "Terminating".to_owned();
    }
    if let Some((index, status)) = pending_init_container(pod) {
        let progress = || format!("{index}/{}", list(&pod["spec"]["initContainers"]).len());
        let reason = reason(status).filter(|reason| reason != "PodInitializing");
        return format!("Init:{}", reason.unwrap_or_else(progress));
    }
    let containers = list(&own["containerStatuses"]);
    let is_gated = list(&own["conditions"]).iter().any(|own| own["reason"] == "SchedulingGated");
    match containers.iter().find_map(reason) {
        Some(reason) if reason == "Completed" => after_completion(pod, containers),
        Some(reason) => reason,
        None if is_gated => "SchedulingGated".to_owned(),
        None => text(own.get("reason").unwrap_or(&own["phase"])),
    }
}

/// Returns the status of a pod with a completed container, which must not hide the others.
fn after_completion(pod: &Value, containers: &[Value]) -> String {
    let has_running = containers.iter().any(|own| own["ready"] == true);
    let has_failed =
        |own: &&Value| own["state"].get("terminated").is_some_and(|end| end["exitCode"] != 0);
    match containers.iter().find(has_failed).and_then(reason) {
        _ if has_running && condition(pod, "Ready") == "True" => "Running".to_owned(),
        Some(failure) => failure,
        None if has_running => "NotReady".to_owned(),
        None => "Completed".to_owned(),
    }
}

pub(super) fn readiness_gates(pod: &Value, _: i64) -> String {
    let gates = list(&pod["spec"]["readinessGates"]);
    let open = gates.iter().filter(|gate| condition(pod, &text(&gate["conditionType"])) == "True");
    if gates.is_empty() { NONE.to_owned() } else { format!("{}/{}", open.count(), gates.len()) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_that_is_deleted_while_it_initializes_keeps_its_restarts() {
        let init = json!({"name": "i", "restartCount": 4, "state": {"waiting": {}}});
        let pod = json!({
            "metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"},
            "spec": {"initContainers": [{"name": "i"}]},
            "status": {"phase": "Pending", "initContainerStatuses": [init]},
        });
        assert_eq!(status(&pod, 0), "Terminating");
        assert_eq!(restarts(&pod, 0), "4");
    }
}
