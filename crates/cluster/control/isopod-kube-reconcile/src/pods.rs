//! The pods of a workload: their availability, their creation, and the order of their deletion.

use std::cmp::Reverse;
use std::collections::HashMap;

use isopod_kube_types::core::{self, PodPhase, PodTemplateSpec};
use isopod_kube_types::lean::{Pod, PodStatus};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Condition, ConditionType, Kind, Meta, Time};

use crate::SECOND;
use crate::plan::Plan;

/// The most pods that one run creates or deletes.
pub(crate) const BURST: usize = 500;
/// The annotation of a pod that must never run beside its successor.
pub(crate) const SINGLETON: &str = "isopod.io/singleton";
const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";

/// Returns the time at which the pod last became ready, or stopped being so.
pub(crate) fn readiness_changed(pod: &Pod) -> Option<Time> {
    pod.status.conditions.get(ConditionType::Ready)?.last_transition_time
}

/// Whether a pod has been ready for its owner's `minReadySeconds`. If that is only a matter of
/// time, the reconciler runs again then.
pub(crate) fn is_available(plan: &mut Plan<'_>, pod: &Pod, min_ready_s: i64) -> bool {
    let has_lasted = |since: Time| plan.has_date_passed(since.millis() + min_ready_s * SECOND);
    pod.is_ready() && (min_ready_s == 0 || readiness_changed(pod).is_some_and(has_lasted))
}

pub(crate) fn count(pods: &[&Pod], mut test: impl FnMut(&Pod) -> bool) -> i64 {
    pods.iter().filter(|pod| test(pod)).count() as i64
}

/// Returns the metadata that an object takes from its template.
pub(crate) fn inherited(template: &ObjectMeta, namespace: &str, name: &str) -> ObjectMeta {
    ObjectMeta {
        labels: template.labels.clone(),
        annotations: template.annotations.clone(),
        ..ObjectMeta::named(namespace, name)
    }
}

/// Returns a pod of `owner` with a generated name.
pub(crate) fn from_template(owner: &impl Kind, template: &PodTemplateSpec) -> core::Pod {
    let metadata = ObjectMeta {
        generate_name: format!("{}-", owner.name()),
        finalizers: template.metadata.finalizers.clone(),
        owner_references: vec![owner.as_controller()],
        ..inherited(&template.metadata, owner.namespace(), "")
    };
    core::Pod { metadata, spec: template.spec.clone(), ..core::Pod::default() }
}

pub(crate) fn create(plan: &mut Plan<'_>, pod: &core::Pod) {
    plan.create(pod)
        .report("SuccessfulCreate", "Created pod: {}")
        .or_warn("FailedCreate", "Error creating: {}");
}

pub(crate) fn delete(plan: &mut Plan<'_>, pod: &Pod) {
    plan.delete(pod)
        .report("SuccessfulDelete", format!("Deleted pod: {}", pod.name()))
        .or_warn("FailedDelete", "Error deleting: {}");
}

/// Returns the pod's status with the condition that says why it is being removed.
pub(crate) fn disrupted_status(pod: &Pod, reason: &str, message: &str, now: Time) -> PodStatus {
    let mut status = pod.status.clone();
    let condition = Condition::new(ConditionType::DisruptionTarget, true, reason, message);
    status.conditions.set(condition, now);
    status
}

/// The loss that a pod's deletion causes. Each field breaks the ties of the one before it, in the
/// order of kube-controller-manager's `ActivePodsWithRanks`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Loss {
    is_scheduled: bool,
    /// Pending, then Unknown, then Running.
    progress: u8,
    is_ready: bool,
    declared_cost: i64,
    /// The pods on its node. Deleting where there are most keeps the rest spread.
    neighbors: Reverse<usize>,
    ready_since: Reverse<Option<Time>>,
    restarts: Reverse<Option<i64>>,
    created: Reverse<Time>,
}

/// Sorts pods so that those whose loss costs least come first.
pub(crate) fn sort_for_deletion(pods: &mut [&Pod]) {
    let mut per_node: HashMap<&str, usize> = HashMap::new();
    for &pod in pods.iter() {
        *per_node.entry(&pod.spec.node_name).or_default() += 1;
    }

    pods.sort_by_cached_key(|pod| Loss {
        is_scheduled: pod.node_name().is_some(),
        progress: match pod.status.phase {
            Some(PodPhase::Running) => 2,
            Some(PodPhase::Unknown) => 1,
            _ => 0,
        },
        is_ready: pod.is_ready(),
        declared_cost: pod.annotation(DELETION_COST).and_then(|own| own.parse().ok()).unwrap_or(0),
        neighbors: Reverse(per_node[pod.spec.node_name.as_str()]),
        ready_since: Reverse(if pod.is_ready() { readiness_changed(pod) } else { None }),
        restarts: Reverse(pod.status.container_statuses.iter().map(|own| own.restart_count).max()),
        created: Reverse(pod.created()),
    });
}

/// Reports whether a pod must never run beside its successor.
pub(crate) fn is_singleton(pod: &Pod) -> bool {
    pod.annotation(SINGLETON) == Some("true")
}
