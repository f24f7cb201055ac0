//! An autoscaler's tolerance, the pods that it counts, and scaling to and from zero.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::by_hand::{ago, manager_with, named, writes};
use crate::object;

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

/// Returns the size that an autoscaler with a target of 50 % CPU chooses for four pods.
fn autoscale(edit: impl Fn(usize, &mut Value), usage: [Option<&str>; 4]) -> Value {
    let target = json!({"type": "Utilization", "averageUtilization": 50});
    let spec = json!({"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "x"},
        "maxReplicas": 9, "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}},
        "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]});
    let pods = (0..4).map(|index| {
        let containers = json!([{"name": "c", "resources": {"requests": {"cpu": "1"}}}]);
        let mut pod =
            named(&index.to_string(), object("v1", "Pod", json!({"containers": containers})));
        pod["metadata"]["labels"] = json!({"app": "x"});
        pod["status"] = json!({"phase": "Running", "startTime": ago(3600),
            "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": ago(3590)}]});
        edit(index, &mut pod);
        pod
    });
    let samples = usage.iter().enumerate().filter(|(_, cpu)| cpu.is_some()).map(|(index, cpu)| {
        json!({"metadata": {"name": index.to_string()}, "containers": [{"name": "c", "usage": {"cpu": cpu}}]})
    });
    let samples = json!({"items": Vec::from_iter(samples)});

    let autoscaler = object("autoscaling/v2", "HorizontalPodAutoscaler", spec);
    let writes = writes(&mut manager_with(pods.chain([autoscaler])), |path| match path {
        _ if path.ends_with("/scale") => {
            json!({"spec": {"replicas": 4}, "status": {"selector": "app=x"}})
        }
        _ => samples.clone(),
    });
    writes.last().expect("a status").body["status"]["desiredReplicas"].clone()
}

#[test]
fn an_autoscaler_treats_pods_as_upstream_does() {
    assert_eq!(autoscale(|_, _| {}, [Some("250m"); 4]), 2);
    assert_eq!(autoscale(|_, _| {}, [Some("750m"); 4]), 6);

    // A pod without a reading is assumed to use its whole request: (0.3 + 1) / 0.5 pods.
    assert_eq!(autoscale(|_, _| {}, [Some("100m"), Some("100m"), Some("100m"), None]), 3);

    let request_of_pod =
        |_, pod: &mut Value| pod["spec"]["resources"]["requests"]["cpu"] = "2".into();
    assert_eq!(autoscale(request_of_pod, [Some("750m"); 4]), 3);

    // Pods that load has made unready count. Those that never became ready do not.
    for (unready_since, expected) in [(60, 8), (3590, 4)] {
        let unready = |index, pod: &mut Value| {
            let condition = json!({"type": "Ready", "status": "False", "lastTransitionTime": ago(unready_since)});
            if index > 0 {
                pod["status"]["conditions"][0] = condition;
            }
        };
        assert_eq!(autoscale(unready, [Some("1"); 4]), expected);
    }
}
