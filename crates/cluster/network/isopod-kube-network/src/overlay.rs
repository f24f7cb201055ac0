//! The other nodes that pod traffic is routed to, and the nftables table of the VXLAN tunnel.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use isopod_kube_types::Meta;
use isopod_kube_types::core::NodeAddressType;
use isopod_netfilter::Direction::{Destination, Source};
use isopod_netfilter::{Field, Hook, Rule, Subnet, octets};

use crate::table::suffix;
use crate::{Element, NodeView, Plan, UDP};

/// The name of the table, in the `inet` family.
pub const TABLE: &str = "isopod-kube-overlay";
/// The UDP port of VXLAN: Linux's default, which flannel uses too.
pub const VXLAN_PORT: u16 = 8472;
/// The name of the VXLAN device.
pub const DEVICE: &str = "isopod-vxlan";

pub(crate) const POD_BRIDGE: &str = "cni0";
const FILTER_PRIORITY: i32 = -20;
/// After the rules of Services, at 90.
const SNAT_PRIORITY: i32 = 95;

/// A node of the pod network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The Node's name.
    pub name: String,
    /// Its internal addresses, the primary one first. There is at least one.
    pub addresses: Vec<IpAddr>,
    /// The ranges of its pods. There is at least one.
    pub pod_cidrs: Vec<Subnet>,
}

impl Member {
    /// Returns a node as a member, unless it lacks an address or a pod range.
    pub fn of(node: &NodeView) -> Option<Self> {
        let cidrs = node.pod_cidrs();
        let mut addresses = node.addresses(NodeAddressType::InternalIp);
        addresses.retain(|address| !address.is_loopback() && !address.is_unspecified());
        (!addresses.is_empty() && !cidrs.is_empty()).then(|| Self {
            name: node.name().to_owned(),
            addresses,
            pod_cidrs: cidrs.iter().map(Subnet::network).collect(),
        })
    }

    /// Returns its address in one family.
    pub fn address(&self, v6: bool) -> Option<IpAddr> {
        self.addresses.iter().copied().find(|address| address.is_ipv6() == v6)
    }
}

/// Returns the address that a node has in its own pod range: the gateway of its pods.
pub fn gateway(pod_cidr: &Subnet) -> IpAddr {
    pod_cidr.with_bits(pod_cidr.first().saturating_add(1))
}

/// Returns the members that `own` routes to.
///
/// A node may register with any pod range. So a range counts only inside the cluster's ranges, and
/// only if it overlaps neither ours nor that of an older node.
pub fn peers_among(own: &Member, nodes: &[Arc<NodeView>], cluster_cidrs: &[Subnet]) -> Vec<Member> {
    let mut nodes = Vec::from_iter(nodes);
    nodes.sort_by_key(|node| (node.created(), node.name()));

    // The ranges that are taken are disjoint, so only the last that starts within or before a new
    // range can overlap it.
    let start = |cidr: &Subnet| (cidr.is_v6(), cidr.first());
    let mut taken = BTreeMap::from_iter(own.pod_cidrs.iter().map(|cidr| (start(cidr), *cidr)));
    let mut peers = Vec::new();
    for peer in nodes.into_iter().filter_map(|node| Member::of(node)) {
        let is_free = |cidr: &Subnet| {
            let before = taken.range(..=(cidr.is_v6(), cidr.last())).next_back();
            cluster_cidrs.iter().any(|cluster| cluster.covers(cidr))
                && before.is_none_or(|(_, other)| !other.overlaps(cidr))
        };
        // A machine that joined again under another name leaves a Node with our address.
        let is_elsewhere = !peer.addresses.iter().any(|address| own.addresses.contains(address));
        if is_elsewhere && peer.pod_cidrs.iter().all(is_free) {
            taken.extend(peer.pod_cidrs.iter().map(|cidr| (start(cidr), *cidr)));
            peers.push(peer);
        }
    }
    peers
}

/// Plans the table. VXLAN has no authentication, and the packets inside it may name any source. So
/// only nodes may send it, and not their pods, whose traffic leaves with the node's address.
pub fn plan(own: &Member, peers: &[Member]) -> Plan {
    let mut plan = Plan::default();
    let layout = &mut plan.layout;
    let vxlan = || Rule::new().protocol(UDP).port(VXLAN_PORT);
    let from_pod = || vxlan().interface(Source, POD_BRIDGE);

    layout.hook("input", "filter", Hook::Input, FILTER_PRIORITY);
    layout.hook("forward", "filter", Hook::Forward, FILTER_PRIORITY);
    layout.add_rule("input", from_pod().drop());

    // The reply to any other source would bypass the tunnel, and fail a reverse path check.
    layout.hook("postrouting", "nat", Hook::Postrouting, SNAT_PRIORITY);
    for &pods in &own.pod_cidrs {
        let tunnelled = Rule::new().interface(Destination, DEVICE).family(pods.is_v6());
        layout.add_rule("postrouting", tunnelled.outside_subnet(Source, pods).masquerade());
    }

    for v6 in [false, true] {
        let set = format!("nodes{}", suffix(v6));
        let source = [Field::Address(Source, v6)];
        let destination = [Field::Address(Destination, v6)];
        layout.add_set(&set, &source, &[]);
        layout.add_rule("input", vxlan().family(v6).outside_set(&source, &set).counter().drop());
        layout.add_rule("forward", from_pod().family(v6).in_set(&destination, &set).drop());
        let addresses = peers.iter().filter_map(|peer| peer.address(v6));
        plan.elements.extend(addresses.map(|one| Element::member(set.clone(), octets(one))));
    }
    plan
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_nodes_with_a_range_of_their_own_are_peers() {
        let nodes = [
            ("a-own", "192.0.2.1", "10.42.0.0/24"),
            ("b-peer", "192.0.2.2", "10.42.2.0/24"),
            ("c-part-of-b", "192.0.2.3", "10.42.2.128/25"),
            ("d-covers-b", "192.0.2.4", "10.42.2.0/23"),
            ("e-outside", "192.0.2.5", "192.0.2.0/24"),
            ("f-our-address", "192.0.2.1", "10.42.6.0/24"),
            ("g-loopback", "127.0.0.1", "10.42.7.0/24"),
            ("h-no-range", "192.0.2.8", ""),
            ("i-peer", "192.0.2.9", "10.42.1.0/24"),
        ];
        let nodes = nodes.map(|(name, address, cidr)| {
            Arc::new(NodeView::decode(
                &json!({"metadata": {"name": name}, "spec": {"podCIDRs": [cidr]},
                "status": {"addresses": [{"type": "InternalIP", "address": address}]}}),
            ))
        });
        let own = Member::of(&nodes[0]).unwrap();
        let peers = peers_among(&own, &nodes, &["10.42.0.0/16".parse().unwrap()]);
        assert_eq!(Vec::from_iter(peers.iter().map(|peer| &*peer.name)), ["b-peer", "i-peer"]);
    }
}
