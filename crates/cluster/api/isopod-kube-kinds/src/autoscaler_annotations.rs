//! Reads the annotations in which Kubernetes' `autoscaling/v1` carries the fields of `v2`.
//!
//! Manifests that were exported in `v1` have them. Without the metrics, such an autoscaler would
//! follow the default CPU target.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

const PREFIX: &str = "autoscaling.alpha.kubernetes.io/";

/// Returns the key of the annotation for a field of the spec: `metrics` or `behavior`.
pub(crate) fn key(field: &str) -> String {
    format!("{PREFIX}{field}")
}

/// Returns an annotation's JSON in the form of `v2`, or `None` if it has another shape.
pub(crate) fn to_v2(field: &str, value: Value) -> Option<Value> {
    match (field, value) {
        (_, Value::Null) => Some(Value::Null),
        ("metrics", Value::Array(metrics)) => {
            metrics.iter().map(|old| old.is_object().then(|| metric(old))).collect()
        }
        ("behavior", behavior) => Some(lower_first_letters(behavior)),
        _ => None,
    }
}

/// Removes the annotations, with those that carry the status.
pub(crate) fn remove(object: &mut Value) {
    let Some(Value::Object(annotations)) = object.pointer_mut("/metadata/annotations") else {
        return;
    };
    for field in ["metrics", "behavior", "conditions", "current-metrics"] {
        annotations.remove(&key(field));
    }
}

fn metric(old: &Value) -> Value {
    let kind = old["type"].text();
    let field = lower_first_letter(kind);
    let source = &old[&field];

    let targets = [
        ("targetAverageUtilization", "Utilization", "averageUtilization"),
        ("targetAverageValue", "AverageValue", "averageValue"),
        ("averageValue", "AverageValue", "averageValue"),
        ("targetValue", "Value", "value"),
    ];
    let target = targets.into_iter().find(|(name, ..)| !source[name].is_null());
    let target = target.map(|(name, kind, new_name)| json!({"type": kind, new_name: source[name]}));

    let selector = &source[if kind == "External" { "metricSelector" } else { "selector" }];
    let identifier = json!({"name": source["metricName"], "selector": selector});
    let source = match kind {
        "Resource" => json!({"name": source["name"], "target": target}),
        "ContainerResource" => {
            json!({"name": source["name"], "container": source["container"], "target": target})
        }
        "Object" => {
            json!({"describedObject": source["target"], "metric": identifier, "target": target})
        }
        _ => json!({"metric": identifier, "target": target}),
    };
    json!({"type": kind, field: source})
}

/// The behavior is written with Go's field names.
fn lower_first_letters(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(lower_first_letters).collect(),
        Value::Object(members) => members
            .into_iter()
            .map(|(name, member)| (lower_first_letter(&name), lower_first_letters(member)))
            .collect(),
        other => other,
    }
}

fn lower_first_letter(name: &str) -> String {
    let mut name = name.to_owned();
    name.get_mut(..1).into_iter().for_each(str::make_ascii_lowercase);
    name
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Resource;

    #[test]
    fn an_exported_autoscaler_keeps_its_metrics() {
        let metrics = json!([
            {"type": "Resource", "resource": {"name": "memory", "targetAverageUtilization": 60}},
            {"type": "External", "external": {"metricName": "queue", "targetValue": "5"}},
        ]);
        let behavior = json!({"ScaleDown": {"StabilizationWindowSeconds": 7}});
        let mut object = json!({"spec": {"maxReplicas": 2}, "metadata": {"annotations": {
            format!("{PREFIX}metrics"): metrics.to_string(),
            format!("{PREFIX}behavior"): behavior.to_string(),
            format!("{PREFIX}conditions"): "[]",
        }}});
        let v1 = Resource::of_kind("autoscaling/v1", "HorizontalPodAutoscaler").expect("built in");
        v1.prepare_ownership(&mut object);
        v1.to_storage(&mut object);

        let utilization = json!({"type": "Utilization", "averageUtilization": 60});
        let value = json!({"type": "Value", "value": "5"});
        let expected = json!([
            {"type": "Resource", "resource": {"name": "memory", "target": utilization}},
            {"type": "External", "external": {"metric": {"name": "queue"}, "target": value}},
        ]);
        assert_eq!(object["spec"]["metrics"], expected);
        assert_eq!(object["spec"]["behavior"]["scaleDown"]["stabilizationWindowSeconds"], 7);
        assert!(object["metadata"]["annotations"].is_null());
    }

    #[test]
    fn a_stale_or_malformed_annotation_does_not_replace_the_metrics() {
        let v1 = Resource::of_kind("autoscaling/v1", "HorizontalPodAutoscaler").expect("built in");
        let target = json!({"type": "Utilization", "averageUtilization": 90});
        let metrics =
            json!([{"type": "Resource", "resource": {"name": "memory", "target": target}}]);
        let stale =
            r#"[{"type":"Resource","resource":{"name":"memory","targetAverageUtilization":10}}]"#;
        let malformed =
            r#"[{"type":"Resource","resource":{"name":"memory","targetAverageValue":"lots"}}]"#;
        let key = format!("{PREFIX}metrics");
        let mut object =
            json!({"metadata": {"annotations": {&key: stale}}, "spec": {"metrics": metrics}});

        v1.from_storage(&mut object);
        v1.to_storage(&mut object);
        assert_eq!(object["spec"]["metrics"], metrics);

        v1.from_storage(&mut object);
        object["metadata"]["annotations"][&key] = malformed.into();
        v1.to_storage(&mut object);
        assert_eq!(object["spec"]["metrics"], metrics);
    }
}
