//! Explains why a Kubernetes object is not healthy, without IO.
//!
//! ```
//! use isopod_kube_diagnosis::Snapshot;
//! use serde_json::json;
//!
//! let service = json!({"kind": "Service", "metadata": {"name": "web"}, "spec": {"selector": {"app": "web"}}});
//! let findings = Snapshot::default().diagnose(&service);
//! assert_eq!(findings[0].problem, "no running pod has the labels app=web");
//! ```

mod cluster;
mod connections;
mod container;
mod ingress;
mod model;
mod pod;
mod policy;
mod service;
mod storage;
#[cfg(test)]
mod tests;
mod trace;
mod variables;
mod workload;

use isopod_diagnosis::Problem;
use serde_json::Value;

pub use {
    cluster::{ALL_KINDS, Cluster, ContainerKey, Coverage, Inspection, Reach},
    ingress::IngressFault,
    trace::Destination,
    variables::VariableSource,
};

/// The `apiVersion` and kind of the objects that a [`Snapshot`] should hold.
pub const KINDS: [(&str, &str); 8] = [
    ("v1", "Pod"),
    ("v1", "Event"),
    ("v1", "Node"),
    ("v1", "PersistentVolumeClaim"),
    ("v1", "Service"),
    ("apps/v1", "ReplicaSet"),
    ("batch/v1", "Job"),
    ("discovery.k8s.io/v1", "EndpointSlice"),
];

/// One cause of trouble.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct Finding {
    /// The object that has it, as `pod/web-0`.
    pub object: String,
    /// The problem.
    pub problem: String,
    /// The next step for the user.
    pub advice: String,
}

/// The nodes, and the objects of one namespace, each with its `kind`.
#[derive(Debug, Default)]
pub struct Snapshot(pub Vec<Value>);

impl Snapshot {
    /// Returns the problems of an object and of those that it depends on. It is empty if none is
    /// found. Of several objects with the same problem, only the first is named.
    pub fn diagnose(&self, object: &Value) -> Vec<Finding> {
        findings(self.cluster().diagnose(object).problems)
    }

    /// Returns the ports and the certificates that the built-in controller lacks for an Ingress.
    pub fn diagnose_entrance(&self, ingress: &Value) -> Vec<Finding> {
        let object = model::Object::parse(ingress).ok();
        let Some(ingress) = object.as_ref().and_then(model::Object::ingress) else {
            return Vec::new();
        };

        let cluster = self.cluster();
        let mut problems = cluster.taken_ports(ingress);
        problems.extend(cluster.failed_certificates(ingress));
        findings(cluster::distinct(problems))
    }

    fn cluster(&self) -> Cluster {
        // Without the clock, the newest Event is the best guess of the present.
        let mut cluster = Cluster::new(0);
        cluster.add(&self.0);
        cluster.now_s = cluster.last_event_s();
        cluster
    }
}

fn findings(problems: Vec<Problem>) -> Vec<Finding> {
    let finding = |Problem { object, problem, advice, .. }| Finding { object, problem, advice };
    problems.into_iter().map(finding).collect()
}
