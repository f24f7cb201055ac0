//! The fields that the server fills in for a pod: from its other fields, and from the stored pod.

use std::collections::HashMap;

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::defaults::{fill, items, pod_resources};

pub(crate) fn prepare_create(pod: &mut Value) {
    let metadata = pod["metadata"].clone();
    let spec = &mut pod["spec"];
    merge_all_label_keys(spec, &metadata["labels"]);
    copy_app_armor_annotations(spec, &metadata["annotations"]);
    pod_resources(spec);

    let class = crate::qos_class(spec);
    pod["status"]["qosClass"] = class.into();
}

/// Merges the label keys of each affinity term and spread constraint into its selector.
fn merge_all_label_keys(spec: &mut Value, labels: &Value) {
    for kind in ["podAffinity", "podAntiAffinity"] {
        let Some(affinity) = spec.get_mut("affinity").and_then(|own| own.get_mut(kind)) else {
            continue;
        };
        for term in items(affinity, "requiredDuringSchedulingIgnoredDuringExecution") {
            merge_label_keys(term, labels);
        }
        for preference in items(affinity, "preferredDuringSchedulingIgnoredDuringExecution") {
            merge_label_keys(&mut preference["podAffinityTerm"], labels);
        }
    }
    for constraint in items(spec, "topologySpreadConstraints") {
        merge_label_keys(constraint, labels);
    }
}

/// Gives each container the profile of its AppArmor annotation, unless it has one or inherits it.
fn copy_app_armor_annotations(spec: &mut Value, annotations: &Value) {
    let own_profile = spec["securityContext"]["appArmorProfile"].clone();
    for list in ["containers", "initContainers"] {
        for container in items(spec, list) {
            let name = container["name"].as_str().unwrap_or_default();
            let key = format!("{APP_ARMOR_PREFIX}{name}");
            let profile = annotations[key].as_str().and_then(app_armor_profile);
            if let Some(profile) = profile.filter(|profile| *profile != own_profile) {
                fill(&mut container["securityContext"], "appArmorProfile", profile);
            }
        }
    }
}

/// Keeps the pod-level resources that an older client leaves out, and completes those of a resize.
pub(crate) fn prepare_update(subresource: &str, new: &mut Value, old: &Value) {
    if let Some(resources) = old["spec"].get("resources") {
        fill(&mut new["spec"], "resources", resources.clone());
    }
    if subresource == "resize" {
        pod_resources(&mut new["spec"]);
    }
}

/// Keeps the fields of a status that an older client leaves out.
pub(crate) fn prepare_status(status: &mut Value, old: &Value) {
    const OBSERVED: &str = "observedGeneration";
    for name in ["qosClass", "resourceClaimStatuses", "extendedResourceClaimStatus", OBSERVED] {
        fill(status, name, old[name].clone());
    }

    // A type may occur more than once, so conditions are paired in their order.
    let mut earlier: HashMap<&str, Vec<&Value>> = HashMap::new();
    for condition in old["conditions"].items().iter().rev() {
        earlier.entry(condition["type"].text()).or_default().push(&condition[OBSERVED]);
    }
    for condition in items(status, "conditions") {
        if let Some(generation) = earlier.get_mut(condition["type"].text()).and_then(Vec::pop) {
            fill(condition, OBSERVED, generation.clone());
        }
    }
}

/// Adds the pod's values of `matchLabelKeys` and `mismatchLabelKeys` to a term's selector.
fn merge_label_keys(term: &mut Value, labels: &Value) {
    let Some(selector) = term.get("labelSelector") else { return };
    let mut expressions = selector["matchExpressions"].as_array().cloned().unwrap_or_default();
    for (list, operator) in [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")] {
        for key in term[list].as_array().into_iter().flatten().filter_map(Value::as_str) {
            let expression = |value| json!({"key": key, "operator": operator, "values": [value]});
            expressions.extend(labels.get(key).map(expression));
        }
    }
    term["labelSelector"]["matchExpressions"] = expressions.into();
}

/// The start of the deprecated AppArmor annotation. A container's name follows.
pub(crate) const APP_ARMOR_PREFIX: &str = "container.apparmor.security.beta.kubernetes.io/";

/// Converts the value of the deprecated AppArmor annotation to the field's form.
pub(crate) fn app_armor_profile(annotation: &str) -> Option<Value> {
    Some(match annotation {
        "runtime/default" => json!({"type": "RuntimeDefault"}),
        "unconfined" => json!({"type": "Unconfined"}),
        _ => {
            json!({"type": "Localhost", "localhostProfile": annotation.strip_prefix("localhost/")?})
        }
    })
}
