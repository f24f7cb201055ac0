//! Counts and conditions that the controllers report.

use isopod_kube_reconcile::Key;
use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::by_hand::{ago, manager_with, named, writes};
use crate::world::simulate;
use crate::{object, workload};

/// Returns the patch of the first object's status.
fn status_patch(objects: &[Value]) -> Value {
    let key = Key::of(&objects[0]);
    let writes = writes(&mut manager_with(objects.to_vec()), |_| Value::Null);
    let write = writes.iter().find(|own| own.key == key && own.subresource == "status");
    write.expect("a write of the status").body["status"].clone()
}

#[test]
fn a_pod_is_terminating_until_it_has_ended() {
    let set = named("x", workload("ReplicaSet", json!({"replicas": 0})));
    for (phase, expected) in [("Running", 1), ("Failed", 0)] {
        let mut pod = object("v1", "Pod", json!({}));
        pod["metadata"]["labels"] = json!({"app": "x"});
        pod["metadata"]["ownerReferences"] = json!([set.as_controller()]);
        pod["metadata"]["deletionTimestamp"] = ago(0);
        pod["status"]["phase"] = phase.into();
        assert_eq!(status_patch(&[set.clone(), pod])["terminatingReplicas"], expected, "{phase}");
    }

    simulate(|world| {
        let key = world.create(workload("Deployment", json!({"replicas": 1})));
        world.settle(60);
        assert_eq!(world.server.objects[&key]["status"]["terminatingReplicas"], 0);
    });
}

#[test]
fn a_suspended_job_has_no_start_time() {
    simulate(|world| {
        let key = world.create(workload("Job", json!({})));
        for suspend in [false, true, false] {
            world.patch(&key, json!({"spec": {"suspend": suspend}}));
            world.settle(60);
            assert_eq!(world.server.objects[&key]["status"]["startTime"].is_null(), suspend);
        }
    });
}

#[test]
fn a_claim_is_unused_once_its_pod_has_ended() {
    simulate(|world| {
        world.create(json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "v"}, "spec": {"capacity": {"storage": "1Gi"}}}));
        let claim = world.create(object("v1", "PersistentVolumeClaim", json!({})));
        let volume = json!({"name": "v", "persistentVolumeClaim": {"claimName": "x"}});
        world.create(object("v1", "Pod", json!({"volumes": [volume]})));
        world.settle(60);
        assert_eq!(world.server.objects[&claim].condition("Unused").unwrap()["status"], "False");

        world.fate = |_| "Succeeded";
        world.settle(60);
        assert!(world.server.objects[&claim].is_condition_true("Unused"));
    });
}

#[test]
fn a_device_taint_rule_says_that_it_evicts_nothing() {
    let rule = json!({"apiVersion": "resource.k8s.io/v1", "kind": "DeviceTaintRule",
        "metadata": {"name": "x"}, "spec": {"taint": {"effect": "NoExecute"}}});
    let status = status_patch(&[rule]);
    assert_eq!(status["conditions"][0]["type"], "EvictionInProgress");
    assert_eq!(status["conditions"][0]["reason"], "NotStarted");
}

#[test]
fn a_quota_adds_up_the_devices_of_all_claims() {
    const DEVICES: &str = "gpu.deviceclass.resource.k8s.io/devices";
    let quota = object("v1", "ResourceQuota", json!({"hard": {DEVICES: "9"}}));
    let exactly = json!({"deviceClassName": "gpu", "allocationMode": "ExactCount", "count": 2});
    let spec = json!({"devices": {"requests": [{"name": "r", "exactly": exactly}]}});
    let claim = |name| named(name, object("resource.k8s.io/v1", "ResourceClaim", spec.clone()));
    assert_eq!(status_patch(&[quota, claim("a"), claim("b")])["used"][DEVICES], "4");
}
