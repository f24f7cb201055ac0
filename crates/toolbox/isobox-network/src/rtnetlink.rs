//! rtnetlink for applets: interfaces, tables, and errors as iproute2 words them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use isobox_applet::{Error, Result, errno_text};
use isopod_netlink::{ACK, Attributes, DUMP, Socket, Writer, number, text};

pub(crate) const NEW_LINK: u16 = 16;
pub(crate) const DEL_LINK: u16 = 17;
pub(crate) const GET_LINK: u16 = 18;
pub(crate) const NEW_ADDRESS: u16 = 20;
pub(crate) const DEL_ADDRESS: u16 = 21;
pub(crate) const GET_ADDRESS: u16 = 22;
pub(crate) const NEW_ROUTE: u16 = 24;
pub(crate) const DEL_ROUTE: u16 = 25;
pub(crate) const GET_ROUTE: u16 = 26;
pub(crate) const NEW_NEIGHBOUR: u16 = 28;
pub(crate) const DEL_NEIGHBOUR: u16 = 29;
pub(crate) const GET_NEIGHBOUR: u16 = 30;
pub(crate) const NEW_RULE: u16 = 32;
pub(crate) const DEL_RULE: u16 = 33;
pub(crate) const GET_RULE: u16 = 34;

pub(crate) const INET: u8 = 2;
pub(crate) const BRIDGE: u8 = 7;
pub(crate) const INET6: u8 = 10;
/// Links themselves, as the family of an address.
pub(crate) const PACKET: u8 = 17;

/// Attributes of links.
pub(crate) mod link {
    pub(crate) const ADDRESS: u16 = 1;
    pub(crate) const BROADCAST: u16 = 2;
    pub(crate) const NAME: u16 = 3;
    pub(crate) const MTU: u16 = 4;
    pub(crate) const LINK: u16 = 5;
    pub(crate) const QDISC: u16 = 6;
    pub(crate) const MASTER: u16 = 10;
    pub(crate) const QUEUE_LENGTH: u16 = 13;
    pub(crate) const STATE: u16 = 16;
    pub(crate) const INFO: u16 = 18;
    pub(crate) const NAMESPACE_PID: u16 = 19;
    pub(crate) const ALIAS: u16 = 20;
    pub(crate) const STATISTICS: u16 = 23;
    pub(crate) const GROUP: u16 = 27;
    pub(crate) const NAMESPACE: u16 = 28;
    /// The namespace of the underlying interface, if that is in another one.
    pub(crate) const LINK_NAMESPACE: u16 = 37;
    pub(crate) const INFO_KIND: u16 = 1;
    pub(crate) const INFO_DATA: u16 = 2;
    /// The attributes that a bridge keeps for its port.
    pub(crate) const INFO_PORT_KIND: u16 = 4;
    pub(crate) const INFO_PORT_DATA: u16 = 5;
}

/// Flags of links.
pub(crate) mod flags {
    pub(crate) const UP: u32 = 1;
    pub(crate) const BROADCAST: u32 = 2;
    pub(crate) const LOOPBACK: u32 = 8;
    pub(crate) const POINT_TO_POINT: u32 = 0x10;
    pub(crate) const NO_TRAILERS: u32 = 0x20;
    pub(crate) const RUNNING: u32 = 0x40;
    pub(crate) const NO_ARP: u32 = 0x80;
    pub(crate) const PROMISCUOUS: u32 = 0x100;
    pub(crate) const ALL_MULTICAST: u32 = 0x200;
    pub(crate) const MULTICAST: u32 = 0x1000;
    pub(crate) const DYNAMIC: u32 = 0x8000;
}

/// Length of `struct ifinfomsg`.
pub(crate) const LINK_HEADER: usize = 16;

/// An interface.
#[derive(Debug, Clone)]
pub(crate) struct Link {
    pub(crate) index: u32,
    pub(crate) name: String,
    pub(crate) flags: u32,
    /// The kind of hardware: 1 is Ethernet.
    pub(crate) hardware: u16,
    body: Vec<u8>,
}

impl Link {
    fn read(body: Vec<u8>) -> Option<Self> {
        let name = text(Attributes::find(&body, LINK_HEADER, link::NAME)?);
        Some(Self {
            index: number(body.get(4..8)?)?,
            name,
            flags: number(body.get(8..12)?)?,
            hardware: u16::from_ne_bytes([body[2], body[3]]),
            body,
        })
    }

    pub(crate) fn attribute(&self, kind: u16) -> Option<&[u8]> {
        Attributes::find(&self.body, LINK_HEADER, kind)
    }

    pub(crate) fn number(&self, kind: u16) -> Option<u32> {
        self.attribute(kind).and_then(number)
    }

    /// `bridge`, `vlan`, …, and what only that kind has.
    pub(crate) fn kind(&self) -> (String, Option<&[u8]>) {
        let info = self.attribute(link::INFO).unwrap_or_default();
        let kind = Attributes::find(info, 0, link::INFO_KIND).map(text).unwrap_or_default();
        (kind, Attributes::find(info, 0, link::INFO_DATA))
    }

    pub(crate) fn is_up(&self) -> bool {
        self.flags & flags::UP != 0
    }

    pub(crate) fn mac(&self) -> Option<[u8; 6]> {
        self.attribute(link::ADDRESS)?.try_into().ok()
    }

    /// Packets, bytes, errors, …, in the order of `struct rtnl_link_stats64`.
    pub(crate) fn statistics(&self) -> [u64; 23] {
        let mut numbers = [0; 23];
        let bytes = self.attribute(link::STATISTICS).unwrap_or_default();
        for (number, bytes) in numbers.iter_mut().zip(bytes.chunks_exact(8)) {
            *number = u64::from_ne_bytes(bytes.try_into().expect("eight bytes"));
        }
        numbers
    }
}

/// A socket for questions and changes.
pub(crate) struct Kernel(Socket);

impl Kernel {
    pub(crate) fn open() -> Result<Self> {
        let socket = Socket::open(None);
        socket.map(Self).map_err(|error| refused(&error))
    }

    /// Carries out changes.
    pub(crate) fn execute(&self, requests: &Writer) -> Result<()> {
        self.0.execute(requests).map_err(|(_, error)| refused(&error))
    }

    /// One change.
    pub(crate) fn change(
        &self,
        kind: u16,
        flags: u16,
        body: impl FnOnce(&mut Writer),
    ) -> Result<()> {
        let mut requests = Writer::default();
        requests.message(kind, flags | ACK, body);
        self.execute(&requests)
    }

    /// A table's entries: bodies of messages, which begin with as many bytes as `header` has.
    pub(crate) fn dump(&self, kind: u16, header: &[u8]) -> Result<Vec<Vec<u8>>> {
        let mut request = Writer::default();
        request.message(kind, DUMP, |w| w.raw(header));
        self.0.dump(&request).map_err(|error| refused(&error))
    }

    /// One answer.
    pub(crate) fn ask(&self, kind: u16, body: impl FnOnce(&mut Writer)) -> Result<Option<Vec<u8>>> {
        let mut request = Writer::default();
        request.message(kind, 0, body);
        self.0.get(&request).map_err(|error| refused(&error))
    }

    pub(crate) fn links(&self) -> Result<Vec<Link>> {
        let mut links: Vec<Link> =
            self.dump(GET_LINK, &[0; LINK_HEADER])?.into_iter().filter_map(Link::read).collect();
        isobox_applet::order::sort_by_key(&mut links, |link| link.index);
        Ok(links)
    }

    /// The interface of a name, which must exist.
    pub(crate) fn link(&self, name: &str) -> Result<Link> {
        self.find(name)?.ok_or_else(|| Error::message(format!("can't find device '{name}'")))
    }

    pub(crate) fn find(&self, name: &str) -> Result<Option<Link>> {
        let body = self.ask(GET_LINK, |w| {
            w.raw(&[0; LINK_HEADER]);
            w.put_text(link::NAME, name);
        })?;
        Ok(body.and_then(Link::read))
    }

    /// Changes an interface: its flags under a mask, and what `body` adds.
    pub(crate) fn set_link(
        &self,
        index: u32,
        set: u32,
        mask: u32,
        body: impl FnOnce(&mut Writer),
    ) -> Result<()> {
        self.change(NEW_LINK, 0, |w| {
            w.raw(&link_header(0, index, set, mask));
            body(w);
        })
    }
}

fn refused(error: &std::io::Error) -> Error {
    Error::message(format!("RTNETLINK answers: {}", errno_text(error)))
}

/// `struct ifinfomsg`
pub(crate) fn link_header(family: u8, index: u32, set: u32, mask: u32) -> [u8; LINK_HEADER] {
    let mut header = [0; LINK_HEADER];
    header[0] = family;
    header[4..8].copy_from_slice(&index.to_ne_bytes());
    header[8..12].copy_from_slice(&set.to_ne_bytes());
    header[12..16].copy_from_slice(&mask.to_ne_bytes());
    header
}

/// The name of an interface among others.
pub(crate) fn name_of(links: &[Link], index: u32) -> String {
    let link = links.iter().find(|link| link.index == index);
    link.map_or_else(|| format!("if{index}"), |link| link.name.clone())
}

/// An address of 4 or 16 bytes.
pub(crate) fn address(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(octets) = <[u8; 4]>::try_from(bytes) {
        return Some(Ipv4Addr::from(octets).into());
    }
    <[u8; 16]>::try_from(bytes).ok().map(|octets| Ipv6Addr::from(octets).into())
}

pub(crate) fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

pub(crate) fn family(address: IpAddr) -> u8 {
    if address.is_ipv6() { INET6 } else { INET }
}

/// Bytes as `aa:bb:cc`.
pub(crate) fn colons(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":")
}

/// A hardware address from `aa:bb:cc:dd:ee:ff`; leading zeros may be missing.
pub(crate) fn mac(text: &str) -> Result<[u8; 6]> {
    let bytes: Option<Vec<u8>> = text
        .split([':', '-'])
        .map(|part| u8::from_str_radix(part, 16).ok().filter(|_| part.len() <= 2))
        .collect();
    bytes
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or_else(|| Error::message(format!("invalid hardware address '{text}'")))
}

/// An IPv4 mask of so many bits.
pub(crate) fn mask(bits: u8) -> Ipv4Addr {
    Ipv4Addr::from_bits(u32::MAX.checked_shl(32 - u32::from(bits.min(32))).unwrap_or(0))
}

/// The prefix length of a mask; `None` if its set bits are not the leading ones.
pub(crate) fn mask_bits(mask: Ipv4Addr) -> Option<u8> {
    let bits = mask.to_bits();
    (bits.leading_ones() == bits.count_ones()).then_some(bits.count_ones() as u8)
}
