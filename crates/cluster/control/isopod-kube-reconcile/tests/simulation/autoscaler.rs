//! An autoscaler's tolerance, and scaling to and from zero.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::object;
use crate::typed::{manager_with, writes};

/// Evaluates an autoscaler that wants one pod for 100 queued items. Returns its status patch.
fn evaluate(replicas: i64, queued: i64, tolerance: Option<&str>, status: Value) -> Value {
    evaluate_metric(json!({"name": "queue"}), replicas, queued, tolerance, status)
}

fn evaluate_metric(
    metric: Value,
    replicas: i64,
    queued: i64,
    tolerance: Option<&str>,
    status: Value,
) -> Value {
    let external = json!({"metric": metric, "target": {"averageValue": "100"}});
    let spec = json!({
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "x"},
        "minReplicas": 0,
        "maxReplicas": 99,
        "metrics": [{"type": "External", "external": external}],
        "behavior": {"scaleUp": {"tolerance": tolerance}, "scaleDown": {"stabilizationWindowSeconds": 0}},
    });
    let mut autoscaler = object("autoscaling/v2", "HorizontalPodAutoscaler", spec);
    autoscaler["status"] = status;

    let answer = |path: &str| match path.ends_with("/scale") {
        true => json!({"spec": {"replicas": replicas}, "status": {"selector": "app=x"}}),
        false => json!({"items": [{"value": queued.to_string()}]}),
    };
    writes(&mut manager_with([autoscaler]), answer).pop().expect("a status").body
}

#[test]
fn each_direction_has_its_own_tolerance() {
    for (queued, tolerance, expected) in [
        (2100, None, 20),
        (2100, Some("10m"), 21),
        (1900, Some("10m"), 20),
        (2800, Some("0.5"), 20),
    ] {
        let patch = evaluate(20, queued, tolerance, json!({}));
        assert_eq!(patch["status"]["desiredReplicas"], expected, "{queued} {tolerance:?}");
    }
}

#[test]
fn only_a_target_that_the_autoscaler_has_stopped_starts_again() {
    let idle = evaluate(2, 0, None, json!({}));
    assert!(idle.is_condition_true("ScaledToZero"), "{idle}");

    let busy = evaluate(0, 100, None, idle["status"].clone());
    assert_eq!(busy["status"]["desiredReplicas"], 1);
    assert!(!busy.is_condition_true("ScaledToZero"), "{busy}");

    let stopped = evaluate(0, 100, None, json!({}));
    assert_eq!(stopped.condition("ScalingActive").unwrap()["reason"], "ScalingDisabled");
}

#[test]
fn an_invalid_metric_selector_does_not_select_every_series() {
    let without_values = json!({"key": "queue", "operator": "In"});
    let metric = json!({"name": "queue", "selector": {"matchExpressions": [without_values]}});

    let patch = evaluate_metric(metric, 2, 5000, None, json!({}));
    assert_eq!(patch.condition("ScalingActive").unwrap()["reason"], "FailedGetExternalMetric");
}
