//! The Endpoints object of each Service with a selector.

use std::collections::BTreeMap;

use isopod_kube_types::Meta;
use isopod_kube_types::core::{EndpointAddress, EndpointSubset, Endpoints, Service};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::meta::ObjectMeta;

use super::{
    address, backends, families, hostname, inherited_labels, is_headless, is_managed, ports,
    ports_key, services_of_pod, target,
};
use crate::change::Change;
use crate::controller::Controller;
use crate::object::Typed;
use crate::plan::Plan;
use crate::{Cache, Key};

pub(crate) const ENDPOINTS: Controller<Service> =
    Controller::new(NAME, reconcile).only(|_, service| is_managed(service)).triggered_by(triggers);

/// Deletes Endpoints with their Service. They have no owner reference, as upstream.
pub(crate) const CLEANUP: Controller<Endpoints, bool> = Controller::stateful(NAME, clean_up)
    .triggered_by(|_, change| {
        let key = || Endpoints::key_of(change.namespace(), change.name());
        Vec::from_iter(change.is::<Service>().then(key))
    });

const NAME: &str = "endpoint-controller";
const MANAGED_BY: &str = "endpoints.kubernetes.io/managed-by";
const OVER_CAPACITY: &str = "endpoints.kubernetes.io/over-capacity";
const ADDRESSES_MAX: usize = 1000;

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if change.is::<Endpoints>() {
        vec![Service::key_of(change.namespace(), change.name())]
    } else {
        services_of_pod(cache, change)
    }
}

fn reconcile<'a>(plan: &mut Plan<'a>, service: &'a Service) {
    // Endpoints have one address family. If there are too many pods, the ready ones are listed.
    let family = &families(service)[0];
    let mut backends: Vec<(&Pod, &str)> = backends(plan.cache, service)
        .into_iter()
        .filter(|pod| service.spec.publish_not_ready_addresses || !pod.is_terminating())
        .filter_map(|pod| Some((pod, address(pod, family)?)))
        .collect();
    backends.sort_by_key(|&(pod, ip)| (!pod.is_ready(), ip));
    let is_truncated = backends.len() > ADDRESSES_MAX;
    backends.truncate(ADDRESSES_MAX);

    let fill = |endpoints: &mut Endpoints| {
        endpoints.subsets = subsets(service, &backends);
        let metadata = &mut endpoints.metadata;
        metadata.labels = inherited_labels(service);
        metadata.labels.insert(MANAGED_BY, NAME);
        metadata.annotations.remove(OVER_CAPACITY);
        metadata.annotations.extend(is_truncated.then_some((OVER_CAPACITY, "truncated")));
    };

    let id = service.key();
    if let Some(existing) = plan.cache.object::<Endpoints>(service.namespace(), service.name()) {
        plan.update(existing, fill)
            .or_warn("FailedToUpdateEndpoint", format!("Failed to update endpoint {id}: {{}}"));
    } else {
        let metadata = ObjectMeta::named(service.namespace(), service.name());
        let mut endpoints = Endpoints { metadata, ..Endpoints::default() };
        fill(&mut endpoints);
        let failed = format!("Failed to create endpoint for service {id}: {{}}");
        plan.create(&endpoints).or_warn("FailedToCreateEndpoint", failed);
    }
}

/// Groups the pods by their ports, which differ where a named port has several numbers.
fn subsets(service: &Service, backends: &[(&Pod, &str)]) -> Vec<EndpointSubset> {
    let mut subsets = BTreeMap::new();
    for &(pod, ip) in backends {
        let ports = ports(service, pod);
        if ports.is_empty() && !(is_headless(service) && service.spec.ports.is_empty()) {
            continue;
        }

        let address = EndpointAddress {
            ip: ip.to_owned(),
            hostname: hostname(service, pod).unwrap_or_default(),
            node_name: pod.node_name().map(str::to_owned),
            target_ref: Some(target(pod)),
            ..EndpointAddress::default()
        };
        let subset = subsets.entry(ports_key(&ports));
        let subset =
            subset.or_insert_with(|| EndpointSubset { ports, ..EndpointSubset::default() });
        if service.spec.publish_not_ready_addresses || pod.is_ready() {
            subset.addresses.push(address);
        } else {
            subset.not_ready_addresses.push(address);
        }
    }
    subsets.into_values().collect()
}

fn clean_up<'a>(plan: &mut Plan<'a>, endpoints: &'a Endpoints, had_service: &mut bool) {
    let service = Service::key_of(endpoints.namespace(), endpoints.name());
    if plan.cache.find(&service).is_some() {
        *had_service = true;
        return;
    }

    // Endpoints that a user wrote may be waiting for their Service to be created.
    let is_orphaned = *had_service || endpoints.label(MANAGED_BY) == Some(NAME);
    if is_orphaned && !endpoints.is_terminating() && plan.read_metadata(&service).is_missing() {
        plan.delete(endpoints);
    }
}
