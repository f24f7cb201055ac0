//! The EndpointSlices of each Service with a selector.

use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, Service, TrafficDistribution};
use isopod_kube_types::discovery::{
    Endpoint, EndpointConditions, EndpointHints, EndpointSlice, ForNode, ForZone,
};
use isopod_kube_types::lean::Pod;

use super::publish::Publication;
use super::{
    address, backends, families, hostname, inherited_labels, is_managed, ports, services_of_pod,
    target,
};
use crate::change::Change;
use crate::controller::Controller;
use crate::object::Object;
use crate::plan::Plan;
use crate::{Cache, Key};

pub(crate) const SLICES: Controller<Service> =
    Controller::new("endpoint-slice-controller", reconcile).triggered_by(triggers);

const MANAGER: &str = "endpointslice-controller.k8s.io";
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if change.is::<EndpointSlice>() {
        change.owners::<Service>()
    } else if change.affects(|node: &Node| node.label(ZONE_LABEL)) {
        let services = |pod: &Pod| {
            services_of_pod(cache, &Change { key: &pod.cache_key(), old: None, new: Some(pod) })
        };
        cache.pods_on(change.name()).into_iter().flat_map(services).collect()
    } else {
        services_of_pod(cache, change)
    }
}

fn reconcile<'a>(plan: &mut Plan<'a>, service: &'a Service) {
    let mut publication = Publication::new(MANAGER, inherited_labels(service));
    if is_managed(service) {
        let backends = backends(plan.cache, service);
        for family in families(service) {
            for pod in &backends {
                if let Some(address) = address(pod, family) {
                    let endpoint = endpoint(plan.cache, service, pod, address);
                    publication.group(family, &ports(service, pod)).add(endpoint);
                }
            }

            // An empty slice tells clients that the Service was seen and has no backends.
            if backends.iter().all(|pod| address(pod, family).is_none()) {
                publication.group(family, &[]);
            }
        }
    }
    publication.publish(plan, service);
}

fn endpoint(cache: &Cache, service: &Service, pod: &Pod, address: &str) -> Endpoint {
    let is_ready =
        service.spec.publish_not_ready_addresses || (pod.is_ready() && !pod.is_terminating());
    let zone = pod.node_name().and_then(|node| cache.object::<Node>("", node)?.label(ZONE_LABEL));

    Endpoint {
        addresses: vec![address.to_owned()],
        conditions: EndpointConditions {
            ready: Some(is_ready),
            serving: Some(pod.is_ready()),
            terminating: Some(pod.is_terminating()),
            ..EndpointConditions::default()
        },
        hints: hints(service, pod.node_name(), zone).filter(|_| is_ready).map(Box::new),
        hostname: hostname(service, pod),
        node_name: pod.node_name().map(str::to_owned),
        target_ref: Some(target(pod)),
        zone: zone.map(str::to_owned),
        ..Endpoint::default()
    }
}

/// Returns the clients that should prefer an endpoint: those in its zone, or on its node.
fn hints(service: &Service, node: Option<&str>, zone: Option<&str>) -> Option<EndpointHints> {
    let node = match service.spec.traffic_distribution.as_ref()? {
        TrafficDistribution::PreferSameNode => node,
        TrafficDistribution::PreferClose | TrafficDistribution::PreferSameZone => None,
        TrafficDistribution::Other(_) => return None,
    };
    let for_node = |name: &str| ForNode { name: name.to_owned(), ..ForNode::default() };
    let for_zone = |name: &str| ForZone { name: name.to_owned(), ..ForZone::default() };
    node.or(zone).map(|_| EndpointHints {
        for_nodes: Vec::from_iter(node.map(for_node)),
        for_zones: Vec::from_iter(zone.map(for_zone)),
        ..EndpointHints::default()
    })
}
