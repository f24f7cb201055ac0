//! The quick failover of compose projects' stateless pods.

use std::collections::BTreeMap;

use isopod_kube_reconcile::{Failure, Observed, Query, Verb, Work, Write};
use isopod_kube_schema::format_time;
use serde_json::{Value, json};

use crate::by_hand::manager_with;

const START_S: i64 = 1_800_000_000;

fn lease(node: &str, duration_s: i64, renewed_s: i64) -> Value {
    let time = format_time(START_S + renewed_s).unwrap_or_default().replace('Z', ".000000Z");
    json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"namespace": "kube-node-lease", "name": node},
        "spec": {"leaseDurationSeconds": duration_s, "renewTime": time}})
}

fn pod(name: &str, is_of_project: bool, mut spec: Value) -> Value {
    spec["nodeName"] = "a".into();
    let labels = if is_of_project { json!({"isopod.io/project": "shop"}) } else { json!({}) };
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "set", "uid": "set"});
    json!({"apiVersion": "v1", "kind": "Pod", "spec": spec, "metadata":
        {"namespace": "n", "name": name, "uid": name, "labels": labels, "ownerReferences": [owner]}})
}

fn node(name: &str, taints: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "uid": name},
        "spec": {"taints": taints}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}})
}

/// Returns a pod of a project with its claim, and the claim's volume.
fn with_claim(name: &str, source: Value) -> [Value; 3] {
    let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": name}}]);
    [
        pod(name, true, json!({"volumes": volumes})),
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": {"volumeName": name},
            "metadata": {"namespace": "n", "name": name, "uid": name}}),
        json!({"apiVersion": "v1", "kind": "PersistentVolume", "spec": source,
            "metadata": {"name": name, "uid": name}}),
    ]
}

/// Returns a Job of a project with its pod.
fn with_job(name: &str, labels: Value, phase: &str) -> [Value; 2] {
    let mut pod = pod(name, true, json!({}));
    pod["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "batch/v1", "kind": "Job", "name": name, "uid": name}]);
    pod["status"] = json!({"phase": phase});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "spec": {"managedBy": "example.org/test"},
        "metadata": {"namespace": "n", "name": name, "uid": name, "labels": labels}});
    [pod, job]
}

/// Fifty seconds in which node `a` has pods of every kind. Both nodes have renewed their Leases at 0 s.
struct Scenario {
    duration_s: i64,
    taints: Value,
    /// Whether node `a` renews its Lease in the given second.
    a_renews: fn(i64) -> bool,
    /// The same for node `b`, the witness.
    b_renews: fn(i64) -> bool,
    /// Whether the API server fails in the given second.
    api_is_down: fn(i64) -> bool,
    /// The seconds by which the wall clock has been set ahead.
    clock_offset_s: fn(i64) -> i64,
    further_objects: Vec<Value>,
}

impl Default for Scenario {
    fn default() -> Self {
        Self {
            duration_s: 13,
            taints: json!([]),
            a_renews: |_| false,
            b_renews: |second| second % 2 == 0,
            api_is_down: |_| false,
            clock_offset_s: |_| 0,
            further_objects: Vec::new(),
        }
    }
}

impl Scenario {
    fn objects(&self) -> Vec<Value> {
        let rule = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": ["a"]});
        let required = json!({"nodeSelectorTerms": [{"matchExpressions": [rule]}]});
        let affinity =
            json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": required}});
        let mut objects = vec![
            node("a", self.taints.clone()),
            node("b", json!([])),
            lease("a", self.duration_s, 0),
            lease("b", 40, 0),
            json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "spec": {"replicas": 0},
                "metadata": {"namespace": "n", "name": "set", "uid": "set"}}),
            pod("web", true, json!({})),
            pod("pinned", true, json!({"affinity": affinity})),
            pod("constrained", true, json!({"nodeSelector": {"disk": "only-on-a"}})),
            pod("plain", false, json!({})),
        ];
        objects.extend(with_claim("local", json!({"local": {"path": "/data"}})));
        objects.extend(with_claim("host-path", json!({"hostPath": {"path": "/data"}})));
        objects.extend(with_claim("csi", json!({"csi": {"driver": "d", "volumeHandle": "h"}})));
        objects.extend(with_claim("nfs", json!({"nfs": {"server": "nas", "path": "/"}})));
        objects.extend(self.further_objects.iter().cloned());
        objects
    }

    /// Returns the pods that are deleted, as `NAME@SECOND`.
    fn deletions(&self) -> Vec<String> {
        self.first_writes(|write| write.verb == Verb::Delete)
    }

    /// Returns each object's first write that passes a test, as `NAME@SECOND`.
    fn first_writes(&self, test: fn(&Write) -> bool) -> Vec<String> {
        let mut manager = manager_with(self.objects());
        let mut own_lease = lease("a", self.duration_s, 0);
        let mut found = BTreeMap::new();

        for second in 0..50 {
            manager.set_clock_offset((self.clock_offset_s)(second) * 1000);
            let is_down = (self.api_is_down)(second);
            if !is_down && (self.a_renews)(second) {
                own_lease = lease("a", self.duration_s, second);
                manager.apply(Observed::decode(&own_lease), false);
            }
            if !is_down && (self.b_renews)(second) {
                manager.apply(Observed::decode(&lease("b", 40, second)), false);
            }

            let now = (START_S + second) * 1000;
            let mut written = Vec::new();
            while let Some((task, work)) = manager.poll(now) {
                match work {
                    Work::Writes(writes, _) => {
                        for write in writes.into_iter().filter(test) {
                            found.entry(write.key.name).or_insert(second);
                        }
                        written.push(task);
                    }
                    Work::Queries(queries) => {
                        let outage = Failure { code: 503, message: String::new() };
                        let answer = if is_down { Err(outage) } else { Ok(own_lease.clone()) };
                        let answered = |query: Query| (query, answer.clone());
                        manager.answer(task, queries.into_iter().map(answered).collect());
                    }
                }
            }
            // A task whose writes are under way does not run again.
            for task in written {
                manager.finish(task, Vec::new(), now);
            }
        }
        found.into_iter().map(|(name, second)| format!("{name}@{second}")).collect()
    }
}

#[test]
fn only_stateless_pods_of_projects_leave_a_silent_node() {
    assert_eq!(Scenario::default().deletions(), ["web@13"]);
    let slow_witness = Scenario { b_renews: |second| second % 10 == 0, ..Scenario::default() };
    assert_eq!(slow_witness.deletions(), ["web@17"]);
}

#[test]
fn a_node_that_has_not_shortened_its_lease_is_held_to_the_long_one() {
    assert_eq!(Scenario { duration_s: 40, ..Scenario::default() }.deletions(), ["web@40"]);
}

#[test]
fn nothing_moves_after_a_pause_or_without_a_witness() {
    let pause = Scenario { a_renews: |second| second >= 12, ..Scenario::default() };
    assert_eq!(pause.deletions(), [""; 0]);
    assert_eq!(Scenario { b_renews: |_| false, ..Scenario::default() }.deletions(), [""; 0]);
}

#[test]
fn a_node_gets_time_to_renew_after_an_outage_of_the_api() {
    let outage =
        || Scenario { api_is_down: |second| (1..20).contains(&second), ..Scenario::default() };
    assert_eq!(Scenario { a_renews: |second| second >= 26, ..outage() }.deletions(), [""; 0]);
    assert_eq!(outage().deletions(), ["web@27"]);

    let api_is_down = |second| (1..20).contains(&second) || (21..30).contains(&second);
    let twice = Scenario { api_is_down, a_renews: |second| second >= 36, ..Scenario::default() };
    assert_eq!(twice.deletions(), [""; 0]);
}

#[test]
fn only_a_local_volume_keeps_a_pod_on_an_unreachable_node() {
    let taints = json!([{"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"}]);
    let evicted = Scenario { taints, ..Scenario::default() }.deletions();
    assert_eq!(evicted, ["constrained@0", "csi@0", "nfs@0", "pinned@0", "plain@0", "web@0"]);
}

#[test]
fn a_scheduled_run_ends_with_its_node_and_a_migration_does_not() {
    let run = || json!({"isopod.io/run-of": "invoices"});
    let jobs = [
        with_job("run", run(), "Running"),
        with_job("earlier-run", run(), "Succeeded"),
        with_job("migration", json!({}), "Running"),
    ];
    let scenario = Scenario { further_objects: jobs.concat(), ..Scenario::default() };
    assert_eq!(scenario.deletions(), ["run@13", "web@13"]);
}

#[test]
fn a_step_of_the_wall_clock_moves_dates_but_no_timeout() {
    // The Job is due for deletion an hour after the start.
    let finished = format_time(START_S).unwrap_or_default();
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "spec": {"ttlSecondsAfterFinished": 3600},
        "metadata": {"namespace": "n", "name": "done", "uid": "done"},
        "status": {"conditions": [{"type": "Complete", "status": "True", "lastTransitionTime": finished}]}});
    let scenario = || Scenario { further_objects: vec![job.clone()], ..Scenario::default() };

    let ahead = Scenario { clock_offset_s: |at| if at < 5 { 0 } else { 3580 }, ..scenario() };
    assert_eq!(ahead.deletions(), ["done@20", "web@13"]);
    let back = Scenario { clock_offset_s: |at| if at < 5 { 0 } else { -3580 }, ..scenario() };
    assert_eq!(back.deletions(), ["web@13"]);
}

#[test]
fn a_singleton_moves_only_once_its_node_has_had_the_time_to_stop_it() {
    let mut singleton = pod("mailer", true, json!({}));
    singleton["metadata"]["annotations"] = json!({"isopod.io/singleton": "true"});
    let mut scenario = Scenario { further_objects: vec![singleton], ..Scenario::default() };
    assert_eq!(scenario.deletions(), ["web@13"], "a kubelet stops nothing");

    let mut fencing = node("a", json!([]));
    fencing["metadata"]["annotations"] = json!({"isopod.io/stops-singletons": "true"});
    fencing["metadata"]["resourceVersion"] = "1000".into();
    scenario.further_objects.push(fencing);
    assert_eq!(scenario.deletions(), ["mailer@45", "web@13"]);
}

#[test]
fn a_node_stays_silent_across_a_restart_of_the_controllers_until_it_renews() {
    let taints = json!([{"key": "isopod.io/silent", "effect": "NoSchedule"}]);
    let mut manager = manager_with(vec![node("a", taints), lease("a", 13, 0)]);
    for has_renewed in [false, true] {
        manager.apply(Observed::decode(&lease("a", 13, has_renewed.into())), false);
        let mut is_changed = false;
        while let Some((_, Work::Writes(writes, _))) = manager.poll(START_S * 1000) {
            is_changed |= writes.iter().any(|write| write.key.name == "a");
        }
        assert_eq!(is_changed, has_renewed);
    }
}

#[test]
fn a_singleton_run_that_its_job_holds_is_failed_and_not_deleted_again() {
    let [mut held, job] = with_job("run", json!({"isopod.io/run-of": "invoices"}), "Running");
    held["metadata"]["annotations"] = json!({"isopod.io/singleton": "true"});
    held["metadata"]["finalizers"] = json!(["batch.kubernetes.io/job-tracking"]);
    held["metadata"]["deletionTimestamp"] = format_time(START_S).into();
    held["metadata"]["deletionGracePeriodSeconds"] = 0.into();
    let mut fencing = node("a", json!([]));
    fencing["metadata"]["annotations"] = json!({"isopod.io/stops-singletons": "true"});

    let scenario = Scenario { further_objects: vec![job, held, fencing], ..Scenario::default() };
    assert_eq!(scenario.deletions(), ["web@13"]);
    let failed = scenario.first_writes(|write| write.body["status"]["phase"] == "Failed");
    assert_eq!(failed, ["run@45"]);
}
