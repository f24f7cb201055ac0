//! The objects and patches that simulated nodes write.

use std::net::Ipv4Addr;

use isopod_kube_client::{Object, now, now_micro};
use serde_json::{Value, json};

use super::{LEASE_NAMESPACE, Options, SIMULATED};

/// The label that tells the nodes of one simulation from those of another.
pub(super) const GROUP_LABEL: &str = "isopod.io/simulation";

/// Pod addresses come from 240.0.0.0/8, which is reserved and reaches no host.
const POD_NETWORK: u32 = 240 << 24;

pub(super) fn node(name: &str, index: usize, options: &Options) -> Value {
    let mut labels = json!({
        "kubernetes.io/hostname": name, "kubernetes.io/os": "linux", "kubernetes.io/arch": "amd64",
    });
    if let Some(zone) = index.checked_rem(options.zones) {
        labels["topology.kubernetes.io/zone"] = format!("zone-{zone}").into();
    }
    for (key, value) in &options.labels {
        labels[key] = value.as_str().into();
    }
    labels[SIMULATED] = "true".into();
    labels[GROUP_LABEL] = options.prefix.as_str().into();
    let info = json!({"architecture": labels["kubernetes.io/arch"], "operatingSystem": "linux",
        "kubeletVersion": options.kubelet_version, "containerRuntimeVersion": "simulated"});
    json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": {"name": name, "labels": labels},
        "spec": {"taints": [{"key": SIMULATED, "value": "true", "effect": "NoSchedule"}]},
        "status": {"capacity": options.capacity, "allocatable": options.capacity,
            "conditions": node_conditions(), "nodeInfo": info},
    })
}

pub(super) fn node_conditions() -> Value {
    json!([{"type": "Ready", "status": "True", "reason": "Simulated",
        "lastHeartbeatTime": now(), "lastTransitionTime": now()}])
}

pub(super) fn lease(node: &Value) -> Value {
    let owner = json!({"apiVersion": "v1", "kind": "Node", "name": node.name(), "uid": node.uid()});
    json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": node.name(), "namespace": LEASE_NAMESPACE, "ownerReferences": [owner]},
        "spec": {"holderIdentity": node.name(), "leaseDurationSeconds": 40, "renewTime": now_micro()},
    })
}

pub(super) fn trim_node(node: &mut Value) {
    keep(&mut node["metadata"], &["name", "resourceVersion"]);
    keep(&mut node["status"], &["conditions"]);
}

/// Drops what the simulation does not read, so that a list of all pods stays small.
pub(super) fn trim_pod(pod: &mut Value) {
    if !needs_write(pod) {
        return *pod = json!({"metadata": {"resourceVersion": pod["metadata"]["resourceVersion"]}});
    }
    let metadata = ["name", "namespace", "uid", "resourceVersion", "deletionTimestamp"];
    keep(&mut pod["metadata"], &metadata);
    keep(&mut pod["spec"], &["nodeName", "containers", "initContainers", "tolerations"]);
    keep(&mut pod["status"], &["phase", "conditions", "podIP", "startTime"]);
    for list in ["containers", "initContainers"] {
        let containers = pod["spec"].get_mut(list).and_then(Value::as_array_mut);
        for container in containers.into_iter().flatten() {
            keep(container, &["name", "image", "restartPolicy"]);
        }
    }
}

fn keep(object: &mut Value, fields: &[&str]) {
    if let Some(members) = object.as_object_mut() {
        members.retain(|key, _| fields.contains(&key.as_str()));
    }
}

/// Returns whether a pod waits for its node, to be started or to be deleted.
pub(super) fn needs_write(pod: &Value) -> bool {
    if pod.is_terminating() {
        return pod["metadata"]["deletionGracePeriodSeconds"] != 0;
    }
    matches!(pod["status"]["phase"].text(), "Pending" | "Running")
        && !pod.is_condition_true("Ready")
}

/// Returns the merge patch that makes a pod running and ready. `serial` picks its address.
pub(super) fn running(pod: &Value, serial: u32) -> Value {
    const KINDS: [&str; 4] =
        ["PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady"];
    let now = now();
    let mut conditions = pod["status"]["conditions"].items().to_vec();
    conditions.retain(|condition| !KINDS.contains(&condition["type"].text()));
    conditions.extend(
        KINDS.map(|kind| json!({"type": kind, "status": "True", "lastTransitionTime": now})),
    );
    let mut status = json!({"phase": "Running", "conditions": conditions});
    if pod["status"]["phase"] == "Pending" {
        let statuses = |list: &str, is_init: bool| -> Value {
            let containers = pod["spec"][list].items().iter();
            containers.map(|container| container_status(container, is_init, &now)).collect()
        };
        status["startTime"] = now.as_str().into();
        status["containerStatuses"] = statuses("containers", false);
        status["initContainerStatuses"] = statuses("initContainers", true);
        // A DaemonSet that tolerates every taint must not get endpoints that lead nowhere.
        if pod["spec"]["tolerations"].items().iter().any(|own| own["key"] == SIMULATED) {
            let address = Ipv4Addr::from_bits(POD_NETWORK | (serial & 0x00ff_ffff)).to_string();
            status["podIPs"] = json!([{"ip": address}]);
            status["podIP"] = address.into();
        }
    }
    json!({"metadata": {"resourceVersion": pod["metadata"]["resourceVersion"]}, "status": status})
}

fn container_status(container: &Value, is_init: bool, now: &str) -> Value {
    let is_running = !is_init || container["restartPolicy"] == "Always";
    let state = if is_running {
        json!({"running": {"startedAt": now}})
    } else {
        json!({"terminated": {"exitCode": 0, "reason": "Completed", "startedAt": now, "finishedAt": now}})
    };
    json!({"name": container["name"], "image": container["image"], "imageID": "", "ready": true,
        "started": is_running, "restartCount": 0, "state": state})
}
