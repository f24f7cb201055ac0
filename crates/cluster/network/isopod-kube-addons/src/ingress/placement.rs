//! Which Ingresses the built-in controller serves, and on which nodes.

use std::sync::Arc;

use isopod_kube_auth::{
    INGRESS_LABEL, INGRESS_SETTINGS_ANNOTATION, NGINX_CLASS, NGINX_CONTROLLER,
    serves_ingresses_by_label,
};
use isopod_kube_client::{Key, TypedChange};
use isopod_kube_network::{Node, NodeView, unknown_fields};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::networking::{Ingress, IngressClass, IngressClassSpec};
use isopod_kube_types::{Kind, Meta};

use super::service;
use crate::builtin::ROLE_ANNOTATION;
use crate::context::Context;

const CLASS: &str = "traefik";
const CONTROLLER: &str = "traefik.io/ingress-controller";
const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";

pub(crate) fn class() -> IngressClass {
    let mut metadata = ObjectMeta::named("", CLASS);
    metadata.annotations.insert("ingressclass.kubernetes.io/is-default-class", "true");
    let spec = IngressClassSpec { controller: CONTROLLER.into(), ..IngressClassSpec::default() };
    IngressClass { metadata, spec, ..IngressClass::default() }
}

/// Returns the Ingresses of our classes, those without a class, and on request ingress-nginx's.
pub(crate) fn served(context: &Context) -> Vec<Arc<Ingress>> {
    let serves_nginx = service::settings(context).serves_nginx;
    let mut ingresses = context.informers.ingresses().list();
    ingresses.retain(|ingress| match controller_of(context, ingress) {
        Controller::Traefik => true,
        Controller::Nginx => serves_nginx,
        Controller::Other => false,
    });
    ingresses
}

/// The controller that an Ingress was written for.
#[derive(PartialEq, Eq)]
pub(super) enum Controller {
    Traefik,
    Nginx,
    Other,
}

pub(super) fn controller_of(context: &Context, ingress: &Ingress) -> Controller {
    let Some(name) = &ingress.spec.ingress_class_name else {
        return match ingress.annotation(CLASS_ANNOTATION) {
            None | Some(CLASS) => Controller::Traefik,
            Some(NGINX_CLASS) => Controller::Nginx,
            Some(_) => Controller::Other,
        };
    };
    let class = context.informers.ingress_classes().get(&Key::new("", name));
    match class.as_ref().map(|class| class.spec.controller.as_str()) {
        Some(CONTROLLER) => Controller::Traefik,
        Some(NGINX_CONTROLLER) => Controller::Nginx,
        _ => Controller::Other,
    }
}

pub(crate) fn serves_here(context: &Context) -> bool {
    let nodes = context.informers.nodes().list();
    serves_ingresses_by_label(label(&context.node_view()), nodes.iter().map(|node| label(node)))
}

pub(crate) fn serving_nodes(context: &Context) -> Vec<Arc<NodeView>> {
    let nodes = context.informers.nodes().list();
    // Only the nodes that have the label bear on the others.
    let labels = Vec::from_iter(nodes.iter().map(|node| label(node)).filter(Option::is_some));
    let is_serving =
        |node: &&Arc<NodeView>| serves_ingresses_by_label(label(node), labels.iter().copied());
    nodes.iter().filter(is_serving).cloned().collect()
}

/// Returns the serving nodes that run the proxy and are not lost, by name.
pub(super) fn proxy_nodes(context: &Context) -> Vec<Arc<NodeView>> {
    let mut nodes = serving_nodes(context);
    let runs_proxy = |node: &NodeView| is_machine(node) || node.name() == context.node_name();
    nodes.retain(|node| runs_proxy(node) && !Node::of(node).is_lost);
    nodes.sort_by(|a, b| a.name().cmp(b.name()));
    nodes
}

/// Calls `changed` when the result of [`proxy_nodes`] may have changed.
pub(super) fn on_proxy_node_change(context: &Context, changed: impl Fn() + Send + 'static) {
    context.informers.nodes().on_change(move |change| {
        let label = |node: &NodeView| label(node).map(str::to_owned);
        if change.differs(Node::of) || change.differs(label) || change.differs(is_machine) {
            changed();
        }
    });
}

/// Returns whether a node runs the add-ons, unlike a kubelet's or a simulated one.
fn is_machine(node: &NodeView) -> bool {
    node.annotation(ROLE_ANNOTATION).is_some()
}

/// Calls `changed` when an Ingress, a class, the settings or a node's label changes, and waits for
/// their lists.
///
/// An Ingress's status does not count. Each node writes it, and a call costs a pass over all Ingresses.
pub(crate) async fn on_placement_change(
    context: &Context,
    changed: impl Fn() + Clone + Send + 'static,
) {
    let informers = &context.informers;
    let on_ingress = changed.clone();
    informers.ingresses().on_change(move |change| {
        if !keeps_settings(change) {
            on_ingress();
        }
    });
    let on_class = changed.clone();
    informers.ingress_classes().on_change(move |_| on_class());
    let on_settings = changed.clone();
    informers.services().on_change(move |change| {
        let [old, new] = [&change.old, &change.new]
            .map(|service| service.as_ref()?.annotation(INGRESS_SETTINGS_ANNOTATION));
        if old != new && change.object().key() == service::key() {
            on_settings();
        }
    });
    informers.nodes().on_change(move |change| {
        let [old, new] = [&change.old, &change.new].map(|node| label(node.as_ref()?));
        if old != new {
            changed();
        }
    });

    informers.ingresses().synced().await;
    informers.ingress_classes().synced().await;
    informers.services().synced().await;
    informers.nodes().synced().await;
}

/// Reports the settings of our classes, of which the controller has none.
pub(super) fn report_ignored_fields(context: &Context) {
    let events = context.events.clone();
    context.informers.ingress_classes().on_change(move |change| {
        let Some(class) = &change.new else { return };
        let IngressClassSpec { controller, parameters, other } = &class.spec;
        if controller == CONTROLLER {
            let mut fields = Vec::from_iter(unknown_fields("spec", other));
            fields.extend(parameters.as_ref().map(|_| "spec.parameters".into()));
            events.ignored_fields(&class.reference(), &fields);
        }
    });
}

/// Returns whether a change leaves all that routes and certificates depend on.
pub(super) fn keeps_settings(change: &TypedChange<Ingress>) -> bool {
    let (Some(old), Some(new)) = (&change.old, &change.new) else { return false };
    old.metadata.uid == new.metadata.uid
        && old.metadata.annotations == new.metadata.annotations
        && old.spec == new.spec
}

fn label(node: &NodeView) -> Option<&str> {
    node.label(INGRESS_LABEL)
}
