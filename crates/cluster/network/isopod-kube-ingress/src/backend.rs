//! From a rule's backend to the endpoints of a Service's port.

use std::net::SocketAddr;
use std::sync::Arc;

use isopod_kube_network::{TCP, endpoints_of, protocol_number, usable};
use isopod_kube_types::core::{IpFamily, Service, ServicePort, ServiceType};
use isopod_kube_types::{Key, Meta};
use isopod_proxy::Protocol;

use crate::spec::{PortReference, ServiceBackend};
use crate::{Cluster, Reach};

const SERVERS_SCHEME: &str = "traefik.ingress.kubernetes.io/service.serversscheme";

/// A backend whose Service and port exist.
pub(crate) struct Resolved {
    pub(crate) service: Arc<Service>,
    pub(crate) protocol: Protocol,
    pub(crate) endpoints: Vec<SocketAddr>,
    /// Whether a pod is starting or terminating.
    pub(crate) is_restarting: bool,
}

/// The reason why a backend has no endpoints. It is the message of an Event.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BackendError {
    #[error("Only Services can be backends")]
    NoService,
    #[error("Service {0} does not exist")]
    Missing(String),
    #[error("Service {0} has the type ExternalName, which is not supported")]
    ExternalName(String),
    #[error("Service {service} has no TCP port {port}")]
    NoPort { service: String, port: String },
}

impl Resolved {
    /// Keeps the endpoints that the controller may use, and returns a message for each that a
    /// NetworkPolicy blocks.
    pub(crate) fn keep_reachable(&mut self, namespace: &str, cluster: &dyn Cluster) -> Vec<String> {
        let name = self.service.name();
        let mut messages = Vec::new();
        self.endpoints.retain(|&endpoint| match cluster.reach(namespace, endpoint) {
            Reach::Open => true,
            Reach::Undecided => false,
            Reach::Blocked(policy) => {
                messages.push(format!(
                    "NetworkPolicy {policy} keeps the controller from port {} of Service {name}. To \
                     policies it is a pod of kube-system with the label app.kubernetes.io/name=traefik",
                    endpoint.port(),
                ));
                false
            }
        });
        messages
    }
}

/// Finds a backend's endpoints.
pub(crate) fn resolve(
    namespace: &str,
    backend: Option<ServiceBackend<'_>>,
    cluster: &dyn Cluster,
) -> Result<Resolved, BackendError> {
    let ServiceBackend { name, port: asked } = backend.ok_or(BackendError::NoService)?;
    let found = cluster.service(&Key::new(namespace, name));
    let (service, slices) = found.ok_or_else(|| BackendError::Missing(name.into()))?;
    if service.spec.r#type == Some(ServiceType::ExternalName) {
        return Err(BackendError::ExternalName(name.into()));
    }

    let is_asked = |port: &ServicePort| match asked {
        PortReference::Name(name) => port.name == name,
        PortReference::Number(number) => port.port == number,
    };
    let is_tcp = |port: &ServicePort| protocol_number(port.protocol.as_ref()) == Some(TCP);
    let Some(port) = service.spec.ports.iter().find(|port| is_asked(port) && is_tcp(port)) else {
        return Err(BackendError::NoPort { service: name.into(), port: asked.to_string() });
    };

    let protocol = match service.annotation(SERVERS_SCHEME).or(port.app_protocol.as_deref()) {
        Some("h2c" | "kubernetes.io/h2c") => Protocol::H2c,
        Some("https" | "kubernetes.io/wss") => Protocol::Https,
        None if port.port == 443 || port.name.starts_with("https") => Protocol::Https,
        _ => Protocol::Http,
    };

    // A dual-stack pod is in the slices of both families, and must count once.
    let mut all = endpoints_of(&slices, port);
    if let Some(family) = service.spec.ip_families.first() {
        all.retain(|endpoint| endpoint.address.is_ipv6() == (*family == IpFamily::Ipv6));
    }
    let endpoints = usable(all.iter());
    let mut entries = slices.iter().flat_map(|slice| &slice.endpoints);
    let is_restarting = entries.any(|entry| entry.conditions.ready == Some(false));
    Ok(Resolved { service, protocol, endpoints, is_restarting })
}
