//! The sizes of a Deployment's ReplicaSets during a rollout and after scaling.

use std::cmp::Reverse;

use serde_json::Value;

use super::{DESIRED_REPLICAS, Family, MAX_REPLICAS, number, replicas};
use crate::object::{Fields, Object};
use crate::plan::Plan;
use crate::pods;

/// Returns the size that the new ReplicaSet may grow to from `current`.
pub(super) fn size_of_new(family: &Family<'_>, current: i64) -> i64 {
    if !family.is_rolling() {
        return family.desired();
    }
    let room = family.desired() + family.max_surge() - family.total("spec", "replicas");
    (current + room.max(0)).min(family.desired())
}

/// Scales the old ReplicaSets to zero. Returns whether all their pods have ended.
pub(super) fn stop_old(plan: &mut Plan<'_>, family: &Family<'_>) -> bool {
    let mut have_ended = true;
    for set in &family.old {
        if replicas(set) > 0 {
            scale(plan, family, set, 0);
        }
        have_ended &= replicas(set) == 0
            && set["status"]["replicas"].int() == 0
            && set["status"]["observedGeneration"].int() >= set.metadata("generation").int()
            && plan.cache.controlled(set, "Pod").into_iter().all(pods::is_terminal);
    }
    have_ended
}

/// Takes one step: grows the new ReplicaSet, or else shrinks old ones as availability allows.
pub(super) fn advance(plan: &mut Plan<'_>, family: &Family<'_>, new: &Value) {
    let size = size_of_new(family, replicas(new));
    if size != replicas(new) {
        return scale(plan, family, new, size);
    }
    // The status of a ReplicaSet that was just scaled down still counts pods that are about to go.
    let available = |set: &Value| set["status"]["availableReplicas"].int().min(replicas(set));
    let minimum = family.desired() - family.max_unavailable();
    let mut removable =
        family.total("spec", "replicas") - minimum - (replicas(new) - available(new));
    let mut sizes: Vec<i64> = family.old.iter().map(|set| replicas(set)).collect();
    // Unavailable pods go first, since they would otherwise block the rollout.
    for (set, size) in family.old.iter().zip(&mut sizes) {
        let step = (*size - available(set)).min(removable).max(0);
        *size -= step;
        removable -= step;
    }
    let mut spare = (family.all().map(available).sum::<i64>() - minimum).min(removable);
    for (set, size) in family.old.iter().zip(sizes) {
        let step = size.min(spare).max(0);
        spare -= step;
        if size - step != replicas(set) {
            scale(plan, family, set, size - step);
        }
    }
}

/// Whether `spec.replicas` changed since the ReplicaSets were last scaled.
pub(super) fn is_resized(family: &Family<'_>) -> bool {
    let differs =
        |set: &Value| number(set, DESIRED_REPLICAS).is_some_and(|own| own != family.desired());
    family.all().any(|set| replicas(set) > 0 && differs(set))
}

/// Follows `spec.replicas` without advancing a rollout: the ReplicaSets keep their proportions.
pub(super) fn resize(plan: &mut Plan<'_>, family: &Family<'_>) {
    let desired = family.desired();
    let mut active: Vec<&Value> = family.all().filter(|set| replicas(set) > 0).collect();
    if active.len() <= 1 {
        if let Some(set) = active.pop().or(family.all().last()) {
            scale(plan, family, set, desired);
        }
        return;
    }
    let saturated = family.new.filter(|new| {
        replicas(new) == desired && new["status"]["availableReplicas"].int() == desired
    });
    if let Some(new) = saturated {
        for set in active {
            scale(plan, family, set, if set.uid() == new.uid() { desired } else { 0 });
        }
        return;
    }
    let total = family.total("spec", "replicas");
    let allowed = if desired > 0 { desired + family.max_surge() } else { 0 };
    let mut left = allowed - total;
    // Among equals, the newer one grows and the older one shrinks.
    if left > 0 {
        active.reverse();
    }
    active.sort_by_key(|set| Reverse(replicas(set)));
    let mut sizes = Vec::new();
    for set in &active {
        let before = number(set, MAX_REPLICAS).filter(|own| *own > 0).unwrap_or(total);
        let share =
            (replicas(set) as f64 * allowed as f64 / before as f64).round() as i64 - replicas(set);
        let step = match left {
            0 => 0,
            1.. => share.min(left),
            _ => share.max(left),
        };
        left -= step;
        sizes.push(replicas(set) + step);
    }
    sizes[0] = (sizes[0] + left).max(0);
    for (set, size) in active.into_iter().zip(sizes) {
        scale(plan, family, set, size);
    }
}

fn scale(plan: &mut Plan<'_>, family: &Family<'_>, set: &Value, size: i64) {
    let current = replicas(set);
    let update = plan.update(set, |set| {
        set["spec"]["replicas"] = size.into();
        family.annotate_size(set);
    });
    if size != current {
        let direction = if size > current { "up" } else { "down" };
        let message =
            format!("Scaled {direction} replica set {} from {current} to {size}", set.name());
        update.report("ScalingReplicaSet", message);
    }
}
