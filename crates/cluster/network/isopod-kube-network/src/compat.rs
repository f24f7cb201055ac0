//! The released functions that take objects as JSON. The add-ons use none of them.

#![allow(deprecated, reason = "the adapters refer to each other")]

use std::net::IpAddr;
use std::sync::Arc;

use isopod_kube_types::core::{Protocol, Service};
use isopod_kube_types::discovery::EndpointSlice;
use isopod_kube_types::{Key, Meta};
use isopod_netfilter::Subnet;
use serde_json::Value;

use crate::dns::{Catalog, ClusterZone, Record};
use crate::overlay::{Member, peers_among};
use crate::policy::{NamespaceView, PodView, Policy, Snapshot};
use crate::services::{Claim, claims_of, count_healthy};
use crate::{
    Endpoint, Node, NodeView, Plan, TCP, cluster_ips, decode, endpoints_of, owning_service,
    parse_valid, protocol_number, valid_port,
};

/// An object as JSON informers hold it.
pub type Shared = Arc<Value>;

/// Returns the number of the protocol in a port's `protocol` field, which defaults to TCP.
#[deprecated(note = "use `protocol_number`")]
pub fn protocol_of(port: &Value) -> u8 {
    protocol_number(port["protocol"].as_str().map(Protocol::from).as_ref()).unwrap_or(TCP)
}

/// Reads a port number. A missing or zero one is `None`.
#[deprecated(note = "use `valid_port`")]
pub fn port_number(value: &Value) -> Option<u16> {
    valid_port(value.as_i64()?)
}

/// Parses the strings of an array, and skips malformed ones.
#[deprecated(note = "use the types of isopod-kube-types")]
pub fn parse_all<T: std::str::FromStr>(list: &Value) -> Vec<T> {
    parse_valid(&Vec::from_iter(list.as_array().into_iter().flatten().filter_map(Value::as_str)))
}

/// Returns a Node's addresses of one type, such as `InternalIP`.
#[deprecated(note = "use `NodeView::addresses`")]
pub fn addresses_of(node: &Value, kind: &str) -> Vec<IpAddr> {
    NodeView::decode(node).addresses(kind.into())
}

impl Node {
    /// Reads a Node object, which is null until the agent has registered it.
    #[deprecated(note = "use `Node::of`")]
    pub fn read(name: &str, node: &Value) -> Self {
        Self { name: name.to_owned(), ..Self::of(&NodeView::decode(node)) }
    }
}

impl Member {
    /// Reads a Node, unless it lacks an address or a pod range.
    #[deprecated(note = "use `Member::of`")]
    pub fn read(node: &Value) -> Option<Self> {
        Self::of(&NodeView::decode(node))
    }
}

/// Returns the members that `own` routes to.
#[deprecated(note = "use `peers_among`")]
pub fn peers(own: &Member, nodes: &[Shared], cluster_cidrs: &[Subnet]) -> Vec<Member> {
    peers_among(own, &decode_all(nodes, NodeView::decode), cluster_cidrs)
}

/// Returns the key of the Service that a slice belongs to.
#[deprecated(note = "use `owning_service`")]
pub fn service_of(slice: &Value) -> Option<Key> {
    owning_service(&decode(slice))
}

/// Returns the endpoints of the port with this name, in both address families.
#[deprecated(note = "use `endpoints_of`")]
pub fn endpoints<'a>(slices: &'a [Shared], port_name: &str) -> Vec<Endpoint<'a>> {
    let mut found = Vec::new();
    for json in slices {
        let mut ports = json["ports"].as_array().into_iter().flatten();
        let port = ports.find(|port| port["name"].as_str().unwrap_or_default() == port_name);
        let Some(port) = port else { continue };

        // The result borrows the names of nodes from the JSON.
        let entries = json["endpoints"].as_array().into_iter().flatten();
        let nodes = Vec::from_iter(entries.filter_map(|entry| entry["nodeName"].as_str()));
        let slice = [Arc::new(decode(json))];
        for Endpoint { address, node, is_ready } in endpoints_of(&slice, &decode(port)) {
            let node = nodes.iter().copied().find(|own| *own == node).unwrap_or_default();
            found.push(Endpoint { address, node, is_ready });
        }
    }
    found
}

/// Returns the claims of a Service. A headless or ExternalName Service has none.
#[deprecated(note = "use `claims_of`")]
pub fn claims(service: &Value, slices: &[Shared], node: &Node) -> Vec<Claim> {
    claims_of(&decode(service), &decode_all(slices, decode), node, None)
}

/// Counts the ready endpoints on a node, for a Service's `healthCheckNodePort`.
#[deprecated(note = "use `count_healthy`")]
pub fn healthy_endpoints(slices: &[Shared], node: &str) -> usize {
    count_healthy(&decode_all(slices, decode), node)
}

/// The objects that a plan is made from.
#[deprecated(note = "use `Snapshot`")]
#[derive(Clone, Copy, Debug)]
pub struct Cluster<'a> {
    /// All NetworkPolicies.
    pub policies: &'a [Shared],
    /// All pods.
    pub pods: &'a [Shared],
    /// All namespaces.
    pub namespaces: &'a [Shared],
    /// This node.
    pub node: &'a Node,
    /// The addresses of the built-in DNS server.
    pub dns: &'a [IpAddr],
    /// The addresses from which other nodes' Ingress controllers connect.
    pub proxies: &'a [IpAddr],
}

/// Plans the table for a node that serves no Ingress.
#[deprecated(note = "use `Snapshot::plan`")]
pub fn plan(cluster: &Cluster<'_>) -> Plan {
    let snapshot = Snapshot {
        policies: decode_all(cluster.policies, Policy::decode),
        pods: decode_all(cluster.pods, PodView::decode),
        namespaces: decode_all(cluster.namespaces, NamespaceView::decode),
        node: cluster.node.clone(),
        dns: cluster.dns.to_vec(),
        proxies: cluster.proxies.to_vec(),
    };
    snapshot.plan()
}

/// Access to the cluster's Services and EndpointSlices.
#[deprecated(note = "use `Catalog`")]
pub trait Objects {
    /// Returns a Service.
    fn service(&self, key: &Key) -> Option<Shared>;
    /// Returns the slices of a Service.
    fn slices(&self, service: &Key) -> Vec<Shared>;
    /// Returns the Services and the slices that have an address.
    fn with_address(&self, address: IpAddr) -> Vec<Shared>;
    /// Returns whether a namespace has a Service.
    fn has_services(&self, namespace: &str) -> bool;
}

/// The cluster's zone.
#[deprecated(note = "use `ClusterZone`")]
#[derive(Clone, Copy)]
pub struct Zone<'a> {
    /// The cluster domain, such as `cluster.local`.
    pub domain: &'a str,
    /// The cluster's objects.
    pub objects: &'a dyn Objects,
}

impl Zone<'_> {
    /// Returns whether a lowercase name is in the zone.
    pub fn contains(&self, name: &str) -> bool {
        ClusterZone::new(self.domain, &Decoding(self.objects)).contains(name)
    }

    /// Returns the records of every type for a name in the zone, or `None` if it does not exist.
    pub fn records(&self, name: &str) -> Option<Vec<Record>> {
        ClusterZone::new(self.domain, &Decoding(self.objects)).records(name)
    }

    /// Returns the PTR records of a cluster IP or of an endpoint's address.
    pub fn pointers(&self, address: IpAddr) -> Vec<Record> {
        ClusterZone::new(self.domain, &Decoding(self.objects)).pointers(address)
    }
}

struct Decoding<'a>(&'a dyn Objects);

impl Catalog for Decoding<'_> {
    fn service(&self, key: &Key) -> Option<Arc<Service>> {
        self.0.service(key).map(|json| Arc::new(decode(&json)))
    }

    fn slices(&self, service: &Key) -> Vec<Arc<EndpointSlice>> {
        decode_all(&self.0.slices(service), decode)
    }

    fn service_at(&self, address: IpAddr) -> Option<Key> {
        let json = self.0.with_address(address).into_iter().find(|it| it["kind"] == "Service")?;
        Some(decode::<Service>(&json).key())
    }

    fn slices_at(&self, address: IpAddr) -> Vec<Arc<EndpointSlice>> {
        decode_all(&self.0.with_address(address), decode)
    }

    fn has_services(&self, namespace: &str) -> bool {
        self.0.has_services(namespace)
    }
}

/// Returns the addresses in a Service or an EndpointSlice, in canonical form.
#[deprecated(note = "use `cluster_ips` and `endpoint_addresses`")]
pub fn addresses_in(object: &Value) -> Vec<String> {
    let slice: EndpointSlice = decode(object);
    let service: Service = decode(object);
    let endpoints = slice.endpoints.iter().flat_map(|it| parse_valid::<IpAddr>(&it.addresses));
    endpoints.chain(cluster_ips(&service.spec)).map(|address| address.to_string()).collect()
}

fn decode_all<T>(objects: &[Shared], decode: fn(&Value) -> T) -> Vec<Arc<T>> {
    objects.iter().map(|json| Arc::new(decode(json))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn json_gives_the_same_endpoints_and_claims() {
        let slices =
            [Arc::new(json!({"ports": [{"name": "dns", "port": 5353, "protocol": "UDP"}],
            "endpoints": [{"addresses": ["10.42.0.2"], "nodeName": "a"}]}))];
        let address = ([10, 42, 0, 2], 5353).into();
        assert_eq!(endpoints(&slices, "dns"), [Endpoint { address, node: "a", is_ready: true }]);
        assert_eq!(healthy_endpoints(&slices, "a"), 1);

        let service = json!({"spec": {"clusterIPs": ["10.43.0.7"],
            "ports": [{"name": "dns", "port": 53, "protocol": "UDP"}]}});
        let node = Node::read("a", &Value::Null);
        assert_eq!(claims(&service, &slices, &node)[0].route.endpoints, [address]);
        assert_eq!(addresses_in(&service), ["10.43.0.7"]);
    }
}
