//! Tests the path from this node to another. It needs `CAP_NET_RAW`.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use isopod_kube_network::overlay::{Member, gateway};
use serde::{Deserialize, Serialize};

use crate::Backend;
use crate::ping::{Ping, SMALL};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// The wait for each size during the search for the MTU, where half of them get no answer.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(200);

/// The results for one other node. They pass between versions, so each field has a default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Path {
    /// The other node's name.
    pub node: String,
    /// Its TCP ports, at its own address.
    pub ports: Vec<(u16, Port)>,
    /// The pod network, for each IP family. There is none with a CNI plugin.
    pub pod_networks: Vec<PodPath>,
}

/// The result of a TCP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Port {
    /// It was accepted.
    Open,
    /// It was refused.
    Refused,
    /// It got no answer, or an ICMP error.
    Blocked,
}

/// The results between two nodes' addresses in the pod network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodPath {
    /// Whether this is IPv6.
    pub v6: bool,
    /// The bytes that the tunnel adds to a packet, or 0 with direct routes.
    pub overhead: u32,
    /// The MTU of this node's pods.
    pub pod_mtu: u32,
    /// The largest packet that was answered, or 0 if none was.
    pub path_mtu: u32,
    /// Whether a TCP connection was accepted or refused.
    pub passes_tcp: bool,
    /// The reason for which no packet could be sent.
    pub error: Option<String>,
}

/// Probes a peer's TCP `ports` and its pod network.
///
/// The first port must be one that every node serves, and is also tried across the pod network.
/// The other ports are those of a server.
/// Those are first tried at its `advertised` address, and at its node address only if they are not
/// open there. The pod network of a CNI plugin is not probed.
pub fn probe(
    backend: Backend,
    own: &Member,
    peer: &Member,
    ports: &[u16],
    advertised: Option<IpAddr>,
) -> Path {
    let address = peer.address(own.addresses[0].is_ipv6()).unwrap_or(peer.addresses[0]);
    let mut path = Path { node: peer.name.clone(), ..Path::default() };

    for (index, &port) in ports.iter().enumerate() {
        let is_server_port = index > 0;
        let is_open_as_advertised = is_server_port
            && advertised.is_some_and(|advertised| connect(advertised, port) == Port::Open);
        let state = if is_open_as_advertised { Port::Open } else { connect(address, port) };
        path.ports.push((port, state));
    }

    if backend == Backend::None {
        return path;
    }
    let overhead = backend.overhead(own.addresses[0]);
    let port = ports.first().copied();
    for ours in &own.pod_cidrs {
        if let Some(theirs) = peer.pod_cidrs.iter().find(|cidr| cidr.is_v6() == ours.is_v6()) {
            let pod_path = probe_pod_network(own, gateway(ours), gateway(theirs), overhead, port);
            path.pod_networks.push(pod_path);
        }
    }
    path
}

/// Tries a port at the address at which a peer replicates volumes: within the tunnel with WireGuard.
pub fn probe_replication(peer: &Member, port: u16, uses_wireguard: bool) -> (u16, Port) {
    let address = match peer.pod_cidrs.first() {
        Some(range) if uses_wireguard => range.address(),
        _ => peer.addresses[0],
    };
    (port, connect(address, port))
}

/// Measures the MTU between the gateways of two nodes' pod ranges, and tries a TCP port.
fn probe_pod_network(
    own: &Member,
    source: IpAddr,
    target: IpAddr,
    overhead: u32,
    port: Option<u16>,
) -> PodPath {
    let mut path = PodPath { v6: target.is_ipv6(), overhead, ..PodPath::default() };

    // Direct routes add no headers, so the MTU of their pods is that of the link.
    let measured = Backend::HostGateway
        .pod_mtu(own.addresses[0])
        .map(|link_mtu| link_mtu.saturating_sub(overhead))
        .and_then(|mtu| Ok((mtu, largest_packet(&Ping::open(source, target)?, mtu))));
    match measured {
        Ok(sizes) => (path.pod_mtu, path.path_mtu) = sizes,
        Err(error) => path.error = Some(format!("cannot send from {source}: {error}")),
    }

    path.passes_tcp = port.is_some_and(|port| connect(target, port) != Port::Blocked);
    path
}

fn connect(address: IpAddr, port: u16) -> Port {
    match TcpStream::connect_timeout(&SocketAddr::new(address, port), CONNECT_TIMEOUT) {
        Ok(_) => Port::Open,
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Port::Refused,
        Err(_) => Port::Blocked,
    }
}

/// Finds the path MTU by binary search, up to `limit`. It is 0 if even a small ping gets no answer.
fn largest_packet(ping: &Ping, limit: u32) -> u32 {
    if !ping.is_answered(SMALL, PING_TIMEOUT) {
        return 0;
    }
    if ping.is_answered(limit, PING_TIMEOUT) {
        return limit;
    }
    let mut passes = SMALL;
    let mut fails = limit;
    while passes + 1 < fails {
        let size = passes.midpoint(fails);
        if ping.is_answered(size, SEARCH_TIMEOUT) {
            passes = size;
        } else {
            fails = size;
        }
    }
    passes
}
