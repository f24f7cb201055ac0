//! The fields of features that are off by default in Kubernetes 1.34, which a write drops.

use serde_json::Value;

/// Paths below a pod's spec. `*` stands for each element of a list or a map.
const POD: &str = "hostnameOverride volumes.*.projected.sources.*.clusterTrustBundle volumes.*.projected.sources.*.podCertificate";
const CONTAINER: &str = "restartPolicyRules lifecycle.stopSignal env.*.valueFrom.fileKeyRef";
const DEVICE_CLAIM: &str = "requests.*.exactly.capacity requests.*.firstAvailable.*.capacity constraints.*.distinctAttribute";
const DEVICE_SLICE: &str = "sharedCounters perDeviceNodeSelection devices.*.taints devices.*.consumesCounters \
    devices.*.nodeName devices.*.nodeSelector devices.*.allNodes devices.*.bindsToNode devices.*.bindingConditions \
    devices.*.bindingFailureConditions devices.*.allowMultipleAllocations devices.*.capacity.*.requestPolicy";

pub(crate) fn drop_disabled(kind: &str, object: &mut Value) {
    let (pointer, paths) = match kind {
        "Pod" => ("/spec", POD),
        "PodTemplate" => ("/template/spec", POD),
        "CronJob" => ("/spec/jobTemplate/spec/template/spec", POD),
        "Deployment"
        | "ReplicaSet"
        | "StatefulSet"
        | "DaemonSet"
        | "Job"
        | "ReplicationController" => ("/spec/template/spec", POD),
        "Lease" => ("/spec", "preferredHolder strategy"),
        "CSIDriver" => ("/spec", "nodeAllocatableUpdatePeriodSeconds"),
        "Node" => ("/spec", "configSource"),
        "EndpointSlice" => ("", "endpoints.*.deprecatedTopology"),
        "DeviceClass" => ("/spec", "extendedResourceName"),
        "ResourceSlice" => ("/spec", DEVICE_SLICE),
        "ResourceClaim" => ("/spec/devices", DEVICE_CLAIM),
        "ResourceClaimTemplate" => ("/spec/spec/devices", DEVICE_CLAIM),
        _ => return,
    };
    let Some(parent) = object.pointer_mut(pointer) else { return };
    paths.split_whitespace().for_each(|path| remove(parent, path));
    for list in ["containers", "initContainers", "ephemeralContainers"] {
        for container in parent.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            CONTAINER.split(' ').for_each(|path| remove(container, path));
        }
    }
}

fn remove(value: &mut Value, path: &str) {
    match (path.split_once('.'), value) {
        (Some(("*", rest)), Value::Array(items)) => {
            items.iter_mut().for_each(|item| remove(item, rest))
        }
        (Some(("*", rest)), Value::Object(entries)) => {
            entries.values_mut().for_each(|entry| remove(entry, rest))
        }
        (Some((name, rest)), Value::Object(members)) => {
            members.get_mut(name).into_iter().for_each(|member| remove(member, rest))
        }
        (None, Value::Object(members)) => drop(members.remove(path)),
        _ => {}
    }
}
