//! From a Service and its EndpointSlices to the addresses that it claims and their endpoints.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use isopod_kube_types::Meta;
use isopod_kube_types::core::{
    Service, ServicePort, ServiceSpec, ServiceType, SessionAffinity, TrafficPolicy,
};
use isopod_kube_types::discovery::EndpointSlice;
use isopod_netfilter::Subnet;

use super::topology;
use crate::endpoints::{addressed_endpoints, hinted_endpoints, is_ready};
use crate::{Node, cluster_ips, parse_valid, protocol_number, usable, valid_port};

/// Services with this label belong to another proxy.
const PROXY_NAME_LABEL: &str = "service.kubernetes.io/service-proxy-name";
/// kube-proxy does not watch Services with this label.
const HEADLESS_LABEL: &str = "service.kubernetes.io/headless";
const SOURCE_RANGES_ANNOTATION: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
/// The cluster IP of a Service with this annotation forwards every protocol and port.
const ALL_PORTS_ANNOTATION: &str = "isopod.io/all-ports";
const DEFAULT_AFFINITY_SECONDS: u64 = 10_800;
/// The rank of an address or a node port that the API server allocated.
const ALLOCATED: i64 = i64::MIN;

/// An address and port at which clients reach a Service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Frontend {
    /// The address. The unspecified one stands for all of the node's addresses in its family.
    pub address: IpAddr,
    /// The protocol's number.
    pub protocol: u8,
    /// The port. Zero stands for every protocol and port.
    pub port: u16,
}

impl Frontend {
    /// Returns the frontend for every protocol and port of this address.
    #[must_use]
    pub fn with_all_ports(self) -> Self {
        Self { protocol: 0, port: 0, ..self }
    }

    /// Returns the frontend with this port on all of the node's addresses.
    #[must_use]
    pub fn on_node(self) -> Self {
        Self { address: unspecified(self.address.is_ipv6()), ..self }
    }
}

/// The handling of a frontend's connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Route {
    /// Whether the Service has no endpoint on any node, so that connections are refused.
    pub is_rejected: bool,
    /// The endpoints. If there is none here but one on another node, packets are dropped.
    pub endpoints: Vec<SocketAddr>,
    /// The endpoints for clients outside this node, if `externalTrafficPolicy` is `Local`.
    pub external_endpoints: Option<Vec<SocketAddr>>,
    /// The addresses of the endpoints on this node.
    pub local_addresses: Vec<IpAddr>,
    /// The timeout of session affinity in seconds.
    pub affinity_seconds: Option<u64>,
    /// The only clients that may connect.
    pub source_ranges: Option<Vec<Subnet>>,
    /// Whether the cluster's pods and nodes may connect from outside those ranges.
    pub admits_cluster: bool,
}

/// A Service's claim on a frontend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The frontend.
    pub frontend: Frontend,
    /// The lowest rank wins: addresses that the API server allocated, then the oldest Service.
    pub rank: i64,
    /// The handling of connections.
    pub route: Arc<Route>,
}

/// The inputs from which the routes of a Service's ports follow.
struct Routing<'a> {
    slices: &'a [Arc<EndpointSlice>],
    node: &'a Node,
    zone: Option<&'a str>,
    affinity_seconds: Option<u64>,
    is_internal_local: bool,
    is_external_local: bool,
}

/// Returns the claims of a Service on a node in a zone. A headless or ExternalName Service has none.
pub fn claims_of(
    service: &Service,
    slices: &[Arc<EndpointSlice>],
    node: &Node,
    zone: Option<&str>,
) -> Vec<Claim> {
    let ServiceSpec {
        ports,
        r#type,
        external_ips,
        session_affinity,
        session_affinity_config,
        internal_traffic_policy,
        external_traffic_policy,
        // `cluster_ips`, `load_balancer_source_ranges` and `health_check_port` read them.
        cluster_ip: _,
        cluster_ips: _,
        load_balancer_source_ranges: _,
        health_check_node_port: _,
        // The EndpointSlice controller turns them into endpoints and hints.
        selector: _,
        publish_not_ready_addresses: _,
        traffic_distribution: _,
        // The API server turns them into cluster IPs and node ports.
        ip_families: _,
        ip_family_policy: _,
        allocate_load_balancer_node_ports: _,
        // They are for the load balancer and for DNS.
        load_balancer_class: _,
        load_balancer_ip: _,
        external_name: _,
        // `ignored_fields` reports them.
        other: _,
    } = &service.spec;
    if *r#type == Some(ServiceType::ExternalName) || is_foreign(service) {
        return Vec::new();
    }

    let client_ip = session_affinity_config.as_ref().and_then(|config| config.client_ip.as_ref());
    let timeout = client_ip.and_then(|config| u64::try_from(config.timeout_seconds?).ok());
    let routing = Routing {
        slices,
        node,
        zone,
        affinity_seconds: (*session_affinity == Some(SessionAffinity::ClientIp))
            .then_some(timeout.unwrap_or(DEFAULT_AFFINITY_SECONDS)),
        is_internal_local: *internal_traffic_policy == Some(TrafficPolicy::Local),
        is_external_local: *external_traffic_policy == Some(TrafficPolicy::Local),
    };

    let external_ips: Vec<IpAddr> = parse_valid(external_ips);
    let mut claims = Vec::new();
    for cluster_ip in cluster_ips(&service.spec) {
        if let (Some("true"), Some(port)) =
            (service.annotation(ALL_PORTS_ANNOTATION), ports.first())
        {
            let [route, _] = routing.routes(port, cluster_ip.is_ipv6());
            claims.push(Claim {
                frontend: Frontend { address: cluster_ip, protocol: 0, port: 0 },
                rank: ALLOCATED,
                route: Arc::new(Route { affinity_seconds: None, ..route }),
            });
        }
        for port in ports {
            claims.extend(routing.claims(service, port, cluster_ip, &external_ips));
        }
    }
    claims
}

impl Routing<'_> {
    /// Returns the claims of one port, in the address family of one cluster IP.
    fn claims(
        &self,
        service: &Service,
        port: &ServicePort,
        cluster_ip: IpAddr,
        external_ips: &[IpAddr],
    ) -> Vec<Claim> {
        let ServicePort {
            protocol,
            port: number,
            node_port,
            // The slices have the target under this name.
            name: _,
            target_port: _,
            // It is for proxies above the transport layer, such as the Ingress controller.
            app_protocol: _,
            other: _,
        } = port;
        let Some(protocol) = protocol_number(protocol.as_ref()) else { return Vec::new() };
        let Some(number) = valid_port(*number) else { return Vec::new() };

        let v6 = cluster_ip.is_ipv6();
        let [internal, external] = self.routes(port, v6).map(Arc::new);
        let mut claims = Vec::new();
        let mut claim = |address, port, rank, route: &Arc<Route>| {
            let frontend = Frontend { address, protocol, port };
            claims.push(Claim { frontend, rank, route: Arc::clone(route) });
        };

        // A range that cannot be read admits nobody.
        let source_ranges = load_balancer_source_ranges(service).map(|it| parse_valid(&it));
        let restricted = |admits_cluster| {
            let Some(ranges) = source_ranges.clone() else { return Arc::clone(&external) };
            Arc::new(Route {
                source_ranges: Some(ranges),
                admits_cluster,
                ..Route::clone(&external)
            })
        };

        claim(cluster_ip, number, ALLOCATED, &internal);
        if let Some(node_port) = valid_port(*node_port) {
            // kube-proxy leaves the node port open, which makes it a way around the ranges.
            claim(unspecified(v6), node_port, ALLOCATED, &restricted(true));
        }

        let age = service.created().seconds();
        let is_usable = |address: &IpAddr| address.is_ipv6() == v6 && !address.is_unspecified();
        for address in external_ips.iter().copied().filter(is_usable) {
            claim(address, number, age, &external);
        }
        for address in balancer_addresses(service).filter(is_usable) {
            let route = restricted(false);
            claim(address, number, age, &route);
            // The built-in load balancer opens the port on every address, localhost too.
            if self.node.addresses.contains(&address) {
                claim(unspecified(v6), number, age, &route);
            }
        }
        claims
    }

    /// Returns the routes of a port's cluster IP and of its other frontends.
    fn routes(&self, port: &ServicePort, v6: bool) -> [Route; 2] {
        let mut all = hinted_endpoints(self.slices, port);
        all.retain(|(endpoint, _)| endpoint.address.is_ipv6() == v6);
        let endpoints = all.iter().map(|(endpoint, _)| endpoint);
        let on_node = endpoints.filter(|endpoint| endpoint.node == self.node.name);
        let local_addresses = BTreeSet::from_iter(on_node.clone().map(|it| it.address.ip()));

        let mut internal = Route {
            is_rejected: all.is_empty(),
            endpoints: usable(topology::preferred(&all, &self.node.name, self.zone).iter()),
            local_addresses: local_addresses.into_iter().collect(),
            affinity_seconds: self.affinity_seconds,
            ..Route::default()
        };
        let mut external = internal.clone();

        // The policy `Local` overrides the hints.
        if self.is_internal_local {
            internal.endpoints = usable(on_node.clone());
        }
        if self.is_external_local {
            external.external_endpoints = Some(usable(on_node));
        }
        [internal, external]
    }
}

/// Returns whether a Service is left to another proxy than ours, or to none.
pub(super) fn is_foreign(service: &Service) -> bool {
    service.label(PROXY_NAME_LABEL).or(service.label(HEADLESS_LABEL)).is_some()
}

/// Returns the load balancer's addresses that packets arrive for.
fn balancer_addresses(service: &Service) -> impl Iterator<Item = IpAddr> {
    let is_balanced = service.spec.r#type == Some(ServiceType::LoadBalancer);
    let entries = service.status.load_balancer.ingress.iter();
    let direct =
        entries.filter(move |entry| is_balanced && entry.ip_mode.as_deref() != Some("Proxy"));
    direct.filter_map(|entry| entry.ip.parse().ok())
}

/// Returns the only clients of the load balancer, from the field or else from the older annotation.
pub(super) fn load_balancer_source_ranges(service: &Service) -> Option<Vec<&str>> {
    let listed = &service.spec.load_balancer_source_ranges;
    if !listed.is_empty() {
        return Some(listed.iter().map(String::as_str).collect());
    }
    let text =
        service.annotation(SOURCE_RANGES_ANNOTATION).filter(|text| !text.trim().is_empty())?;
    Some(text.split(',').collect())
}

/// Returns the port on which this proxy tells a load balancer about a Service's endpoints.
pub fn health_check_port(service: &Service) -> Option<u16> {
    valid_port(service.spec.health_check_node_port).filter(|_| !is_foreign(service))
}

/// Counts the ready endpoints on a node, for a Service's [`health_check_port`].
pub fn count_healthy(slices: &[Arc<EndpointSlice>], node: &str) -> usize {
    let all = slices.iter().flat_map(|slice| addressed_endpoints(slice));
    let ready = all.filter(|(_, it)| it.node_name.as_deref() == Some(node) && is_ready(it));
    BTreeSet::from_iter(ready.map(|(address, _)| address)).len()
}

pub(super) fn unspecified(v6: bool) -> IpAddr {
    if v6 { IpAddr::from([0; 16]) } else { IpAddr::from([0; 4]) }
}
