//! The peers of the WireGuard backend, and its nftables table.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use isopod_kube_types::Meta;
use isopod_kube_types::core::NodeAddressType;
use isopod_netfilter::Direction::{Destination, Source};
use isopod_netfilter::{Hook, Rule, Subnet, octets};

use crate::overlay::{Member, POD_BRIDGE, peers_among};
use crate::{Node, NodeView, Plan, TCP};

/// The name of the device.
pub const DEVICE: &str = "isopod-wg";
/// The UDP port, which flannel uses too.
pub const PORT: u16 = 51820;
/// The annotation of a Node that holds its public key, in hexadecimal.
pub const KEY_ANNOTATION: &str = "isopod.io/wireguard-public-key";

/// The only port that is redirected. A node reports its own address and port, so with any port it
/// could attract the connections to another machine's services.
const KUBELET_PORT: u16 = 10250;
/// The label of servers, which a node cannot give itself.
const SERVER_LABEL: &str = "node-role.kubernetes.io/control-plane";
const FILTER_PRIORITY: i32 = -20;
/// After the rules of Services, at -110 and 90.
const DNAT_PRIORITY: i32 = -105;
const SNAT_PRIORITY: i32 = 95;

/// A Curve25519 public key.
pub type PublicKey = [u8; 32];

/// A node at the other end of the tunnel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its name, addresses and pod ranges.
    pub member: Member,
    /// The key that it has published.
    pub public_key: PublicKey,
    /// The address to try until the peer is heard from another, as it is from behind NAT.
    pub endpoint: SocketAddr,
    /// The address whose kubelet port is reached through the tunnel, since it may be behind NAT.
    pub kubelet: Option<IpAddr>,
}

/// The other nodes, as one node sees them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mesh {
    /// The members that have a key, oldest first. Of two with one key, only the older counts.
    pub peers: Vec<Peer>,
    /// The peer that forwards the packets for those without a session.
    pub relay: Option<PublicKey>,
    cluster_cidrs: Vec<Subnet>,
}

/// Returns the key that a node has published, if it uses WireGuard.
pub fn public_key(node: &NodeView) -> Option<PublicKey> {
    let text = node.meta().annotations.get(KEY_ANNOTATION)?;
    let (high, low) = text.split_at_checked(32).filter(|(_, low)| low.len() == 32)?;
    let bytes = |half| u128::from_str_radix(half, 16).ok().map(u128::to_be_bytes);
    [bytes(high)?, bytes(low)?].concat().try_into().ok()
}

/// Returns whether a node runs on a server.
pub fn is_server(node: &NodeView) -> bool {
    node.label(SERVER_LABEL).is_some()
}

impl Mesh {
    /// Finds the peers of `own`. Only with `uses_external_ips` may nodes be behind NAT.
    pub fn new(
        own: &Member,
        nodes: &[Arc<NodeView>],
        cluster_cidrs: &[Subnet],
        uses_external_ips: bool,
    ) -> Self {
        let views = BTreeMap::from_iter(nodes.iter().map(|node| (node.name(), &**node)));
        let mut keys = BTreeSet::from_iter(views.get(&*own.name).and_then(|node| public_key(node)));
        let v6 = own.addresses[0].is_ipv6();
        let shared = shared_addresses(nodes);

        let mut peers = Vec::new();
        for member in peers_among(own, nodes, cluster_cidrs) {
            let Some(node) = views.get(&*member.name) else { continue };
            let Some(public_key) = public_key(node).filter(|key| keys.insert(*key)) else {
                continue;
            };

            let mut external = node.addresses(NodeAddressType::ExternalIp);
            external.sort_by_key(|address| address.is_ipv6() != v6);
            let external = external.first().copied().filter(|_| uses_external_ips);
            let address = external.or(member.address(v6)).unwrap_or(member.addresses[0]);
            let endpoint = SocketAddr::new(address, PORT);
            // A node could otherwise claim another's address, and receive its `exec` sessions.
            let kubelet = member.address(false).filter(|address| !shared.contains_key(address));
            let kubelet = kubelet.filter(|_| uses_external_ips);
            peers.push(Peer { member, public_key, endpoint, kubelet });
        }

        let server = relay(nodes).filter(|_| uses_external_ips).map(Meta::name);
        let relay = peers.iter().find(|peer| Some(&*peer.member.name) == server);
        let relay = relay.map(|peer| peer.public_key);
        Self { peers, relay, cluster_cidrs: cluster_cidrs.to_vec() }
    }

    /// Returns the ranges that are sent to a peer, and that its packets may come from.
    ///
    /// WireGuard chooses the longest prefix, so the relay gets whatever no other peer has. A peer
    /// without ranges still has handshakes. Both ends see those, and so choose the same path.
    pub fn allowed_ips<'a>(&'a self, peer: &'a Peer, has_session: bool) -> &'a [Subnet] {
        match self.relay {
            Some(relay) if relay == peer.public_key => &self.cluster_cidrs,
            Some(_) if !has_session => &[],
            _ => &peer.member.pod_cidrs,
        }
    }

    /// Plans the table, which takes the place of VXLAN's.
    pub fn plan(&self, own: &Member) -> Plan {
        let mut plan = Plan::default();
        let layout = &mut plan.layout;
        let not_from_tunnel = || Rule::new().other_interface(Source, DEVICE);

        // NetworkPolicy trusts the address of a pod, which a machine on the link could forge.
        layout.hook("forward", "filter", Hook::Forward, FILTER_PRIORITY);
        for &pods in &self.cluster_cidrs {
            let from_outside = not_from_tunnel().other_interface(Source, POD_BRIDGE);
            let to_pod = from_outside.interface(Destination, POD_BRIDGE).family(pods.is_v6());
            layout.add_rule("forward", to_pod.in_subnet(Source, pods).counter().drop());
        }

        // A peer accepts only sources in our pod ranges, unless we relay.
        layout.hook("postrouting", "nat", Hook::Postrouting, SNAT_PRIORITY);
        for &pods in &own.pod_cidrs {
            let tunnelled = not_from_tunnel().interface(Destination, DEVICE).family(pods.is_v6());
            layout.add_rule("postrouting", tunnelled.outside_subnet(Source, pods).masquerade());
        }

        if self.peers.iter().any(|peer| peer.kubelet.is_some()) {
            layout.hook("output", "nat", Hook::Output, DNAT_PRIORITY);
            layout.hook("prerouting", "nat", Hook::Prerouting, DNAT_PRIORITY);
        }
        for peer in &self.peers {
            let mut ends = peer.member.pod_cidrs.iter().map(Subnet::address);
            let (Some(address), Some(IpAddr::V4(end))) = (peer.kubelet, ends.find(IpAddr::is_ipv4))
            else {
                continue;
            };
            let redirect = |rule: Rule| {
                let to_node = rule.family(false).network(Destination, &octets(address), 32);
                let to_kubelet = to_node.protocol(TCP).port(KUBELET_PORT);
                to_kubelet.fixed_destination(&end.octets(), KUBELET_PORT)
            };
            layout.add_rule("output", redirect(Rule::new()));
            // Other machines must not use this one as a way into the tunnel.
            layout.add_rule("prerouting", redirect(Rule::new().interface(Source, POD_BRIDGE)));
        }
        plan
    }
}

/// Returns the internal addresses that several nodes report, with the names of those nodes.
pub fn shared_addresses(nodes: &[Arc<NodeView>]) -> BTreeMap<IpAddr, BTreeSet<&str>> {
    let mut owners: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for node in nodes {
        for address in node.addresses(NodeAddressType::InternalIp) {
            owners.entry(address.to_canonical()).or_default().insert(node.name());
        }
    }
    owners.retain(|_, names| names.len() > 1);
    owners
}

/// Chooses the relay, which is the same on all nodes. It sees the packets and may send in the name
/// of any pod, so it is a server, which controls the nodes anyway.
fn relay(nodes: &[Arc<NodeView>]) -> Option<&NodeView> {
    let servers = nodes.iter().map(Arc::as_ref).filter(|node| is_server(node));
    let usable = servers.filter(|node| public_key(node).is_some() && Member::of(node).is_some());
    usable.min_by_key(|&node| {
        let is_private = node.addresses(NodeAddressType::ExternalIp).is_empty();
        (Node::of(node).is_lost, is_private, node.created(), node.name())
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the mesh of the first node. Each node is written as words: its key's byte, and any of
    /// `server`, `lost`, `external` and an address. Node N has 192.0.2.N and 10.42.N.0/24.
    fn mesh(nodes: &[&str], uses_external_ips: bool) -> Mesh {
        let node = |(number, text): (u8, &&str)| {
            let words = Vec::from_iter(text.split(' '));
            let has = |word| words.contains(&word);
            let given = words.iter().find(|word| word.contains('.')).map(ToString::to_string);
            let labels = if has("server") { json!({SERVER_LABEL: "true"}) } else { json!({}) };
            let external = has("external").then(|| format!("198.51.100.{number}"));
            Arc::new(NodeView::decode(&json!({
                "metadata": {"name": format!("n{number}"), "labels": labels,
                    "annotations": {KEY_ANNOTATION: words[0].repeat(32)}},
                "spec": {"podCIDRs": [format!("10.42.{number}.0/24")]},
                "status": {
                    "addresses": [
                        {"type": "InternalIP", "address": given.unwrap_or(format!("192.0.2.{number}"))},
                        {"type": "ExternalIP", "address": external.unwrap_or_default()},
                    ],
                    "conditions": [{"type": "Ready", "status": if has("lost") { "Unknown" } else { "True" }}],
                },
            })))
        };
        let nodes = Vec::from_iter((1..).zip(nodes).map(node));
        let own = Member::of(&nodes[0]).unwrap();
        Mesh::new(&own, &nodes, &["10.42.0.0/16".parse().unwrap()], uses_external_ips)
    }

    #[test]
    fn peers_need_a_key_of_their_own() {
        let endpoints = |uses_external_ips| {
            let mesh = mesh(&["11", "22 external", "33", "22", "11", "", "zz"], uses_external_ips);
            Vec::from_iter(mesh.peers.iter().map(|peer| peer.endpoint.to_string()))
        };
        assert_eq!(endpoints(false), ["192.0.2.2:51820", "192.0.2.3:51820"]);
        assert_eq!(endpoints(true), ["198.51.100.2:51820", "192.0.2.3:51820"]);
    }

    #[test]
    fn no_node_gets_the_connections_to_an_address_that_another_has_too() {
        // n2 claims the address of n3, and n5 both the address and the key of n6.
        let nodes = ["11", "22 192.0.2.3", "33", "44", "66 192.0.2.6", "66"];
        let redirected = |uses_external_ips| {
            let peers = mesh(&nodes, uses_external_ips).peers.into_iter();
            Vec::from_iter(peers.filter(|it| it.kubelet.is_some()).map(|it| it.member.name))
        };
        assert_eq!(redirected(true), ["n4"]);
        assert_eq!(redirected(false), [""; 0]);
    }

    #[test]
    fn the_relay_is_the_best_server() {
        for (nodes, expected) in [
            (["11", "22 external", "33"], None),
            (["11", "22 server", "33 server"], Some(0x22)),
            (["11", "22 server", "33 server external"], Some(0x33)),
            (["11", "22 server external lost", "33 server"], Some(0x33)),
            (["11", "22 server lost", "33"], Some(0x22)),
            (["11", " server", "33 server"], Some(0x33)),
            (["11 server", "22 server", "33"], None),
        ] {
            assert_eq!(mesh(&nodes, true).relay, expected.map(|byte| [byte; 32]), "{nodes:?}");
            assert_eq!(mesh(&nodes, false).relay, None);
        }
    }

    #[test]
    fn the_relay_stands_in_for_a_peer_without_a_session() {
        let allowed = |uses_external_ips, has_session| {
            let mesh = mesh(&["11", "22 server", "33"], uses_external_ips);
            let ranges = mesh.peers.iter().flat_map(|peer| mesh.allowed_ips(peer, has_session));
            Vec::from_iter(ranges.map(ToString::to_string))
        };
        assert_eq!(allowed(true, false), ["10.42.0.0/16"]);
        assert_eq!(allowed(true, true), ["10.42.0.0/16", "10.42.3.0/24"]);
        assert_eq!(allowed(false, false), ["10.42.2.0/24", "10.42.3.0/24"]);
    }
}
