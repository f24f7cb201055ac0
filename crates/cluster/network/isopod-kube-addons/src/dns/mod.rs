//! Cluster DNS (`coredns`): each node answers its own pods. This module binds the sockets.

mod caches;
mod custom;
mod networks;
mod replies;
mod resolver;
mod scoped;
mod wire;
mod worker;

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;

use isopod_confine::Launch;
use isopod_handover::{ServerSocket, Transport};
use isopod_kube_client::Key;
use isopod_kube_types::core::{IpFamilyPolicy, Protocol, Service, ServiceSpec};
use isopod_kube_types::discovery::{Endpoint, EndpointSlice};
use isopod_kube_types::meta::ObjectMeta;
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};

pub(crate) use self::worker::run_worker;
use crate::builtin::{self, service_port, slice_port};
use crate::context::{Context, settle, started_queue};
use crate::error::Result;
use crate::host::Route;

const PORT: u16 = 53;
const UDP_PORT_NAME: &str = "dns";
const TCP_PORT_NAME: &str = "dns-tcp";

/// The sockets of one of the DNS addresses.
pub(crate) struct Sockets {
    udp: UdpSocket,
    tcp: TcpListener,
}

pub(crate) fn service_key() -> Key {
    Key::new("kube-system", "kube-dns")
}

/// Binds the DNS addresses. The ports are the kernel's choice, and the kube-dns Service leads to
/// them, so the host may run a server of its own on port 53. Without our Services, the port is 53.
///
/// Sockets that the process `holder` has kept open for earlier add-ons are used again.
pub(crate) fn bind(context: &Context, holder: Option<u32>) -> io::Result<Vec<Sockets>> {
    let port = if context.is_enabled("kube-proxy") { 0 } else { PORT };
    let copied = holder.map(isopod_handover::copy_from).transpose();
    let mut held = copied
        .inspect_err(|error| tracing::debug!(%error, "cannot take over the last DNS sockets"))
        .ok()
        .flatten()
        .unwrap_or_default();
    // The flags may have changed.
    held.retain(|socket| (socket.address.port() == PORT) == (port == PORT));

    let open = |address| match Sockets::claim(&mut held, address) {
        Some(sockets) => Route::Local(address).add().map(|()| sockets),
        None => Sockets::bind([SocketAddr::new(address, port); 2]),
    };
    addresses(context).into_iter().filter(|_| context.is_enabled("coredns")).map(open).collect()
}

/// Returns all addresses at which this node's server answers.
pub(crate) fn addresses(context: &Context) -> Vec<IpAddr> {
    let own = context.options.cluster_dns.iter().copied();
    let all = own.flat_map(|address| [address, endpoint_address(context, address)]);
    BTreeSet::from_iter(all).into_iter().collect()
}

/// Returns the address that the Service lists as its endpoint. It is local on every node.
///
/// Another Service proxy needs one that is not a cluster IP, because kube-proxy refuses the host's
/// connections that still have such a destination after their translation.
fn endpoint_address(context: &Context, cluster_ip: IpAddr) -> IpAddr {
    let alias = alias(context, cluster_ip).filter(|_| context.is_disabled("kube-proxy"));
    alias.unwrap_or(cluster_ip)
}

/// Returns the last address of the pod range. It belongs to the cluster, and no pod gets it.
fn alias(context: &Context, cluster_ip: IpAddr) -> Option<IpAddr> {
    let mut ranges = context.options.cluster_cidrs.iter();
    let range = ranges.find(|range| range.is_v6() == cluster_ip.is_ipv6())?;
    Some(range.with_bits(range.last()))
}

/// Returns the slices of the Service, for other Service proxies.
pub(crate) fn published_slices(context: &Context) -> Vec<EndpointSlice> {
    let slice = |&cluster_ip: &IpAddr| {
        let ports = vec![
            slice_port(UDP_PORT_NAME, Protocol::Udp, PORT),
            slice_port(TCP_PORT_NAME, Protocol::Tcp, PORT),
        ];
        let endpoints = vec![builtin::endpoint(endpoint_address(context, cluster_ip))];
        EndpointSlice { endpoints, ..builtin::slice(&service_key(), cluster_ip.is_ipv6(), ports) }
    };
    context.options.cluster_dns.iter().map(slice).collect()
}

/// Removes the local routes that a start with other flags has left.
fn remove_unused_routes(context: &Context) {
    let used = if context.is_enabled("coredns") { addresses(context) } else { Vec::new() };
    let own = context.options.cluster_dns.iter().copied();
    let all = own.flat_map(|address| [Some(address), alias(context, address)]).flatten();
    all.filter(|address| !used.contains(address))
        .for_each(|address| Route::Local(address).remove());
}

impl Sockets {
    /// Removes the pair of an address from `held`.
    fn claim(held: &mut Vec<ServerSocket>, address: IpAddr) -> Option<Self> {
        let mut remove = |transport| {
            let is_wanted =
                |it: &ServerSocket| it.transport == transport && it.address.ip() == address;
            let index = held.iter().position(is_wanted)?;
            Some(held.swap_remove(index).descriptor)
        };
        Some(Self { udp: remove(Transport::Udp)?.into(), tcp: remove(Transport::Tcp)?.into() })
    }

    /// Binds an address for UDP and one for TCP.
    fn bind([udp, tcp]: [SocketAddr; 2]) -> io::Result<Self> {
        Route::Local(udp.ip()).add()?;
        let open = |kind, address: SocketAddr| {
            let family = if address.is_ipv6() { AddressFamily::INET6 } else { AddressFamily::INET };
            let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
            let socket = rustix::net::socket_with(family, kind, flags, None)?;
            if address.is_ipv6() {
                // IPv6 does not take a local route as permission to bind.
                sockopt::set_ipv6_freebind(&socket, true)?;
            }
            sockopt::set_socket_reuseaddr(&socket, kind == SocketType::STREAM)?;
            rustix::net::bind(&socket, &address).map(|()| socket)
        };

        let udp = open(SocketType::DGRAM, udp)?;
        let tcp = open(SocketType::STREAM, tcp)?;
        rustix::net::listen(&tcp, 256)?;
        Ok(Self { udp: udp.into(), tcp: tcp.into() })
    }

    fn addresses(&self) -> io::Result<[SocketAddr; 2]> {
        Ok([self.udp.local_addr()?, self.tcp.local_addr()?])
    }

    /// Returns an EndpointSlice that leads to these sockets.
    pub(crate) fn slice(&self) -> io::Result<Arc<EndpointSlice>> {
        let [udp, tcp] = self.addresses()?;
        let endpoint = Endpoint { addresses: vec![udp.ip().to_string()], ..Endpoint::default() };
        let ports = vec![
            slice_port(UDP_PORT_NAME, Protocol::Udp, udp.port()),
            slice_port(TCP_PORT_NAME, Protocol::Tcp, tcp.port()),
        ];
        Ok(Arc::new(EndpointSlice { endpoints: vec![endpoint], ports, ..EndpointSlice::default() }))
    }
}

pub(crate) async fn run(
    context: Arc<Context>,
    sockets: io::Result<Vec<Sockets>>,
    launch: Launch,
) -> Result<()> {
    if context.options.node_name.is_some() {
        remove_unused_routes(&context);
    }
    if !context.is_enabled("coredns") {
        return Ok(());
    }
    let sockets = match sockets {
        Ok(sockets) => sockets,
        Err(error) if context.is_enabled("kube-proxy") => return Err(error.into()),
        Err(_) => wait_for_port(&context).await,
    };
    worker::supervise(&context, sockets, launch).await
}

async fn wait_for_port(context: &Context) -> Vec<Sockets> {
    let queue = started_queue();
    loop {
        queue.next().await;
        match bind(context, None) {
            Ok(sockets) => return sockets,
            Err(error) => settle(&queue, &(), "bind port 53 for cluster DNS", Err(error)),
        }
    }
}

pub(crate) fn service(addresses: &[IpAddr]) -> Service {
    let key = service_key();
    let mut metadata = ObjectMeta::named(&key.namespace, &key.name);
    metadata.labels.extend([
        ("k8s-app", "kube-dns"),
        ("kubernetes.io/cluster-service", "true"),
        ("kubernetes.io/name", "CoreDNS"),
    ]);

    let cluster_ips = Vec::from_iter(addresses.iter().map(IpAddr::to_string));
    let spec = ServiceSpec {
        cluster_ip: cluster_ips.first().cloned().unwrap_or_default(),
        cluster_ips,
        ip_family_policy: Some(match addresses {
            [] | [_] => IpFamilyPolicy::SingleStack,
            _ => IpFamilyPolicy::RequireDualStack,
        }),
        ports: vec![
            service_port(UDP_PORT_NAME, Protocol::Udp, PORT),
            service_port(TCP_PORT_NAME, Protocol::Tcp, PORT),
        ],
        ..ServiceSpec::default()
    };
    Service { metadata, spec, ..Service::default() }
}
