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

mod network;
mod pod;

use isopod_kube_schema::Object;
use serde_json::Value;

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

/// The longest chain of owners that is followed. Owner references can form a cycle.
const DEPTH_MAX: usize = 4;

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
        let mut findings = self.examine(object, 0);
        let mut seen = std::collections::HashSet::new();
        findings.retain(|finding| seen.insert(finding.problem.clone()));
        findings
    }

    fn examine(&self, object: &Value, depth: usize) -> Vec<Finding> {
        let mut findings = match object["kind"].text() {
            _ if object.is_terminating() => self.termination(object),
            "Pod" => self.pod(object),
            "Service" => self.service(object),
            "Ingress" => self.ingress(object),
            "PersistentVolumeClaim" => self.claim(object),
            _ => conditions(object).into_iter().chain(self.refused_creation(object)).collect(),
        };
        // A Job that has completed may have failed pods, and pods that are leaving are no fault.
        let is_done = object.is_condition_true("Complete");
        let is_relevant = |own: &&Value| {
            !is_done && depth < DEPTH_MAX && (object.is_terminating() || !own.is_terminating())
        };
        for dependent in self
            .0
            .iter()
            .filter(|own| own.controller().is_some_and(|owner| owner["uid"] == object.uid()))
            .filter(is_relevant)
        {
            findings.extend(self.examine(dependent, depth + 1));
        }
        findings
    }

    fn all<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Value> {
        self.0.iter().filter(move |own| own["kind"] == kind)
    }

    fn find<'a>(&'a self, kind: &'a str, name: &str) -> Option<&'a Value> {
        self.all(kind).find(|own| own.name() == name)
    }

    /// Returns the message of an object's latest Event that passes a test.
    fn last_event(&self, object: &Value, test: impl Fn(&Value) -> bool) -> Option<&str> {
        let events = self
            .all("Event")
            .filter(|own| own["involvedObject"]["uid"] == object.uid() && test(own));
        events.max_by_key(|own| own.revision()).map(|own| own["message"].text())
    }

    fn refused_creation(&self, object: &Value) -> Option<Finding> {
        let last = self.last_event(object, |own| own["reason"].text().ends_with("Create"))?;
        let has_failed =
            self.last_event(object, |own| own["reason"] == "FailedCreate") == Some(last);
        (has_failed && !object.is_condition_true("ReplicaFailure"))
            .then(|| finding(object, last, REFUSED))
    }

    fn claim(&self, claim: &Value) -> Vec<Finding> {
        let phase = claim["status"]["phase"].text();
        let problem = format!(
            "the claim is {phase}: {}",
            self.last_event(claim, |_| true).unwrap_or("no volume has been found")
        );
        let advice = "Compare its storageClassName, size and access modes with `kubectl get storageclass,pv`.";
        Vec::from_iter((phase != "Bound").then(|| finding(claim, problem, advice)))
    }

    fn termination(&self, object: &Value) -> Vec<Finding> {
        let mut findings = Vec::new();
        for finalizer in object["metadata"]["finalizers"].items().iter().map(Object::text) {
            let mounts = |pod: &&Value| pod::claim_names(pod).any(|name| name == object.name());
            let advice = match (finalizer, self.all("Pod").find(mounts)) {
                ("kubernetes.io/pvc-protection", Some(pod)) => format!("Delete pod/{}, which mounts it.", pod.name()),
                ("kubernetes.io/pv-protection", _) => "Delete the claim that is bound to it.".into(),
                ("foregroundDeletion", _) => "It goes when its dependents are gone.".into(),
                _ => "Check that the controller which added the finalizer is running. Removing it by hand skips that controller's cleanup.".into(),
            };
            findings.push(finding(
                object,
                format!("its deletion waits for the finalizer {finalizer}"),
                advice,
            ));
        }
        let blockers = object["status"]["conditions"]
            .items()
            .iter()
            .filter(|own| own["type"].text().starts_with("Namespace") && own["status"] == "True");
        findings.extend(blockers.map(|own| {
            finding(
                object,
                own["message"].text(),
                "Run `isopod explain` on the objects that remain.",
            )
        }));
        if object["kind"] == "Pod" {
            let waiting = || {
                finding(
                    object,
                    "its containers are being stopped",
                    "They are killed when terminationGracePeriodSeconds has passed.",
                )
            };
            findings.extend(self.node_trouble(object).or(findings.is_empty().then(waiting)));
        }
        findings
    }
}

const REFUSED: &str = "The API server refused to create a pod. Correct the template, or the quota or policy that it names.";

/// Reports the conditions, of any kind of object, that have their bad value.
fn conditions(object: &Value) -> Vec<Finding> {
    let describe = |condition: &Value| {
        let advice = match (condition["type"].text(), condition["status"].text()) {
            ("ReplicaFailure", "True") => REFUSED,
            ("Progressing", "False") => "Fix the new pods, or go back with `kubectl rollout undo`.",
            ("Progressing", "Unknown") if object["spec"]["paused"] == true => {
                "Continue with `kubectl rollout resume`."
            }
            ("Failed", "True") => "Read the logs of its pods, and create it again.",
            ("Suspended", "True") => "Set spec.suspend to false.",
            ("MemoryPressure" | "DiskPressure" | "PIDPressure", "True") => {
                "Free that resource on the node."
            }
            ("Ready" | "ScalingActive" | "AbleToScale" | "Established", "False" | "Unknown") => {
                "See its Events in `kubectl describe`, and the log of the component that manages it."
            }
            _ => return None,
        };
        let problem = format!(
            "{} is {}: {}",
            condition["type"].text(),
            condition["status"].text(),
            condition["message"].text()
        );
        Some(finding(object, problem, advice))
    };
    object["status"]["conditions"].items().iter().filter_map(describe).collect()
}

fn finding(object: &Value, problem: impl Into<String>, advice: impl Into<String>) -> Finding {
    let object = format!("{}/{}", object["kind"].text().to_lowercase(), object.name());
    Finding { object, problem: problem.into(), advice: advice.into() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn follows_owners_to_the_cause() {
        let owned = |uid| json!({"name": "x", "uid": "own", "ownerReferences": [{"uid": uid, "controller": true}]});
        let container = |state, last| json!({"containerStatuses": [{"name": "c", "state": state, "lastState": {"terminated": last}}]});
        let unschedulable = json!({"conditions": [{"type": "PodScheduled", "status": "False", "message": "1 Insufficient cpu"}]});
        let crash = json!({"waiting": {"reason": "CrashLoopBackOff"}});
        for (status, problem, advice) in [
            (unschedulable, "Insufficient cpu", "Lower"),
            (
                container(&json!({"waiting": {"reason": "ImagePullBackOff"}}), json!(null)),
                "cannot be pulled",
                "imagePullSecrets",
            ),
            (
                container(&crash, json!({"reason": "OOMKilled", "exitCode": 137})),
                "out of memory",
                "limits.memory",
            ),
            (container(&crash, json!({"exitCode": 3})), "code 3", "logs x -c c --previous"),
            (container(&json!({"running": {}}), json!(null)), "not ready", "probe"),
        ] {
            let snapshot =
                Snapshot(vec![json!({"kind": "Pod", "metadata": owned("set"), "status": status})]);
            let findings =
                snapshot.diagnose(&json!({"kind": "StatefulSet", "metadata": {"uid": "set"}}));
            assert!(
                findings.len() == 1
                    && findings[0].problem.contains(problem)
                    && findings[0].advice.contains(advice),
                "{findings:?}"
            );
        }
    }
}
