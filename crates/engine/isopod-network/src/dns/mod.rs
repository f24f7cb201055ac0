//! Name service of containers, at 127.0.0.11 in each container's own namespace.
//!
//! Names of containers are answered from what the engine knows; all else goes to the name servers
//! of the host or to those that the container names, byte for byte as it was asked.

mod answer;
mod handover;
mod iptables;
mod server;
mod sockets;

use std::net::{IpAddr, Ipv4Addr};

pub use answer::{Answer, Names, answer};
pub use handover::{HeldSockets, hold_sockets, holder_main};
pub use server::{Resolver, Upstream};
pub use sockets::Sockets;

/// The resolver's address inside a container.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// Whether a name server's address means another machine, or none, inside a container.
#[must_use]
pub fn is_host_only(server: IpAddr) -> bool {
    server.is_loopback() || matches!(server, IpAddr::V6(v6) if v6.is_unicast_link_local())
}
