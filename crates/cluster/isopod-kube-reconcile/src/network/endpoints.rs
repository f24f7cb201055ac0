//! The Endpoints object of each Service with a selector.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{
    address, backends, families, has_selector, hostname, inherited_labels, is_headless, ports,
    target,
};
use crate::controller::{Change, Controller};
use crate::object::{Object, push};
use crate::plan::Plan;
use crate::{Cache, Key, pods};

pub(crate) const ENDPOINTS: Controller = Controller::new(NAME, "Service", reconcile)
    .only(|_, service| has_selector(service))
    .triggered_by(triggers);

/// Deletes Endpoints with their Service. They have no owner reference, as upstream.
pub(crate) const CLEANUP: Controller =
    Controller::new(NAME, "Endpoints", clean_up).triggered_by(|_, change| {
        let is_service = change.kind() == "Service";
        Vec::from_iter(
            is_service.then(|| Key::new("Endpoints", change.namespace(), &change.key.name)),
        )
    });

const NAME: &str = "endpoint-controller";
const MANAGED_BY: &str = "endpoints.kubernetes.io/managed-by";
const OVER_CAPACITY: &str = "endpoints.kubernetes.io/over-capacity";
const ADDRESSES_MAX: usize = 1000;

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    match change.kind() {
        "Pod" => super::slices::services_of_pod(cache, change),
        "Endpoints" => vec![Key::new("Service", change.namespace(), &change.key.name)],
        _ => Vec::new(),
    }
}

fn reconcile<'a>(plan: &mut Plan<'a>, service: &'a Value) {
    let publishes_all = service["spec"]["publishNotReadyAddresses"] == true;
    let family = families(service)[0];
    let mut backends = backends(plan.cache, service);
    backends
        .retain(|pod| (publishes_all || !pod.is_terminating()) && address(pod, family).is_some());
    backends.sort_by_key(|pod| (!pods::is_ready(pod), address(pod, family)));
    let is_truncated = backends.len() > ADDRESSES_MAX;
    let mut subsets: BTreeMap<String, Value> = BTreeMap::new();
    for pod in backends.into_iter().take(ADDRESSES_MAX) {
        let ports = ports(service, pod);
        if ports.is_empty() && !(is_headless(service) && service["spec"]["ports"].is_null()) {
            continue;
        }
        let ports = Value::from(ports);
        let subset = subsets.entry(ports.to_string()).or_insert_with(|| json!({"ports": ports}));
        let list =
            if publishes_all || pods::is_ready(pod) { "addresses" } else { "notReadyAddresses" };
        let entry = json!({"ip": address(pod, family), "hostname": hostname(service, pod),
            "nodeName": pod["spec"]["nodeName"], "targetRef": target(pod)});
        push(&mut subset[list], entry);
    }
    let fill = |endpoints: &mut Value| {
        endpoints["subsets"] = subsets.into_values().collect();
        let metadata = &mut endpoints["metadata"];
        metadata["labels"] = inherited_labels(service);
        metadata["labels"][MANAGED_BY] = NAME.into();
        crate::object::remove(&mut metadata["annotations"], OVER_CAPACITY);
        if is_truncated {
            metadata["annotations"][OVER_CAPACITY] = "truncated".into();
        }
    };
    let id = format!("{}/{}", service.namespace(), service.name());
    if let Some(existing) = plan.cache.get("Endpoints", service.namespace(), service.name()) {
        plan.update(existing, fill)
            .or_warn("FailedToUpdateEndpoint", format!("Failed to update endpoint {id}: {{}}"));
    } else {
        let mut endpoints = json!({"apiVersion": "v1", "kind": "Endpoints",
            "metadata": {"name": service.name(), "namespace": service.namespace()}});
        fill(&mut endpoints);
        plan.create(endpoints).or_warn(
            "FailedToCreateEndpoint",
            format!("Failed to create endpoint for service {id}: {{}}"),
        );
    }
}

fn clean_up<'a>(plan: &mut Plan<'a>, endpoints: &'a Value) {
    let service = Key::new("Service", endpoints.namespace(), endpoints.name());
    if plan.cache.find(&service).is_some() {
        plan.memo = endpoints.uid().into();
        return;
    }
    // Endpoints that a user wrote may be waiting for their Service to be created.
    let had_service = plan.memo == endpoints.uid() || endpoints.label(MANAGED_BY) == Some(NAME);
    if had_service && !endpoints.is_terminating() && plan.read(&service).is_some_and(Value::is_null)
    {
        plan.delete(endpoints);
    }
}
