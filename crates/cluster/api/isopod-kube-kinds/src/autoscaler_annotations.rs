//! Reads the annotations in which Kubernetes' `autoscaling/v1` carries the fields of `v2`.
//!
//! Manifests that were exported in `v1` have them. Without the metrics, such an autoscaler would
//! follow the default CPU target.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

const PREFIX: &str = "autoscaling.alpha.kubernetes.io/";

/// Removes the annotations, and returns the spec's `metrics` and `behavior` in their `v2` form.
/// As in Kubernetes, an annotation that is no JSON is dropped.
pub(crate) fn take(object: &mut Value) -> Value {
    let mut take = |name: &str| -> Option<Value> {
        let annotations = object.get_mut("metadata")?.get_mut("annotations")?.as_object_mut()?;
        serde_json::from_str(annotations.remove(&format!("{PREFIX}{name}"))?.text()).ok()
    };
    take("conditions");
    take("current-metrics");
    let metrics = take("metrics").map(|list| Vec::from_iter(list.items().iter().map(metric)));
    json!({"metrics": metrics, "behavior": take("behavior").map(lower_first_letters)})
}

pub(crate) fn has_metrics(object: &Value) -> bool {
    object.annotation(&format!("{PREFIX}metrics")).is_some()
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
