//! ReplicaSets and ReplicationControllers, which differ only in the form of their selectors.

use isopod_kube_types::apps::{ReplicaSet, ReplicaSetStatus};
use isopod_kube_types::core::{
    PodTemplateSpec, ReplicationController, ReplicationControllerStatus,
};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::{Condition, ConditionType, Conditions};

use crate::action::Verb;
use crate::change::Change;
use crate::controller::Controller;
use crate::plan::Plan;
use crate::pods::{self, BURST};
use crate::selector::{Selecting, claim};
use crate::{Cache, Key};

pub(crate) const REPLICA_SET: Controller<ReplicaSet> =
    Controller::new("replicaset-controller", reconcile_set).triggered_by(triggers::<ReplicaSet>);

pub(crate) const REPLICATION: Controller<ReplicationController> =
    Controller::new("replication-controller", reconcile_replication)
        .triggered_by(triggers::<ReplicationController>);

/// The fields that the specs of both kinds have.
struct Spec<'a> {
    replicas: Option<i64>,
    min_ready_seconds: i64,
    template: &'a PodTemplateSpec,
}

/// The pods that a run found. All but `terminating` count active ones.
struct Counts {
    all: i64,
    fully_labeled: i64,
    ready: i64,
    available: i64,
    terminating: i64,
}

fn triggers<K: Selecting>(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if change.is::<Pod>() { change.controllers::<K>(cache) } else { Vec::new() }
}

fn reconcile_set<'a>(plan: &mut Plan<'a>, set: &'a ReplicaSet) {
    let spec = Spec {
        replicas: set.spec.replicas,
        min_ready_seconds: set.spec.min_ready_seconds,
        template: &set.spec.template,
    };
    let mut conditions = set.status.conditions.clone();
    let Some(counts) = scale(plan, set, &spec, &mut conditions) else {
        return;
    };

    let status = ReplicaSetStatus {
        observed_generation: set.metadata.generation,
        replicas: counts.all,
        fully_labeled_replicas: counts.fully_labeled,
        ready_replicas: counts.ready,
        available_replicas: counts.available,
        terminating_replicas: Some(counts.terminating),
        conditions,
        ..set.status.clone()
    };
    plan.set_status(set, &status);
}

fn reconcile_replication<'a>(plan: &mut Plan<'a>, set: &'a ReplicationController) {
    let Some(template) = &set.spec.template else {
        return;
    };
    let spec = Spec {
        replicas: set.spec.replicas,
        min_ready_seconds: set.spec.min_ready_seconds,
        template,
    };
    let mut conditions = set.status.conditions.clone();
    let Some(counts) = scale(plan, set, &spec, &mut conditions) else {
        return;
    };

    let status = ReplicationControllerStatus {
        observed_generation: set.metadata.generation,
        replicas: counts.all,
        fully_labeled_replicas: counts.fully_labeled,
        ready_replicas: counts.ready,
        available_replicas: counts.available,
        conditions,
        ..set.status.clone()
    };
    plan.set_status(set, &status);
}

/// Creates the missing pods or deletes the surplus ones. Returns `None` while pods change owners.
fn scale(
    plan: &mut Plan<'_>,
    set: &impl Selecting,
    spec: &Spec<'_>,
    conditions: &mut Conditions,
) -> Option<Counts> {
    let owned = claim::<Pod>(plan, set)?;
    let is_ending = |pod: &Pod| !pod.is_active() && !pod.is_terminal();
    let awaits_singleton = owned.iter().any(|pod| pods::is_singleton(pod) && is_ending(pod));
    let terminating = pods::count(&owned, is_ending);
    let mut active: Vec<&Pod> = owned.into_iter().filter(|pod| pod.is_active()).collect();
    let wanted = match set.is_terminating() {
        true => active.len(),
        false => spec.replicas.unwrap_or_default().max(0) as usize,
    };

    if wanted > active.len() && !awaits_singleton {
        let pod = pods::from_template(set, spec.template);
        for _ in (active.len()..wanted).take(BURST) {
            pods::create(plan, &pod);
        }
    } else if wanted < active.len() {
        pods::sort_for_deletion(&mut active);
        for pod in active[..active.len() - wanted].iter().take(BURST) {
            pods::delete(plan, pod);
        }
    }

    if wanted == active.len() {
        conditions.remove(ConditionType::ReplicaFailure);
    } else {
        record_failure(plan, conditions);
    }

    let labels = &spec.template.metadata.labels;
    Some(Counts {
        all: active.len() as i64,
        fully_labeled: pods::count(&active, |pod| pod.metadata.labels.includes(labels)),
        ready: pods::count(&active, Pod::is_ready),
        available: pods::count(&active, |pod| {
            pods::is_available(plan, pod, spec.min_ready_seconds)
        }),
        terminating,
    })
}

/// Keeps the first failure, since each later message names another pod and would cause a write.
fn record_failure(plan: &Plan<'_>, conditions: &mut Conditions) {
    let (reason, failure) = match plan.last_failure {
        _ if conditions.is_true(ConditionType::ReplicaFailure) => return,
        Some((Verb::Create, failure)) => ("FailedCreate", failure),
        Some((Verb::Delete, failure)) => ("FailedDelete", failure),
        _ => return,
    };
    let condition = Condition::new(ConditionType::ReplicaFailure, true, reason, &failure.message);
    conditions.set(condition, plan.time());
}
