//! The scale subresource of built-in workloads.

use serde_json::{Value, json};

use crate::LabelSelector;

/// Returns the `autoscaling/v1` Scale of a Deployment, ReplicaSet, StatefulSet or
/// ReplicationController. A write to it sets the workload's `spec.replicas`.
pub fn scale_of(workload: &Value) -> Value {
    let selector = match &workload["spec"]["selector"] {
        labels if workload["kind"] == "ReplicationController" => json!({"matchLabels": labels}),
        selector => selector.clone(),
    };
    let metadata = ["name", "namespace", "uid", "resourceVersion", "creationTimestamp"];
    let metadata: Value = (metadata.into_iter())
        .filter_map(|name| Some((name, workload["metadata"].get(name)?.clone())))
        .collect();
    let mut scale = json!({
        "apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": metadata, "spec": {},
        "status": {"replicas": workload["status"]["replicas"].as_i64().unwrap_or(0)},
    });
    if let Some(replicas) = workload["spec"]["replicas"].as_i64().filter(|replicas| *replicas != 0)
    {
        scale["spec"]["replicas"] = replicas.into();
    }
    if let Some(selector) = LabelSelector::from_json(&selector).ok().filter(|s| !s.is_empty()) {
        scale["status"]["selector"] = selector.to_string().into();
    }
    scale
}
