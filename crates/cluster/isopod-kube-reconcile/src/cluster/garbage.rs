//! The garbage collector: deletes objects whose owners are gone, and serves the finalizers
//! `orphan` and `foregroundDeletion`.

use serde_json::{Value, json};

use crate::controller::{Change, Controller, keys};
use crate::object::{Fields, Object, kind_name, retain};
use crate::plan::Plan;
use crate::{Cache, Key};

pub(crate) const GARBAGE_COLLECTOR: Controller =
    Controller::new("garbage-collector-controller", "*", reconcile)
        .only(applies)
        .triggered_by(triggers);

const ORPHAN: &str = "orphan";
const FOREGROUND: &str = "foregroundDeletion";

#[derive(PartialEq)]
enum Owner {
    Present,
    /// It is being deleted, and waits for its dependents.
    Waiting,
    Gone,
}

fn is_waiting(object: &Value) -> bool {
    object.is_terminating() && object.has_finalizer(FOREGROUND)
}

fn applies(cache: &Cache, object: &Value) -> bool {
    if object.is_terminating() {
        return object.has_finalizer(ORPHAN) || object.has_finalizer(FOREGROUND);
    }
    object
        .owners()
        .iter()
        .any(|owner| cache.owner(object.namespace(), owner).is_none_or(is_waiting))
}

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    let owners = change.versions().flat_map(Fields::owners);
    let mut triggered = keys(
        owners
            .filter_map(|owner| cache.owner(change.namespace(), owner))
            .filter(|own| own.is_terminating()),
    );
    if change.old.uid() != change.new.uid() || is_waiting(change.new) {
        triggered
            .extend(keys(change.versions().flat_map(|version| cache.dependents(version.uid()))));
    }
    triggered
}

fn reconcile<'a>(plan: &mut Plan<'a>, object: &'a Value) {
    if !object.is_terminating() {
        return collect(plan, object);
    }
    let dependents = plan.cache.dependents(object.uid());
    if object.has_finalizer(ORPHAN) {
        for dependent in &dependents {
            plan.update(dependent, |new| {
                retain(&mut new["metadata"]["ownerReferences"], |own| own["uid"] != object.uid())
            });
        }
        // The owner's controller may have created a dependent that the cache has yet to see.
        if dependents.is_empty() && has_settled(plan, object) {
            plan.remove_finalizer(object, ORPHAN);
        }
        return;
    }
    let blocks = |own: &Value| own["uid"] == object.uid() && own["blockOwnerDeletion"] == true;
    if !dependents.iter().any(|dependent| {
        dependent.owners().iter().any(blocks) && !waits_for(plan.cache, dependent, object)
    }) {
        plan.remove_finalizer(object, FOREGROUND);
    }
}

/// Whether half a second has passed since this reconciler first saw the deletion.
fn has_settled(plan: &mut Plan<'_>, object: &Value) -> bool {
    if plan.memo["uid"] != object.uid() {
        plan.memo = json!({"uid": object.uid(), "since": plan.now});
    }
    plan.has_passed(plan.memo["since"].int() + 500)
}

/// Whether `waiter` waits for `object` through a chain of foreground deletions: a cycle of owners.
fn waits_for(cache: &Cache, waiter: &Value, object: &Value) -> bool {
    let (mut chain, mut next) = (vec![object], 0);
    while let Some(&current) = chain.get(next).filter(|_| is_waiting(waiter)) {
        for owner in current.owners().iter().filter_map(|own| cache.owner(current.namespace(), own))
        {
            if owner.uid() == waiter.uid() {
                return true;
            }
            if is_waiting(owner) && chain.iter().all(|seen| seen.uid() != owner.uid()) {
                chain.push(owner);
            }
        }
        next += 1;
    }
    false
}

fn collect(plan: &mut Plan<'_>, object: &Value) {
    let owners: Vec<_> =
        object.owners().iter().map(|own| (own, classify(plan, object, own))).collect();
    if owners.iter().any(|(_, state)| *state == Owner::Present) {
        let present = owners.iter().filter(|(_, state)| *state == Owner::Present);
        plan.update(object, |new| {
            new["metadata"]["ownerReferences"] = present.map(|(own, _)| (*own).clone()).collect()
        });
        return;
    }
    let is_awaited = owners.iter().any(|(_, state)| *state == Owner::Waiting);
    let policy = match () {
        () if is_awaited && !plan.cache.dependents(object.uid()).is_empty() => "Foreground",
        () if object.has_finalizer(ORPHAN) => "Orphan",
        () if object.has_finalizer(FOREGROUND) => "Foreground",
        () => "Background",
    };
    // The precondition protects an object that was orphaned or adopted meanwhile.
    let unchanged = json!({"resourceVersion": object.metadata("resourceVersion")});
    plan.delete_with(object, json!({"propagationPolicy": policy, "preconditions": unchanged}));
}

/// An owner counts as present until it is proven gone.
fn classify(plan: &mut Plan<'_>, object: &Value, reference: &Value) -> Owner {
    let state = |owner: &Value| if is_waiting(owner) { Owner::Waiting } else { Owner::Present };
    if let Some(owner) = plan.cache.owner(object.namespace(), reference) {
        return state(owner);
    }
    if plan.cache.saw_deletion(reference["uid"].text()) {
        return Owner::Gone;
    }
    let kind = kind_name(reference["apiVersion"].text(), reference["kind"].text());
    let Some(collection) = plan.cache.collection(&kind) else { return Owner::Present };
    if collection.namespaced && object.namespace().is_empty() {
        let message = format!(
            "ownerRef [{kind}, name: {}] is namespaced, but the dependent is cluster-scoped",
            reference["name"].text()
        );
        plan.warn("OwnerRefInvalidNamespace", message);
        return Owner::Present;
    }
    match plan.read(&Key::new(&kind, object.namespace(), reference["name"].text())) {
        Some(live) if reference["uid"] == live.uid() => {
            // The cache may never see an owner that is deleted during a gap in its watch.
            plan.wake(plan.now + 10_000);
            state(live)
        }
        Some(_) => Owner::Gone,
        None => Owner::Present,
    }
}
