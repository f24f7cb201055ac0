//! The sockets of a container's name service, in its namespace.
//!
//! They have ports of the kernel's choice, and a rule in the namespace sends there what is sent to
//! port 53: so the container can run a name server of its own on all of its addresses.

use super::{ADDRESS, HeldSockets, iptables};
use crate::error::{Error, Result};
use crate::namespace::Namespace;
use crate::nft::{Batch, Direction, Hook, IPV4, Rule};
use crate::ports::Protocol;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};

const TABLE: &str = "isopod-dns";
const CHAIN: &str = "output";
/// Just ahead of iptables' `nat` table, whose rules may name the ports of an earlier engine.
const DESTINATION_NAT: i32 = -101;
const PORT: u16 = 53;
/// The port that iptables' rules name. It is the same for the next engine, and no ephemeral port.
const STABLE_PORT: u16 = 61053;

/// Bound and not read from yet.
#[derive(Debug)]
pub struct Sockets {
    pub(super) udp: UdpSocket,
    pub(super) tcp: TcpListener,
    pub(super) namespace: OwnedFd,
}

impl Sockets {
    /// Opens them, in the place of whatever an engine before this one has left.
    pub fn open(namespace: &Namespace) -> Result<Self> {
        Self::bind(namespace, false, None)
    }

    /// Like [`Self::open`], and adds Docker's iptables rules for a container that may rewrite them.
    pub fn open_with_iptables(namespace: &Namespace) -> Result<Self> {
        Self::bind(namespace, true, None)
    }

    /// Like the other two, but continues with the previous engine's sockets if they were held.
    pub fn reopen(
        namespace: &Namespace,
        has_iptables: bool,
        held: &mut HeldSockets,
    ) -> Result<Self> {
        Self::bind(namespace, has_iptables, held.claim(namespace))
    }

    fn bind(
        namespace: &Namespace,
        has_iptables: bool,
        inherited: Option<(UdpSocket, TcpListener)>,
    ) -> Result<Self> {
        let first_choice = if has_iptables { STABLE_PORT } else { 0 };
        let addresses = [first_choice, 0].map(|port| SocketAddr::from((ADDRESS, port)));
        namespace.run(|| {
            let failed = || Error::system("bind the container's DNS server");
            let (udp, tcp) = match inherited {
                Some(sockets) => sockets,
                None => {
                    let udp = UdpSocket::bind(&addresses[..]).map_err(failed())?;
                    (udp, TcpListener::bind(&addresses[..]).map_err(failed())?)
                }
            };
            udp.set_nonblocking(true).map_err(failed())?;
            tcp.set_nonblocking(true).map_err(failed())?;
            let ports = [
                (Protocol::Udp, udp.local_addr().map_err(failed())?.port()),
                (Protocol::Tcp, tcp.local_addr().map_err(failed())?.port()),
            ];
            let mut batch = Batch::new(IPV4, TABLE);
            batch.add_table();
            batch.delete_table();
            batch.add_table();
            batch.add_chain(CHAIN, "nat", Hook::Output, DESTINATION_NAT);
            for (protocol, port) in ports {
                let rule = Rule::new()
                    .network(Direction::Destination, &ADDRESS.octets(), 32)
                    .protocol(protocol.number())
                    .port(PORT)
                    .fixed_destination(&ADDRESS.octets(), port);
                batch.add_rule(CHAIN, &rule);
            }
            batch.commit("redirect the container's DNS queries to the engine")?;

            // The kernel may lack nft_compat, and the container's own queries do not need it.
            if has_iptables && let Err(error) = iptables::add_rules(ports) {
                let error = isopod_base::chain(&error).to_string();
                tracing::warn!(error, "the pods of a nested cluster cannot use the engine's DNS");
            }
            let namespace = namespace.as_fd().try_clone_to_owned().map_err(failed())?;
            Ok(Self { udp, tcp, namespace })
        })
    }
}
