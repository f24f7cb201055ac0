//! Turns the results of probes into causes and advice.

use std::collections::BTreeMap;
use std::sync::Arc;

use isopod_kube_network::overlay::{DEVICE, VXLAN_PORT};
use isopod_kube_network::{Node, NodeView, wireguard};
use serde::Serialize;

use crate::probe::{Path, PodPath, Port};

/// A fault on the path between two nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Problem {
    /// The fault.
    pub message: String,
    /// Its remedy.
    pub advice: String,
}

/// Returns the faults on a path from the node `from`. One that both ends see has the same text at
/// both, so that it can be listed once.
pub fn diagnose(from: &str, path: &Path) -> Vec<Problem> {
    let to = &*path.node;
    let mut problems = Vec::from_iter(path.ports.iter().filter_map(|&(port, state)| match state {
        Port::Open => None,
        Port::Refused => Some(Problem {
            message: format!("{to} refuses connections from {from} to TCP port {port}"),
            advice: format!(
                "check that isopod runs on {to}, and that no firewall rejects the port"
            ),
        }),
        Port::Blocked => Some(Problem {
            message: format!("TCP port {port} is blocked from {from} to {to}"),
            advice: format!(
                "check that {to} is up, and allow the port in its firewall: ufw allow {port}/tcp"
            ),
        }),
    }));
    let is_reachable = path.ports.first().is_some_and(|(_, state)| *state == Port::Open);
    let pair = format!("{} and {}", from.min(to), from.max(to));
    let pod_problems = path.pod_networks.iter().filter_map(|pods| match &pods.error {
        Some(error) => Some(Problem {
            message: format!("{from} cannot test the pod network to {to}: {error}"),
            advice: format!("read the events of the node: kubectl describe node {from}"),
        }),
        None => pod_problem(&pair, pods, is_reachable, &path.pod_networks),
    });
    problems.extend(pod_problems);
    problems
}

/// Returns the faults that the Node objects show, if any of them uses WireGuard.
pub fn diagnose_wireguard(nodes: &[Arc<NodeView>]) -> Vec<Problem> {
    let mut by_key: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for node in nodes {
        by_key.entry(wireguard::public_key(node)).or_default().push(Node::of(node).name);
    }
    let plain = by_key.remove(&None).unwrap_or_default();
    if by_key.is_empty() {
        return Vec::new();
    }

    let without_key = plain.iter().map(|name| Problem {
        message: format!("{name} has no WireGuard key, so it is cut off from the nodes with one"),
        advice: format!(
            "give every server the same --flannel-backend, then upgrade and restart isopod on {name}. If you did, see `kubectl describe node {name}`"
        ),
    });
    let same_key = by_key.values().filter(|names| names.len() > 1).map(|names| Problem {
        message: format!("{} have the same WireGuard key", names.join(" and ")),
        advice: "delete the Node that is left over: kubectl delete node NAME".into(),
    });
    let same_address = wireguard::shared_addresses(nodes).into_iter().map(|(address, names)| {
        let names = Vec::from_iter(names).join(" and ");
        Problem {
            message: format!("{names} have the same address, {address}"),
            advice: "give each node a --node-ip of its own, or delete a Node that is left over"
                .into(),
        }
    });
    without_key.chain(same_key).chain(same_address).collect()
}

fn pod_problem(pair: &str, pods: &PodPath, is_reachable: bool, all: &[PodPath]) -> Option<Problem> {
    let answers_ping = pods.path_mtu > 0;
    let is_tunnel = pods.overhead > 0;
    let is_dead = |path: &PodPath| path.path_mtu == 0 && !path.passes_tcp;
    let is_wireguard = pods.overhead == crate::wireguard::OVERHEAD;
    let version = if pods.v6 { 6 } else { 4 };
    let (message, advice) = if is_dead(pods) && !all.iter().all(is_dead) {
        (
            format!("IPv{version} pod traffic is dropped between {pair}"),
            format!("check the IPv{version} rules of both firewalls, and `kubectl describe node`"),
        )
    } else if is_dead(pods) && is_wireguard {
        let port = wireguard::PORT;
        (
            format!("UDP port {port} (WireGuard) is blocked between {pair}"),
            format!(
                "one of the two must accept it: ufw allow {port}/udp. If it is open, see `kubectl describe node`"
            ),
        )
    } else if is_dead(pods) && is_tunnel {
        (
            format!("UDP port {VXLAN_PORT} (VXLAN) is blocked between {pair}"),
            format!(
                "allow it on both nodes and in the network: ufw allow {VXLAN_PORT}/udp. If it is open, see `kubectl describe node`"
            ),
        )
    } else if is_dead(pods) {
        (
            format!("packets with pod addresses are dropped between {pair}"),
            "host-gw needs one link that passes any address; otherwise use --flannel-backend vxlan"
                .into(),
        )
    } else if answers_ping && pods.path_mtu < pods.pod_mtu {
        let carried = pods.path_mtu + pods.overhead;
        let expected = pods.pod_mtu + pods.overhead;
        (
            format!("wrong MTU: the path between {pair} carries {carried} bytes, not {expected}"),
            format!("set the MTU of both nodes' interfaces to {carried}, then restart their pods"),
        )
    } else if is_wireguard && !pods.passes_tcp {
        (
            format!("WireGuard passes ICMP but not TCP between {pair}"),
            format!("on both nodes, run: ufw allow in on {}", wireguard::DEVICE),
        )
    } else if is_tunnel && is_reachable && !pods.passes_tcp {
        (
            format!("VXLAN passes ICMP but not TCP between {pair}"),
            format!(
                "allow the pod range in both firewalls. If it is, try `ethtool -K {DEVICE} tx-checksum-ip-generic off`"
            ),
        )
    } else {
        return None;
    };
    Some(Problem { message, advice })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nodes_that_do_not_fit_wireguard_are_named() {
        for (a, b, expected) in [
            (("", 1), ("", 1), ""),
            (("11", 1), ("22", 2), ""),
            (
                ("11", 1),
                ("", 2),
                "b has no WireGuard key, so it is cut off from the nodes with one",
            ),
            (("11", 1), ("11", 2), "a and b have the same WireGuard key"),
            (("11", 1), ("22", 1), "a and b have the same address, 192.0.2.1"),
        ] {
            let nodes = [("a", a), ("b", b)].map(|(name, (key, number))| {
                Arc::new(NodeView::decode(&json!({
                    "metadata": {"name": name, "annotations": {wireguard::KEY_ANNOTATION: key.repeat(32)}},
                    "status": {"addresses": [{"type": "InternalIP", "address": format!("192.0.2.{number}")}]},
                })))
            });
            let messages = diagnose_wireguard(&nodes).into_iter().map(|problem| problem.message);
            assert_eq!(Vec::from_iter(messages).join("; "), expected);
        }
    }

    #[test]
    fn each_fault_is_named() {
        for (port, overhead, path_mtu, passes_tcp, expected) in [
            (Port::Open, 50, 1450, true, ""),
            // A firewall that only drops ICMP does no harm.
            (Port::Open, 50, 0, true, ""),
            (Port::Blocked, 50, 1450, false, "TCP port 10250 is blocked from b to a"),
            (Port::Refused, 50, 1450, true, "a refuses connections from b to TCP port 10250"),
            (Port::Open, 50, 0, false, "UDP port 8472 (VXLAN) is blocked between a and b"),
            (Port::Open, 80, 1420, true, ""),
            (Port::Open, 80, 0, false, "UDP port 51820 (WireGuard) is blocked between a and b"),
            (Port::Open, 80, 1420, false, "WireGuard passes ICMP but not TCP between a and b"),
            (Port::Open, 0, 0, false, "packets with pod addresses are dropped between a and b"),
            (
                Port::Open,
                50,
                1350,
                true,
                "wrong MTU: the path between a and b carries 1400 bytes, not 1500",
            ),
            (Port::Open, 50, 1450, false, "VXLAN passes ICMP but not TCP between a and b"),
        ] {
            let pod_mtu = 1500 - overhead;
            let pods = PodPath { overhead, pod_mtu, path_mtu, passes_tcp, ..PodPath::default() };
            let path =
                Path { node: "a".into(), ports: vec![(10250, port)], pod_networks: vec![pods] };
            let messages = diagnose("b", &path).into_iter().map(|problem| problem.message);
            assert_eq!(Vec::from_iter(messages).join("; "), expected);
        }
    }
}
