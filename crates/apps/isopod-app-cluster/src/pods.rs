//! A project's pods in the Engine API's terms, so that `compose ps` prints them as containers.

use std::collections::BTreeMap;
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_base::units::human_duration;
use isopod_compose::labels;
use isopod_docker_types::{ContainerSummary, Port};
use isopod_kube_client::Object;
use isopod_kube_workload::WORKLOAD_LABEL;
use serde_json::Value;

/// Describes pods, and numbers those of a service from the oldest. Pods that are being deleted come
/// last. `names` has the services' names by the names of their objects.
pub(super) fn describe(
    project: &str,
    mut pods: Vec<Value>,
    services: &[Value],
    names: &BTreeMap<String, String>,
) -> Vec<ContainerSummary> {
    pods.sort_by_key(|pod| (workload(pod).to_owned(), pod.is_terminating(), created(pod)));

    let now = Timestamp::now().seconds();
    let mut containers = Vec::new();
    for replicas in pods.chunk_by(|a, b| workload(a) == workload(b)) {
        for (pod, number) in replicas.iter().zip(1_u32..) {
            let service = names.get(workload(pod)).map_or(workload(pod), String::as_str);
            let marks = [
                (labels::PROJECT, project),
                (labels::SERVICE, service),
                (labels::NUMBER, &number.to_string()),
            ];
            let container = &pod["spec"]["containers"][0];
            let words = container["command"].items().iter().chain(container["args"].items());
            let (state, status) = state(pod, now);

            containers.push(ContainerSummary {
                id: pod.name().to_owned(),
                names: vec![format!("/{}", pod.name())],
                image: container["image"].text().to_owned(),
                command: Vec::from_iter(words.map(Object::text)).join(" "),
                created: created(pod),
                ports: ports(pod, services),
                labels: marks.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
                state: state.to_owned(),
                status,
                ..ContainerSummary::default()
            });
        }
    }
    containers
}

fn workload(object: &Value) -> &str {
    object.label(WORKLOAD_LABEL).unwrap_or_default()
}

fn created(pod: &Value) -> i64 {
    pod["metadata"]["creationTimestamp"].seconds().unwrap_or(0)
}

/// Returns Docker's state and status for a pod's container.
fn state(pod: &Value, now: i64) -> (&'static str, String) {
    let status = &pod["status"]["containerStatuses"][0];
    let age = |time: &Value| {
        let seconds = now.saturating_sub(time.seconds().unwrap_or(now)).max(0);
        human_duration(Duration::from_secs(seconds.unsigned_abs()))
    };
    let exit = |end: &Value| format!("({}) {} ago", end["exitCode"].int(), age(&end["finishedAt"]));

    let state = &status["state"];
    if pod.is_terminating() {
        ("removing", "Removal In Progress".to_owned())
    } else if state["running"].is_object() {
        let health = match status["ready"] == true {
            // The container's state is the node's last report. The controllers correct the pod's.
            true if !pod.is_condition_true("Ready") => " (node unreachable)",
            _ if pod["spec"]["containers"][0]["readinessProbe"].is_null() => "",
            true => " (healthy)",
            false => " (unhealthy)",
        };
        ("running", format!("Up {}{health}", age(&state["running"]["startedAt"])))
    } else if state["terminated"].is_object() {
        ("exited", format!("Exited {}", exit(&state["terminated"])))
    } else if status["lastState"]["terminated"].is_object() {
        ("restarting", format!("Restarting {}", exit(&status["lastState"]["terminated"])))
    } else {
        // Unlike a container that is only created, it is meant to run, so `ps` must show it.
        ("pending", state["waiting"]["reason"].as_str().unwrap_or("Pending").to_owned())
    }
}

/// Returns the ports that a pod's node and its Services publish.
fn ports(pod: &Value, services: &[Value]) -> Vec<Port> {
    let port = |entry: &Value, private: &str, public: &str| Port {
        ip: entry["hostIP"].text().to_owned(),
        private_port: entry[private].int().try_into().unwrap_or(0),
        public_port: entry[public].int().try_into().unwrap_or(0),
        kind: entry["protocol"].as_str().unwrap_or("TCP").to_lowercase(),
    };

    let own = pod["spec"]["containers"][0]["ports"].items().iter();
    let mut ports = Vec::from_iter(own.map(|entry| port(entry, "containerPort", "hostPort")));
    for service in services.iter().filter(|service| workload(service) == workload(pod)) {
        let public = match service["spec"]["type"].text() {
            "LoadBalancer" => "port",
            "NodePort" => "nodePort",
            _ => continue,
        };
        let entries = service["spec"]["ports"].items().iter();
        ports.extend(entries.map(|entry| port(entry, "targetPort", public)));
    }
    ports
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn shown(container: Value, pod_is_ready: &str) -> String {
        let conditions = json!([{"type": "Ready", "status": pod_is_ready}]);
        let pod = json!({"spec": {"containers": [{"readinessProbe": {}}]},
            "status": {"containerStatuses": [container], "conditions": conditions}});
        let (state, status) = state(&pod, 5);
        format!("{state}: {status}")
    }

    #[test]
    fn a_pod_has_the_state_of_a_container() {
        let time = "1970-01-01T00:00:00Z";
        let running = json!({"running": {"startedAt": time}});
        let ended = json!({"terminated": {"exitCode": 3, "finishedAt": time}});
        let waiting = json!({"waiting": {"reason": "ErrImagePull"}});

        for (status, expected) in [
            (json!({"state": running, "ready": true}), "running: Up 5 seconds (healthy)"),
            (json!({"state": running}), "running: Up 5 seconds (unhealthy)"),
            (json!({"state": ended}), "exited: Exited (3) 5 seconds ago"),
            (
                json!({"state": waiting, "lastState": ended}),
                "restarting: Restarting (3) 5 seconds ago",
            ),
            (json!({"state": waiting}), "pending: ErrImagePull"),
            (Value::Null, "pending: Pending"),
        ] {
            assert_eq!(shown(status, "True"), expected);
        }

        let stale = json!({"state": running, "ready": true});
        assert_eq!(shown(stale, "False"), "running: Up 5 seconds (node unreachable)");
    }
}
