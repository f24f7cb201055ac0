//! The garbage collector: deletes objects whose owners are all gone, and serves two finalizers.
//!
//! With `orphan`, a deleted owner stays until no dependent names it any more. With
//! `foregroundDeletion`, it stays until the dependents that have `blockOwnerDeletion` are gone.

use isopod_kube_types::Meta;
use isopod_kube_types::meta::{DeletionPropagation, OwnerReference};

use crate::change::{Change, keys};
use crate::controller::Controller;
use crate::object::{Object, kind_name};
use crate::plan::{Live, Plan};
use crate::{Cache, Key, Millis, SECOND};

/// The state is the time at which an orphaning owner was first seen without dependents.
pub(crate) const GARBAGE_COLLECTOR: Controller<dyn Object, Option<Millis>> =
    Controller::stateful("garbage-collector-controller", reconcile)
        .only(applies)
        .triggered_by(triggers);

const ORPHAN: &str = "orphan";
const FOREGROUND: &str = "foregroundDeletion";
/// The time that a dependent, which the owner's controller created last, gets to reach the cache.
const SETTLING: Millis = 500;

#[derive(PartialEq)]
enum Owner {
    Present,
    /// It is being deleted, and waits for its dependents.
    Waiting,
    Gone,
}

fn is_waiting(object: &dyn Meta) -> bool {
    object.is_terminating() && object.has_finalizer(FOREGROUND)
}

fn references(object: &dyn Object) -> &[OwnerReference] {
    &object.meta().owner_references
}

fn cached_owners<'a>(
    cache: &'a Cache,
    object: &'a dyn Object,
) -> impl Iterator<Item = &'a dyn Object> {
    references(object).iter().filter_map(|own| cache.owner(object.namespace(), own))
}

fn applies(cache: &Cache, object: &dyn Object) -> bool {
    if object.is_terminating() {
        return object.has_finalizer(ORPHAN) || object.has_finalizer(FOREGROUND);
    }
    let is_in_doubt = |own| cache.owner(object.namespace(), own).is_none_or(|it| is_waiting(it));
    references(object).iter().any(is_in_doubt)
}

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    let owners = change.versions().flat_map(|version| cached_owners(cache, version));
    let mut triggered = keys(owners.filter(|owner| owner.is_terminating()));

    let is_replaced = change.old.map(|old| old.uid()) != change.new.map(|new| new.uid());
    if is_replaced || change.new.is_some_and(|new| is_waiting(new)) {
        triggered
            .extend(keys(change.versions().flat_map(|version| cache.dependents(version.uid()))));
    }
    triggered
}

fn reconcile<'a>(plan: &mut Plan<'a>, object: &'a dyn Object, alone_since: &mut Option<Millis>) {
    if !object.is_terminating() {
        return collect(plan, object);
    }

    let dependents = plan.cache.dependents(object.uid());
    if object.has_finalizer(ORPHAN) {
        for &dependent in &dependents {
            plan.update_metadata(dependent, |new| {
                new.owner_references.retain(|own| own.uid != object.uid());
            });
        }
        if dependents.is_empty() && plan.has_passed(*alone_since.get_or_insert(plan.now) + SETTLING)
        {
            plan.remove_finalizer(object, ORPHAN);
        }
        return;
    }

    let is_blocking =
        |own: &OwnerReference| own.uid == object.uid() && own.block_owner_deletion == Some(true);
    let is_blocked = dependents.into_iter().any(|dependent| {
        references(dependent).iter().any(is_blocking) && !waits_for(plan.cache, dependent, object)
    });
    if !is_blocked {
        plan.remove_finalizer(object, FOREGROUND);
    }
}

/// Whether `waiter` waits for `object` through a chain of foreground deletions. If `object` waited
/// for `waiter` in turn, that cycle of owners would never be deleted.
fn waits_for(cache: &Cache, waiter: &dyn Object, object: &dyn Object) -> bool {
    if !is_waiting(waiter) {
        return false;
    }

    let mut seen = vec![object.uid()];
    let mut unvisited = vec![object];
    while let Some(current) = unvisited.pop() {
        for owner in cached_owners(cache, current) {
            if owner.uid() == waiter.uid() {
                return true;
            }
            if is_waiting(owner) && !seen.contains(&owner.uid()) {
                seen.push(owner.uid());
                unvisited.push(owner);
            }
        }
    }
    false
}

fn collect(plan: &mut Plan<'_>, object: &dyn Object) {
    let mut present = Vec::new();
    let mut is_awaited = false;
    for reference in references(object) {
        match classify(plan, object, reference) {
            Owner::Present => present.push(reference.clone()),
            Owner::Waiting => is_awaited = true,
            Owner::Gone => {}
        }
    }
    if !present.is_empty() {
        plan.update_metadata(object, |new| new.owner_references = present);
        return;
    }

    // An owner that waits for this object waits for its dependents too.
    let propagation = if is_awaited && !plan.cache.dependents(object.uid()).is_empty() {
        DeletionPropagation::Foreground
    } else if object.has_finalizer(ORPHAN) {
        DeletionPropagation::Orphan
    } else if object.has_finalizer(FOREGROUND) {
        DeletionPropagation::Foreground
    } else {
        DeletionPropagation::Background
    };
    // The precondition protects an object that was orphaned or adopted meanwhile.
    plan.delete_unchanged(object, propagation);
}

/// An owner counts as present until it is proven gone.
fn classify(plan: &mut Plan<'_>, object: &dyn Object, reference: &OwnerReference) -> Owner {
    let state = |owner: &dyn Meta| {
        if is_waiting(owner) { Owner::Waiting } else { Owner::Present }
    };
    if let Some(owner) = plan.cache.owner(object.namespace(), reference) {
        return state(owner);
    }
    if plan.cache.saw_deletion(&reference.uid) {
        return Owner::Gone;
    }

    let kind = kind_name(&reference.api_version, &reference.kind);
    let Some(collection) = plan.cache.collection(&kind) else {
        return Owner::Present;
    };
    if collection.namespaced && object.namespace().is_empty() {
        let message = format!(
            "ownerRef [{kind}, name: {}] is namespaced, but the dependent is cluster-scoped",
            reference.name
        );
        plan.warn("OwnerRefInvalidNamespace", message);
        return Owner::Present;
    }

    match plan.read_metadata(&Key::new(&kind, object.namespace(), &reference.name)) {
        Live::Found(live) if live.uid() == reference.uid => {
            // The cache may never see an owner that is deleted during a gap in its watch.
            plan.wake(plan.now + 10 * SECOND);
            state(&live)
        }
        Live::Found(_) | Live::Missing => Owner::Gone,
        Live::Unknown => Owner::Present,
    }
}
