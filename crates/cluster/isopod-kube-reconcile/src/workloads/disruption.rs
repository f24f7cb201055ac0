//! The status of PodDisruptionBudgets, which the eviction API draws on.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::action::Query;
use crate::conditions::{self, condition};
use crate::controller::{Change, Controller, keys};
use crate::object::{Fields, Object, SECOND, kind_name, scaled, selector};
use crate::plan::Plan;
use crate::{Cache, Key, pods};

pub(crate) const DISRUPTION: Controller =
    Controller::new("disruption-controller", "PodDisruptionBudget", reconcile)
        .triggered_by(triggers);

/// A pod whose eviction was granted counts as healthy again if it is not deleted in this time.
const DELETION_TIMEOUT: i64 = 120 * SECOND;
const SCALABLE: [&str; 4] = ["Deployment", "ReplicaSet", "ReplicationController", "StatefulSet"];

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    match change.kind() {
        "Pod" => change.selected_by(cache, "PodDisruptionBudget"),
        kind if SCALABLE.contains(&kind) && change.affects("/spec/replicas") => {
            keys(cache.list("PodDisruptionBudget", change.namespace()))
        }
        _ => Vec::new(),
    }
}

fn reconcile<'a>(plan: &mut Plan<'a>, budget: &'a Value) {
    let (spec, selector) = (&budget["spec"], selector(budget));
    let is_selected = |pod: &&Value| {
        selector.as_ref().is_some_and(|own| own.matches_json(pod.metadata("labels")))
    };
    let selected: Vec<&Value> =
        plan.cache.list("Pod", budget.namespace()).filter(is_selected).collect();
    let mut status = budget["status"].clone();
    status["disruptedPods"] = Value::Null;
    let mut healthy = 0;
    for pod in selected.iter().filter(|pod| !pod.is_terminating()) {
        let granted = &budget["status"]["disruptedPods"][pod.name()];
        if granted.time().is_some_and(|time| !plan.has_passed(time + DELETION_TIMEOUT)) {
            status["disruptedPods"][pod.name()] = granted.clone();
        } else {
            healthy += i64::from(pods::is_ready(pod));
        }
    }
    let needs_scale = !spec["maxUnavailable"].is_null() || spec["minAvailable"].is_string();
    let expected =
        if needs_scale { expected_pods(plan, &selected) } else { Ok(selected.len() as i64) };
    let mut verdict = match expected {
        Ok(expected) => {
            let desired = match &spec["maxUnavailable"] {
                Value::Null => scaled(&spec["minAvailable"], expected, true),
                most => (expected - scaled(most, expected, true)).max(0),
            };
            let allowed = if expected > 0 { (healthy - desired).max(0) } else { 0 };
            status["expectedPods"] = expected.into();
            status["desiredHealthy"] = desired.into();
            status["disruptionsAllowed"] = allowed.into();
            condition(
                "DisruptionAllowed",
                allowed > 0,
                if allowed > 0 { "SufficientPods" } else { "InsufficientPods" },
                "",
            )
        }
        Err(cause) => {
            plan.warn(
                "CalculateExpectedPodCountFailed",
                format!("Failed to calculate the number of expected pods: {cause}"),
            );
            plan.wake(plan.now + 30 * SECOND);
            status["disruptionsAllowed"] = 0.into();
            condition("DisruptionAllowed", false, "SyncFailed", &cause)
        }
    };
    status["currentHealthy"] = healthy.into();
    status["observedGeneration"] = budget.metadata("generation").clone();
    verdict["observedGeneration"] = budget.metadata("generation").clone();
    conditions::set(&mut status, verdict, plan.now);
    plan.set_status(budget, status);
}

/// Sums the replicas of the pods' controllers.
fn expected_pods(plan: &mut Plan<'_>, selected: &[&Value]) -> Result<i64, String> {
    let (cache, mut scales) = (plan.cache, BTreeMap::new());
    for (pod, reference) in selected.iter().filter_map(|pod| Some((pod, pod.controller()?))) {
        let kind = kind_name(reference["apiVersion"].text(), reference["kind"].text());
        let scale = if SCALABLE.contains(&kind.as_str()) {
            let owner = cache.owner(pod.namespace(), reference);
            let above =
                owner.and_then(Object::controller).filter(|own| own["kind"] == "Deployment");
            above.and_then(|own| cache.owner(pod.namespace(), own)).or(owner)
        } else {
            let path = cache
                .collection(&kind)
                .map(|own| own.path(pod.namespace(), reference["name"].text()));
            path.and_then(|path| plan.ask(Query::Get(format!("{path}/scale")))?.as_ref().ok())
        };
        let scale =
            scale.ok_or_else(|| format!("found no controllers for pod {:?}", pod.name()))?;
        scales.insert(scale.uid(), scale["spec"]["replicas"].int());
    }
    Ok(scales.values().sum())
}
