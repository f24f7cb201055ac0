//! Serving a container's questions.

use super::answer::{Answer, Names, answer};
use super::sockets::Sockets;
use crate::Translation;
use crate::error::{Error, Result};
use isopod_dns_server::{Action, Handler, Limits, OpenSocket, Server, reverse_address};
use rustix::net::{AddressFamily, SocketType};
use simple_dns::rdata::{A, RData};
use simple_dns::{CLASS, Name, Packet, PacketFlag, ResourceRecord};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

/// The limits of one container.
const LIMITS: Limits = Limits { forwards: 128, connections: 32 };

/// The upstream for queries that are not answered here.
pub trait Upstream: Names + Send + Sync + 'static {
    /// The name servers; none means that nothing is asked elsewhere, and other names do not exist.
    fn servers(&self) -> Vec<SocketAddr>;

    /// Returns whether the name servers are asked from the container's network namespace, by its
    /// routes and from its address. It is read once, when the resolver starts.
    fn is_asked_from_container(&self) -> bool {
        false
    }

    /// Returns cluster DNS and the domains of the overlay networks, whose names come first.
    fn overlay(&self) -> Option<(IpAddr, Vec<String>)> {
        None
    }

    /// Returns the subnet addresses that stand for those in cluster DNS.
    fn translation(&self) -> Option<Arc<Translation>> {
        None
    }
}

/// A container's name service. It ends when this is dropped.
#[derive(Debug)]
pub struct Resolver {
    _server: Server,
}

impl Resolver {
    /// Serves from now on.
    pub fn start(sockets: Sockets, upstream: Arc<dyn Upstream>) -> Result<Self> {
        let Sockets { udp, tcp, namespace } = sockets;
        let sockets = upstream.is_asked_from_container().then(|| sockets_in(namespace));
        Self::serve(udp, tcp, Arc::new(View { upstream, sockets }))
    }

    /// Serves with a handler that decides about every query.
    pub fn with_handler(sockets: Sockets, handler: Arc<dyn Handler>) -> Result<Self> {
        Self::serve(sockets.udp, sockets.tcp, handler)
    }

    fn serve(udp: UdpSocket, tcp: TcpListener, handler: Arc<dyn Handler>) -> Result<Self> {
        let server = Server::start(udp, tcp, handler, LIMITS)
            .map_err(Error::system("start the container's DNS server"))?;
        Ok(Self { _server: server })
    }
}

fn sockets_in(namespace: OwnedFd) -> Arc<OpenSocket> {
    Arc::new(move |server: SocketAddr, by_tcp| {
        let family = if server.is_ipv6() { AddressFamily::INET6 } else { AddressFamily::INET };
        let kind = if by_tcp { SocketType::STREAM } else { SocketType::DGRAM };
        crate::namespace::socket_in(namespace.as_fd(), family, kind).map_err(std::io::Error::other)
    })
}

/// The names that one container sees.
struct View {
    upstream: Arc<dyn Upstream>,
    sockets: Option<Arc<OpenSocket>>,
}

impl Handler for View {
    fn handle(&self, query: &[u8], _by_tcp: bool) -> Action {
        match answer(query, &*self.upstream) {
            Answer::Reply(reply) => Action::Reply(reply),
            Answer::Forward => Action::Forward,
            Answer::Ignore => Action::Ignore,
        }
    }

    /// Cluster DNS searches the domains that own a query's additional records. Without the flag RD,
    /// it searches nothing else.
    fn authority(&self, query: &[u8]) -> Option<(SocketAddr, Vec<u8>)> {
        let (server, domains) =
            self.upstream.overlay().filter(|(_, domains)| !domains.is_empty())?;
        let mut packet = Packet::parse(query).ok().filter(|it| it.questions.len() == 1)?;
        packet.remove_flags(PacketFlag::RECURSION_DESIRED);

        let question = &mut packet.questions[0];
        if let Some(translation) = self.upstream.translation()
            && let Some(IpAddr::V4(address)) =
                reverse_address(&question.qname.to_string().to_ascii_lowercase())
            && let Some(target) = translation.target_of(address)
        {
            let [a, b, c, d] = target.octets();
            let name = format!("{d}.{c}.{b}.{a}.in-addr.arpa");
            question.qname = Name::new_unchecked(&name).into_owned();
        }

        // The client's own records must not name further networks.
        packet.additional_records.clear();
        for domain in &domains {
            let owner = Name::new_unchecked(domain);
            let record = ResourceRecord::new(owner, CLASS::IN, 0, RData::A(A { address: 0 }));
            packet.additional_records.push(record);
        }
        Some((SocketAddr::new(server, 53), packet.build_bytes_vec().ok()?))
    }

    fn relay(&self, query: &[u8], reply: Vec<u8>) -> Vec<u8> {
        let translated = self.upstream.translation().and_then(|it| translate(&it, query, &reply));
        translated.unwrap_or(reply)
    }

    fn upstream_sockets(&self) -> Option<Arc<OpenSocket>> {
        self.sockets.clone()
    }

    fn servers(&self) -> Vec<SocketAddr> {
        self.upstream.servers()
    }
}

/// Gives a reply of cluster DNS the client's question, and subnet addresses.
fn translate(translation: &Translation, query: &[u8], reply: &[u8]) -> Option<Vec<u8>> {
    let mut reply = Packet::parse(reply).ok()?;
    reply.questions = Packet::parse(query).ok()?.questions;
    let name = &reply.questions.first()?.qname;
    for record in &mut reply.answers {
        record.name = name.clone();
        if let RData::A(A { address }) = &mut record.rdata
            && let Some(shown) = translation.address_of(Ipv4Addr::from_bits(*address))
        {
            *address = shown.to_bits();
        }
    }
    reply.build_bytes_vec_compressed().ok()
}

impl fmt::Debug for dyn Upstream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Upstream")
    }
}
