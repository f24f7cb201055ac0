//! StatefulSets: pods with stable names and their own claims, started and replaced in order.

use std::collections::BTreeMap;
use std::ops::Range;

use serde_json::{Value, json};

use super::replica_set::BURST;
use super::revisions::{self, History, REVISION_LABEL};
use crate::controller::{Change, Controller, keys};
use crate::object::{Fields, Object, push, retain};
use crate::plan::Plan;
use crate::{Cache, Key, pods};

pub(crate) const STATEFUL_SET: Controller =
    Controller::new("statefulset-controller", "StatefulSet", reconcile).triggered_by(triggers);

const NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";

struct Set<'a> {
    object: &'a Value,
    ordinals: Range<i64>,
    pods: BTreeMap<i64, &'a Value>,
    /// The revision that the last complete rollout reached, and that of the template.
    current: &'a Value,
    update: &'a Value,
}

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    let sets = cache.list("StatefulSet", change.namespace());
    match change.kind() {
        // A pod of another owner may hold a name that the set needs.
        "Pod" => keys(sets.filter(|set| ordinal(set.name(), &change.key.name).is_some()))
            .into_iter()
            .chain(change.controllers(cache, "StatefulSet"))
            .collect(),
        "ControllerRevision" => change.controllers(cache, "StatefulSet"),
        "PersistentVolumeClaim" => keys(sets.filter(|set| change.key.name.contains(set.name()))),
        _ => Vec::new(),
    }
}

fn ordinal(prefix: &str, name: &str) -> Option<i64> {
    let digits = name.strip_prefix(prefix)?.strip_prefix('-')?;
    digits.parse::<u32>().ok().filter(|number| number.to_string() == digits).map(i64::from)
}

fn reconcile<'a>(plan: &mut Plan<'a>, object: &'a Value) {
    let number = |pod: &Value| ordinal(object.name(), pod.name());
    let Some(owned) = pods::claim_if(plan, object, "Pod", |pod| number(pod).is_some()) else {
        return;
    };
    let Some(history) = History::sync(plan, object, "controller.kubernetes.io/hash") else {
        return;
    };
    let current = history.all.iter().find(|own| object["status"]["currentRevision"] == own.name());
    let start = object["spec"]["ordinals"]["start"].int();
    let set = Set {
        object,
        ordinals: start..start + object["spec"]["replicas"].int(),
        pods: owned.iter().filter_map(|pod| Some((number(pod)?, *pod))).collect(),
        current: current.unwrap_or(&history.latest),
        update: history.latest,
    };
    if !object.is_terminating() {
        // A claim must have its owner before the pod that it follows is deleted.
        set.update_claim_owners(plan);
        if set.scale(plan) && object["spec"]["updateStrategy"]["type"] != "OnDelete" {
            set.replace_outdated(plan);
        }
        let is_used = |own: &Value| {
            own.name() == set.current.name() || owned.iter().any(|pod| has_revision(pod, own))
        };
        history.truncate(plan, object, is_used);
    }
    let status = set.status(plan, &owned);
    plan.set_status(object, status);
}

fn has_revision(pod: &Value, revision: &Value) -> bool {
    pod.label(REVISION_LABEL) == Some(revision.name())
}

impl Set<'_> {
    fn is_healthy(&self, plan: &mut Plan<'_>, pod: &Value) -> bool {
        pods::phase(pod) == "Running"
            && !pod.is_terminating()
            && pods::is_available(plan, pod, self.object)
    }

    /// Returns the first ordinal that a rolling update reaches.
    fn partition(&self) -> i64 {
        self.ordinals.start
            + self.object["spec"]["updateStrategy"]["rollingUpdate"]["partition"].int()
    }

    /// Creates missing pods and deletes surplus ones. Returns whether an update may proceed.
    fn scale(&self, plan: &mut Plan<'_>) -> bool {
        let is_ordered = self.object["spec"]["podManagementPolicy"] != "Parallel";
        for ordinal in self.ordinals.clone() {
            match self.pods.get(&ordinal) {
                None => self.create_pod(plan, ordinal),
                Some(pod) if pods::is_terminal(pod) => self.delete_pod(plan, pod),
                Some(pod) if self.is_healthy(plan, pod) => {
                    plan.update(pod, |new| {
                        new["metadata"]["labels"][NAME_LABEL] = pod.name().into()
                    });
                    continue;
                }
                Some(pod) if pods::phase(pod) == "Pending" => {
                    self.create_claims(plan, ordinal);
                }
                Some(_) => {}
            }
            if is_ordered || plan.writes.len() >= BURST as usize {
                return false;
            }
        }
        let surplus: Vec<_> = self
            .pods
            .iter()
            .rev()
            .filter(|(own, _)| !self.ordinals.contains(own))
            .map(|(_, pod)| *pod)
            .collect();
        if !is_ordered {
            surplus.iter().for_each(|pod| self.delete_pod(plan, pod));
            return true;
        }
        let first_unhealthy = surplus.iter().rposition(|pod| !self.is_healthy(plan, pod));
        if let Some(last) = surplus.first()
            && (first_unhealthy == Some(0) || self.is_healthy(plan, last))
        {
            self.delete_pod(plan, last);
        }
        surplus.is_empty()
    }

    fn replace_outdated(&self, plan: &mut Plan<'_>) {
        for ordinal in (self.partition()..self.ordinals.end).rev() {
            match self.pods.get(&ordinal) {
                Some(pod) if pods::is_terminal(pod) => return,
                Some(pod) if !has_revision(pod, self.update) => return self.delete_pod(plan, pod),
                Some(pod) if self.is_healthy(plan, pod) => {}
                _ => return,
            }
        }
    }

    fn create_pod(&self, plan: &mut Plan<'_>, ordinal: i64) {
        if !self.create_claims(plan, ordinal) {
            return;
        }
        let revision = if ordinal < self.partition() { self.current } else { self.update };
        let name = format!("{}-{ordinal}", self.object.name());
        let mut pod = pods::from_template(self.object, &revisions::template(revision));
        pod["metadata"]["name"] = name.as_str().into();
        let labels = &mut pod["metadata"]["labels"];
        labels[NAME_LABEL] = name.as_str().into();
        labels[REVISION_LABEL] = revision.name().into();
        labels["apps.kubernetes.io/pod-index"] = ordinal.to_string().into();
        pod["spec"]["hostname"] = name.as_str().into();
        pod["spec"]["subdomain"] = self.object["spec"]["serviceName"].clone();
        for template in self.claim_templates() {
            retain(&mut pod["spec"]["volumes"], |volume| volume["name"] != template.name());
            let claim = json!({"claimName": format!("{}-{name}", template.name())});
            push(
                &mut pod["spec"]["volumes"],
                json!({"name": template.name(), "persistentVolumeClaim": claim}),
            );
        }
        let what = format!("create Pod {name} in StatefulSet {}", self.object.name());
        plan.create(pod)
            .report("SuccessfulCreate", format!("{what} successful"))
            .or_warn("FailedCreate", format!("{what} failed error: {{}}"));
    }

    fn delete_pod(&self, plan: &mut Plan<'_>, pod: &Value) {
        if !pod.is_terminating() {
            let what = format!("delete Pod {} in StatefulSet {}", pod.name(), self.object.name());
            plan.delete(pod)
                .report("SuccessfulDelete", format!("{what} successful"))
                .or_warn("FailedDelete", format!("{what} failed error: {{}}"));
        }
    }

    fn claim_templates(&self) -> &[Value] {
        self.object["spec"]["volumeClaimTemplates"].items()
    }

    /// Creates a pod's missing claims. Returns false if one of them is about to go.
    fn create_claims(&self, plan: &mut Plan<'_>, ordinal: i64) -> bool {
        let (set, pod) = (self.object, format!("{}-{ordinal}", self.object.name()));
        for template in self.claim_templates() {
            let name = format!("{}-{pod}", template.name());
            if let Some(claim) = plan.cache.get("PersistentVolumeClaim", set.namespace(), &name) {
                if claim.is_terminating()
                    || claim.owners().iter().any(|own| own["kind"] == "Pod" && own["name"] == pod)
                {
                    return false;
                }
                continue;
            }
            let mut metadata = json!({"name": name, "namespace": set.namespace(), "labels": template.metadata("labels"),
                "annotations": template.metadata("annotations"), "finalizers": template.metadata("finalizers")});
            for (key, value) in set["spec"]["selector"]["matchLabels"].members() {
                metadata["labels"][key] = value.clone();
            }
            let what = format!("create Claim {name} Pod {pod} in StatefulSet {}", set.name());
            plan.create(json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": template["spec"]}))
                .report("SuccessfulCreate", format!("{what} success"))
                .or_warn("FailedCreate", format!("{what} failed error: {{}}"));
        }
        true
    }

    /// Applies the retention policy: the garbage collector deletes a claim with its owner.
    fn update_claim_owners(&self, plan: &mut Plan<'_>) {
        let (set, policy) =
            (self.object, &self.object["spec"]["persistentVolumeClaimRetentionPolicy"]);
        for (ordinal, pod) in &self.pods {
            let follows_pod = policy["whenScaled"] == "Delete" && !self.ordinals.contains(ordinal);
            let owner = if follows_pod {
                Some(*pod)
            } else {
                Some(set).filter(|_| policy["whenDeleted"] == "Delete")
            };
            let is_ours = |own: &Value| own["uid"] == set.uid() || own["uid"] == pod.uid();
            for template in self.claim_templates() {
                let claim = plan.cache.get(
                    "PersistentVolumeClaim",
                    set.namespace(),
                    &format!("{}-{}", template.name(), pod.name()),
                );
                if let Some(claim) = claim.filter(|claim| claim.controller().is_none_or(is_ours)) {
                    let others = claim.owners().iter().filter(|own| !is_ours(own)).cloned();
                    plan.update(claim, |new| {
                        new["metadata"]["ownerReferences"] =
                            others.chain(owner.map(Object::as_controller)).collect()
                    });
                }
            }
        }
    }

    fn status(&self, plan: &mut Plan<'_>, owned: &[&Value]) -> Value {
        let mut status = self.object["status"].clone();
        let is_ready = |pod: &Value| pods::phase(pod) == "Running" && pods::is_ready(pod);
        let having = |revision| {
            pods::count(owned, |pod| !pod.is_terminating() && has_revision(pod, revision))
        };
        let (ready, desired) =
            (pods::count(owned, is_ready), self.ordinals.end - self.ordinals.start);
        let is_complete = [owned.len() as i64, ready, having(self.update)] == [desired; 3];
        let current = if is_complete { self.update } else { self.current };
        status["observedGeneration"] = self.object.metadata("generation").clone();
        status["collisionCount"] = status["collisionCount"].int().into();
        status["replicas"] = owned.len().into();
        status["readyReplicas"] = ready.into();
        status["availableReplicas"] =
            pods::count(owned, |pod| is_ready(pod) && pods::is_available(plan, pod, self.object))
                .into();
        status["currentReplicas"] = having(current).into();
        status["updatedReplicas"] = having(self.update).into();
        status["currentRevision"] = current.name().into();
        status["updateRevision"] = self.update.name().into();
        status
    }
}
