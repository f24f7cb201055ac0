//! The ports of the node that the load balancer takes, beside the host's own programs.
//!
//! A Service gets its port on all addresses if it can. If a program has that port on another address
//! than the node's, as systemd-resolved has 127.0.0.53:53, the Service gets only the node's addresses.
//! The kernel's table of bound sockets is the only state: the rules ask it which case holds.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::Mutex;

use isopod_base::lock;
use isopod_kube_network::services::{Claim, Frontend};
use isopod_kube_network::{TCP, UDP};
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};

/// Addresses that no program binds by name: the end of the loopback range, and the discard prefix.
const UNUSED_V4: Ipv4Addr = Ipv4Addr::new(127, 255, 255, 254);
const UNUSED_V6: Ipv6Addr = Ipv6Addr::new(0x100, 0, 0, 0, 0, 0, 0, 1);

/// Keeps a probe from looking like a program to a reservation.
static BINDING: Mutex<()> = Mutex::new(());

/// Sockets that are bound and never used. They keep a Service from taking over the port of a
/// program on the host, or of another Service.
pub(crate) struct Reservation {
    _sockets: Vec<OwnedFd>,
    /// The addresses that it is limited to, if it is.
    pub(crate) only: Option<Vec<IpAddr>>,
}

/// Reserves a port, whose address is the unspecified one of its family.
pub(crate) fn reserve(port: Frontend, node_addresses: &[IpAddr]) -> io::Result<Reservation> {
    let _exclusive = lock(&BINDING);
    let refusal = match bind(port, port.address) {
        Ok(socket) => return Ok(Reservation { _sockets: vec![socket], only: None }),
        Err(error) => error,
    };

    let addresses = of_family(port, node_addresses);
    if refusal.kind() != io::ErrorKind::AddrInUse || addresses.is_empty() {
        return Err(refusal);
    }
    let sockets =
        addresses.iter().map(|address| bind(port, *address)).collect::<io::Result<_>>()?;
    Ok(Reservation { _sockets: sockets, only: Some(addresses) })
}

/// Limits the load balancer's claims on all addresses to the node's, where the port is shared.
pub(crate) fn narrow(claims: &mut Vec<Claim>, node_addresses: &[IpAddr]) {
    // The API server allocates node ports, which have the first rank.
    let is_balanced =
        |claim: &Claim| claim.frontend.address.is_unspecified() && claim.rank != i64::MIN;
    let shared =
        Vec::from_iter(claims.extract_if(.., |it| is_balanced(it) && is_shared(it.frontend)));

    for claim in shared {
        for address in of_family(claim.frontend, node_addresses) {
            let frontend = Frontend { address, ..claim.frontend };
            if claims.iter().all(|known| known.frontend != frontend) {
                claims.push(Claim { frontend, ..claim.clone() });
            }
        }
    }
}

/// Returns whether a port is bound on some addresses, and not on all.
fn is_shared(port: Frontend) -> bool {
    let unused = if port.address.is_ipv6() { UNUSED_V6.into() } else { UNUSED_V4.into() };
    let _exclusive = lock(&BINDING);
    // Each probe's socket is closed before the next is bound.
    let is_free = |address| bind(port, address).is_ok();
    [TCP, UDP].contains(&port.protocol) && is_free(unused) && !is_free(port.address)
}

fn of_family(port: Frontend, addresses: &[IpAddr]) -> Vec<IpAddr> {
    let mut addresses = addresses.to_vec();
    addresses.retain(|address| address.is_ipv6() == port.address.is_ipv6());
    addresses.sort_unstable();
    addresses.dedup();
    addresses
}

/// Binds a port on an address, which need not be local: an external one is translated before it.
fn bind(port: Frontend, address: IpAddr) -> io::Result<OwnedFd> {
    let family = if address.is_ipv6() { AddressFamily::INET6 } else { AddressFamily::INET };
    let kind = if port.protocol == UDP { SocketType::DGRAM } else { SocketType::STREAM };
    let socket = rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC, None)?;
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, true)?;
        sockopt::set_ipv6_freebind(&socket, true)?;
    } else {
        sockopt::set_ip_freebind(&socket, true)?;
    }

    rustix::net::bind(&socket, &SocketAddr::new(address, port.port))?;
    Ok(socket)
}
