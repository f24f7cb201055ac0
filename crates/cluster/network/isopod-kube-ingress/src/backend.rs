//! From a rule's backend to the endpoints of a Service's port.

use std::net::SocketAddr;

use isopod_kube_network::{Shared, TCP, endpoints, protocol_of, usable};
use isopod_kube_schema::{Key, Object};
use isopod_proxy::Protocol;
use serde_json::Value;

use crate::Objects;

const SERVERS_SCHEME: &str = "traefik.ingress.kubernetes.io/service.serversscheme";

/// The protocol that a backend speaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Scheme {
    /// HTTP/1.1.
    #[default]
    Http,
    /// HTTP/2 without TLS.
    H2c,
    /// HTTP/1.1 over TLS.
    Https,
}

/// The endpoints of a Service's port.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Backend {
    /// Their protocol.
    pub scheme: Scheme,
    /// Their addresses.
    pub endpoints: Vec<SocketAddr>,
}

/// A backend whose Service and port exist.
pub(crate) struct Resolved {
    pub(crate) service: Shared,
    pub(crate) protocol: Protocol,
    pub(crate) endpoints: Vec<SocketAddr>,
}

impl Backend {
    pub(crate) fn of(route: &isopod_proxy::Route) -> Self {
        let scheme = match route.protocol {
            Protocol::H2c => Scheme::H2c,
            Protocol::Https => Scheme::Https,
            _ => Scheme::Http,
        };
        Self { scheme, endpoints: route.endpoints.clone() }
    }
}

/// Finds a backend's endpoints. The error is the message of an Event.
pub(crate) fn resolve(
    namespace: &str,
    backend: &Value,
    objects: &dyn Objects,
) -> Result<Resolved, String> {
    let name = backend["service"]["name"].as_str().ok_or("Only Services can be backends")?;
    let found = objects.service(&Key::new(namespace, name));
    let (service, slices) = found.ok_or_else(|| format!("Service {name} does not exist"))?;
    if service["spec"]["type"] == "ExternalName" {
        return Err(format!("Service {name} has the type ExternalName, which is not supported"));
    }

    let asked = &backend["service"]["port"];
    let (field, value) =
        asked.get("name").map_or(("port", &asked["number"]), |name| ("name", name));
    let mut ports = service["spec"]["ports"].items().iter();
    let port = ports.find(|port| port[field] == *value && protocol_of(port) == TCP);
    let port = port.ok_or_else(|| format!("Service {name} has no TCP port {value}"))?;

    let protocol = match service.annotation(SERVERS_SCHEME).or(port["appProtocol"].as_str()) {
        Some("h2c" | "kubernetes.io/h2c") => Protocol::H2c,
        Some("https" | "kubernetes.io/wss") => Protocol::Https,
        None if port["port"] == 443 || port["name"].text().starts_with("https") => Protocol::Https,
        _ => Protocol::Http,
    };

    let mut all = endpoints(&slices, port["name"].text());
    if let Some(family) = service["spec"]["ipFamilies"][0].as_str() {
        all.retain(|endpoint| endpoint.address.is_ipv6() == (family == "IPv6"));
    }
    let endpoints = usable(all.iter());
    Ok(Resolved { service, protocol, endpoints })
}
