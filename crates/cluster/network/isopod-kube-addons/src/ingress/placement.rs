//! Which Ingresses the built-in controller serves, and on which nodes.

use isopod_kube_auth::{INGRESS_LABEL, serves_ingresses};
use isopod_kube_client::{Key, Object, Resource};
use isopod_kube_network::Shared;
use serde_json::{Value, json};

use crate::context::Context;

const CLASS: &str = "traefik";
const CONTROLLER: &str = "traefik.io/ingress-controller";
const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";

pub(crate) fn class() -> Value {
    json!({"spec": {"controller": CONTROLLER}, "metadata": {"name": CLASS,
        "annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}}})
}

/// Returns the Ingresses of our classes, and those without a class.
pub(crate) fn served(context: &Context) -> Vec<Shared> {
    let classes = context.informers.get(&Resource::INGRESS_CLASSES);
    let is_ours = |ingress: &Value| match ingress["spec"]["ingressClassName"].as_str() {
        Some(name) => {
            classes.get(&Key::new("", name)).is_some_and(|c| c["spec"]["controller"] == CONTROLLER)
        }
        None => ingress.annotation(CLASS_ANNOTATION).is_none_or(|class| class == CLASS),
    };
    let mut ingresses = context.informers.get(&Resource::INGRESSES).list();
    ingresses.retain(|ingress| is_ours(ingress));
    ingresses
}

pub(crate) fn serves_here(context: &Context) -> bool {
    let nodes = context.informers.get(&Resource::NODES).list();
    serves_ingresses(&context.node_object(), nodes.iter().map(|node| &**node))
}

pub(crate) fn serving_nodes(context: &Context) -> Vec<Shared> {
    let nodes = context.informers.get(&Resource::NODES).list();
    let labelled = Vec::from_iter(nodes.iter().filter(|node| node.label(INGRESS_LABEL).is_some()));
    let is_serving = |node: &&Shared| serves_ingresses(node, labelled.iter().map(|node| &***node));
    nodes.iter().filter(is_serving).cloned().collect()
}

/// Calls `changed` when an Ingress, a class or a node's label changes, and waits for their lists.
pub(crate) async fn on_placement_change(
    context: &Context,
    changed: impl Fn() + Clone + Send + 'static,
) {
    for resource in [Resource::INGRESSES, Resource::INGRESS_CLASSES] {
        let changed = changed.clone();
        context.informers.get(&resource).on_change(move |_| changed());
    }
    context.informers.get(&Resource::NODES).on_change(move |change| {
        let [old, new] = [&change.old, &change.new].map(|node| node.as_ref()?.label(INGRESS_LABEL));
        if old != new {
            changed();
        }
    });
    for resource in [Resource::INGRESSES, Resource::INGRESS_CLASSES, Resource::NODES] {
        context.informers.get(&resource).synced().await;
    }
}
