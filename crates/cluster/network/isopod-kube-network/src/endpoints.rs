//! The endpoints of a Service's port, from its EndpointSlices.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use isopod_kube_types::core::ServicePort;
use isopod_kube_types::discovery::{
    self, AddressType, EndpointConditions, EndpointHints, EndpointPort, EndpointSlice,
};
use isopod_kube_types::{Key, Meta};

use crate::{protocol_number, valid_port};

/// The label by which an EndpointSlice names its Service.
pub const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";

/// An endpoint that can take connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoint<'a> {
    /// Its address and target port.
    pub address: SocketAddr,
    /// The node that it runs on, or empty.
    pub node: &'a str,
    /// Whether it is ready. Otherwise it is terminating and still serves.
    pub is_ready: bool,
}

/// An endpoint with the clients that should prefer it.
pub(crate) type Hinted<'a> = (Endpoint<'a>, Option<&'a EndpointHints>);

/// Returns the key of the Service that a slice belongs to.
pub fn owning_service(slice: &EndpointSlice) -> Option<Key> {
    Some(Key::new(slice.namespace(), slice.label(SERVICE_NAME_LABEL)?))
}

/// Returns the endpoints of a Service's port, in both address families.
pub fn endpoints_of<'a>(slices: &'a [Arc<EndpointSlice>], port: &ServicePort) -> Vec<Endpoint<'a>> {
    hinted_endpoints(slices, port).into_iter().map(|(endpoint, _)| endpoint).collect()
}

/// Like [`endpoints_of`], with the hints. As in kube-proxy, both name and protocol must match.
pub(crate) fn hinted_endpoints<'a>(
    slices: &'a [Arc<EndpointSlice>],
    port: &ServicePort,
) -> Vec<Hinted<'a>> {
    let is_target = |target: &&EndpointPort| {
        target.name.as_deref().unwrap_or_default() == port.name
            && protocol_number(target.protocol.as_ref()) == protocol_number(port.protocol.as_ref())
    };

    let mut found = Vec::new();
    for slice in slices {
        let target = slice.ports.iter().find(is_target);
        let Some(number) = target.and_then(|target| valid_port(target.port?)) else { continue };

        for (address, entry) in addressed_endpoints(slice) {
            let EndpointConditions { serving, terminating, .. } = entry.conditions;
            let is_ready = is_ready(entry);
            let is_draining = terminating == Some(true) && serving != Some(false);
            if is_ready || is_draining {
                let address = SocketAddr::new(address, number);
                let node = entry.node_name.as_deref().unwrap_or_default();
                found.push((Endpoint { address, node, is_ready }, entry.hints.as_deref()));
            }
        }
    }
    found
}

/// Returns the endpoints of a slice, each with its address.
///
/// The addresses of one endpoint are interchangeable, so the first stands for all. A slice of the
/// type `FQDN` has none, as in kube-proxy: validation lets its names look like any address, even
/// a loopback or link-local one.
pub(crate) fn addressed_endpoints(
    slice: &EndpointSlice,
) -> impl Iterator<Item = (IpAddr, &discovery::Endpoint)> {
    let entries = match slice.address_type {
        Some(AddressType::Ipv4 | AddressType::Ipv6) | None => slice.endpoints.as_slice(),
        Some(AddressType::Fqdn | AddressType::Other(_)) => &[],
    };
    entries.iter().filter_map(|entry| Some((entry.addresses.first()?.parse().ok()?, entry)))
}

/// Returns whether an endpoint is ready, which it is unless it says otherwise.
pub(crate) fn is_ready(endpoint: &discovery::Endpoint) -> bool {
    endpoint.conditions.ready != Some(false)
}

/// Returns the sorted addresses of the ready endpoints or, if none is ready, of the terminating ones.
pub fn usable<'a>(endpoints: impl Iterator<Item = &'a Endpoint<'a>>) -> Vec<SocketAddr> {
    let (ready, draining): (Vec<&Endpoint<'_>>, _) =
        endpoints.partition(|endpoint| endpoint.is_ready);
    let chosen = if ready.is_empty() { draining } else { ready };
    let mut addresses: Vec<_> = chosen.iter().map(|endpoint| endpoint.address).collect();
    addresses.sort_unstable();
    addresses.dedup();
    addresses
}
