//! Empties a deleted namespace, pods first, and then removes its finalizer.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::action::{Query, Verb};
use crate::conditions::{self, condition};
use crate::controller::Controller;
use crate::object::{Fields, Object, SECOND, retain};
use crate::plan::Plan;
use crate::{Collection, Key};

pub(crate) const NAMESPACE: Controller =
    Controller::new("namespace-controller", "Namespace", reconcile)
        .only(|_, namespace| {
            namespace.is_terminating()
                && namespace["spec"]["finalizers"].items().contains(&FINALIZER.into())
        })
        .triggered_by(|cache, change| {
            let namespace = cache.get("Namespace", "", change.namespace());
            Vec::from_iter(namespace.filter(|own| own.is_terminating()).map(Key::of))
        });

const FINALIZER: &str = "kubernetes";

type Content<'a> = Vec<(&'a Collection, Vec<&'a Value>)>;

fn reconcile<'a>(plan: &mut Plan<'a>, namespace: &'a Value) {
    let cache = plan.cache;
    let collections = || cache.collections().filter(|own| own.namespaced);
    let cached =
        |own: &'a Collection| (own, cache.list(&own.kind_name(), namespace.name()).collect());
    let mut content: Content<'a> = collections().map(cached).collect();
    let mut errors = Vec::new();
    // Only the server can confirm that nothing is left.
    if content.iter().all(|(_, objects)| objects.is_empty()) {
        for (collection, objects) in &mut content {
            match plan
                .ask(Query::Get(format!("{}?limit=500", collection.path(namespace.name(), ""))))
            {
                Some(Ok(list)) => objects.extend(list["items"].items()),
                Some(Err(failure)) if failure.code != 404 => errors.push(failure.message.clone()),
                _ => {}
            }
        }
        plan.wake(plan.now + if errors.is_empty() { SECOND / 5 } else { 5 * SECOND });
    }
    content.retain(|(_, objects)| !objects.is_empty());
    if content.is_empty() && errors.is_empty() {
        let mut finalized = namespace.clone();
        retain(&mut finalized["spec"]["finalizers"], |own| own != FINALIZER);
        plan.write(Verb::Update, Key::of(namespace), "finalize", finalized);
        return;
    }
    // Pods go first, so that none outlives the NetworkPolicy that guards it.
    let has_pods = content.iter().any(|(collection, _)| collection.kind_name() == "Pod");
    for (collection, objects) in &content {
        let kind = collection.kind_name();
        if (!has_pods || kind == "Pod") && objects.iter().any(|object| !object.is_terminating()) {
            plan.write(
                Verb::Delete,
                Key::new(&kind, namespace.name(), ""),
                "",
                json!({"propagationPolicy": "Background"}),
            );
        }
    }
    if plan.writes.is_empty() || plan.last_failure.is_some() {
        errors.extend(plan.last_failure.map(|(_, failure)| failure.message.clone()));
        let status = status(plan, namespace, &content, &errors);
        plan.set_status(namespace, status);
    }
}

fn status(plan: &Plan<'_>, namespace: &Value, content: &Content<'_>, errors: &[String]) -> Value {
    let mut finalizers: BTreeMap<&str, usize> = BTreeMap::new();
    for object in content.iter().flat_map(|(_, objects)| objects) {
        for finalizer in object.metadata("finalizers").items() {
            *finalizers.entry(finalizer.text()).or_default() += 1;
        }
    }
    let mut resources: Vec<_> = (content.iter())
        .map(|(collection, objects)| {
            let name = collection.qualified_plural();
            let dot = if name.contains('.') { "" } else { "." };
            format!("{name}{dot} has {} resource instances", objects.len())
        })
        .collect();
    resources.sort();
    let finalizers: Vec<_> = finalizers
        .iter()
        .map(|(name, count)| format!("{name} in {count} resource instances"))
        .collect();
    let either = |kind, details: &[String], problem: (&str, &str), fine: (&str, &str)| match details
    {
        [] => condition(kind, false, fine.0, fine.1),
        _ => condition(kind, true, problem.0, &format!("{}: {}", problem.1, details.join(", "))),
    };
    let failed = format!("Failed to delete all resource types, {} remaining", errors.len());
    let all = [
        condition(
            "NamespaceDeletionDiscoveryFailure",
            false,
            "ResourcesDiscovered",
            "All resources successfully discovered",
        ),
        condition(
            "NamespaceDeletionGroupVersionParsingFailure",
            false,
            "ParsedGroupVersions",
            "All legacy kube types successfully parsed",
        ),
        either(
            "NamespaceDeletionContentFailure",
            errors,
            ("ContentDeletionFailed", &failed),
            ("ContentDeleted", "All content successfully deleted, may be waiting on finalization"),
        ),
        either(
            "NamespaceContentRemaining",
            &resources,
            ("SomeResourcesRemain", "Some resources are remaining"),
            ("ContentRemoved", "All content successfully removed"),
        ),
        either(
            "NamespaceFinalizersRemaining",
            &finalizers,
            ("SomeFinalizersRemain", "Some content in the namespace has finalizers remaining"),
            ("ContentHasNoFinalizers", "All content-preserving finalizers finished"),
        ),
    ];
    let mut status = namespace["status"].clone();
    for condition in all {
        conditions::set(&mut status, condition, plan.now);
    }
    status
}
