//! The status of PodDisruptionBudgets, which the eviction API draws on.

use std::collections::BTreeMap;

use isopod_kube_types::apps::{Deployment, ReplicaSet, StatefulSet};
use isopod_kube_types::autoscaling::Scale;
use isopod_kube_types::core::ReplicationController;
use isopod_kube_types::lean::Pod;
use isopod_kube_types::meta::OwnerReference;
use isopod_kube_types::policy::{PodDisruptionBudget, PodDisruptionBudgetStatus};
use isopod_kube_types::{Condition, ConditionType, IntOrString, Kind, Map, Meta, Rounding};

use crate::action::Query;
use crate::change::{Change, keys};
use crate::controller::Controller;
use crate::object::{Object, kind_name};
use crate::plan::Plan;
use crate::selector::Selecting;
use crate::{Cache, Key, Millis, SECOND};

pub(crate) const DISRUPTION: Controller<PodDisruptionBudget> =
    Controller::new(NAME, reconcile).triggered_by(triggers);

/// Takes back the condition `DisruptionTarget` of a pod whose deletion never followed. A Job's
/// failure policy would otherwise take a later failure of the pod for a disruption.
pub(crate) const STALE_TARGETS: Controller<Pod> =
    Controller::new(NAME, clear_target).only(|_, pod| stale_target(pod).is_some());

const NAME: &str = "disruption-controller";
/// A pod whose eviction was granted counts as healthy again if it is not deleted in this time.
const DELETION_TIMEOUT: Millis = 120 * SECOND;
const RETRY_DELAY: Millis = 30 * SECOND;
/// The kinds whose size is cached. Any other is asked for its `scale`.
const SCALABLE: [&str; 4] =
    [Deployment::KIND, ReplicaSet::KIND, ReplicationController::KIND, StatefulSet::KIND];

#[derive(Debug, thiserror::Error)]
#[error("found no controllers for pod {0:?}")]
struct NoController(String);

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if change.is::<Pod>() {
        change.selected_by::<PodDisruptionBudget>(cache)
    } else if SCALABLE.contains(&change.key.kind.as_str())
        && change.old.and_then(replicas) != change.new.and_then(replicas)
    {
        keys(cache.in_namespace::<PodDisruptionBudget>(change.namespace()))
    } else {
        Vec::new()
    }
}

fn replicas(workload: &dyn Object) -> Option<i64> {
    workload
        .downcast::<Deployment>()
        .and_then(|deployment| deployment.spec.replicas)
        .or_else(|| workload.downcast::<ReplicaSet>()?.spec.replicas)
        .or_else(|| workload.downcast::<ReplicationController>()?.spec.replicas)
        .or_else(|| workload.downcast::<StatefulSet>()?.spec.replicas)
}

fn reconcile<'a>(plan: &mut Plan<'a>, budget: &'a PodDisruptionBudget) {
    let pods = plan.cache.in_namespace::<Pod>(budget.namespace());
    let selected: Vec<&Pod> = pods.filter(|pod| budget.selects(&pod.metadata)).collect();
    let mut status = PodDisruptionBudgetStatus {
        observed_generation: budget.metadata.generation,
        disrupted_pods: Map::new(),
        current_healthy: 0,
        disruptions_allowed: 0,
        ..budget.status.clone()
    };

    // The eviction API lists a pod before it deletes it. Meanwhile the pod looks healthy, but must
    // not count, or the same disruption would be granted twice.
    for pod in selected.iter().filter(|pod| !pod.is_terminating()) {
        match budget.status.disrupted_pods.get(pod.name()) {
            Some(&granted) if !plan.has_date_passed(granted.millis() + DELETION_TIMEOUT) => {
                status.disrupted_pods.insert(pod.name(), granted);
            }
            _ => status.current_healthy += i64::from(pod.is_ready()),
        }
    }

    let (reason, message) = match expected_pods(plan, budget, &selected) {
        Ok(expected) => {
            status.expected_pods = expected;
            status.desired_healthy = desired_healthy(budget, expected);
            if expected > 0 {
                status.disruptions_allowed =
                    (status.current_healthy - status.desired_healthy).max(0);
            }
            let has_spare = status.disruptions_allowed > 0;
            (if has_spare { "SufficientPods" } else { "InsufficientPods" }, String::new())
        }
        Err(error) => {
            let message = format!("Failed to calculate the number of expected pods: {error}");
            plan.warn("CalculateExpectedPodCountFailed", message);
            plan.wake(plan.now + RETRY_DELAY);
            ("SyncFailed", error.to_string())
        }
    };

    let is_allowed = status.disruptions_allowed > 0;
    let mut verdict =
        Condition::new(ConditionType::DisruptionAllowed, is_allowed, reason, &message);
    verdict.observed_generation = budget.metadata.generation;
    status.conditions.set(verdict, plan.time());
    plan.set_status(budget, &status);
}

fn desired_healthy(budget: &PodDisruptionBudget, expected: i64) -> i64 {
    match (&budget.spec.max_unavailable, &budget.spec.min_available) {
        (Some(most), _) => (expected - most.scaled(expected, Rounding::Up)).max(0),
        (None, Some(least)) => least.scaled(expected, Rounding::Up),
        (None, None) => 0,
    }
}

/// Returns the number that the budget's limit refers to. A limit that is relative refers to the
/// sizes of the pods' controllers, so that it does not shrink with each pod that is lost.
fn expected_pods(
    plan: &mut Plan<'_>,
    budget: &PodDisruptionBudget,
    selected: &[&Pod],
) -> Result<i64, NoController> {
    match (&budget.spec.max_unavailable, &budget.spec.min_available) {
        // As in Kubernetes, a budget without a limit expects no pod, and so allows no disruption.
        (None, None) => return Ok(0),
        (None, Some(IntOrString::Int(_))) => return Ok(selected.len() as i64),
        _ => {}
    }

    let mut sizes = BTreeMap::new();
    for pod in selected {
        let Some(reference) = pod.controller() else {
            continue;
        };
        let (uid, size) =
            scale_of(plan, pod, reference).ok_or_else(|| NoController(pod.name().to_owned()))?;
        sizes.insert(uid, size);
    }

    if selected.iter().any(|pod| pod.controller().is_none()) {
        let message = "Some selected pods have no controller, so they are not counted as expected. \
            To account for them, set spec.minAvailable to an integer.";
        plan.warn("UnmanagedPods", message);
    }
    Ok(sizes.values().sum())
}

/// Returns the UID and the size of a pod's workload. Without them, the budget allows no disruption.
fn scale_of(plan: &mut Plan<'_>, pod: &Pod, reference: &OwnerReference) -> Option<(String, i64)> {
    let cache = plan.cache;
    let kind = kind_name(&reference.api_version, &reference.kind);
    if !SCALABLE.contains(&kind.as_str()) {
        let path = cache.collection(&kind)?.path(pod.namespace(), &reference.name);
        return match plan.ask::<Scale>(Query::Get(format!("{path}/scale")))? {
            // A workload that was created again under the same name is not this pod's owner.
            Ok(scale) if scale.metadata.uid != reference.uid => None,
            Ok(scale) => Some((scale.metadata.uid, scale.spec.replicas)),
            Err(failure) => {
                // The budget gets an Event. A kind without this subresource fails on every retry.
                tracing::debug!("cannot read {path}/scale: {}", failure.message);
                None
            }
        };
    }

    // During a rollout, only the Deployment knows the size that its ReplicaSets add up to.
    let mut workload = cache.owner(pod.namespace(), reference)?;
    if let Some(deployment) = cache.controller_of::<Deployment>(workload) {
        workload = deployment;
    }
    Some((workload.uid().to_owned(), replicas(workload)?))
}

/// Returns the condition `DisruptionTarget` of a pod that is still active. A condition that the
/// kubelet has set never goes stale, because the kubelet ends a pod without deleting it.
fn stale_target(pod: &Pod) -> Option<&Condition> {
    let target = pod.status.conditions.get(ConditionType::DisruptionTarget)?;
    (target.is_true() && target.reason != "TerminationByKubelet" && pod.is_active())
        .then_some(target)
}

fn clear_target<'a>(plan: &mut Plan<'a>, pod: &'a Pod) {
    let since = stale_target(pod).and_then(|target| target.last_transition_time);
    if plan.has_date_passed(since.unwrap_or(pod.created()).millis() + DELETION_TIMEOUT) {
        let mut status = pod.status.clone();
        let cleared = Condition::new(ConditionType::DisruptionTarget, false, "", "");
        status.conditions.set(cleared, plan.time());
        plan.set_status(pod, &status);
    }
}
