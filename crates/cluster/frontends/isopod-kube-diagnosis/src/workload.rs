//! Diagnoses an object and its dependents: conditions, refused creations and stuck deletions.

use isopod_diagnosis::Problem;

use crate::Cluster;
use crate::model::{Condition, Object};

/// The longest chain of owners that is followed. Owner references can form a cycle.
const DEPTH_MAX: usize = 4;
/// A deletion that is overdue by less than this is taken to be under way.
const STUCK_AFTER_S: i64 = 30;

impl Cluster {
    /// Returns the problems of an object and its dependents. `depth` is the number of owners that
    /// were followed to reach the object.
    pub(crate) fn examine(&self, object: &Object, depth: usize) -> Vec<Problem> {
        let mut problems = if object.is_terminating() {
            self.termination(object)
        } else if let Some(pod) = object.pod() {
            self.pod(pod)
        } else if let Some(service) = object.service() {
            self.service(service)
        } else if let Some(ingress) = object.ingress() {
            self.ingress(ingress)
        } else if let Some(claim) = object.claim() {
            self.claim_and_users(claim)
        } else {
            self.checks(&["conditions"]);
            let conditions = object.conditions.iter().filter_map(|it| self.condition(object, it));
            conditions.chain(self.refused_creation(object)).collect()
        };

        if depth < DEPTH_MAX {
            for dependent in self.relevant_dependents(object) {
                problems.extend(self.examine(dependent, depth + 1));
            }
        }
        if problems.is_empty() {
            problems.extend(self.shortfall(object));
        }
        problems
    }

    /// Returns the dependents whose problems are also problems of their owner.
    fn relevant_dependents(&self, owner: &Object) -> Vec<&Object> {
        let mut dependents = self.dependents(owner);
        if owner.is_terminating() {
            return dependents;
        }

        // A Job that has completed may have failed pods from earlier attempts.
        if owner.is("Complete") {
            return Vec::new();
        }

        // A deletion that is under way is no fault.
        dependents.retain(|it| !it.is_terminating() || self.is_stuck(it));
        // A pod that has ended, as by eviction, no longer matters once it has been replaced.
        if has_all_pods_ready(owner) {
            dependents.retain(|it| it.pod().is_none_or(|pod| !pod.has_ended()));
        }
        if owner.kind == "CronJob" {
            // Only the newest finished Job counts, and the Jobs that were created after it.
            let finished = dependents.iter().filter(|job| job.is("Complete") || job.is("Failed"));
            let latest = finished.map(|job| job.metadata.creation_timestamp).max();
            dependents.retain(|job| Some(job.metadata.creation_timestamp) >= latest);
        }
        dependents
    }

    /// Returns whether an object's deletion is overdue by more than [`STUCK_AFTER_S`].
    pub(crate) fn is_stuck(&self, object: &Object) -> bool {
        object.metadata.deletion_timestamp.is_some_and(|due| self.now_s - due.0 > STUCK_AFTER_S)
    }

    /// Reports a workload with fewer ready pods than it should have.
    fn shortfall(&self, object: &Object) -> Option<Problem> {
        let (ready, desired) = object.workload()?.readiness()?;
        self.checks(&["ready replicas", "quotas"]);
        let describe = self.kubectl(object, &format!("describe {}", object.label()));
        (ready < desired).then(|| {
            let advice = format!("If it stays so, read its Events with {describe}.");
            object.problem(format!("{ready} of {desired} pods are ready"), advice)
        })
    }

    /// Reports a condition, of any kind of object, that has its bad value.
    fn condition(&self, object: &Object, condition: &Condition) -> Option<Problem> {
        let Condition { kind, status, message } = condition;
        let command = |verb: &str| self.kubectl(object, &format!("{verb} {}", object.label()));
        let is_paused = object.workload().is_some_and(|workload| workload.spec.paused);
        let advice = match (kind.as_str(), status.as_str()) {
            ("ReplicaFailure", "True") => self.refusal_advice(object, message),
            ("Progressing", "False") => {
                format!("Fix the new pods, or go back with {}.", command("rollout undo"))
            }
            ("Progressing", "Unknown") if is_paused => {
                format!("Continue with {}.", command("rollout resume"))
            }
            ("Failed", "True") => "Fix the cause in its pods, and create it again.".into(),
            ("Suspended", "True") => "Set spec.suspend to false.".into(),
            ("MemoryPressure" | "DiskPressure" | "PIDPressure", "True") => {
                "Free that resource on the node.".into()
            }
            ("Ready", "Unknown") if object.kind == "Node" => {
                crate::pod::lost_node_advice(object.name())
            }
            ("Ready" | "ScalingActive" | "AbleToScale" | "Established", "False" | "Unknown") => {
                let describe = command("describe");
                format!("Read {describe}, and the log of the component that manages it.")
            }
            _ => return None,
        };
        Some(object.problem(format!("{kind} is {status}: {message}"), advice))
    }

    /// Reports that the API server refused to create a dependent, for the kinds that record this
    /// only as an Event.
    fn refused_creation(&self, object: &Object) -> Option<Problem> {
        // A later `SuccessfulCreate` supersedes a `FailedCreate`.
        let last = self.last_event(object, |event| event.reason.ends_with("Create"))?;
        let is_reported_by_condition = object.is("ReplicaFailure");
        if last.reason != "FailedCreate" || has_all_pods_ready(object) || is_reported_by_condition {
            return None;
        }
        Some(object.problem(&last.message, self.refusal_advice(object, &last.message)))
    }

    fn refusal_advice(&self, object: &Object, message: &str) -> String {
        let quotas = self.kubectl(object, "describe quota");
        if message.contains("exceeded quota") {
            format!("Raise the quota, or lower the replicas or requests. {quotas} shows its use.")
        } else if message.contains("failed quota") {
            format!("Give each container the requests and limits that {quotas} lists.")
        } else {
            "The API server refused to create a pod. Correct the template, or the policy or object \
             that the message names."
                .into()
        }
    }

    /// Reports what the deletion of an object waits for.
    fn termination(&self, object: &Object) -> Vec<Problem> {
        let mut problems = Vec::new();
        for finalizer in &object.metadata.finalizers {
            let mut pods = self.pods_in(object.namespace()).into_iter();
            let user = pods.find(|pod| pod.claim_names().any(|name| name == object.name()));
            let advice = match (finalizer.as_str(), user) {
                ("kubernetes.io/pvc-protection", Some(pod)) => {
                    format!("Delete {}, which mounts it.", pod.object.label())
                }
                ("kubernetes.io/pv-protection", _) => {
                    "Delete the claim that is bound to it.".into()
                }
                ("foregroundDeletion", _) => "It goes when its dependents are gone.".into(),
                _ => "Check that the controller which added the finalizer is running. Removing it \
                      by hand skips that controller's cleanup."
                    .into(),
            };
            let problem = format!("its deletion waits for the finalizer {finalizer}");
            problems.push(object.problem(problem, advice));
        }

        // A Namespace has conditions such as `NamespaceContentRemaining` while it is deleted.
        let blockers = object.conditions.iter().filter(|it| it.kind.starts_with("Namespace"));
        for blocker in blockers.filter(|it| it.status == "True") {
            let explain = format!("isopod explain{} -n {}", self.connection_flags, object.name());
            let advice = format!("`{explain}` examines the objects that remain.");
            problems.push(object.problem(&blocker.message, advice));
        }

        if let Some(pod) = object.pod() {
            problems.extend(self.node_trouble(pod));
            if problems.is_empty() {
                let advice = "They are killed when terminationGracePeriodSeconds has passed.";
                problems.push(object.problem("its containers are being stopped", advice));
            }
        }
        problems
    }
}

/// Returns whether an object is a workload with as many ready pods as it should have.
fn has_all_pods_ready(object: &Object) -> bool {
    let readiness = object.workload().and_then(|workload| workload.readiness());
    readiness.is_some_and(|(ready, desired)| ready >= desired)
}
