//! StatefulSets: pods with stable names and their own claims, started and replaced in order.
//!
//! A run first scales: it fills the ordinals from the lowest, and deletes surplus pods from the
//! highest. Under the policy `OrderedReady` it stops at the first pod that is not healthy. Only then
//! does it update: it deletes the highest outdated pods, until `maxUnavailable` pods are down. A
//! later run creates those pods again from the new revision.

mod claims;

use std::collections::BTreeMap;
use std::ops::Range;

use isopod_kube_types::apps::{
    ControllerRevision, PodManagementPolicy, StatefulSet, StatefulSetStatus, UpdateStrategyType,
};
use isopod_kube_types::core::{PersistentVolumeClaim, PodPhase};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Meta, Rounding};

use super::revisions::{self, History, REVISION_LABEL};
use crate::change::{Change, keys};
use crate::controller::Controller;
use crate::plan::Plan;
use crate::pods::{self, BURST};
use crate::selector::claim_if;
use crate::{Cache, Key};

pub(crate) const STATEFUL_SET: Controller<StatefulSet> =
    Controller::new("statefulset-controller", reconcile).triggered_by(triggers);

const NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";
const INDEX_LABEL: &str = "apps.kubernetes.io/pod-index";

struct Set<'a> {
    object: &'a StatefulSet,
    ordinals: Range<i64>,
    pods: BTreeMap<i64, &'a Pod>,
    /// The revision that the last complete rollout reached.
    current: &'a ControllerRevision,
    /// The revision of the template.
    update: &'a ControllerRevision,
}

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    let sets = || cache.in_namespace::<StatefulSet>(change.namespace());
    if change.is::<Pod>() {
        // A pod of another owner may hold a name that the set needs.
        let mut triggered = keys(sets().filter(|set| ordinal(set, change.name()).is_some()));
        triggered.extend(change.controllers::<StatefulSet>(cache));
        triggered
    } else if change.is::<ControllerRevision>() {
        change.controllers::<StatefulSet>(cache)
    } else if change.is::<PersistentVolumeClaim>() {
        // A set's claims are named `TEMPLATE-SET-ORDINAL`. A false match only costs a run.
        keys(sets().filter(|set| change.name().contains(set.name())))
    } else {
        Vec::new()
    }
}

/// Returns the ordinal in a pod name of the form `SET-ORDINAL`, written without sign or padding.
fn ordinal(set: &StatefulSet, pod_name: &str) -> Option<i64> {
    let digits = pod_name.strip_prefix(set.name())?.strip_prefix('-')?;
    digits.parse::<u32>().ok().filter(|number| number.to_string() == digits).map(i64::from)
}

fn reconcile<'a>(plan: &mut Plan<'a>, object: &'a StatefulSet) {
    let number = |pod: &Pod| ordinal(object, pod.name());
    let Some(owned) = claim_if(plan, object, |pod| number(pod).is_some()) else {
        return;
    };
    let Some(history) = History::sync(plan, object) else {
        return;
    };

    let current = history.all.iter().find(|own| own.name() == object.status.current_revision);
    let start = object.spec.ordinals.as_ref().map_or(0, |ordinals| ordinals.start);
    let set = Set {
        object,
        ordinals: start..start + object.spec.replicas.unwrap_or_default(),
        pods: owned.iter().filter_map(|pod| Some((number(pod)?, *pod))).collect(),
        current: current.unwrap_or(&history.latest),
        update: history.latest,
    };

    if !object.is_terminating() {
        // A claim must have its owner before the pod that it follows is deleted.
        claims::update_owners(plan, &set);
        let is_rolling = object.spec.update_strategy.r#type != Some(UpdateStrategyType::OnDelete);
        if set.scale_up(plan) && set.scale_down(plan) && is_rolling {
            set.replace_outdated(plan);
        }
        history.truncate(plan, object, |own| {
            own.name() == set.current.name() || owned.iter().any(|pod| has_revision(pod, own))
        });
    }

    let status = set.status(plan, &owned);
    plan.set_status(object, &status);
}

fn has_revision(pod: &Pod, revision: &ControllerRevision) -> bool {
    pod.label(REVISION_LABEL) == Some(revision.name())
}

/// Sets the labels by which a Service can select one pod.
fn label_identity(pod: &mut ObjectMeta, ordinal: i64) {
    pod.labels.insert(NAME_LABEL, &pod.name);
    pod.labels.insert(INDEX_LABEL, ordinal.to_string());
}

impl Set<'_> {
    fn is_ordered(&self) -> bool {
        self.object.spec.pod_management_policy != Some(PodManagementPolicy::Parallel)
    }

    fn is_available(&self, plan: &mut Plan<'_>, pod: &Pod) -> bool {
        pod.is_in(PodPhase::Running)
            && pods::is_available(plan, pod, self.object.spec.min_ready_seconds)
    }

    fn is_healthy(&self, plan: &mut Plan<'_>, pod: &Pod) -> bool {
        !pod.is_terminating() && self.is_available(plan, pod)
    }

    fn pod_name(&self, ordinal: i64) -> String {
        format!("{}-{ordinal}", self.object.name())
    }

    /// Returns the first ordinal that a rolling update reaches.
    fn partition(&self) -> i64 {
        let rolling = self.object.spec.update_strategy.rolling_update.as_ref();
        self.ordinals.start + rolling.and_then(|own| own.partition).unwrap_or_default()
    }

    /// Creates missing pods and deletes ended ones. Returns whether the run may go on.
    fn scale_up(&self, plan: &mut Plan<'_>) -> bool {
        for ordinal in self.ordinals.clone() {
            match self.pods.get(&ordinal).copied() {
                None => self.create_pod(plan, ordinal),
                Some(pod) if pod.is_terminal() => self.delete_pod(plan, pod),
                Some(pod) if self.is_healthy(plan, pod) => {
                    plan.update_metadata(pod, |new| label_identity(new, ordinal));
                    continue;
                }
                // It may be pending because one of its claims was deleted.
                Some(pod) if pod.is_in(PodPhase::Pending) => {
                    claims::create_missing(plan, self.object, pod.name());
                }
                Some(_) => {}
            }
            if self.is_ordered() || plan.writes.len() >= BURST {
                return false;
            }
        }
        true
    }

    /// Deletes surplus pods. Returns whether an update may proceed.
    fn scale_down(&self, plan: &mut Plan<'_>) -> bool {
        let surplus = self.pods.iter().filter(|(ordinal, _)| !self.ordinals.contains(ordinal));
        let surplus: Vec<&Pod> = surplus.map(|(_, pod)| *pod).collect();
        if !self.is_ordered() {
            surplus.iter().rev().for_each(|pod| self.delete_pod(plan, pod));
            return true;
        }

        // An unhealthy pod may go only if it is the lowest unhealthy one. Otherwise the set may be
        // below its quorum, and must not shrink further.
        let Some((highest, lower)) = surplus.split_last() else {
            return true;
        };
        if self.is_healthy(plan, highest) || lower.iter().all(|pod| self.is_healthy(plan, pod)) {
            self.delete_pod(plan, highest);
        }
        false
    }

    /// A percentage is rounded down, but never to zero, which would stall the update.
    fn max_unavailable(&self) -> usize {
        let rolling = self.object.spec.update_strategy.rolling_update.as_ref();
        let limit = rolling.and_then(|own| own.max_unavailable.as_ref());
        let replicas = self.ordinals.end - self.ordinals.start;
        limit.map_or(1, |limit| limit.scaled(replicas, Rounding::Down).max(1) as usize)
    }

    /// Every missing or unhealthy pod counts against the limit, even one below the partition.
    fn replace_outdated(&self, plan: &mut Plan<'_>) {
        let is_down =
            |ordinal: &i64| self.pods.get(ordinal).is_none_or(|pod| !self.is_healthy(plan, pod));
        let down = self.ordinals.clone().filter(is_down).count();
        let mut budget = self.max_unavailable().saturating_sub(down);

        let reached = (self.partition()..self.ordinals.end).rev();
        for pod in reached.filter_map(|ordinal| self.pods.get(&ordinal)) {
            // Scaling has already deleted a pod that has ended.
            if has_revision(pod, self.update) || pod.is_terminal() {
                continue;
            }

            // Replacing a pod that is down costs nothing, and lets a rollback repair the set. Only
            // the policy `Parallel` gets here with such a pod.
            if !self.is_healthy(plan, pod) {
                self.delete_pod(plan, pod);
            } else if budget > 0 {
                budget -= 1;
                self.delete_pod(plan, pod);
            }
        }
    }

    fn create_pod(&self, plan: &mut Plan<'_>, ordinal: i64) {
        let name = self.pod_name(ordinal);
        let action = format!("Create Pod {name} in StatefulSet {}", self.object.name());
        let revision = if ordinal < self.partition() { self.current } else { self.update };
        let Some(template) = revisions::template(revision) else {
            let cause = format!("ControllerRevision {} holds no pod template", revision.name());
            return plan.warn("FailedCreate", format!("{action} failed error: {cause}"));
        };
        if !claims::create_missing(plan, self.object, &name) {
            return;
        }

        let mut pod = pods::from_template(self.object, &template);
        pod.metadata.name.clone_from(&name);
        pod.metadata.labels.insert(REVISION_LABEL, revision.name());
        label_identity(&mut pod.metadata, ordinal);
        pod.spec.hostname = name;
        pod.spec.subdomain.clone_from(&self.object.spec.service_name);
        claims::mount(self.object, &mut pod);

        plan.create(&pod)
            .report("SuccessfulCreate", format!("{action} successful"))
            .or_warn("FailedCreate", format!("{action} failed error: {{}}"));
    }

    fn delete_pod(&self, plan: &mut Plan<'_>, pod: &Pod) {
        if !pod.is_terminating() {
            let action = format!("Delete Pod {} in StatefulSet {}", pod.name(), self.object.name());
            plan.delete(pod)
                .report("SuccessfulDelete", format!("{action} successful"))
                .or_warn("FailedDelete", format!("{action} failed error: {{}}"));
        }
    }

    fn status(&self, plan: &mut Plan<'_>, owned: &[&Pod]) -> StatefulSetStatus {
        let having = |revision| {
            pods::count(owned, |pod| !pod.is_terminating() && has_revision(pod, revision))
        };
        let all = owned.len() as i64;
        let ready = pods::count(owned, |pod| pod.is_in(PodPhase::Running) && pod.is_ready());
        let updated = having(self.update);

        let desired = self.ordinals.end - self.ordinals.start;
        let is_complete = [all, ready, updated] == [desired; 3];
        let current = if is_complete { self.update } else { self.current };

        StatefulSetStatus {
            observed_generation: self.object.metadata.generation,
            collision_count: Some(self.object.status.collision_count.unwrap_or_default()),
            replicas: all,
            ready_replicas: ready,
            available_replicas: pods::count(owned, |pod| self.is_available(plan, pod)),
            current_replicas: having(current),
            updated_replicas: updated,
            current_revision: current.name().to_owned(),
            update_revision: self.update.name().to_owned(),
            ..self.object.status.clone()
        }
    }
}
