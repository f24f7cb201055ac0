//! The controllers that publish the backends of Services.

pub(crate) mod endpoints;
pub(crate) mod mirroring;
mod publish;
pub(crate) mod slices;

use isopod_kube_types::core::{
    EndpointPort, IpFamily, ObjectReference, Service, ServicePort, ServiceType,
};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::{IntOrString, Kind, Map, Meta};

use crate::change::Change;
use crate::selector::Selecting;
use crate::{Cache, Key};

const HEADLESS_LABEL: &str = "service.kubernetes.io/headless";

/// Whether the controllers manage a Service's backends.
fn is_managed(service: &Service) -> bool {
    service.has_selector() && service.spec.r#type != Some(ServiceType::ExternalName)
}

fn is_headless(service: &Service) -> bool {
    service.spec.cluster_ip == "None"
}

/// Returns the Services whose backends a change affects, if it is one of a pod.
fn services_of_pod(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    let has_address = change.versions_of::<Pod>().any(|pod| addresses(pod).next().is_some());
    if has_address { change.selected_by::<Service>(cache) } else { Vec::new() }
}

/// Returns the pods that a Service selects and that have not ended.
fn backends<'a>(cache: &'a Cache, service: &Service) -> Vec<&'a Pod> {
    let pods = cache.in_namespace::<Pod>(service.namespace());
    pods.filter(|pod| service.selects(&pod.metadata) && !pod.is_terminal()).collect()
}

/// Returns the Service's address families, the primary one first.
fn families(service: &Service) -> &[IpFamily] {
    const DEFAULT: &[IpFamily] = &[IpFamily::Ipv4];
    if service.spec.ip_families.is_empty() { DEFAULT } else { &service.spec.ip_families }
}

fn family_of(address: &str) -> IpFamily {
    if address.contains(':') { IpFamily::Ipv6 } else { IpFamily::Ipv4 }
}

fn addresses(pod: &Pod) -> impl Iterator<Item = &str> {
    let listed = pod.status.pod_ips.iter().map(|entry| entry.ip.as_str());
    listed.chain([pod.status.pod_ip.as_str()]).filter(|ip| !ip.is_empty())
}

fn address<'a>(pod: &'a Pod, family: &IpFamily) -> Option<&'a str> {
    addresses(pod).find(|ip| family_of(ip) == *family)
}

/// Returns the Service's ports with this pod's numbers. A name that the pod lacks is left out.
fn ports(service: &Service, pod: &Pod) -> Vec<EndpointPort> {
    let resolve = |port: &ServicePort| {
        let number = match &port.target_port {
            IntOrString::Int(number) => *number,
            IntOrString::String(name) => {
                let mut declared = pod.lasting_containers().flat_map(|container| &container.ports);
                declared
                    .find(|own| own.name == *name && own.protocol == port.protocol)?
                    .container_port
            }
        };
        Some(EndpointPort {
            name: port.name.clone(),
            port: number,
            protocol: port.protocol.clone(),
            // A stored Service may have an empty one, which a new EndpointSlice may not.
            app_protocol: port.app_protocol.clone().filter(|name| !name.is_empty()),
            ..EndpointPort::default()
        })
    };
    service.spec.ports.iter().filter_map(resolve).collect()
}

/// Returns a key that orders lists of ports and tells them apart.
fn ports_key(ports: &[EndpointPort]) -> String {
    let key = |EndpointPort { name, port, protocol, app_protocol, .. }: &EndpointPort| {
        format!("{name}/{port}/{protocol:?}/{app_protocol:?} ")
    };
    ports.iter().map(key).collect()
}

/// A pod gets a DNS name below the Service that its `subdomain` names.
fn hostname(service: &Service, pod: &Pod) -> Option<String> {
    let is_named = !pod.spec.hostname.is_empty() && pod.spec.subdomain == service.name();
    is_named.then(|| pod.spec.hostname.clone())
}

/// Kubernetes leaves `apiVersion` out here.
fn target(pod: &Pod) -> Box<ObjectReference> {
    Box::new(ObjectReference { api_version: String::new(), ..pod.reference() })
}

/// Returns the labels that a Service passes on.
fn inherited_labels(service: &Service) -> Map {
    let mut labels = service.metadata.labels.clone();
    labels.remove(HEADLESS_LABEL);
    if is_headless(service) {
        labels.insert(HEADLESS_LABEL, "");
    }
    labels
}
