//! Attaching and detaching CSI volumes. The tests play the parts of the driver and the nodes.

use isopod_kube_reconcile::Key;
use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::by_hand::{manager_with, writes};
use crate::object;
use crate::server::Server;
use crate::world::{World, simulate};

const UNIQUE_NAME: &str = "kubernetes.io/csi/block.example.org^one";
const ATTACHMENT_ON_A: &str =
    "csi-717139b193ee2b3792f1af465fb69355974ab88a40e6957394e33a1a30b47162";
const DETACHING: &str = "isopod.io/detaching";

fn node(name: &str) -> Key {
    Key::new("Node", "", name)
}

fn set_ready(world: &mut World, name: &str, status: &str) {
    let condition = json!({"type": "Ready", "status": status});
    world.patch(&node(name), json!({"status": {"conditions": [condition]}}));
}

/// Creates a bound volume, and lets the controller manage the nodes `a` and `b`.
fn prepare(world: &mut World, mode: &str) {
    for name in ["a", "b"] {
        let annotations = json!({"volumes.kubernetes.io/controller-managed-attach-detach": "true"});
        world.patch(&node(name), json!({"metadata": {"annotations": annotations}}));
        set_ready(world, name, "True");
    }
    let csi = json!({"driver": "block.example.org", "volumeHandle": "one"});
    world.create(json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "v"},
        "spec": {"accessModes": [mode], "csi": csi}}));
    world.create(object("v1", "PersistentVolumeClaim", json!({"volumeName": "v"})));
}

fn start_pod(world: &mut World, node: &str) -> Key {
    let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "x"}}]);
    let mut pod = object("v1", "Pod", json!({"nodeName": node, "volumes": volumes}));
    pod["metadata"]["name"] = node.into();
    pod["status"]["phase"] = "Running".into();
    world.create(pod)
}

fn attached_nodes(server: &Server) -> Vec<&str> {
    let attachments = server.list("VolumeAttachment").into_iter();
    let mut nodes = Vec::from_iter(attachments.map(|own| own["spec"]["nodeName"].text()));
    nodes.sort_unstable();
    nodes
}

/// Leaves the volume mounted on `a` without a pod, while a pod on `b` waits for it.
fn move_pod(world: &mut World) {
    prepare(world, "ReadWriteOnce");
    world.invariant = |server| assert!(attached_nodes(server).len() <= 1, "two nodes have it");
    let first = start_pod(world, "a");
    world.settle(10);

    let attachment = Key::of(world.server.list("VolumeAttachment")[0]);
    assert_eq!(attachment.name, ATTACHMENT_ON_A);
    assert_eq!(world.server.objects[&node("a")]["status"]["volumesAttached"], Value::Null);
    world.patch(&attachment, json!({"status": {"attached": true}}));
    world.patch(&node("a"), json!({"status": {"volumesInUse": [UNIQUE_NAME]}}));
    start_pod(world, "b");
    world.settle(10);
    let listed = &world.server.objects[&node("a")]["status"]["volumesAttached"];
    assert_eq!(listed[0]["name"], UNIQUE_NAME);

    world.server.delete(&first, &json!({"gracePeriodSeconds": 0})).expect("the pod exists");
    world.settle(10);
    assert_eq!(attached_nodes(&world.server), ["a"]);
}

#[test]
fn an_exclusive_volume_moves_only_after_a_healthy_node_has_unmounted_it() {
    simulate(|world| {
        move_pod(world);
        world.server.now += 3_600_000;
        world.settle(10);
        assert_eq!(attached_nodes(&world.server), ["a"]);

        world.patch(&node("a"), json!({"status": {"volumesInUse": null}}));
        world.settle(10);
        assert_eq!(attached_nodes(&world.server), ["b"]);
        assert_eq!(world.server.objects[&node("a")]["status"]["volumesAttached"], Value::Null);
    });
}

#[test]
fn a_lost_node_gives_its_volume_up_after_six_minutes_or_when_it_is_out_of_service() {
    simulate(|world| {
        move_pod(world);
        set_ready(world, "a", "Unknown");
        world.settle(10);
        assert_eq!(attached_nodes(&world.server), ["a"]);
        world.settle(400);
        assert_eq!(attached_nodes(&world.server), ["b"]);
    });
    simulate(|world| {
        move_pod(world);
        set_ready(world, "a", "Unknown");
        let taint = json!({"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"});
        world.patch(&node("a"), json!({"spec": {"taints": [taint]}}));
        world.settle(10);
        assert_eq!(attached_nodes(&world.server), ["b"]);
    });
}

#[test]
fn a_shared_volume_goes_to_each_managed_node_if_its_driver_attaches() {
    simulate(|world| {
        prepare(world, "ReadWriteMany");
        let driver = world.create(json!({"apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver",
            "metadata": {"name": "block.example.org"}, "spec": {"attachRequired": false}}));
        world.settle(10);
        for name in ["a", "b", "c"] {
            start_pod(world, name);
        }
        world.settle(10);
        assert_eq!(attached_nodes(&world.server), [""; 0]);

        world.server.delete(&driver, &json!({})).unwrap();
        world.settle(10);
        assert_eq!(attached_nodes(&world.server), ["a", "b"]);
    });
}

#[test]
fn an_attachment_is_marked_first_and_deleted_only_if_unchanged() {
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "v", "uid": "v"},
        "spec": {"csi": {"driver": "block.example.org", "volumeHandle": "one"}}});
    let next_write = |annotations: Value| {
        let attachment = json!({"apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttachment",
            "metadata": {"name": ATTACHMENT_ON_A, "uid": "u", "resourceVersion": "7", "annotations": annotations},
            "spec": {"attacher": "block.example.org", "nodeName": "a", "source": {"persistentVolumeName": "v"}}});
        let idle_node =
            |_: &str| json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a"}});
        let all = writes(&mut manager_with([volume.clone(), attachment]), idle_node);
        all.into_iter().find(|write| write.path.ends_with(ATTACHMENT_ON_A)).expect("a write").body
    };

    assert_eq!(next_write(json!({}))["metadata"]["annotations"][DETACHING], "true");
    assert_eq!(next_write(json!({DETACHING: "true"}))["preconditions"]["resourceVersion"], "7");
}

#[test]
fn a_new_pod_calls_a_detach_off() {
    simulate(|world| {
        prepare(world, "ReadWriteOnce");
        start_pod(world, "a");
        world.settle(10);

        let attachment = Key::new("VolumeAttachment", "", ATTACHMENT_ON_A);
        world.patch(&attachment, json!({"metadata": {"annotations": {DETACHING: "true"}}}));
        world.settle(10);
        let metadata = &world.server.objects[&attachment]["metadata"];
        assert_eq!(metadata["annotations"][DETACHING], Value::Null);
    });
}
