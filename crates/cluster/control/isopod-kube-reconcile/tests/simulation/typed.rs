//! Objects that do not fit their types, and fields that the controllers once ignored.
//!
//! Also the fixtures with which other tests drive a manager by hand.

use std::sync::Arc;

use isopod_kube_reconcile::{Key, Limits, Manager, Observed, Query, Settings, Work, Write, trim};
use isopod_kube_schema::{Object, format_time};
use serde_json::{Value, json};

use crate::world::simulate;
use crate::{object, workload};

/// The time of the tests that drive a manager by hand.
pub(crate) const NOW_S: i64 = 1_800_000_000;

pub(crate) fn manager_with(objects: impl IntoIterator<Item = Value>) -> Manager {
    let mut manager = Manager::new(Settings::default());
    for object in objects {
        manager.apply(Observed::decode(&object), false);
    }
    manager
}

/// Runs every controller once, and returns the writes.
pub(crate) fn writes(manager: &mut Manager, answer: impl Fn(&str) -> Value) -> Vec<Write> {
    let mut all = Vec::new();
    while let Some((task, work)) = manager.poll(NOW_S * 1000) {
        match work {
            Work::Writes(writes, _) => all.extend(writes),
            Work::Queries(queries) => {
                let answered = |query: Query| match &query {
                    Query::Get(path) => (query.clone(), Ok(answer(path))),
                    _ => panic!("unexpected {query:?}"),
                };
                manager.answer(task, queries.into_iter().map(answered).collect());
            }
        }
    }
    all
}

pub(crate) fn named(name: &str, mut object: Value) -> Value {
    object["metadata"]["name"] = name.into();
    object["metadata"]["uid"] = name.into();
    object
}

pub(crate) fn ago(seconds: i64) -> Value {
    format_time(NOW_S - seconds).into()
}

#[test]
fn an_undecodable_object_stops_no_other_and_keeps_its_dependents() {
    let broken = named("broken", workload("ReplicaSet", json!({"replicas": "many"})));
    let mut dependent = object("v1", "ConfigMap", Value::Null);
    dependent["metadata"]["ownerReferences"] = json!([broken.as_controller()]);
    let sound = named("sound", workload("ReplicaSet", json!({"replicas": 1})));

    let writes = writes(&mut manager_with([broken, dependent, sound]), |path| panic!("{path}"));
    let paths: Vec<&str> = writes.iter().map(|write| write.path.as_str()).collect();
    let status = "/apis/apps/v1/namespaces/n/replicasets/sound/status";
    assert_eq!(paths, ["/api/v1/namespaces/n/pods", status]);
    assert_eq!(writes[0].body["metadata"]["generateName"], "sound-");
}

#[test]
fn an_undecodable_pod_is_not_replaced() {
    let set = named("set", workload("ReplicaSet", json!({"replicas": 1})));
    let mut pod = named("broken", object("v1", "Pod", json!({"priority": "high"})));
    pod["metadata"]["ownerReferences"] = json!([set.as_controller()]);

    let writes = writes(&mut manager_with([set, pod]), |path| panic!("{path}"));
    assert!(writes.is_empty(), "{writes:?}");
}

#[test]
fn an_undecodable_node_keeps_its_daemon() {
    let set = named("set", workload("DaemonSet", json!({})));
    let template = &set["spec"]["template"];
    let mut revision = named("revision", object("apps/v1", "ControllerRevision", Value::Null));
    revision["data"] = json!({"spec": {"template": template}});
    let mut pod = named("pod", object("v1", "Pod", json!({"nodeName": "a"})));
    for dependent in [&mut revision, &mut pod] {
        dependent["metadata"]["labels"] = template["metadata"]["labels"].clone();
        dependent["metadata"]["ownerReferences"] = json!([set.as_controller()]);
    }
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a"},
        "spec": {"unschedulable": "perhaps"}});

    let writes = writes(&mut manager_with([set, revision, pod, node]), |path| panic!("{path}"));
    let paths: Vec<&str> = writes.iter().map(|write| write.path.as_str()).collect();
    assert_eq!(paths, ["/apis/apps/v1/namespaces/n/daemonsets/set/status"]);
}

#[test]
fn unknown_fields_reach_new_pods_and_survive_updates() {
    let mut set = named("set", workload("ReplicaSet", json!({"replicas": 1})));
    set["spec"]["template"]["spec"]["later"] = json!({"a": 1});
    set["spec"]["template"]["spec"]["restartPolicy"] = "Sometimes".into();
    let taint = json!({"key": "k", "effect": "NoSchedule", "later": 2});
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a"},
        "spec": {"unschedulable": true, "taints": [taint]}});

    let writes = writes(&mut manager_with([set, node]), |path| panic!("{path}"));
    let spec = |kind| &writes.iter().find(|write| write.key.kind == kind).unwrap().body["spec"];
    assert_eq!(spec("Pod")["later"], json!({"a": 1}));
    assert_eq!(spec("Pod")["restartPolicy"], "Sometimes");
    assert_eq!(spec("Node")["taints"][0], taint);
    assert_eq!(spec("Node")["taints"][1]["key"], "node.kubernetes.io/unschedulable");
}

/// Workloads store the digest, so another formula would restart them all after an upgrade.
#[test]
fn the_digest_of_a_config_map_is_that_of_the_first_release() {
    let mut source = named("x", object("v1", "ConfigMap", Value::Null));
    source["data"] = json!({"a": "b"});
    let mut trimmed = source.clone();
    trim(&mut trimmed);
    let mut set = workload("StatefulSet", json!({}));
    set["metadata"]["annotations"] = json!({"isopod/reload": "true"});

    for source in [source, trimmed] {
        let mut manager = manager_with([set.clone()]);
        manager.observe(Arc::new(source.clone()), false);
        assert_eq!(manager.cache().get("ConfigMap", "n", "x"), Some(&source));

        let writes = writes(&mut manager, |path| panic!("{path}"));
        let write = writes.iter().find(|write| write.key.kind == "StatefulSet").unwrap();
        let seen = write.body.annotation("isopod/reload-sources");
        assert_eq!(seen, Some(r#"{"ConfigMap/x":"5ae4f2859681e08d"}"#));
    }
}

#[test]
fn ended_pods_past_the_limit_are_deleted() {
    for (most, expected) in [(2, 3), (5, 0), (0, 0)] {
        let ended = (0..5).map(|index| {
            let mut pod = named(&index.to_string(), object("v1", "Pod", json!({})));
            pod["status"]["phase"] = "Succeeded".into();
            pod
        });
        let anchor =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kube-system"}});

        let mut limits = Limits::default();
        limits.terminated_pods_max = most;
        let mut manager = manager_with(ended.chain([anchor])).with_limits(limits);

        let writes = writes(&mut manager, |path| panic!("{path}"));
        assert_eq!(writes.iter().filter(|write| write.key.kind == "Pod").count(), expected);
    }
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

#[test]
fn a_pod_that_is_stuck_in_deletion_frees_its_quota() {
    for (overdue_s, expected) in [(10, "1"), (31, "0")] {
        let mut pod = object("v1", "Pod", json!({}));
        pod["metadata"]["deletionTimestamp"] = ago(overdue_s);
        pod["metadata"]["deletionGracePeriodSeconds"] = 30.into();
        let quota =
            object("v1", "ResourceQuota", json!({"hard": {"pods": "5", "count/pods": "5"}}));

        let writes = writes(&mut manager_with([pod, quota]), |path| panic!("{path}"));
        let write = writes.iter().find(|write| write.key.kind == "ResourceQuota").unwrap();
        assert_eq!(write.body["status"]["used"], json!({"pods": expected, "count/pods": "1"}));
    }
}

#[test]
fn a_disruption_that_never_happened_is_taken_back() {
    for (reason, age_s, expected) in [
        ("PreemptionByScheduler", 121, json!("False")),
        ("PreemptionByScheduler", 60, Value::Null),
        ("TerminationByKubelet", 121, Value::Null),
    ] {
        let mut pod = object("v1", "Pod", json!({}));
        pod["status"]["conditions"] = json!([{"type": "DisruptionTarget", "status": "True",
            "reason": reason, "lastTransitionTime": ago(age_s)}]);

        let writes = writes(&mut manager_with([pod]), |path| panic!("{path}"));
        let body = writes.first().map(|write| write.body.clone()).unwrap_or_default();
        assert_eq!(body["status"]["conditions"][0]["status"], expected, "{reason} {age_s}");
    }
}

#[test]
fn a_mirrored_slice_has_the_annotations_of_its_endpoints() {
    let mut endpoints = object("v1", "Endpoints", Value::Null);
    endpoints["subsets"] = json!([{"addresses": [{"ip": "10.0.0.1"}]}]);
    endpoints["metadata"]["annotations"] =
        json!({"a": "b", "kubectl.kubernetes.io/last-applied-configuration": "{}"});

    let mut manager = manager_with([object("v1", "Service", json!({})), endpoints]);
    let writes = writes(&mut manager, |path| panic!("{path}"));
    assert_eq!(writes[0].body["metadata"]["annotations"], json!({"a": "b"}));
}

#[test]
fn a_stateful_set_restores_the_index_label() {
    const INDEX: &str = "apps.kubernetes.io/pod-index";
    simulate(|world| {
        world.create(workload("StatefulSet", json!({"replicas": 1})));
        world.settle(60);
        let pod = Key::new("Pod", "n", "x-0");
        world.patch(&pod, json!({"metadata": {"labels": {INDEX: null}}}));
        world.settle(60);
        assert_eq!(world.server.objects[&pod].label(INDEX), Some("0"));
    });
}
