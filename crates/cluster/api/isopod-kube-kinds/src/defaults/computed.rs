//! Defaults that depend on other fields. Each runs after its type's constants, and before the
//! defaults of the types inside it.

use base64::Engine;
use isopod_kube_schema::Message;
use serde_json::{Map, Value, json};

use super::fill;
use super::pull_policy::pull_policy;

pub(super) fn apply(message: &Message, object: &mut Value) {
    match (message.package, message.name) {
        ("core.v1", "Pod") => pod(&mut object["spec"]),
        ("core.v1", "PodSpec") => {
            // `serviceAccount` is the deprecated name of the same field.
            fill(object, "serviceAccountName", object["serviceAccount"].clone());
            object["serviceAccount"] = object["serviceAccountName"].clone();
        }
        ("core.v1", "PodStatus") => mirror_first(object, "podIP", "podIPs", Some("ip")),
        ("core.v1", "NodeSpec") => mirror_first(object, "podCIDR", "podCIDRs", None),
        ("core.v1", "Service") if object["spec"]["type"] == "LoadBalancer" => {
            load_balancer_status(&mut object["status"]["loadBalancer"]);
        }
        ("core.v1", "Container" | "EphemeralContainer") => {
            let policy = pull_policy(object["image"].as_str().unwrap_or_default());
            fill(object, "imagePullPolicy", policy);
        }
        ("core.v1", "Volume") if lacks_source(object) => {
            object["emptyDir"] = json!({});
        }
        ("core.v1", "ImageVolumeSource") => {
            let policy = pull_policy(object["reference"].as_str().unwrap_or_default());
            fill(object, "pullPolicy", policy);
        }
        ("core.v1", "Secret") => secret(object),
        ("core.v1", "ServiceSpec") => service(object),
        ("core.v1", "Namespace") if !object["metadata"]["name"].is_null() => {
            object["metadata"]["labels"]["kubernetes.io/metadata.name"] =
                object["metadata"]["name"].clone();
        }
        ("core.v1", "NodeStatus") => fill(object, "allocatable", object["capacity"].clone()),
        ("core.v1", "LimitRangeItem") if object["type"] == "Container" => container_limits(object),
        ("core.v1", "ReplicationController") => {
            let labels = object["spec"]["template"]["metadata"]["labels"].clone();
            fill(&mut object["spec"], "selector", labels.clone());
            fill(&mut object["metadata"], "labels", labels);
        }
        ("apps.v1", "DeploymentStrategy" | "DaemonSetUpdateStrategy")
            if object["type"] == "RollingUpdate" =>
        {
            fill(object, "rollingUpdate", Map::new());
        }
        ("apps.v1", "StatefulSetUpdateStrategy") => stateful_set_strategy(object),
        ("batch.v1", "Job") => job(object),
        ("autoscaling.v2", "HorizontalPodAutoscalerSpec") => autoscaler(object),
        ("networking.v1", "NetworkPolicySpec") => network_policy(object),
        ("rbac.v1", "Subject") if object["kind"] == "User" || object["kind"] == "Group" => {
            fill(object, "apiGroup", "rbac.authorization.k8s.io");
        }
        ("apiextensions.v1", "CustomResourceDefinition") => {
            definition_names(&mut object["spec"]["names"]);
        }
        ("resource.v1", "ExactDeviceRequest" | "DeviceSubRequest")
            if object["allocationMode"] == "ExactCount" =>
        {
            fill(object, "count", 1);
        }
        _ => {}
    }
}

/// Returns whether a volume has only one field, which in a valid volume is its name.
fn lacks_source(volume: &Value) -> bool {
    volume.as_object().is_some_and(|fields| fields.len() == 1)
}

/// Returns the elements of the list `name`. Unlike indexing, this does not add an absent member.
pub(crate) fn items<'a>(
    object: &'a mut Value,
    name: &str,
) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    object.get_mut(name).and_then(Value::as_array_mut).into_iter().flatten()
}

/// Makes the older field `single` agree with the first element of `list`, as `podIP` and `podIPs`.
/// If both are set and differ, `single` replaces the whole list. Where the elements are objects,
/// `member` names the field that holds the value.
fn mirror_first(object: &mut Value, single: &str, list: &str, member: Option<&str>) {
    let first = member.map_or(&object[list][0], |name| &object[list][0][name]).clone();
    fill(object, single, first.clone());
    let own = object[single].clone();
    if own != first {
        object[list] = json!([member.map_or(own.clone(), |name| json!({name: own}))]);
    }
}

/// Copies the entries of the map `from` that the map `to` lacks.
fn fill_entries(object: &mut Value, to: &str, from: &str) {
    for (name, value) in object[from].as_object().cloned().into_iter().flatten() {
        fill(&mut object[to], &name, value);
    }
}

/// Fills in the defaults that a Pod's spec gets and a pod template does not.
fn pod(spec: &mut Value) {
    fill(spec, "enableServiceLinks", true);
    if spec["terminationGracePeriodSeconds"].as_i64().is_some_and(i64::is_negative) {
        spec["terminationGracePeriodSeconds"] = 1.into();
    }
    let uses_host_network = spec["hostNetwork"] == true;
    for list in ["containers", "initContainers"] {
        for container in items(spec, list) {
            fill_entries(&mut container["resources"], "requests", "limits");
            if uses_host_network {
                for port in items(container, "ports") {
                    fill(port, "hostPort", port["containerPort"].clone());
                }
            }
        }
    }
}

/// Unlike a Deployment's, a strategy that states its type gets no `rollingUpdate` added.
fn stateful_set_strategy(strategy: &mut Value) {
    if strategy["type"].is_null() {
        strategy["type"] = "RollingUpdate".into();
        fill(strategy, "rollingUpdate", Map::new());
    }
    if strategy["type"] == "RollingUpdate" && strategy["rollingUpdate"].is_object() {
        fill(&mut strategy["rollingUpdate"], "partition", 0);
        fill(&mut strategy["rollingUpdate"], "maxUnavailable", 1);
    }
}

/// `stringData` is write-only: it overrides `data` and is not stored.
fn secret(secret: &mut Value) {
    let Value::Object(strings) = secret["stringData"].take() else { return };
    for (key, text) in strings {
        let encoded =
            base64::engine::general_purpose::STANDARD.encode(text.as_str().unwrap_or_default());
        secret["data"][key] = encoded.into();
    }
}

fn service(spec: &mut Value) {
    match spec["sessionAffinity"].as_str() {
        Some("None") => spec["sessionAffinityConfig"] = Value::Null,
        Some("ClientIP") => {
            fill(&mut spec["sessionAffinityConfig"]["clientIP"], "timeoutSeconds", 10_800)
        }
        _ => {}
    }
    for port in
        items(spec, "ports").filter(|port| port["targetPort"] == 0 || port["targetPort"] == "")
    {
        port["targetPort"] = port["port"].clone();
    }
    let is = |kind: &str| spec["type"] == kind;
    let is_balanced = is("LoadBalancer");
    let has_address = !is("ExternalName");
    if is_balanced || is("NodePort") || (is("ClusterIP") && !spec["externalIPs"].is_null()) {
        fill(spec, "externalTrafficPolicy", "Cluster");
    }
    if has_address {
        fill(spec, "internalTrafficPolicy", "Cluster");
    }
    if is_balanced {
        fill(spec, "allocateLoadBalancerNodePorts", true);
    }
}

fn load_balancer_status(status: &mut Value) {
    for entry in items(status, "ingress").filter(|entry| entry["ip"].is_string()) {
        fill(entry, "ipMode", "VIP");
    }
}

/// Completes a LimitRange's item for containers. Each step reads the results of the one before.
fn container_limits(item: &mut Value) {
    fill_entries(item, "default", "max");
    fill_entries(item, "defaultRequest", "default");
    fill_entries(item, "defaultRequest", "min");
}

fn network_policy(spec: &mut Value) {
    let has_egress = !spec["egress"].is_null();
    let types = if has_egress { json!(["Ingress", "Egress"]) } else { json!(["Ingress"]) };
    fill(spec, "policyTypes", types);
}

fn definition_names(names: &mut Value) {
    let kind = names["kind"].as_str().unwrap_or_default().to_owned();
    if !kind.is_empty() {
        fill(names, "singular", kind.to_lowercase());
        fill(names, "listKind", kind + "List");
    }
}

/// Fills in the defaults that a Job gets and a CronJob's template does not.
fn job(job: &mut Value) {
    let spec = &mut job["spec"];
    if spec["parallelism"].is_null() {
        fill(spec, "completions", 1);
        fill(spec, "parallelism", 1);
    }
    fill(spec, "backoffLimit", if spec["backoffLimitPerIndex"].is_null() { 6 } else { i32::MAX });
    fill(spec, "completionMode", "NonIndexed");
    fill(spec, "suspend", false);
    fill(spec, "manualSelector", false);
    let policy = if spec["podFailurePolicy"].is_null() { "TerminatingOrFailed" } else { "Failed" };
    fill(spec, "podReplacementPolicy", policy);
}

/// Fills in the spec of an `autoscaling/v2` autoscaler.
pub(crate) fn autoscaler(spec: &mut Value) {
    if spec["metrics"].as_array().is_none_or(Vec::is_empty) {
        let target = json!({"type": "Utilization", "averageUtilization": 80});
        spec["metrics"] =
            json!([{"type": "Resource", "resource": {"name": "cpu", "target": target}}]);
    }
    if spec["behavior"].is_null() {
        return;
    }
    let policy =
        |kind: &str, value: i32| json!({"type": kind, "value": value, "periodSeconds": 15});
    let up = &mut spec["behavior"]["scaleUp"];
    fill(up, "stabilizationWindowSeconds", 0);
    fill(up, "selectPolicy", "Max");
    fill(up, "policies", vec![policy("Pods", 4), policy("Percent", 100)]);
    let down = &mut spec["behavior"]["scaleDown"];
    fill(down, "selectPolicy", "Max");
    fill(down, "policies", vec![policy("Percent", 100)]);
}
