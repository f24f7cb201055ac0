//! Measures the planner: `isopod-planner-bench [NODES [PODS]]` prints the pods placed per second.
//!
//! The pods belong to ReplicaSets of 30, so the default spread constraints apply. The time covers
//! reading each pod and placing it, but not building its JSON.

use std::io::Write;
use std::time::{Duration, Instant};

use isopod_kube_planner::{Action, Observed, Planner};
use serde_json::json;

fn main() -> std::io::Result<()> {
    let argument = |index, default: usize| {
        std::env::args().nth(index).and_then(|own| own.parse().ok()).unwrap_or(default)
    };
    let (nodes, pods) = (argument(1, 5000), argument(2, 150_000));
    let mut planner = Planner::new("default-scheduler");
    for node in 0..nodes {
        let name = format!("node-{node}");
        let labels = json!({"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": format!("zone-{}", node % 3)});
        planner.apply(Observed::decode(
            &json!({"kind": "Node", "metadata": {"name": name, "labels": labels},
            "status": {"allocatable": {"cpu": "32", "memory": "128Gi", "pods": "110"}}}),
        ));
    }
    let mut spent = Duration::ZERO;
    for pod in 0..pods {
        let app = format!("app-{}", pod / 30);
        let container =
            json!({"image": app, "resources": {"requests": {"cpu": "100m", "memory": "500Mi"}}});
        let metadata = json!({"namespace": "default", "name": format!("pod-{pod}"), "labels": {"app": app},
            "ownerReferences": [{"kind": "ReplicaSet", "uid": app, "controller": true}]});
        let object =
            json!({"kind": "Pod", "metadata": metadata, "spec": {"containers": [container]}});
        let start = Instant::now();
        planner.apply(Observed::decode(&object));
        let action = planner.poll(0).map(|decision| decision.action);
        spent += start.elapsed();
        assert!(matches!(action, Some(Action::Bind { .. })), "pod {pod}: {action:?}");
    }
    writeln!(std::io::stdout(), "{:.0}", pods as f64 / spent.as_secs_f64())
}
