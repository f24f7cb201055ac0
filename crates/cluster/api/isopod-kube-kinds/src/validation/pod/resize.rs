//! Writes to a pod's `resize` subresource, which may change only amounts of CPU and memory.

use isopod_kube_schema::Object;
use serde_json::Value;

use crate::defaults::has_pod_resources;
use crate::validation::cursor::Cursor;

const AMOUNTS: [&str; 2] = ["requests", "limits"];
const ONLY_CPU_AND_MEMORY: &str = "only cpu and memory resources are mutable";

pub(super) fn validate(pod: &Cursor<'_>, old: &Value) {
    let spec = pod.get("spec");
    let before = &old["spec"];
    // `Resource::validate` also validates the stored pod against itself, and forgives the faults
    // that it finds. That run must skip the rules for resizing, or a refusal such as "static pods
    // cannot be resized" would always be forgiven.
    if spec.value == before {
        return super::content(pod);
    }
    if let Some(kind) = fixed_size_kind(old) {
        // Kubernetes reports this under an empty path, which prints as `[]`.
        return pod.entry("").forbidden(&format!("{kind} pods cannot be resized"));
    }

    super::content(pod);
    let class = old["status"]["qosClass"].as_str().unwrap_or_else(|| crate::qos_class(before));
    if crate::qos_class(spec.value) != class {
        spec.invalid_as(class, "Pod QOS Class may not change as a result of resizing");
    }
    if !node_can_resize(&old["status"]) {
        spec.forbidden("Pod running on node without support for resize");
    }
    pod_level(&spec, before);

    let lists = ["containers", "initContainers"];
    if spec.passes(|| lists.iter().for_each(|list| same_containers(&spec, before, list))) {
        containers(&spec, before);
    }
}

/// Returns `static` or `windows` for a pod that can never be resized, as the message names it.
fn fixed_size_kind(pod: &Value) -> Option<&'static str> {
    if pod.annotation("kubernetes.io/config.mirror").is_some() {
        return Some("static");
    }
    (pod["spec"]["os"]["name"] == "windows").then_some("windows")
}

/// Returns whether the pod's kubelet supports resizing, which shows in its reporting the resources
/// of running containers. If no container runs, support is assumed.
fn node_can_resize(status: &Value) -> bool {
    let containers = status["containerStatuses"].items();
    let running = containers.iter().find(|own| !own["state"]["running"].is_null());
    running.is_none_or(|own| !own["resources"].is_null())
}

fn pod_level(spec: &Cursor<'_>, before: &Value) {
    let resources = spec.get("resources");
    let old = &before["resources"];
    if has_pod_resources(spec.value) || has_pod_resources(before) {
        nothing_removed(&resources, old, "pod-level resource");
        if fixed_part(resources.value) != fixed_part(old) {
            spec.forbidden(&format!("{ONLY_CPU_AND_MEMORY} at pod-level"));
        }
    } else if resources.value != old {
        spec.forbidden(ONLY_CPU_AND_MEMORY);
    }
}

fn same_containers(spec: &Cursor<'_>, before: &Value, list: &str) {
    let containers = spec.get(list);
    if containers.items().count() != before[list].items().len() {
        return containers.forbidden(&format!("{list} may not be added or removed on resize"));
    }
    for (index, container) in containers.items().enumerate() {
        if container.value["name"] != before[list][index]["name"] {
            let detail = format!("{list} may not be renamed or reordered on resize");
            container.get("name").forbidden(&detail);
        }
    }
}

fn containers(spec: &Cursor<'_>, before: &Value) {
    let pairs = |list: &str| spec.get(list).items().zip(before[list].items());
    for (container, old) in pairs("initContainers").chain(pairs("containers")) {
        nothing_removed(&container.get("resources"), &old["resources"], "resource");
    }
    for (container, old) in pairs("containers") {
        if changes_fixed_fields(container.value, old) {
            spec.forbidden(ONLY_CPU_AND_MEMORY);
        }
    }
    for (container, old) in pairs("initContainers") {
        init_container(&container, old);
    }
}

fn init_container(container: &Cursor<'_>, old: &Value) {
    if changes_fixed_fields(container.value, old) {
        container
            .forbidden("only cpu and memory resources for init or sidecar containers are mutable");
    }
    if container.value == old || old["restartPolicy"] == "Always" {
        return;
    }
    for policy in container.value["resizePolicy"].items() {
        if policy["restartPolicy"] == "RestartContainer" {
            container.forbidden(
                "non-sidecar init containers with a resize policy of RestartContainer cannot be resized",
            );
        }
    }
}

/// Returns whether anything but CPU and memory has changed. The subresource takes only
/// `resizePolicy` and `resources` from a request, so no other field can differ.
fn changes_fixed_fields(container: &Value, old: &Value) -> bool {
    container["resizePolicy"] != old["resizePolicy"]
        || fixed_part(&container["resources"]) != fixed_part(&old["resources"])
}

/// Returns resources with their amounts of CPU and memory blanked, for a comparison.
fn fixed_part(resources: &Value) -> Value {
    let mut resources = resources.clone();
    for list in AMOUNTS {
        resources[list]["cpu"] = Value::Null;
        resources[list]["memory"] = Value::Null;
    }
    resources
}

fn nothing_removed(resources: &Cursor<'_>, old: &Value, noun: &str) {
    for list in AMOUNTS {
        let amounts = resources.get(list);
        let mut names = old[list].as_object().into_iter().flatten().map(|(name, _)| name);
        if names.any(|name| amounts.value.get(name).is_none()) {
            amounts.forbidden(&format!("{noun} {list} cannot be removed"));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::Resource;

    #[test]
    fn a_pod_from_before_a_rule_can_be_resized() {
        let resource = Resource::of_kind("v1", "Pod").expect("built in");
        let pod = |cpu: &str| {
            let mut pod = json!({"metadata": {"name": "p", "namespace": "n"}, "spec": {
                "hostAliases": [{"ip": "192.0.2.01", "hostnames": ["a"]}],
                "containers": [{"name": "c", "image": "i", "resources": {"requests": {"cpu": cpu}}}],
            }});
            resource.renormalize(&mut pod);
            resource.set_defaults(&mut pod);
            pod
        };

        assert_eq!(resource.validate("", &pod("1"), None).len(), 1);
        assert_eq!(resource.validate("resize", &pod("2"), Some(&pod("1"))), []);
    }
}
