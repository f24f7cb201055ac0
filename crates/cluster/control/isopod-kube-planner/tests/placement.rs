//! The planner's decisions in a cluster of three nodes in two zones.

use isopod_kube_planner::{
    Action, Observed, Planner, RESERVED_ANNOTATION, VolumeWrite, WEIGHT_ANNOTATION,
};
use isopod_kube_schema::Key;
use serde_json::{Value, json};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

fn cluster() -> Planner {
    let mut planner = Planner::new("default-scheduler");
    for (name, zone, taints) in [
        ("a", "1", json!([])),
        ("b", "1", json!([])),
        ("c", "2", json!([{"key": "gpu", "effect": "NoSchedule"}])),
    ] {
        planner.apply(Observed::decode(&json!({"kind": "Node", "metadata": {"name": name, "labels": {"host": name, "zone": zone}},
            "spec": {"taints": taints}, "status": {"allocatable": {"cpu": "2", "memory": "1Gi", "pods": "9"}}})));
    }
    planner
}

fn pod(name: &str, spec: &Value) -> Value {
    json!({"kind": "Pod", "metadata": {"namespace": "n", "name": name, "labels": {"app": "x"}}, "spec": spec})
}

fn cpu(amount: &str) -> Value {
    json!([{"resources": {"requests": {"cpu": amount}}}])
}

/// Describes each decision: the node of a binding, `preempt` and the first victim, the message of a
/// refusal, `provision` if one claim gets a new volume, or `prepare` for other writes to volumes.
fn outcomes(planner: &mut Planner, now: i64) -> Vec<String> {
    let word = |action| match action {
        Action::Bind { node } => node,
        Action::Unschedulable { victims, .. } if !victims.is_empty() => {
            format!("preempt {}", victims[0].0.name)
        }
        Action::Unschedulable { message, .. } => message,
        Action::PrepareVolumes(writes) if matches!(writes[..], [VolumeWrite::Claim(..)]) => {
            "provision".to_owned()
        }
        Action::PrepareVolumes(_) => "prepare".to_owned(),
    };
    std::iter::from_fn(|| planner.poll(now)).map(|decision| word(decision.action)).collect()
}

#[test]
fn filters_and_scores() {
    let (selector, any) = (json!({"matchLabels": {"app": "x"}}), json!([{"operator": "Exists"}]));
    let term = |key| json!([{"topologyKey": key, "labelSelector": selector}]);
    let spread = json!([{"topologyKey": "zone", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": selector}]);
    let preferred = json!([{"weight": 1, "preference": {"matchExpressions": [{"key": "host", "operator": "In", "values": ["b"]}]}}]);
    for (spec, expected) in [
        (
            json!({"containers": cpu("1500m")}),
            [
                "a",
                "b",
                "0/3 nodes are available: 1 node(s) had untolerated taint(s), 2 Insufficient cpu.",
            ],
        ),
        (
            json!({"containers": cpu("1"), "initContainers": cpu("2"), "tolerations": any}),
            ["a", "b", "c"],
        ),
        (json!({"nodeSelector": {"zone": "2"}, "tolerations": any}), ["c", "c", "c"]),
        (
            json!({"containers": [{"ports": [{"hostPort": 80}]}]}),
            ["a", "b", "2 node(s) didn't have free ports"],
        ),
        (json!({"affinity": {"podAffinity": {REQUIRED: term("host")}}}), ["a", "a", "a"]),
        (
            json!({"affinity": {"podAntiAffinity": {REQUIRED: term("zone")}}, "tolerations": any}),
            ["a", "c", "3 node(s) didn't match pod anti-affinity"],
        ),
        (json!({"topologySpreadConstraints": spread}), ["a", "topology spread", "topology spread"]),
        (
            json!({"affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}}}),
            ["b", "b", "b"],
        ),
    ] {
        let mut planner = cluster();
        ["p", "q", "r"].iter().for_each(|name| planner.apply(Observed::decode(&pod(name, &spec))));
        let found = outcomes(&mut planner, 0);
        let agrees = |(found, expected): (&String, &str)| {
            // Nodes have names of one letter. Anything longer is part of a message.
            let is_node = expected.len() == 1;
            if is_node { found == expected } else { found.contains(expected) }
        };
        assert!(found.len() == 3 && found.iter().zip(expected).all(agrees), "{spec}: {found:?}");
    }
}

#[test]
fn preemption_takes_the_lowest_priority_and_keeps_the_room() {
    let mut planner = cluster();
    for (name, node, priority) in [("low", "b", 1), ("middle", "a", 5)] {
        planner.apply(Observed::decode(&pod(
            name,
            &json!({"nodeName": node, "priority": priority, "containers": cpu("2")}),
        )));
    }
    planner.apply(Observed::decode(&pod("high", &json!({"priority": 9, "containers": cpu("2")}))));
    planner.apply(Observed::decode(&pod("gated", &json!({"schedulingGates": [{"name": "g"}]}))));
    assert_eq!(outcomes(&mut planner, 0), ["preempt low"]);
    planner.forget("Pod", Key::new("n", "low"));
    planner.apply(Observed::decode(&pod("late", &json!({"containers": cpu("1")}))));
    let found = outcomes(&mut planner, 1);
    assert!(found[0] == "b" && found[1].contains("2 Insufficient cpu"), "{found:?}");
}

#[test]
fn a_gang_is_placed_whole_or_not_at_all() {
    let mut planner = cluster();
    planner
        .apply(Observed::decode(&pod("other", &json!({"nodeName": "a", "containers": cpu("2")}))));
    for name in ["p", "q", "r"] {
        let mut member = pod(name, &json!({"containers": cpu("1")}));
        member["metadata"]["labels"] = json!({"pod-group.scheduling.sigs.k8s.io/name": "g", "pod-group.scheduling.sigs.k8s.io/min-available": "3"});
        planner.apply(Observed::decode(&member));
    }
    assert_eq!(
        outcomes(&mut planner, 0)
            .iter()
            .filter(|own| own.contains("needs 3 pods, and only 2 fit"))
            .count(),
        3
    );
    planner.forget("Pod", Key::new("n", "other"));
    assert_eq!(outcomes(&mut planner, 1000), ["a", "b", "a"]);
}

#[test]
fn a_pod_is_bound_after_its_volume_is_provisioned() {
    let mut planner = cluster();
    let mut claim = json!({"kind": "PersistentVolumeClaim", "metadata": {"namespace": "n", "name": "d"}, "spec": {"storageClassName": "s"}});
    planner.apply(Observed::decode(&json!({"kind": "StorageClass", "metadata": {"name": "s"}, "volumeBindingMode": "WaitForFirstConsumer"})));
    planner.apply(Observed::decode(&claim));
    planner.apply(Observed::decode(&pod(
        "p",
        &json!({"volumes": [{"persistentVolumeClaim": {"claimName": "d"}}]}),
    )));
    assert_eq!(outcomes(&mut planner, 0), ["provision"]);
    claim["spec"]["volumeName"] = "v".into();
    claim["metadata"]["annotations"][isopod_kube_planner::BIND_COMPLETED] = "yes".into();
    planner.apply(Observed::decode(&claim));
    assert!(outcomes(&mut planner, 0).is_empty());
    planner
        .apply(Observed::decode(&json!({"kind": "PersistentVolume", "metadata": {"name": "v"}})));
    assert_eq!(outcomes(&mut planner, 0), ["a"]);
}

#[test]
fn reserved_room_is_kept_for_the_pods_that_draw_on_it() {
    let mut planner = Planner::new("default-scheduler");
    let reserved = |amount: &str| json!({RESERVED_ANNOTATION: json!({"cpu": amount}).to_string()});
    planner.apply(Observed::decode(
        &json!({"kind": "Node", "metadata": {"name": "a", "annotations": reserved("3")},
        "status": {"allocatable": {"cpu": "5", "pods": "9"}}}),
    ));
    for (name, requested, drawn, fits) in [
        ("plain", "1", "0", true),
        ("large", "2", "0", false),
        ("owner", "2", "2", true),
        ("last", "1", "0", true),
        ("extra", "1", "0", false),
        ("forger", "2", "9", false),
    ] {
        let mut object = pod(name, &json!({"containers": cpu(requested)}));
        object["metadata"]["annotations"] = reserved(drawn);
        planner.apply(Observed::decode(&object));
        assert_eq!(outcomes(&mut planner, 0) == ["a"], fits, "{name}");
    }
}

#[test]
fn namespace_weights_divide_the_room_between_pending_pods() {
    for (annotations, expected) in [(json!({}), [8, 0]), (json!({WEIGHT_ANNOTATION: "3"}), [2, 6])]
    {
        let mut planner = cluster();
        planner.apply(Observed::decode(
            &json!({"kind": "Namespace", "metadata": {"name": "late", "annotations": annotations}}),
        ));
        for index in 0..20 {
            let mut object = pod(&index.to_string(), &json!({"containers": cpu("500m")}));
            object["metadata"]["namespace"] = if index < 10 { "early" } else { "late" }.into();
            planner.apply(Observed::decode(&object));
        }
        let mut bound = [0, 0];
        for decision in std::iter::from_fn(|| planner.poll(0)) {
            bound[usize::from(decision.pod.namespace == "late")] +=
                i32::from(matches!(decision.action, Action::Bind { .. }));
        }
        assert_eq!(bound, expected);
    }
}

#[test]
fn a_pod_that_is_being_evicted_does_not_draw_on_its_budget_again() {
    for (disrupted, expected) in
        [(json!({}), "preempt middle"), (json!({"low": "2026-01-01T00:00:00Z"}), "preempt low")]
    {
        let mut planner = cluster();
        planner.apply(Observed::decode(&json!({"kind": "PodDisruptionBudget", "metadata": {"namespace": "n", "name": "b"},
            "spec": {"selector": {"matchLabels": {"app": "low"}}}, "status": {"disruptedPods": disrupted}})));
        for (name, node, priority) in [("low", "b", 1), ("middle", "a", 5)] {
            let spec = json!({"nodeName": node, "priority": priority, "containers": cpu("2")});
            let mut placed = pod(name, &spec);
            placed["metadata"]["labels"]["app"] = name.into();
            planner.apply(Observed::decode(&placed));
        }

        planner
            .apply(Observed::decode(&pod("high", &json!({"priority": 9, "containers": cpu("2")}))));
        assert_eq!(outcomes(&mut planner, 0), [expected]);
    }
}

#[test]
fn a_lost_claim_does_not_give_a_pod_the_volume_of_another() {
    let mut planner = cluster();
    let annotations = json!({isopod_kube_planner::BIND_COMPLETED: "yes"});
    planner
        .apply(Observed::decode(&json!({"kind": "PersistentVolume", "metadata": {"name": "v"}})));
    planner.apply(Observed::decode(&json!({"kind": "PersistentVolumeClaim", "spec": {"volumeName": "v"}, "status": {"phase": "Lost"},
        "metadata": {"namespace": "n", "name": "d", "annotations": annotations}})));
    planner.apply(Observed::decode(&pod(
        "p",
        &json!({"volumes": [{"persistentVolumeClaim": {"claimName": "d"}}]}),
    )));

    let found = outcomes(&mut planner, 0);
    assert!(found[0].contains("bound to non-existent persistentvolume"), "{found:?}");
}

#[test]
fn a_pod_that_cannot_be_decoded_keeps_its_room_and_stops_no_other() {
    let mut planner = cluster();
    planner.apply(Observed::decode(&pod("big", &json!({"nodeName": "a", "containers": cpu("2")}))));
    let broken = pod("big", &json!({"nodeName": "a", "containers": cpu("1e40")}));
    let pending = ["p", "q"].map(|name| pod(name, &json!({"containers": cpu("2")})));
    let listed = std::iter::once(broken).chain(pending);
    planner.replace("Pod", listed.map(|pod| Observed::decode(&pod)));

    let found = outcomes(&mut planner, 0);
    assert!(found[0] == "b" && found[1].contains("2 Insufficient cpu"), "{found:?}");
}

/// Adds a claim of the class `disks`, which is bound if it has a volume handle.
fn add_claim(planner: &mut Planner, name: &str, size: &str, handle: Option<&str>) {
    planner.apply(Observed::decode(&json!({"kind": "StorageClass", "metadata": {"name": "disks"},
        "provisioner": "disks.test", "volumeBindingMode": "WaitForFirstConsumer"})));
    let mut claim = json!({"kind": "PersistentVolumeClaim", "metadata": {"namespace": "n", "name": name},
        "spec": {"storageClassName": "disks", "resources": {"requests": {"storage": size}}}});
    if let Some(handle) = handle {
        claim["metadata"]["annotations"] = json!({"pv.kubernetes.io/bind-completed": "yes"});
        claim["spec"]["volumeName"] = name.into();
        planner.apply(Observed::decode(
            &json!({"kind": "PersistentVolume", "metadata": {"name": name},
            "spec": {"csi": {"driver": "disks.test", "volumeHandle": handle}}}),
        ));
    }
    planner.apply(Observed::decode(&claim));
}

/// Returns the outcome for a new pod that wants the node `a` and a claim.
fn place_on_a(planner: &mut Planner, name: &str, claim: &str) -> String {
    let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": claim}}]);
    planner.apply(Observed::decode(&pod(
        name,
        &json!({"nodeSelector": {"host": "a"}, "volumes": volumes}),
    )));
    outcomes(planner, 0).concat()
}

#[test]
fn a_node_takes_no_more_volumes_than_its_driver_can_attach() {
    let mut planner = cluster();
    let drivers = json!([{"name": "disks.test", "allocatable": {"count": 2}}, {"name": "other", "allocatable": {"count": 0}}]);
    planner.apply(Observed::decode(
        &json!({"kind": "CSINode", "metadata": {"name": "a"}, "spec": {"drivers": drivers}}),
    ));
    for (name, handle) in
        [("one", Some("1")), ("alias", Some("1")), ("new", None), ("three", Some("3"))]
    {
        add_claim(&mut planner, name, "1Gi", handle);
    }

    assert_eq!(place_on_a(&mut planner, "p", "one"), "a");
    // A volume that is still to be provisioned counts, and one that is attached counts once.
    assert_eq!(place_on_a(&mut planner, "q", "new"), "provision");
    assert_eq!(place_on_a(&mut planner, "r", "alias"), "a");
    assert!(place_on_a(&mut planner, "s", "three").contains("1 node(s) exceed max volume count"));

    planner.forget("Pod", Key::new("n", "q"));
    assert_eq!(outcomes(&mut planner, 1000), ["a"]);
}

#[test]
fn a_volume_is_provisioned_only_where_its_driver_reports_room() {
    let (on_a, on_b) =
        (json!({"matchLabels": {"host": "a"}}), json!({"matchLabels": {"host": "b"}}));
    for (is_tracked, mut report, fits) in [
        (true, json!({"nodeTopology": on_a, "capacity": "5Gi"}), true),
        (true, json!({"nodeTopology": {}, "capacity": "5Gi"}), true),
        (true, json!({"nodeTopology": on_a, "capacity": "4Gi"}), false),
        (true, json!({"nodeTopology": on_a, "capacity": "9Gi", "maximumVolumeSize": "4Gi"}), false),
        (true, json!({"nodeTopology": on_b, "capacity": "9Gi"}), false),
        (true, json!({"capacity": "9Gi"}), false),
        (false, json!({"nodeTopology": on_a, "capacity": "4Gi"}), true),
    ] {
        let mut planner = cluster();
        planner.apply(Observed::decode(&json!({"kind": "CSIDriver", "metadata": {"name": "disks.test"}, "spec": {"storageCapacity": is_tracked}})));
        report["kind"] = "CSIStorageCapacity".into();
        report["metadata"] = json!({"namespace": "csi", "name": "c"});
        report["storageClassName"] = "disks".into();
        planner.apply(Observed::decode(&report));
        add_claim(&mut planner, "data", "5Gi", None);

        let expected = if fits { "provision" } else { "did not have enough free storage" };
        assert!(place_on_a(&mut planner, "p", "data").contains(expected), "{report}");
    }
}

fn assert_refused(planner: &mut Planner, reason: &str) {
    let found = outcomes(planner, 0);
    assert!(matches!(&found[..], [message] if message.contains(reason)), "{found:?}");
}

#[test]
fn a_rule_that_restarts_all_containers_needs_a_node_that_declares_it() {
    let mut planner = cluster();
    let rules = json!([{"action": "RestartAllContainers"}]);
    planner.apply(Observed::decode(&pod(
        "p",
        &json!({"initContainers": [{"restartPolicyRules": rules}]}),
    )));
    assert_refused(&mut planner, "2 node(s) didn't match Pod's required features");

    planner.apply(Observed::decode(&json!({"kind": "Node", "metadata": {"name": "b"},
        "status": {"allocatable": {"pods": "9"}, "declaredFeatures": ["RestartAllContainersOnContainerExits"]}})));
    assert_eq!(outcomes(&mut planner, 1000), ["b"]);
}

#[test]
fn a_resource_of_a_device_class_is_refused_unless_a_node_offers_it() {
    let mut planner = cluster();
    planner.apply(Observed::decode(&json!({"kind": "DeviceClass", "metadata": {"name": "gpu"}, "spec": {"extendedResourceName": "x.org/gpu"}})));
    for name in ["deviceclass.resource.kubernetes.io/gpu", "x.org/gpu"] {
        planner.apply(Observed::decode(&pod(
            "p",
            &json!({"containers": [{"resources": {"requests": {name: "1"}}}]}),
        )));
        assert_refused(&mut planner, "needs a device of the DeviceClass \"gpu\"");
    }

    planner.apply(Observed::decode(&json!({"kind": "Node", "metadata": {"name": "b"}, "status": {"allocatable": {"pods": "9", "x.org/gpu": "1"}}})));
    assert_eq!(outcomes(&mut planner, 1000), ["b"]);
}

#[test]
fn a_pod_that_is_resized_as_a_whole_holds_the_larger_size() {
    let requests = |amount| json!({"requests": {"cpu": amount}});
    for (desired, applied, reason, has_room) in
        [("1", "2", "", false), ("2", "1", "Deferred", false), ("9", "1", "Infeasible", true)]
    {
        let mut planner = cluster();
        let mut resized = pod("resized", &json!({"nodeName": "a", "resources": requests(desired)}));
        resized["status"] = json!({"resources": requests(applied), "conditions": [{"type": "PodResizePending", "reason": reason}]});
        planner.apply(Observed::decode(&resized));
        planner.apply(Observed::decode(&pod(
            "p",
            &json!({"nodeSelector": {"host": "a"}, "containers": cpu("1")}),
        )));
        assert_eq!(outcomes(&mut planner, 0) == ["a"], has_room, "{desired} {applied}");
    }
}

/// Returns a cluster with the pod `p`, whose claim the driver `disk` is to provision.
fn cluster_with_driver(spec: &Value) -> Planner {
    let mut planner = cluster();
    planner.apply(Observed::decode(
        &json!({"kind": "CSIDriver", "metadata": {"name": "disk"}, "spec": spec}),
    ));
    planner.apply(Observed::decode(&json!({"kind": "StorageClass", "metadata": {"name": "s"}, "provisioner": "disk", "volumeBindingMode": "WaitForFirstConsumer"})));
    planner.apply(Observed::decode(
        &json!({"kind": "PersistentVolumeClaim", "metadata": {"namespace": "n", "name": "data"},
        "spec": {"storageClassName": "s", "resources": {"requests": {"storage": "1Gi"}}}}),
    ));
    planner.apply(Observed::decode(&pod(
        "p",
        &json!({"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]}),
    )));
    planner
}

#[test]
fn a_driver_can_keep_pods_off_the_nodes_that_lack_it() {
    let mut planner = cluster_with_driver(&json!({"preventPodSchedulingIfMissing": true}));
    assert_refused(&mut planner, "2 disk CSI driver is not installed on the node");

    planner.apply(Observed::decode(&json!({"kind": "CSINode", "metadata": {"name": "b"}, "spec": {"drivers": [{"name": "disk"}]}})));
    assert_eq!(outcomes(&mut planner, 1000), ["provision"]);
    assert_eq!(planner.expected_node(&Key::new("n", "p")), Some("b"));
}

#[test]
fn a_new_volume_goes_where_most_space_is_left() {
    let mut planner = cluster_with_driver(&json!({"storageCapacity": true}));
    for (node, capacity) in [("a", "2Gi"), ("b", "9Gi")] {
        planner.apply(Observed::decode(&json!({"kind": "CSIStorageCapacity", "metadata": {"namespace": "n", "name": node},
            "storageClassName": "s", "capacity": capacity, "nodeTopology": {"matchLabels": {"host": node}}})));
    }
    assert_eq!(outcomes(&mut planner, 0), ["provision"]);
    assert_eq!(planner.expected_node(&Key::new("n", "p")), Some("b"));
}

#[test]
fn a_pod_waits_for_a_reserved_volume_even_if_it_is_too_small() {
    for size in ["5Gi", "1Gi"] {
        let mut planner = cluster();
        add_claim(&mut planner, "data", "5Gi", None);
        planner.apply(Observed::decode(
            &json!({"kind": "PersistentVolume", "metadata": {"name": "v"}, "spec":
            {"capacity": {"storage": size}, "claimRef": {"namespace": "n", "name": "data"}}}),
        ));
        assert_eq!(place_on_a(&mut planner, "p", "data"), "", "{size}");
    }
}

#[test]
fn a_pod_is_not_bound_to_a_node_that_was_deleted_during_provisioning() {
    let mut planner = cluster_with_driver(&json!({}));
    assert_eq!(outcomes(&mut planner, 0), ["provision"]);
    assert_eq!(planner.expected_node(&Key::new("n", "p")), Some("a"));

    planner.forget("Node", Key::new("", "a"));
    add_claim(&mut planner, "data", "1Gi", Some("1"));
    assert!(outcomes(&mut planner, 0).is_empty());
    assert_eq!(outcomes(&mut planner, 1000), ["b"]);
}

#[test]
fn an_empty_topology_term_allows_no_node() {
    let on_b = json!({"matchLabelExpressions": [{"key": "host", "values": ["b"]}]});
    for (terms, expected) in
        [(json!([]), Some("a")), (json!([{}]), None), (json!([{}, on_b]), Some("b"))]
    {
        let mut planner = cluster_with_driver(&json!({}));
        planner.apply(Observed::decode(
            &json!({"kind": "StorageClass", "metadata": {"name": "s"}, "provisioner": "disk",
            "volumeBindingMode": "WaitForFirstConsumer", "allowedTopologies": terms}),
        ));
        outcomes(&mut planner, 0);
        assert_eq!(planner.expected_node(&Key::new("n", "p")), expected, "{terms}");
    }
}

#[test]
fn a_parked_pod_takes_the_room_of_one_whose_volume_is_overdue() {
    let mut planner = cluster();
    add_claim(&mut planner, "data", "1Gi", None);
    let plain = json!({"nodeSelector": {"host": "a"}, "containers": cpu("2")});
    let mut with_claim = plain.clone();
    with_claim["volumes"] = json!([{"persistentVolumeClaim": {"claimName": "data"}}]);

    planner.apply(Observed::decode(&pod("p", &with_claim)));
    assert_eq!(outcomes(&mut planner, 0), ["provision"]);
    planner.apply(Observed::decode(&pod("q", &plain)));
    assert_refused(&mut planner, "Insufficient cpu");

    assert_eq!(outcomes(&mut planner, 600_000), ["a"]);
}
