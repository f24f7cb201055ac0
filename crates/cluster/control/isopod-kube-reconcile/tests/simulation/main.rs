//! Scenarios that must converge, and keep their invariants, under every seed.

mod attachment;
mod autoscaler;
mod by_hand;
mod certificates;
mod failover;
mod helm;
mod migration;
mod server;
mod status;
mod typed;
mod upstream;
mod world;

use std::collections::BTreeSet;

use isopod_kube_schema::Object;
use serde_json::{Value, json};
use server::Server;
use world::simulate;

fn template(image: &str) -> Value {
    let container =
        json!({"name": "c", "image": image, "envFrom": [{"configMapRef": {"name": "x"}}]});
    json!({"metadata": {"labels": {"app": "x"}}, "spec": {"containers": [container]}})
}

fn object(api_version: &str, kind: &str, spec: Value) -> Value {
    let metadata = json!({"namespace": "n", "name": "x"});
    json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec})
}

fn workload(kind: &str, mut spec: Value) -> Value {
    spec["selector"] = json!({"matchLabels": {"app": "x"}});
    spec["template"] = template("v1");
    object(if kind == "Job" { "batch/v1" } else { "apps/v1" }, kind, spec)
}

fn upgrade(image: &str) -> Value {
    json!({"spec": {"template": template(image)}})
}

fn live(server: &Server) -> Vec<&Value> {
    server.list("Pod").into_iter().filter(|pod| !pod.is_terminating()).collect()
}

fn ready(server: &Server) -> usize {
    live(server).iter().filter(|pod| pod.is_condition_true("Ready")).count()
}

fn images(server: &Server) -> Vec<&str> {
    server.list("Pod").iter().map(|pod| pod["spec"]["containers"][0]["image"].text()).collect()
}

fn ever_created(server: &Server, kind: &str) -> usize {
    server
        .log
        .iter()
        .filter(|(own, _)| own["kind"] == kind)
        .map(|(own, _)| own.uid())
        .collect::<BTreeSet<_>>()
        .len()
}

#[test]
fn a_deployment_rolls_within_its_bounds_and_its_service_follows() {
    simulate(|world| {
        let key = world.create(workload("Deployment", json!({"replicas": 4})));
        world.create(object(
            "v1",
            "Service",
            json!({"selector": {"app": "x"}, "ports": [{"port": 80}]}),
        ));
        world.settle(60);
        assert_eq!(ever_created(&world.server, "Pod"), 4, "no surplus pod");

        world.invariant = |server| assert!(ready(server) >= 3, "too few ready pods");
        world.patch(&key, upgrade("broken"));
        world.settle(700);
        assert_eq!(
            world.server.objects[&key].condition("Progressing").unwrap()["reason"],
            "ProgressDeadlineExceeded"
        );

        world.patch(&key, upgrade("v1"));
        world.settle(60);
        world.patch(&key, upgrade("v2"));
        world.settle(60);

        let (server, deployment) = (&world.server, &world.server.objects[&key]);
        assert_eq!(images(server), ["v2"; 4]);
        assert_eq!(deployment.annotation("deployment.kubernetes.io/revision"), Some("4"));
        assert_eq!(
            deployment.condition("Progressing").unwrap()["reason"],
            "NewReplicaSetAvailable"
        );
        assert_eq!(
            server
                .list("EndpointSlice")
                .iter()
                .map(|own| own["endpoints"].items().len())
                .collect::<Vec<_>>(),
            [4]
        );
        assert_eq!(server.list("Endpoints")[0]["subsets"][0]["addresses"].items().len(), 4);
    });
}

#[test]
fn a_swarm_service_that_scales_down_in_a_rollout_keeps_its_ready_pods() {
    simulate(|world| {
        let strategy =
            json!({"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 2}});
        let key =
            world.create(workload("Deployment", json!({"replicas": 4, "strategy": strategy})));
        world.settle(60);
        world.patch(&key, upgrade("broken"));
        world.settle(60);
        assert_eq!(ready(&world.server), 2);

        let annotations = json!({"isopod.io/keep-ready-pods": "true"});
        let spec = json!({"replicas": 2, "paused": true});
        world.patch(&key, json!({"metadata": {"annotations": annotations}, "spec": spec}));
        world.settle(60);
        assert_eq!(images(&world.server), ["v1"; 2]);
    });
}

#[test]
fn recreate_never_mixes_versions_and_deletion_follows_its_policy() {
    simulate(|world| {
        world.invariant =
            |server| assert!(images(server).iter().collect::<BTreeSet<_>>().len() <= 1);
        let deployment =
            workload("Deployment", json!({"replicas": 2, "strategy": {"type": "Recreate"}}));
        let key = world.create(deployment.clone());
        world.settle(60);
        world.patch(&key, upgrade("v2"));
        world.settle(60);
        assert_eq!(images(&world.server), ["v2"; 2]);

        for (policy, left) in [("Orphan", 2), ("Foreground", 0), ("Background", 0)] {
            world.server.delete(&key, &json!({"propagationPolicy": policy})).unwrap();
            world.settle(60);
            assert_eq!(images(&world.server).len(), left, "{policy}");
            world.create(deployment.clone());
            world.settle(60);
            assert_eq!(images(&world.server), ["v1"; 2]);
        }
    });
}

#[test]
fn a_stateful_set_keeps_its_order_and_its_claims() {
    simulate(|world| {
        let claim =
            json!({"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"]}});
        let spec = json!({"replicas": 3, "volumeClaimTemplates": [claim],
            "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}});
        world.invariant =
            |server| assert!(server.list("Pod").len() - ready(server) <= 1, "two pods are down");
        let key = world.create(workload("StatefulSet", spec));
        world.settle(60);

        let strategy = json!({"rollingUpdate": {"partition": 1}});
        world
            .patch(&key, json!({"spec": {"template": template("v2"), "updateStrategy": strategy}}));
        world.settle(60);
        assert_eq!(
            (images(&world.server), ever_created(&world.server, "Pod")),
            (vec!["v1", "v2", "v2"], 5)
        );

        world.patch(&key, json!({"spec": {"replicas": 1}}));
        world.settle(60);
        assert_eq!(
            world
                .server
                .list("PersistentVolumeClaim")
                .iter()
                .map(|own| own.name())
                .collect::<Vec<_>>(),
            ["data-x-0"]
        );
    });
}

#[test]
fn a_stateful_set_takes_down_max_unavailable_pods_and_recovers_by_a_rollback() {
    simulate(|world| {
        let strategy = json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "50%"}});
        let spec =
            json!({"replicas": 5, "podManagementPolicy": "Parallel", "updateStrategy": strategy});
        let key = world.create(workload("StatefulSet", spec));
        world.settle(60);

        world.invariant = |server| assert!(ready(server) >= 3, "three pods are down");
        world.patch(&key, upgrade("broken"));
        world.settle(60);
        assert_eq!(images(&world.server), ["v1", "v1", "v1", "broken", "broken"]);

        world.patch(&key, upgrade("v1"));
        world.settle(60);
        assert_eq!(images(&world.server), ["v1"; 5]);
    });
}

#[test]
fn a_daemon_set_rolls_one_node_at_a_time_and_nodes_get_distinct_ranges() {
    simulate(|world| {
        let key = world.create(workload("DaemonSet", json!({})));
        world.settle(60);

        world.invariant = |server| assert!(ready(server) >= 2 && live(server).len() <= 3);
        world.patch(&key, upgrade("v2"));
        world.settle(60);
        assert_eq!((images(&world.server), ever_created(&world.server, "Pod")), (vec!["v2"; 3], 6));

        world.invariant = |server| assert!(ready(server) >= 3 && live(server).len() <= 4);
        let strategy = json!({"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}});
        world
            .patch(&key, json!({"spec": {"template": template("v3"), "updateStrategy": strategy}}));
        world.settle(60);
        assert_eq!(images(&world.server), ["v3"; 3]);

        let ranges: BTreeSet<_> =
            world.server.list("Node").iter().map(|node| node["spec"]["podCIDR"].text()).collect();
        assert_eq!(ranges, ["10.42.0.0/24", "10.42.1.0/24", "10.42.2.0/24"].into());
    });
}

#[test]
fn a_job_counts_each_pod_once() {
    simulate(|world| {
        world.fate = |_| "Succeeded";
        let key = world.create(workload("Job", json!({"completions": 5, "parallelism": 2})));
        world.settle(60);
        let job = &world.server.objects[&key];
        assert!(job.is_condition_true("Complete"), "{job}");
        assert_eq!((job["status"]["succeeded"].int(), ever_created(&world.server, "Pod")), (5, 5));
    });
}

#[test]
fn an_indexed_job_gives_up_on_one_index_and_expires() {
    simulate(|world| {
        world.fate = |pod| {
            if pod["spec"]["hostname"] == "x-1" { "Failed" } else { "Succeeded" }
        };
        let key = world.create(workload(
            "Job",
            json!({"completions": 4, "parallelism": 2, "completionMode": "Indexed",
            "backoffLimitPerIndex": 2, "ttlSecondsAfterFinished": 1000}),
        ));
        world.settle(100);
        let job = &world.server.objects[&key];
        assert_eq!(job.condition("Failed").unwrap()["reason"], "FailedIndexes");
        assert_eq!(
            json!([
                job["status"]["completedIndexes"],
                job["status"]["failedIndexes"],
                job["status"]["failed"]
            ]),
            json!(["0,2,3", "1", 3])
        );

        world.settle(1000);
        assert!(world.server.list("Pod").is_empty() && world.server.list("Job").is_empty());
    });
}

#[test]
fn a_cron_job_runs_each_time_once() {
    simulate(|world| {
        world.fate = |_| "Succeeded";
        let job = workload("Job", json!({}));
        let spec = json!({"schedule": "0 * * * *", "successfulJobsHistoryLimit": 1,
            "jobTemplate": {"spec": job["spec"]}});
        world.create(object("batch/v1", "CronJob", spec));

        for _ in 0..3 {
            world.server.now += 3_600_000;
            world.settle(60);
        }
        assert_eq!((ever_created(&world.server, "Job"), world.server.list("Job").len()), (3, 1));
    });
}

#[test]
fn a_changed_config_map_causes_one_rollout() {
    simulate(|world| {
        let mut deployment = workload("Deployment", json!({"replicas": 1}));
        deployment["metadata"]["annotations"]["isopod/reload"] = "true".into();
        let key = world.create(object("v1", "ConfigMap", Value::Null));
        world.create(deployment);
        for (patch, pods) in
            [(json!({"metadata": {"labels": {"a": "b"}}}), 1), (json!({"data": {"a": "b"}}), 2)]
        {
            world.settle(60);
            world.patch(&key, patch);
            world.settle(60);
            assert_eq!(ever_created(&world.server, "Pod"), pods);
        }
    });
}

#[test]
fn one_volume_serves_one_claim_and_is_released_with_it() {
    simulate(|world| {
        let volume = world.create(json!({"apiVersion": "v1", "kind": "PersistentVolume",
            "metadata": {"name": "v"}, "spec": {"capacity": {"storage": "1Gi"}}}));
        for name in ["x", "y"] {
            world.create(json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim",
                "metadata": {"namespace": "n", "name": name}}));
        }
        world.settle(60);

        let mut bound = world.server.list("PersistentVolumeClaim");
        bound.retain(|claim| claim["status"]["phase"] == "Bound");
        assert_eq!(bound.len(), 1);

        let claim = isopod_kube_reconcile::Key::of(bound[0]);
        world.server.delete(&claim, &Value::Null).unwrap();
        world.settle(60);
        assert_eq!(world.server.objects[&volume]["status"]["phase"], "Released");
    });
}

#[test]
fn nodes_keep_their_pods_while_most_are_down() {
    simulate(|world| {
        let ready = |value| json!({"status": {"conditions": [{"type": "Ready", "status": value}]}});
        let key = |name| isopod_kube_reconcile::Key::new("Node", "", name);
        let evicting = |server: &Server| {
            let nodes = server.list("Node").into_iter();
            let taints = nodes.flat_map(|node| node["spec"]["taints"].items());
            taints.filter(|taint| taint["effect"] == "NoExecute").count()
        };
        world.create(json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "d"}}));
        world.patch(&key("a"), ready("True"));
        world.settle(5);

        for name in ["b", "c", "d"] {
            world.patch(&key(name), ready("Unknown"));
        }
        world.settle(60);
        assert_eq!(evicting(&world.server), 0);

        world.patch(&key("b"), ready("True"));
        world.settle(60);
        assert_eq!(evicting(&world.server), 2);
    });
}
