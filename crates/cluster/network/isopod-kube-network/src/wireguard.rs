//! The peers of the WireGuard backend, and its nftables table.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use isopod_kube_types::Meta;
use isopod_kube_types::core::NodeAddressType;
use isopod_netfilter::Direction::{Destination, Source};
use isopod_netfilter::{Hook, Rule, Subnet, octets};

use crate::overlay::{Member, peers_among};
use crate::{NodeView, Plan, TCP};

/// The name of the device.
pub const DEVICE: &str = "isopod-wg";
/// The UDP port, which flannel uses too.
pub const PORT: u16 = 51820;
/// The annotation of a Node that holds its public key, in hexadecimal.
pub const KEY_ANNOTATION: &str = "isopod.io/wireguard-public-key";

/// The only port that is redirected. A node reports its own address and port, so with any port it
/// could attract the connections to another machine's services.
const KUBELET_PORT: u16 = 10250;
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
}

/// Returns the key that a node has published, if it uses WireGuard.
pub fn public_key(node: &NodeView) -> Option<PublicKey> {
    let text = node.meta().annotations.get(KEY_ANNOTATION)?;
    let (high, low) = text.split_at_checked(32).filter(|(_, low)| low.len() == 32)?;
    let bytes = |half| u128::from_str_radix(half, 16).ok().map(u128::to_be_bytes);
    [bytes(high)?, bytes(low)?].concat().try_into().ok()
}

/// Returns the members that have a key, oldest first. Of two with one key, only the older counts.
pub fn peers(
    own: &Member,
    nodes: &[Arc<NodeView>],
    cluster_cidrs: &[Subnet],
    uses_external_ips: bool,
) -> Vec<Peer> {
    let view = |name: &str| nodes.iter().find(|node| node.name() == name);
    let mut keys = BTreeSet::from_iter(view(&own.name).and_then(|node| public_key(node)));
    let v6 = own.addresses[0].is_ipv6();

    let mut peers = Vec::new();
    for member in peers_among(own, nodes, cluster_cidrs) {
        let Some(node) = view(&member.name) else { continue };
        let Some(public_key) = public_key(node).filter(|key| keys.insert(*key)) else { continue };

        let mut external = node.addresses(NodeAddressType::ExternalIp);
        external.sort_by_key(|address| address.is_ipv6() != v6);
        let external = external.first().copied().filter(|_| uses_external_ips);
        let address = external.or(member.address(v6)).unwrap_or(member.addresses[0]);
        peers.push(Peer { member, public_key, endpoint: SocketAddr::new(address, PORT) });
    }
    peers
}

/// Plans the table, which takes the place of VXLAN's. With `carries_kubelets`, connections to a
/// peer's kubelet API go to its end of the tunnel, since its own address may be behind NAT.
pub fn plan(own: &Member, peers: &[Peer], carries_kubelets: bool) -> Plan {
    let mut plan = Plan::default();
    let layout = &mut plan.layout;

    // A peer accepts only sources in our pod ranges.
    layout.hook("postrouting", "nat", Hook::Postrouting, SNAT_PRIORITY);
    for &pods in &own.pod_cidrs {
        let tunnelled = Rule::new().interface(Destination, DEVICE).family(pods.is_v6());
        layout.add_rule("postrouting", tunnelled.outside_subnet(Source, pods).masquerade());
    }
    if !carries_kubelets {
        return plan;
    }

    for (chain, hook) in [("prerouting", Hook::Prerouting), ("output", Hook::Output)] {
        layout.hook(chain, "nat", hook, DNAT_PRIORITY);
        for Peer { member, .. } in peers {
            let mut ends = member.pod_cidrs.iter().map(Subnet::address);
            let (Some(address), Some(IpAddr::V4(end))) =
                (member.address(false), ends.find(IpAddr::is_ipv4))
            else {
                continue;
            };
            let to_node = Rule::new().family(false).network(Destination, &octets(address), 32);
            let to_kubelet = to_node.protocol(TCP).port(KUBELET_PORT);
            // Other machines must not use this one as a way into the tunnel.
            let rule = match chain {
                "prerouting" => to_kubelet.interface(Source, "cni0"),
                _ => to_kubelet,
            };
            layout.add_rule(chain, rule.fixed_destination(&end.octets(), KUBELET_PORT));
        }
    }
    plan
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn peers_need_a_key_of_their_own() {
        let nodes = [
            (1, "11", ""),
            (2, "22", "198.51.100.2"),
            (3, "33", ""),
            (4, "22", ""),
            (5, "11", ""),
            (6, "", ""),
            (7, "zz", ""),
        ];
        let nodes = nodes.map(|(number, key, external)| {
            Arc::new(NodeView::decode(&json!({
                "metadata": {"name": format!("n{number}"), "annotations": {KEY_ANNOTATION: key.repeat(32)}},
                "spec": {"podCIDRs": [format!("10.42.{number}.0/24")]},
                "status": {"addresses": [
                    {"type": "InternalIP", "address": format!("192.0.2.{number}")},
                    {"type": "ExternalIP", "address": external},
                ]},
            })))
        });
        let own = Member::of(&nodes[0]).unwrap();
        let endpoints = |uses_external_ips| {
            let peers = peers(&own, &nodes, &["10.42.0.0/16".parse().unwrap()], uses_external_ips);
            Vec::from_iter(peers.iter().map(|peer| peer.endpoint.to_string()))
        };
        assert_eq!(endpoints(false), ["192.0.2.2:51820", "192.0.2.3:51820"]);
        assert_eq!(endpoints(true), ["198.51.100.2:51820", "192.0.2.3:51820"]);
    }
}
