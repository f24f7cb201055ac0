//! From a Service and its EndpointSlices to the addresses that it claims and their endpoints.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use isopod_kube_schema::Object;
use isopod_netfilter::Subnet;
use serde_json::Value;

use crate::{Node, Shared, endpoints, parse_all, port_number, protocol_of, usable};

/// Services with this label belong to another proxy.
const PROXY_NAME_LABEL: &str = "service.kubernetes.io/service-proxy-name";
const SOURCE_RANGES_ANNOTATION: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
/// The cluster IP of a Service with this annotation forwards every protocol and port.
const ALL_PORTS_ANNOTATION: &str = "isopod.io/all-ports";
const DEFAULT_AFFINITY_SECONDS: u64 = 10_800;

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

/// Returns the claims of a Service. A headless or ExternalName Service has none.
pub fn claims(service: &Value, slices: &[Shared], node: &Node) -> Vec<Claim> {
    let spec = &service["spec"];
    if spec["type"] == "ExternalName" || service.label(PROXY_NAME_LABEL).is_some() {
        return Vec::new();
    }
    let age = service["metadata"]["creationTimestamp"].seconds().unwrap_or_default();
    let mut claims = Vec::new();
    for cluster_ip in parse_all::<IpAddr>(&spec["clusterIPs"]) {
        let v6 = cluster_ip.is_ipv6();
        let is_usable = |address: &IpAddr| address.is_ipv6() == v6 && !address.is_unspecified();
        if let (Some("true"), Some(port)) =
            (service.annotation(ALL_PORTS_ANNOTATION), spec["ports"].get(0))
        {
            let [route, _] = routes(spec, port, v6, slices, node);
            claims.push(Claim {
                frontend: Frontend { address: cluster_ip, protocol: 0, port: 0 },
                rank: i64::MIN,
                route: Arc::new(Route { affinity_seconds: None, ..route }),
            });
        }
        for port in spec["ports"].items() {
            let Some(number) = port_number(&port["port"]) else { continue };
            let [internal, external] = routes(spec, port, v6, slices, node).map(Arc::new);
            let mut claim = |address, number, rank, route: &Arc<Route>| {
                let frontend = Frontend { address, protocol: protocol_of(port), port: number };
                claims.push(Claim { frontend, rank, route: Arc::clone(route) });
            };
            claim(cluster_ip, number, i64::MIN, &internal);
            if let Some(node_port) = port_number(&port["nodePort"]) {
                claim(unspecified(v6), node_port, i64::MIN, &external);
            }
            for address in parse_all(&spec["externalIPs"]).into_iter().filter(is_usable) {
                claim(address, number, age, &external);
            }
            for address in balancer_addresses(service).filter(is_usable) {
                let source_ranges = source_ranges(service);
                let route = Arc::new(Route { source_ranges, ..Route::clone(&external) });
                claim(address, number, age, &route);
                // The built-in load balancer opens the port on every address, localhost too.
                if node.addresses.contains(&address) {
                    claim(unspecified(v6), number, age, &route);
                }
            }
        }
    }
    claims
}

/// Returns the routes of a port's cluster IP and of its other frontends.
fn routes(spec: &Value, port: &Value, v6: bool, slices: &[Shared], node: &Node) -> [Route; 2] {
    let mut all = endpoints(slices, port["name"].text());
    all.retain(|endpoint| endpoint.address.is_ipv6() == v6);
    let on_node = || all.iter().filter(|endpoint| endpoint.node == node.name);
    let local_addresses: BTreeSet<_> = on_node().map(|endpoint| endpoint.address.ip()).collect();
    let timeout = spec["sessionAffinityConfig"]["clientIP"]["timeoutSeconds"].as_u64();
    let mut internal = Route {
        is_rejected: all.is_empty(),
        endpoints: usable(all.iter()),
        local_addresses: local_addresses.into_iter().collect(),
        affinity_seconds: (spec["sessionAffinity"] == "ClientIP")
            .then_some(timeout.unwrap_or(DEFAULT_AFFINITY_SECONDS)),
        ..Route::default()
    };
    let mut external = internal.clone();
    if spec["internalTrafficPolicy"] == "Local" {
        internal.endpoints = usable(on_node());
    }
    if spec["externalTrafficPolicy"] == "Local" {
        external.external_endpoints = Some(usable(on_node()));
    }
    [internal, external]
}

/// Returns the load balancer's addresses that packets arrive for.
fn balancer_addresses(service: &Value) -> impl Iterator<Item = IpAddr> {
    let is_balanced = service["spec"]["type"] == "LoadBalancer";
    let entries = service["status"]["loadBalancer"]["ingress"].items().iter();
    let direct = entries.filter(move |entry| is_balanced && entry["ipMode"] != "Proxy");
    direct.filter_map(|entry| entry["ip"].text().parse().ok())
}

fn source_ranges(service: &Value) -> Option<Vec<Subnet>> {
    let listed = &service["spec"]["loadBalancerSourceRanges"];
    if !listed.items().is_empty() {
        return Some(parse_all(listed));
    }
    let text =
        service.annotation(SOURCE_RANGES_ANNOTATION).filter(|text| !text.trim().is_empty())?;
    Some(text.split(',').filter_map(|range| range.trim().parse().ok()).collect())
}

/// Counts the ready endpoints on a node, for a Service's `healthCheckNodePort`.
pub fn healthy_endpoints(slices: &[Shared], node: &str) -> usize {
    let all = slices.iter().flat_map(|slice| slice["endpoints"].items());
    let ready = all.filter(|one| one["nodeName"] == node && one["conditions"]["ready"] != false);
    ready.map(|endpoint| endpoint["addresses"][0].text()).collect::<BTreeSet<_>>().len()
}

pub(super) fn unspecified(v6: bool) -> IpAddr {
    if v6 { IpAddr::from([0; 16]) } else { IpAddr::from([0; 4]) }
}
