//! Deletes stale connection tracking entries of published ports.
//!
//! NAT is decided on a flow's first packet. A UDP client that keeps its source port keeps its entry
//! alive, and so would never reach a container that was started or replaced later.

use crate::error::{Error, Result};
use crate::links::{Links, ip};
use crate::netlink::{self, Attributes, Socket, Writer};
use crate::ports::{Protocol, Publication};
use rustix::net::netlink::NETFILTER;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

const IPCTNL_MSG_CT_GET: u16 = 0x0101;
const IPCTNL_MSG_CT_DELETE: u16 = 0x0102;
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_TUPLE_REPLY: u16 = 2;
const CTA_ZONE: u16 = 18;
const CTA_TUPLE_IP: u16 = 1;
const CTA_TUPLE_PROTO: u16 = 2;
const CTA_IP_V4_SRC: u16 = 1;
const CTA_IP_V4_DST: u16 = 2;
const CTA_IP_V6_SRC: u16 = 3;
const CTA_IP_V6_DST: u16 = 4;
const CTA_PROTO_NUM: u16 = 1;
const CTA_PROTO_SRC_PORT: u16 = 2;
const CTA_PROTO_DST_PORT: u16 = 3;
/// Length of `struct nfgenmsg`.
const HEADER_LENGTH: usize = 4;

/// The state of the ports whose entries are examined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Flows that do not lead to the container are stale.
    Published,
    /// Flows that lead to the container are stale.
    Withdrawn,
}

/// One direction of a flow.
#[derive(Debug)]
struct Tuple {
    protocol: u8,
    source: SocketAddr,
    destination: SocketAddr,
}

/// Deletes the stale entries of the UDP ports among `ports`. A failure is only logged, since the
/// ports work for every new client.
pub(crate) fn flush(ports: &[Publication], change: Change) {
    let mut by_port: BTreeMap<u16, Vec<&Publication>> = BTreeMap::new();
    for port in ports.iter().filter(|port| port.protocol == Protocol::Udp && port.is_nat()) {
        by_port.entry(port.host_port).or_default().push(port);
    }
    if !by_port.is_empty()
        && let Err(error) = delete_stale(&by_port, change)
    {
        let error = isopod_base::chain(&error);
        tracing::warn!(%error, "existing UDP clients may not reach a published port");
    }
}

fn delete_stale(by_port: &BTreeMap<u16, Vec<&Publication>>, change: Change) -> Result<()> {
    let local = Links::open()?.addresses()?;
    let is_local = |address: IpAddr| {
        address.is_loopback() || local.iter().any(|own| own.1.address() == address)
    };
    let is_stale = |entry: &[u8]| {
        let original =
            tuple(entry, CTA_TUPLE_ORIG).filter(|t| t.protocol == Protocol::Udp.number())?;
        let address = original.destination.ip();
        let port = by_port.get(&original.destination.port())?.iter().find(|port| {
            let is_wildcard =
                port.host.is_unspecified() && port.host.is_ipv6() == address.is_ipv6();
            port.host == address || (is_wildcard && is_local(address))
        })?;
        let container = SocketAddr::new(port.container, port.container_port);
        let reaches_container = tuple(entry, CTA_TUPLE_REPLY)?.source == container;
        Some(reaches_container == (change == Change::Withdrawn))
    };
    let failed = || Error::system("delete conntrack entries");
    let socket = Socket::open(Some(NETFILTER)).map_err(failed())?;
    let mut request = Writer::default();
    request.message(IPCTNL_MSG_CT_GET, netlink::DUMP, |w| w.raw(&[0; HEADER_LENGTH]));
    for entry in socket.dump(&request).map_err(failed())? {
        if is_stale(&entry) != Some(true) {
            continue;
        }
        match socket.execute(&deletion(&entry)) {
            Err((_, error)) if error.raw_os_error() != Some(libc::ENOENT) => {
                return Err(failed()(error));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Builds the request that deletes an entry. The entry must have an original tuple: a request
/// without one empties the whole table.
fn deletion(entry: &[u8]) -> Writer {
    let mut request = Writer::default();
    request.message(IPCTNL_MSG_CT_DELETE, 0, |w| {
        w.raw(&entry[..HEADER_LENGTH]);
        for (kind, value) in Attributes::after(entry, HEADER_LENGTH) {
            match kind {
                CTA_TUPLE_ORIG => w.nest(kind, |w| w.raw(value)),
                CTA_ZONE => w.put(kind, value),
                _ => {}
            }
        }
    });
    request
}

fn tuple(entry: &[u8], direction: u16) -> Option<Tuple> {
    let tuple = Attributes::find(entry, HEADER_LENGTH, direction)?;
    let addresses = Attributes::find(tuple, 0, CTA_TUPLE_IP)?;
    let transport = Attributes::find(tuple, 0, CTA_TUPLE_PROTO)?;
    let endpoint = |v4, v6, port| {
        let address = Attributes::find(addresses, 0, v4).or(Attributes::find(addresses, 0, v6))?;
        let port = Attributes::find(transport, 0, port)?.try_into().ok()?;
        Some(SocketAddr::new(ip(address)?, u16::from_be_bytes(port)))
    };
    Some(Tuple {
        protocol: *Attributes::find(transport, 0, CTA_PROTO_NUM)?.first()?,
        source: endpoint(CTA_IP_V4_SRC, CTA_IP_V6_SRC, CTA_PROTO_SRC_PORT)?,
        destination: endpoint(CTA_IP_V4_DST, CTA_IP_V6_DST, CTA_PROTO_DST_PORT)?,
    })
}
