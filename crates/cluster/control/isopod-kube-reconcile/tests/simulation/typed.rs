//! Decoding objects into types loses nothing: neither objects that do not fit, nor unknown fields.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::by_hand::{manager_with, named, writes};
use crate::{object, workload};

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
    let mut set = workload("StatefulSet", json!({}));
    set["metadata"]["annotations"] = json!({"isopod/reload": "true"});

    let mut manager = manager_with([set, source]);

    let writes = writes(&mut manager, |path| panic!("{path}"));
    let write = writes.iter().find(|write| write.key.kind == "StatefulSet").unwrap();
    let seen = write.body.annotation("isopod/reload-sources");
    assert_eq!(seen, Some(r#"{"ConfigMap/x":"5ae4f2859681e08d"}"#));
}
