//! The kinds that select other objects by their labels, and the adoption of what they select.

use isopod_kube_types::apps::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use isopod_kube_types::batch::Job;
use isopod_kube_types::core::{ReplicationController, Service};
use isopod_kube_types::meta::{LabelSelector, ObjectMeta};
use isopod_kube_types::policy::PodDisruptionBudget;
use isopod_kube_types::{Json, Map, Meta};

use crate::object::{Object, Typed};
use crate::plan::{Live, Plan};

/// A kind with a `spec.selector`.
pub(crate) trait Selecting: Typed {
    fn has_selector(&self) -> bool;

    /// Without a selector, it selects nothing.
    fn selects(&self, object: &ObjectMeta) -> bool;
}

macro_rules! select_by {
    ($matches:path: $($kind:ty),*) => {
        $(impl Selecting for $kind {
            fn has_selector(&self) -> bool {
                !self.spec.selector.is_omitted()
            }

            fn selects(&self, object: &ObjectMeta) -> bool {
                $matches(&self.spec.selector, &object.labels)
            }
        })*
    };
}

select_by!(expressions: DaemonSet, Deployment, Job, PodDisruptionBudget, ReplicaSet, StatefulSet);
select_by!(plain_labels: ReplicationController, Service);

fn expressions(selector: &Option<Box<LabelSelector>>, labels: &Map) -> bool {
    selector.as_ref().is_some_and(|selector| selector.matches(labels))
}

fn plain_labels(selector: &Map, labels: &Map) -> bool {
    !selector.is_empty() && labels.includes(selector)
}

/// Returns the objects of a kind that `owner` controls. If some must first be adopted or released,
/// it plans that and returns `None`. It also returns `None` while one does not fit its type.
pub(crate) fn claim<'a, K: Typed>(
    plan: &mut Plan<'a>,
    owner: &impl Selecting,
) -> Option<Vec<&'a K>> {
    claim_if(plan, owner, |_| true)
}

/// Like [`claim`], for an owner that asks more of its objects than their labels.
///
/// As in kube-controller-manager, an owner releases what its selector no longer matches, and adopts
/// what it matches unless that has another controller.
pub(crate) fn claim_if<'a, K: Typed>(
    plan: &mut Plan<'a>,
    owner: &impl Selecting,
    is_member: impl Fn(&K) -> bool,
) -> Option<Vec<&'a K>> {
    if !owner.has_selector() {
        return None;
    }
    // It would count as missing, and so would each replacement, without end.
    if let Some(object) = plan.cache.undecodable_dependent::<K>(owner) {
        let message = format!("Waiting until {} {} is repaired or deleted", K::KIND, object.name());
        plan.warn("UndecodableDependent", message);
        return None;
    }

    let matches = |object: &&K| owner.selects(object.meta()) && is_member(object);
    let (owned, strays): (Vec<&K>, Vec<&K>) =
        plan.cache.controlled::<K>(owner).into_iter().partition(matches);
    if owner.is_terminating() {
        return Some(owned);
    }

    let mut orphans = plan.cache.orphans::<K>(owner.namespace());
    orphans.retain(|object| matches(object) && !object.is_terminating());
    if orphans.is_empty() && strays.is_empty() {
        return Some(owned);
    }
    if !orphans.is_empty() {
        // A deletion that the cache has not seen may have orphaned them on purpose.
        match plan.read_metadata(&owner.cache_key()) {
            Live::Found(live) if live.uid() == owner.uid() && !live.is_terminating() => {}
            _ => return None,
        }
    }

    let disown = |new: &mut ObjectMeta| new.owner_references.retain(|own| own.uid != owner.uid());
    for stray in strays {
        plan.update_metadata(stray, disown);
    }
    for orphan in orphans {
        plan.update_metadata(orphan, |new| {
            disown(new);
            new.owner_references.push(owner.as_controller());
        });
    }
    None
}
