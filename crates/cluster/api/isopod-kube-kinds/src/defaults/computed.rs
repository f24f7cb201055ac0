//! Defaults that depend on other fields. Each runs after its type's constants, and before the
//! defaults of the types inside it.

use base64::Engine;
use isopod_kube_schema::{Message, Object, Quantity};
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
            // Only sidecars have a restart policy: the feature gate for the others is off by default.
            items(object, "containers").for_each(|own| own["restartPolicy"] = Value::Null);
            for own in
                items(object, "initContainers").filter(|own| own["restartPolicy"] != "Always")
            {
                own["restartPolicy"] = Value::Null;
            }
        }
        ("core.v1", "PodStatus") => mirror_first(object, "podIP", "podIPs", Some("ip")),
        ("core.v1", "NodeSpec") => mirror_first(object, "podCIDR", "podCIDRs", None),
        ("core.v1", "Service") if object["spec"]["type"] == "LoadBalancer" => {
            for entry in items(&mut object["status"]["loadBalancer"], "ingress")
                .filter(|entry| entry["ip"].is_string())
            {
                fill(entry, "ipMode", "VIP");
            }
        }
        // The feature gate of this field is off by default.
        ("apps.v1", "RollingUpdateStatefulSetStrategy") => object["maxUnavailable"] = Value::Null,
        ("core.v1", "Container" | "EphemeralContainer") => {
            fill(
                object,
                "imagePullPolicy",
                pull_policy(object["image"].as_str().unwrap_or_default()),
            );
        }
        ("core.v1", "Volume") if object.as_object().is_some_and(|volume| volume.len() == 1) => {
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
        ("core.v1", "LimitRangeItem") if object["type"] == "Container" => {
            for (to, from) in
                [("default", "max"), ("defaultRequest", "default"), ("defaultRequest", "min")]
            {
                fill_entries(object, to, from);
            }
        }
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
        ("apps.v1", "StatefulSetUpdateStrategy") if object["type"].is_null() => {
            object["type"] = "RollingUpdate".into();
            fill(object, "rollingUpdate", Map::new());
        }
        ("batch.v1", "Job") => job(object),
        ("autoscaling.v2", "HorizontalPodAutoscalerSpec") => autoscaler(object),
        ("networking.v1", "NetworkPolicySpec") => {
            let has_egress = !object["egress"].is_null();
            fill(
                object,
                "policyTypes",
                if has_egress { json!(["Ingress", "Egress"]) } else { json!(["Ingress"]) },
            );
        }
        ("rbac.v1", "Subject") if object["kind"] == "User" || object["kind"] == "Group" => {
            fill(object, "apiGroup", "rbac.authorization.k8s.io");
        }
        ("apiextensions.v1", "CustomResourceDefinition") => {
            let names = &mut object["spec"]["names"];
            if let Some(kind) =
                names["kind"].as_str().filter(|kind| !kind.is_empty()).map(str::to_owned)
            {
                fill(names, "singular", kind.to_lowercase());
                fill(names, "listKind", kind + "List");
            }
        }
        ("resource.v1", "ExactDeviceRequest" | "DeviceSubRequest")
            if object["allocationMode"] == "ExactCount" =>
        {
            fill(object, "count", 1);
        }
        _ => {}
    }
}

pub(crate) fn items<'a>(
    object: &'a mut Value,
    name: &str,
) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    object.get_mut(name).and_then(Value::as_array_mut).into_iter().flatten()
}

/// Keeps a list equal to the older field for its first element, which wins if they differ.
/// `member` names the value's place in an element that is an object.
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

/// These apply to pods only, not to templates.
fn pod(spec: &mut Value) {
    fill(spec, "enableServiceLinks", true);
    if spec["terminationGracePeriodSeconds"].as_i64().is_some_and(i64::is_negative) {
        spec["terminationGracePeriodSeconds"] = 1.into();
    }
    let uses_host_network = spec["hostNetwork"] == true;
    for list in ["containers", "initContainers"] {
        for container in items(spec, list) {
            fill_entries(&mut container["resources"], "requests", "limits");
            for port in items(container, "ports").filter(|_| uses_host_network) {
                fill(port, "hostPort", port["containerPort"].clone());
            }
        }
    }
    pod_huge_page_limits(spec);
    pod_requests(spec);
}

/// A pod with resources of its own gets its containers' huge pages, unless it names that size.
fn pod_huge_page_limits(spec: &mut Value) {
    if ["requests", "limits"].iter().all(|list| spec["resources"][list].is_null()) {
        return;
    }

    let containers = ["containers", "initContainers"].iter().flat_map(|list| spec[list].items());
    let sizes = Vec::from_iter(containers.flat_map(|own| huge_pages(&own["resources"]["limits"])));
    for name in sizes {
        if spec["resources"]["requests"][&name].is_null()
            && let Some(total) = container_total(spec, "limits", &name)
        {
            fill(&mut spec["resources"]["limits"], &name, total.to_string());
        }
    }
}

/// A pod with limits requests what its containers do, or else its limits. Huge pages cannot be
/// overcommitted, so their request is always the limit.
fn pod_requests(spec: &mut Value) {
    let limits = spec["resources"]["limits"].clone();
    if limits.is_null() {
        return;
    }

    for name in ["cpu", "memory"] {
        let total = container_total(spec, "requests", name).map(|total| total.to_string().into());
        if let Some(request) = total.or_else(|| limits.get(name).cloned()) {
            fill(&mut spec["resources"]["requests"], name, request);
        }
    }
    for name in huge_pages(&limits) {
        fill(&mut spec["resources"]["requests"], &name, limits[&name].clone());
    }
}

/// Returns the names in a resource list that are sizes of huge pages.
fn huge_pages(amounts: &Value) -> impl Iterator<Item = String> {
    let names = amounts.as_object().into_iter().flat_map(Map::keys);
    names.filter(|name| name.starts_with("hugepages-")).cloned()
}

/// Returns the most of a resource that a pod's containers have at one time. `amounts` is
/// `requests` or `limits`.
pub(crate) fn container_total(spec: &Value, amounts: &str, name: &str) -> Option<Quantity> {
    let list = |list: &str| spec[list].as_array().into_iter().flatten();
    let amount = |own: &Value| own["resources"][amounts][name].as_str()?.parse::<Quantity>().ok();
    let mut running = None;
    let mut peak = None;
    for (container, stays) in list("initContainers")
        .map(|own| (own, own["restartPolicy"] == "Always"))
        .chain(list("containers").map(|own| (own, true)))
    {
        let total = running.into_iter().chain(amount(container)).reduce(|sum, own| sum + own);
        peak = peak.max(total);
        if stays {
            running = total;
        }
    }
    peak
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

/// These apply to jobs only, not to a CronJob's template.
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
