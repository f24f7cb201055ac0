//! Details in which the controllers follow kube-controller-manager.

use isopod_kube_reconcile::{Key, Limits, Manager, Observed, Settings, Verb, Work};
use isopod_kube_schema::Object;
use serde_json::{Value, json};
use std::num::NonZeroUsize;

use crate::by_hand::{ago, manager_with, named, writes};
use crate::world::simulate;
use crate::{ever_created, object, workload};

const REVISION: &str = "deployment.kubernetes.io/revision";

fn cluster_object(api_version: &str, kind: &str, spec: Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": "x"}, "spec": spec})
}

#[test]
fn a_controller_whose_requests_hang_delays_no_other() {
    let mut manager = Manager::new(Settings::default()).with_workers(NonZeroUsize::MIN);
    for name in ["a", "b"] {
        let mut set = workload("ReplicaSet", json!({"replicas": 1}));
        set["metadata"]["name"] = name.into();
        set["metadata"]["uid"] = name.into();
        manager.apply(Observed::decode(&set), false);
    }
    let (hanging, _) = manager.poll(0).expect("work for the first set");
    assert!(manager.poll(0).is_none(), "the second set waits for the worker");

    manager.apply(Observed::decode(&cluster_object("v1", "Namespace", Value::Null)), false);
    let (other, _) = manager.poll(0).expect("work for the namespace");
    assert_ne!(other.component(), hanging.component());

    manager.finish(hanging, Vec::new(), 0);
    let (next, work) = manager.poll(0).expect("work for the second set");
    assert!(next.key.name == "b" && matches!(work, Work::Writes(..)), "{next:?} {work:?}");
}

#[test]
fn a_deployment_counts_revisions_in_64_bits_and_compares_quantities_by_value() {
    simulate(|world| {
        let mut earlier = workload("ReplicaSet", json!({"replicas": 0}));
        earlier["metadata"]["labels"] = json!({"app": "x"});
        earlier["metadata"]["annotations"] = json!({REVISION: "5000000000"});
        world.create(earlier);
        let containers = |memory: &str| json!([{"name": "c", "image": "i", "resources": {"requests": {"memory": memory}}}]);
        let mut deployment = workload("Deployment", json!({"replicas": 0}));
        deployment["spec"]["template"]["spec"]["containers"] = containers("1Gi");
        let key = world.create(deployment);
        world.settle(60);

        world.patch(
            &key,
            json!({"spec": {"template": {"spec": {"containers": containers("1073741824")}}}}),
        );
        world.settle(60);
        assert_eq!(ever_created(&world.server, "ReplicaSet"), 2);
        assert_eq!(world.server.objects[&key].annotation(REVISION), Some("5000000001"));
    });
}

#[test]
fn a_manual_job_is_neither_replaced_nor_waited_for() {
    fn scenario(world: &mut crate::world::World, policy: &str) {
        let mut manual = workload("Job", json!({"suspend": true}));
        let spec = json!({"schedule": "@yearly", "concurrencyPolicy": policy, "jobTemplate": {"spec": manual["spec"]}});
        let key = world.create(object("batch/v1", "CronJob", spec));
        manual["metadata"]["ownerReferences"] = json!([world.server.objects[&key].as_controller()]);
        let manual = world.create(manual);

        world.server.now += 366 * 86_400_000;
        world.settle(60);
        assert_eq!(world.server.list("Job").len(), 2, "{policy}");
        assert!(world.server.objects.contains_key(&manual), "{policy}");
    }
    simulate(|world| scenario(world, "Replace"));
    simulate(|world| scenario(world, "Forbid"));
}

#[test]
fn a_success_policy_may_name_billions_of_indexes() {
    simulate(|world| {
        world.fate = |_| "Succeeded";
        let rule = json!({"succeededIndexes": "1-1999999999", "succeededCount": 2});
        let spec = json!({"completionMode": "Indexed", "completions": 2_000_000_000, "successPolicy": {"rules": [rule]}});
        let key = world.create(workload("Job", spec));
        world.settle(60);
        let job = &world.server.objects[&key];
        assert!(job.is_condition_true("Complete"), "{job}");
        assert_eq!(job["status"]["completedIndexes"], "0-2");
    });
}

#[test]
fn a_deleted_service_cidr_stays_while_a_service_needs_it() {
    simulate(|world| {
        let spec = json!({"cidrs": ["10.98.0.0/24"]});
        let range = world.create(cluster_object("networking.k8s.io/v1", "ServiceCIDR", spec));
        world.create(object("v1", "Service", json!({"clusterIPs": ["10.98.0.9"]})));
        world.settle(60);
        assert!(world.server.objects[&range].is_condition_true("Ready"));

        world.server.delete(&range, &json!({})).expect("it exists");
        world.settle(60);
        assert_eq!(
            world.server.objects[&range].condition("Ready").unwrap()["reason"],
            "Terminating"
        );

        world.server.delete(&Key::new("Service", "n", "x"), &json!({})).expect("it exists");
        world.settle(60);
        assert!(!world.server.objects.contains_key(&range));
    });
}

#[test]
fn a_deleted_attributes_class_stays_while_a_claim_names_it() {
    simulate(|world| {
        let mut class = cluster_object("storage.k8s.io/v1", "VolumeAttributesClass", Value::Null);
        class["metadata"]["finalizers"] = json!(["kubernetes.io/vac-protection"]);
        let class = world.create(class);
        let spec = json!({"volumeAttributesClassName": "x"});
        let claim = world.create(object("v1", "PersistentVolumeClaim", spec));
        world.settle(60);

        world.server.delete(&class, &json!({})).expect("it exists");
        world.settle(60);
        assert!(world.server.objects.contains_key(&class));

        world.server.delete(&claim, &json!({})).expect("it exists");
        world.settle(60);
        assert!(!world.server.objects.contains_key(&class));
    });
}

#[test]
fn a_policy_reports_expressions_that_do_not_fit_its_kinds() {
    simulate(|world| {
        let rule = json!({"apiGroups": ["apps"], "apiVersions": ["v1"], "resources": ["deployments", "*"]});
        let spec = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [
            {"expression": "object.spec.replicas < params.most", "messageExpression": "'is ' + object.spec.replicas"},
            {"expression": "object.spec.template.spec.containers.all(c, c.imgae != '')"},
        ]});
        let key = world.create(cluster_object(
            "admissionregistration.k8s.io/v1",
            "ValidatingAdmissionPolicy",
            spec,
        ));
        world.settle(60);

        let status = &world.server.objects[&key]["status"];
        assert_eq!(status["observedGeneration"], 1);
        let [first, second] = status["typeChecking"]["expressionWarnings"].items() else {
            panic!("not two warnings: {status}");
        };
        assert_eq!(first["fieldRef"], "spec.validations[0].messageExpression");
        assert!(first["warning"].text().contains("'_+_' applied to '(string, int)'"), "{first}");
        assert!(
            second["warning"].text().starts_with("apps/v1, Kind=Deployment: ERROR"),
            "{second}"
        );
        assert!(second["warning"].text().contains("undefined field 'imgae'"), "{second}");
    });
}

#[test]
fn a_deeply_nested_policy_does_not_overflow_the_stack() {
    let expression = format!("{}true{}", "(".repeat(90), ")".repeat(90));
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "resources": ["secrets"]});
    let spec = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": expression}]});
    let mut policy =
        cluster_object("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicy", spec);
    policy["metadata"]["generation"] = 1.into();

    let mut manager = Manager::new(Settings::default());
    manager.apply(Observed::decode(&policy), false);
    let Some((_, Work::Writes(writes, _))) = manager.poll(0) else { panic!("no status") };
    assert_eq!(writes[0].body["status"]["observedGeneration"], 1);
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

        let limits = Limits { terminated_pods_max: most, ..Limits::default() };
        let mut manager = manager_with(ended.chain([anchor])).with_limits(limits);

        let writes = writes(&mut manager, |path| panic!("{path}"));
        assert_eq!(writes.iter().filter(|write| write.key.kind == "Pod").count(), expected);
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

#[test]
fn a_budget_without_a_limit_allows_no_disruption() {
    for (mut spec, expected) in [(json!({}), "False"), (json!({"minAvailable": 0}), "True")] {
        spec["selector"] = json!({"matchLabels": {"app": "x"}});
        let budget = object("policy/v1", "PodDisruptionBudget", spec);
        let mut pod = object("v1", "Pod", json!({}));
        pod["metadata"]["labels"] = json!({"app": "x"});
        pod["status"]["conditions"] = json!([{"type": "Ready", "status": "True"}]);

        let writes = writes(&mut manager_with([pod, budget]), |path| panic!("{path}"));
        let write = writes.iter().find(|write| write.key.kind == "PodDisruptionBudget").unwrap();
        assert_eq!(write.body["status"]["conditions"][0]["status"], expected);
    }
}

#[test]
fn a_daemon_tolerates_an_unreachable_node_without_a_time_limit() {
    simulate(|world| {
        let unlimited = json!({"key": "node.kubernetes.io/unreachable", "operator": "Exists",
            "effect": "NoExecute"});
        let mut limited = unlimited.clone();
        limited["tolerationSeconds"] = 30.into();
        let mut set = workload("DaemonSet", json!({}));
        set["spec"]["template"]["spec"]["tolerations"] = json!([limited]);
        world.create(set);
        world.settle(60);
        assert_eq!(world.server.list("Pod")[0]["spec"]["tolerations"][0], unlimited);
    });
}

#[test]
fn a_job_that_is_being_deleted_still_forbids_the_next_run() {
    for (policy, expected) in [("Forbid", vec![]), ("Replace", vec![Verb::Create])] {
        let spec = json!({"schedule": "* * * * *", "concurrencyPolicy": policy});
        let mut cron = named("cron", object("batch/v1", "CronJob", spec));
        cron["metadata"]["creationTimestamp"] = ago(90);
        cron["status"]["active"] = json!([{"name": "job", "uid": "job"}]);
        let mut job = named("job", workload("Job", json!({})));
        job["metadata"]["ownerReferences"] = json!([cron.as_controller()]);
        job["metadata"]["deletionTimestamp"] = ago(1);

        let writes = writes(&mut manager_with([cron, job]), |path| panic!("{path}"));
        let of_jobs = writes.iter().filter(|write| write.key.kind == "Job");
        assert_eq!(Vec::from_iter(of_jobs.map(|write| write.verb)), expected, "{policy}");
    }
}

#[test]
fn a_budget_ignores_the_scale_of_its_workloads_namesake() {
    for (uid, expected) in [("owner", "SufficientPods"), ("namesake", "SyncFailed")] {
        let spec = json!({"group": "x.test", "scope": "Namespaced",
            "names": {"kind": "Herd", "plural": "herds"},
            "versions": [{"name": "v1", "served": true, "storage": true}]});
        let mut definition =
            cluster_object("apiextensions.k8s.io/v1", "CustomResourceDefinition", spec);
        definition["status"]["conditions"] = json!([{"type": "Established", "status": "True"}]);

        let spec = json!({"maxUnavailable": 1, "selector": {"matchLabels": {"app": "x"}}});
        let budget = object("policy/v1", "PodDisruptionBudget", spec);
        let mut pod = object("v1", "Pod", json!({}));
        pod["metadata"]["labels"] = json!({"app": "x"});
        pod["metadata"]["ownerReferences"] = json!([{"apiVersion": "x.test/v1", "kind": "Herd",
            "name": "x", "uid": "owner", "controller": true}]);
        pod["status"]["conditions"] = json!([{"type": "Ready", "status": "True"}]);

        let scale = json!({"metadata": {"uid": uid}, "spec": {"replicas": 1}});
        let writes = writes(&mut manager_with([definition, pod, budget]), |_| scale.clone());
        let write = writes.iter().find(|write| write.key.kind == "PodDisruptionBudget").unwrap();
        assert_eq!(write.body["status"]["conditions"][0]["reason"], expected);
    }
}
