//! The quick failover of compose projects' stateless pods.

use isopod_kube_reconcile::{Query, Verb, Work};
use isopod_kube_schema::format_time;
use serde_json::{Value, json};

use crate::typed::manager_with;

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

/// Returns the pods that are deleted once node `a` has been silent for a time. Node `b` has renewed
/// its Lease `witness_s` after `a` did.
fn deleted(duration_s: i64, silence_s: i64, witness_s: i64) -> Vec<String> {
    let node = |name: &str| {
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "uid": name},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]}})
    };
    let rule = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": ["a"]});
    let required = json!({"nodeSelectorTerms": [{"matchExpressions": [rule]}]});
    let affinity =
        json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": required}});
    let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]);
    let mut manager = manager_with([
        node("a"),
        node("b"),
        lease("a", duration_s, 0),
        lease("b", 40, witness_s),
        json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "spec": {"replicas": 0},
            "metadata": {"namespace": "n", "name": "set", "uid": "set"}}),
        pod("web", true, json!({})),
        pod("db", true, json!({"volumes": volumes})),
        pod("pinned", true, json!({"affinity": affinity})),
        pod("constrained", true, json!({"nodeSelector": {"disk": "only-on-a"}})),
        pod("plain", false, json!({})),
    ]);

    let mut names = Vec::new();
    for now in [START_S * 1000, (START_S + silence_s) * 1000] {
        while let Some((task, work)) = manager.poll(now) {
            match work {
                Work::Writes(writes, _) => {
                    let deletions = writes.into_iter().filter(|write| write.verb == Verb::Delete);
                    names.extend(deletions.map(|write| write.key.name));
                }
                Work::Queries(queries) => {
                    let answer = |query: Query| (query, Ok(lease("a", duration_s, 0)));
                    manager.answer(task, queries.into_iter().map(answer).collect());
                }
            }
        }
    }
    names
}

#[test]
fn only_stateless_pods_of_projects_leave_a_silent_node() {
    assert_eq!(deleted(13, 14, 10), ["web"]);
}

#[test]
fn nothing_moves_after_a_pause_or_without_proof() {
    for (duration_s, silence_s, witness_s) in [(13, 8, 6), (13, 14, 1), (40, 41, 30)] {
        assert_eq!(deleted(duration_s, silence_s, witness_s), [""; 0], "{duration_s} {silence_s}");
    }
}
