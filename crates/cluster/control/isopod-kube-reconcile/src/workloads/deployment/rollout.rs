//! The sizes of a Deployment's ReplicaSets during a rollout and after scaling.
//!
//! The rules are those of kube-controller-manager's `deployment/rolling.go` and `sync.go`. A rolling
//! update keeps two bounds: the ReplicaSets ask for at most `replicas + maxSurge` pods, and at least
//! `replicas - maxUnavailable` stay available. Each run takes one step within them.

use std::cmp::Reverse;

use isopod_kube_types::Meta;
use isopod_kube_types::apps::ReplicaSet;
use isopod_kube_types::lean::Pod;

use super::{DESIRED_REPLICAS, Family, KEEP_READY, MAX_REPLICAS, Strategy, is_empty, size};
use crate::plan::Plan;

/// Returns the size that the new ReplicaSet may grow to from `current`.
pub(super) fn size_of_new(family: &Family<'_>, current: i64) -> i64 {
    if family.strategy == Strategy::Recreate {
        return family.desired;
    }
    let room = family.most_pods() - family.total(size);
    (current + room.max(0)).min(family.desired)
}

/// Scales the old ReplicaSets to zero. Returns whether all their pods have ended.
pub(super) fn stop_old(plan: &mut Plan<'_>, family: &Family<'_>) -> bool {
    let mut have_ended = true;
    for &set in &family.old {
        if size(set) > 0 {
            scale(plan, family, set, 0);
        }
        // The status does not count terminating pods, which still run.
        have_ended &= is_empty(set) && plan.cache.controlled(set).into_iter().all(Pod::is_terminal);
    }
    have_ended
}

/// Takes one step: grows the new ReplicaSet, or else shrinks old ones as availability allows.
pub(super) fn advance(plan: &mut Plan<'_>, family: &Family<'_>, new: &ReplicaSet) {
    let allowed = size_of_new(family, size(new));
    if allowed != size(new) {
        return scale(plan, family, new, allowed);
    }

    // The status of a ReplicaSet that was just scaled down still counts pods that are about to go.
    let available = |set: &ReplicaSet| set.status.available_replicas.min(size(set));

    // New pods that are not available yet use up the allowance. Take 10 replicas, of which 8 must
    // stay available, with 8 old pods and 5 new ones that crash: 13 - 8 - 5 leaves none to remove.
    let unavailable_new = size(new) - available(new);
    let mut removable = family.total(size) - family.least_available() - unavailable_new;

    // Unavailable old pods go first. That costs no availability, and they would otherwise block the
    // rollout that is meant to replace them.
    let mut sizes = Vec::new();
    for set in &family.old {
        let step = (size(set) - available(set)).min(removable).max(0);
        removable -= step;
        sizes.push(size(set) - step);
    }

    // Then available ones go, oldest ReplicaSet first, while there are more than must stay.
    let mut spare = (family.total(available) - family.least_available()).min(removable);
    for (set, remaining) in family.old.iter().zip(sizes) {
        let step = remaining.min(spare).max(0);
        spare -= step;
        if remaining - step != size(set) {
            scale(plan, family, set, remaining - step);
        }
    }
}

/// Whether `spec.replicas` changed since the ReplicaSets were last scaled.
pub(super) fn is_resized(family: &Family<'_>) -> bool {
    let differs = |set| recorded(set, DESIRED_REPLICAS).is_some_and(|own| own != family.desired);
    family.all().any(|set| size(set) > 0 && differs(set))
}

/// Follows `spec.replicas` without advancing a rollout.
pub(super) fn resize(plan: &mut Plan<'_>, family: &Family<'_>) {
    let desired = family.desired;
    let mut active: Vec<&ReplicaSet> = family.all().filter(|set| size(set) > 0).collect();
    if active.len() <= 1 {
        if let Some(set) = active.pop().or(family.all().last()) {
            scale(plan, family, set, desired);
        }
        return;
    }

    let keeps_ready = family.deployment.annotation(KEEP_READY) == Some("true");
    match family.new {
        // The new ReplicaSet alone serves the new size, so the rollout is over.
        Some(new) if size(new) == desired && new.status.available_replicas == desired => {
            for set in active {
                scale(plan, family, set, if set.uid() == new.uid() { desired } else { 0 });
            }
        }
        _ if keeps_ready && family.total(size) > family.most_pods() => {
            shrink_unready_first(plan, family, &active);
        }
        _ => resize_proportionally(plan, family, active),
    }
}

/// Removes the surplus as swarmkit does: ready pods go last.
fn shrink_unready_first(plan: &mut Plan<'_>, family: &Family<'_>, active: &[&ReplicaSet]) {
    let mut surplus = family.total(size) - family.most_pods();
    let mut sizes = Vec::from_iter(active.iter().map(|set| size(set)));

    // A status may lag, so begin with the newest ReplicaSet, which is the likeliest to be broken.
    for (set, remaining) in active.iter().zip(&mut sizes).rev() {
        let step = (*remaining - set.status.ready_replicas).max(0).min(surplus);
        surplus -= step;
        *remaining -= step;
    }

    // Of the ready pods, those go that the rollout would replace anyway.
    for (set, remaining) in active.iter().zip(sizes) {
        let step = remaining.min(surplus);
        surplus -= step;
        scale(plan, family, set, remaining - step);
    }
}

/// Scales each ReplicaSet by the factor by which the Deployment has changed, so that scaling in the
/// middle of a rollout does not send more traffic to a version that may be broken.
fn resize_proportionally(plan: &mut Plan<'_>, family: &Family<'_>, mut active: Vec<&ReplicaSet>) {
    let total = family.total(size);
    let allowed = if family.desired > 0 { family.most_pods() } else { 0 };
    let mut left = allowed - total;

    // The largest comes first. Among equals, the newer one grows and the older one shrinks.
    if left > 0 {
        active.reverse();
    }
    active.sort_by_key(|set| Reverse(size(set)));

    let mut sizes = Vec::new();
    for set in &active {
        let before = recorded(set, MAX_REPLICAS).filter(|own| *own > 0).unwrap_or(total);
        let share = (size(set) as f64 * allowed as f64 / before as f64).round() as i64 - size(set);
        let step = match left {
            0 => 0,
            1.. => share.min(left),
            _ => share.max(left),
        };
        left -= step;
        sizes.push(size(set) + step);
    }

    // The largest takes what rounding has left over.
    sizes[0] = (sizes[0] + left).max(0);
    for (set, new_size) in active.into_iter().zip(sizes) {
        scale(plan, family, set, new_size);
    }
}

fn recorded(set: &ReplicaSet, annotation: &str) -> Option<i64> {
    set.annotation(annotation)?.parse::<i32>().ok().map(i64::from)
}

fn scale(plan: &mut Plan<'_>, family: &Family<'_>, set: &ReplicaSet, to: i64) {
    let from = size(set);
    let update = plan.update(set, |set| {
        set.spec.replicas = Some(to);
        family.annotate_size(set);
    });
    if to != from {
        let direction = if to > from { "up" } else { "down" };
        let message = format!("Scaled {direction} replica set {} from {from} to {to}", set.name());
        update.report("ScalingReplicaSet", message);
    }
}
