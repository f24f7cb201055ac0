//! Empties a deleted namespace, pods first, and then removes its finalizer.

use std::collections::BTreeMap;

use isopod_kube_types::core::{Namespace, NamespaceStatus, Pod};
use isopod_kube_types::meta::{DeleteOptions, DeletionPropagation};
use isopod_kube_types::{Condition, ConditionType, Json, Kind, Meta, PartialObject, Time, message};

use crate::action::{Query, Verb};
use crate::change::keys;
use crate::controller::Controller;
use crate::object::Object;
use crate::plan::Plan;
use crate::{Collection, Key, SECOND};

pub(crate) const NAMESPACE: Controller<Namespace> =
    Controller::new("namespace-controller", reconcile)
        .only(|_, own| {
            own.is_terminating() && own.spec.finalizers.iter().any(|name| name == FINALIZER)
        })
        .triggered_by(|cache, change| {
            keys(
                cache
                    .object::<Namespace>("", change.namespace())
                    .filter(|own| own.is_terminating()),
            )
        });

const FINALIZER: &str = "kubernetes";

message! {
    struct List {
        items: Vec<PartialObject> = always("items"),
    }
}

/// The objects that are left in a namespace.
#[derive(Default)]
struct Content<'a> {
    resources: BTreeMap<&'a Collection, Remainder>,
    /// The number of objects that have each finalizer.
    finalizers: BTreeMap<String, usize>,
    errors: Vec<String>,
}

#[derive(Default)]
struct Remainder {
    count: usize,
    has_undeleted: bool,
}

impl<'a> Content<'a> {
    fn add(&mut self, collection: &'a Collection, object: &dyn Meta) {
        let remainder = self.resources.entry(collection).or_default();
        remainder.count += 1;
        remainder.has_undeleted |= !object.is_terminating();
        for finalizer in &object.meta().finalizers {
            *self.finalizers.entry(finalizer.clone()).or_default() += 1;
        }
    }
}

fn reconcile<'a>(plan: &mut Plan<'a>, namespace: &'a Namespace) {
    let mut content = content(plan, namespace.name());
    if content.resources.is_empty() && content.errors.is_empty() {
        let mut finalized = namespace.clone();
        finalized.spec.finalizers.retain(|own| own != FINALIZER);
        plan.write(Verb::Update, namespace.cache_key(), "finalize", finalized.to_json());
        return;
    }

    // Pods go first, so that none outlives the NetworkPolicy that guards it.
    let has_pods = content.resources.keys().any(|collection| collection.kind_name() == Pod::KIND);
    let propagation_policy = Some(DeletionPropagation::Background);
    let options = DeleteOptions { propagation_policy, ..DeleteOptions::default() };
    for (collection, remainder) in &content.resources {
        let kind = collection.kind_name();
        if remainder.has_undeleted && (!has_pods || kind == Pod::KIND) {
            plan.write(Verb::Delete, Key::new(&kind, namespace.name(), ""), "", options.to_json());
        }
    }

    if plan.writes.is_empty() || plan.last_failure.is_some() {
        content.errors.extend(plan.last_failure.map(|(_, failure)| failure.message.clone()));
        plan.set_status(namespace, &status(namespace, &content, plan.time()));
    }
}

fn content<'a>(plan: &mut Plan<'a>, namespace: &str) -> Content<'a> {
    let cache = plan.cache;
    let collections = || cache.collections().filter(|own| own.namespaced);
    let mut content = Content::default();
    for collection in collections() {
        for entry in cache.entries_in(&collection.kind_name(), namespace) {
            content.add(collection, &*entry.object);
        }
    }
    if !content.resources.is_empty() {
        return content;
    }

    // Only the server can confirm that nothing is left.
    for collection in collections() {
        match plan.ask::<List>(Query::Get(format!("{}?limit=500", collection.path(namespace, ""))))
        {
            Some(Ok(list)) => list.items.iter().for_each(|object| content.add(collection, object)),
            Some(Err(failure)) if failure.code != 404 => content.errors.push(failure.message),
            _ => {}
        }
    }
    plan.wake(plan.now + if content.errors.is_empty() { SECOND / 5 } else { 5 * SECOND });
    content
}

fn status(namespace: &Namespace, content: &Content<'_>, now: Time) -> NamespaceStatus {
    let remaining = |(collection, remainder): (&&Collection, &Remainder)| {
        let name = collection.qualified_plural();
        let dot = if name.contains('.') { "" } else { "." };
        format!("{name}{dot} has {} resource instances", remainder.count)
    };
    let mut resources: Vec<String> = content.resources.iter().map(remaining).collect();
    resources.sort();
    let held = |(name, count)| format!("{name} in {count} resource instances");
    let finalizers: Vec<String> = content.finalizers.iter().map(held).collect();
    let failed = format!("Failed to delete all resource types, {} remaining", content.errors.len());

    // Each of these conditions names a problem. The pairs are its reasons and messages.
    let mut status = namespace.status.clone();
    let mut set = |r#type, details: &[String], problem: (&str, &str), fine: (&str, &str)| {
        let condition = match details {
            [] => Condition::new(r#type, false, fine.0, fine.1),
            _ => Condition::new(
                r#type,
                true,
                problem.0,
                &format!("{}: {}", problem.1, details.join(", ")),
            ),
        };
        status.conditions.set(condition, now);
    };
    set(
        ConditionType::NamespaceDeletionDiscoveryFailure,
        &[],
        ("", ""),
        ("ResourcesDiscovered", "All resources successfully discovered"),
    );
    set(
        ConditionType::NamespaceDeletionGroupVersionParsingFailure,
        &[],
        ("", ""),
        ("ParsedGroupVersions", "All legacy kube types successfully parsed"),
    );
    set(
        ConditionType::NamespaceDeletionContentFailure,
        &content.errors,
        ("ContentDeletionFailed", &failed),
        ("ContentDeleted", "All content successfully deleted, may be waiting on finalization"),
    );
    set(
        ConditionType::NamespaceContentRemaining,
        &resources,
        ("SomeResourcesRemain", "Some resources are remaining"),
        ("ContentRemoved", "All content successfully removed"),
    );
    set(
        ConditionType::NamespaceFinalizersRemaining,
        &finalizers,
        ("SomeFinalizersRemain", "Some content in the namespace has finalizers remaining"),
        ("ContentHasNoFinalizers", "All content-preserving finalizers finished"),
    );
    status
}
