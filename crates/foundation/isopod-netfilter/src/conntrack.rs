//! Deletes connection tracking entries.

use crate::{Error, Result, parse_address};
use isopod_netlink::{self as netlink, Attributes, Writer};
use std::net::SocketAddr;

const IPCTNL_MSG_CT_GET: u16 = 0x0101;
const IPCTNL_MSG_CT_DELETE: u16 = 0x0102;
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_TUPLE_REPLY: u16 = 2;
const CTA_STATUS: u16 = 3;
const CTA_ZONE: u16 = 18;
const CTA_STATUS_MASK: u16 = 26;
const IPS_SEEN_REPLY: u32 = 1 << 1;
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

/// One direction of a flow.
#[derive(Clone, Copy, Debug)]
pub struct Tuple {
    /// The transport protocol's number.
    pub protocol: u8,
    /// The sender.
    pub source: SocketAddr,
    /// The receiver.
    pub destination: SocketAddr,
}

/// A tracked flow of a protocol with ports.
#[derive(Clone, Copy, Debug)]
pub struct Flow {
    /// The first packet, before NAT.
    pub original: Tuple,
    /// The expected reply. Its source is the destination after NAT.
    pub reply: Tuple,
}

/// Deletes the flows that `is_stale` selects. This reads the whole table.
pub fn delete_where(is_stale: &dyn Fn(&Flow) -> bool) -> Result<()> {
    let mut request = Writer::default();
    request.message(IPCTNL_MSG_CT_GET, netlink::DUMP, |w| w.raw(&[0; HEADER_LENGTH]));
    delete_listed(&request, &|_, flow| is_stale(flow))
}

/// Deletes the flows that have had no reply and that `is_stale` selects.
pub fn delete_unanswered_where(is_stale: &dyn Fn(&Flow) -> bool) -> Result<()> {
    let mut request = Writer::default();
    request.message(IPCTNL_MSG_CT_GET, netlink::DUMP, |w| {
        w.raw(&[0; HEADER_LENGTH]);
        w.put(CTA_STATUS, &0_u32.to_be_bytes());
        w.put(CTA_STATUS_MASK, &IPS_SEEN_REPLY.to_be_bytes());
    });

    // Linux before 5.15 ignores that filter.
    let is_unanswered = |entry: &[u8]| {
        let status = Attributes::find(entry, HEADER_LENGTH, CTA_STATUS);
        let status = status.and_then(|bytes| Some(u32::from_be_bytes(*bytes.first_chunk()?)));
        status.is_some_and(|status| status & IPS_SEEN_REPLY == 0)
    };
    delete_listed(&request, &|entry, flow| is_unanswered(entry) && is_stale(flow))
}

fn delete_listed(request: &Writer, is_stale: &dyn Fn(&[u8], &Flow) -> bool) -> Result<()> {
    let failed = || Error::during("delete conntrack entries");
    let socket = crate::open()?;
    for entry in socket.dump(request).map_err(failed())? {
        let tuples = tuple(&entry, CTA_TUPLE_ORIG).zip(tuple(&entry, CTA_TUPLE_REPLY));
        if !tuples.is_some_and(|(original, reply)| is_stale(&entry, &Flow { original, reply })) {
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
        Some(SocketAddr::new(parse_address(address)?, u16::from_be_bytes(port)))
    };
    Some(Tuple {
        protocol: *Attributes::find(transport, 0, CTA_PROTO_NUM)?.first()?,
        source: endpoint(CTA_IP_V4_SRC, CTA_IP_V6_SRC, CTA_PROTO_SRC_PORT)?,
        destination: endpoint(CTA_IP_V4_DST, CTA_IP_V6_DST, CTA_PROTO_DST_PORT)?,
    })
}
