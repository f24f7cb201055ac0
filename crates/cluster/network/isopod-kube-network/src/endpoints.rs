//! The endpoints of a Service's port, from its EndpointSlices.

use std::net::SocketAddr;

use isopod_kube_schema::{Key, Object};
use serde_json::Value;

use crate::{Shared, port_number};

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

/// Returns the key of the Service that a slice belongs to.
pub fn service_of(slice: &Value) -> Option<Key> {
    Some(Key::new(slice.namespace(), slice.label(SERVICE_NAME_LABEL)?))
}

/// Returns the endpoints of the port with this name, in both address families.
pub fn endpoints<'a>(slices: &'a [Shared], port_name: &str) -> Vec<Endpoint<'a>> {
    let mut found = Vec::new();
    for slice in slices {
        let port = slice["ports"].items().iter().find(|port| port["name"].text() == port_name);
        let Some(port) = port.and_then(|port| port_number(&port["port"])) else { continue };
        for endpoint in slice["endpoints"].items() {
            let conditions = &endpoint["conditions"];
            let is_ready = conditions["ready"] != false;
            let is_draining = conditions["terminating"] == true && conditions["serving"] != false;
            // The addresses of one endpoint are interchangeable, so the first stands for all.
            if let Ok(address) = endpoint["addresses"][0].text().parse()
                && (is_ready || is_draining)
            {
                let (address, node) = (SocketAddr::new(address, port), endpoint["nodeName"].text());
                found.push(Endpoint { address, node, is_ready });
            }
        }
    }
    found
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
