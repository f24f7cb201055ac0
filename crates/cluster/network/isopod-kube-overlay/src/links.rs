//! Interfaces and their addresses, by rtnetlink.

use std::io;
use std::net::IpAddr;

use isopod_kube_network::overlay::{DEVICE, VXLAN_PORT};
use isopod_netfilter::{octets, parse_address};
use isopod_netlink::{ACK, Attributes, CREATE, DUMP, EXCLUSIVE, Socket, Writer, number, text};

use crate::routes::{RTM_DELNEIGH, RTM_DELROUTE, RTPROT_ISOPOD};

const RTM_NEWLINK: u16 = 16;
const RTM_DELLINK: u16 = 17;
const RTM_GETLINK: u16 = 18;
pub(crate) const RTM_NEWADDR: u16 = 20;
const RTM_DELADDR: u16 = 21;
const RTM_GETADDR: u16 = 22;
/// The multicast groups of links, neighbours, and the addresses and routes of both families.
const GROUPS: u32 = 0x1 | 0x4 | 0x10 | 0x40 | 0x100 | 0x400;

const IFLA_ADDRESS: u16 = 1;
const IFLA_IFNAME: u16 = 3;
const IFLA_MTU: u16 = 4;
const IFLA_LINKINFO: u16 = 18;
const IFLA_INFO_KIND: u16 = 1;
const IFLA_INFO_DATA: u16 = 2;
const IFLA_MASTER: u16 = 10;
const IFLA_VXLAN_ID: u16 = 1;
const IFLA_VXLAN_LOCAL: u16 = 4;
const IFLA_VXLAN_LEARNING: u16 = 7;
const IFLA_VXLAN_PORT: u16 = 15;
const IFLA_VXLAN_LOCAL6: u16 = 17;
const IFA_ADDRESS: u16 = 1;
pub(crate) const IFA_LOCAL: u16 = 2;
const IFA_F_TEMPORARY: u8 = 1;
pub(crate) const IFA_F_NODAD: u8 = 2;
const IFA_F_DEPRECATED: u8 = 0x20;
const IFF_UP: u32 = 1;
const IFF_LOOPBACK: u32 = 8;
pub(crate) const RT_SCOPE_UNIVERSE: u8 = 0;
const LINK_HEADER: usize = 16;
const ADDRESS_HEADER: usize = 8;
const VNI: u32 = 1;

pub(crate) type Mac = [u8; 6];

/// An interface.
pub(crate) struct Link {
    pub(crate) index: u32,
    pub(crate) mtu: u32,
    pub(crate) mac: Option<Mac>,
    pub(crate) is_up: bool,
    pub(crate) is_loopback: bool,
    /// Whether it is a device of the kernel's WireGuard.
    pub(crate) is_wireguard: bool,
    /// The source address of a VXLAN device's packets.
    pub(crate) vxlan_source: Option<IpAddr>,
}

/// A global address of an interface.
pub(crate) struct Address {
    pub(crate) link: u32,
    pub(crate) ip: IpAddr,
    pub(crate) prefix: u8,
    /// Whether it has no subnet and is never chosen as a source, as [`crate::floating`] adds it.
    pub(crate) is_floating: bool,
}

/// An rtnetlink socket.
pub(crate) struct Links(Socket);

/// Returns the global addresses of an interface, those of IPv4 first.
pub fn interface_addresses(name: &str) -> io::Result<Vec<IpAddr>> {
    let links = Links::open()?;
    let link = links.named(name)?.ok_or_else(|| io::Error::other("no such interface"))?;
    let mut addresses = links.addresses_of(link.index)?;
    addresses.sort_by_key(IpAddr::is_ipv6);
    Ok(addresses)
}

/// Opens a socket that receives the kernel's changes to links, addresses, routes and neighbours.
pub fn subscribe() -> io::Result<Socket> {
    Socket::open_groups(None, GROUPS)
}

/// Returns whether a message of [`subscribe`] may call for [`crate::connect`].
pub fn is_relevant_event(kind: u16, body: &[u8]) -> bool {
    match kind {
        // Pods come and go all the time, and their interfaces are ports of a bridge.
        RTM_NEWLINK | RTM_DELLINK => {
            let name = Attributes::find(body, LINK_HEADER, IFLA_IFNAME).map(text);
            Attributes::find(body, LINK_HEADER, IFLA_MASTER).is_none()
                && !name.is_some_and(|name| name.starts_with("veth"))
        }
        RTM_NEWADDR | RTM_DELADDR => body.get(3) == Some(&RT_SCOPE_UNIVERSE),
        RTM_DELROUTE => body.get(5) == Some(&RTPROT_ISOPOD),
        RTM_DELNEIGH => {
            let device = Links::open().and_then(|links| links.named(DEVICE)).ok().flatten();
            device.is_some_and(|device| body.get(4..).and_then(number) == Some(device.index))
        }
        _ => false,
    }
}

impl Links {
    pub(crate) fn open() -> io::Result<Self> {
        Socket::open(None).map(Self)
    }

    pub(crate) fn execute(
        &self,
        kind: u16,
        flags: u16,
        body: &dyn Fn(&mut Writer),
    ) -> io::Result<()> {
        let mut request = Writer::default();
        request.message(kind, ACK | flags, body);
        self.0.execute(&request).map_err(|(_, error)| error)
    }

    pub(crate) fn dump(&self, kind: u16, header: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        let mut request = Writer::default();
        request.message(kind, DUMP, |w| w.raw(header));
        self.0.dump(&request)
    }

    pub(crate) fn named(&self, name: &str) -> io::Result<Option<Link>> {
        self.get(0, Some(name))
    }

    pub(crate) fn with_address(&self, address: IpAddr) -> io::Result<Option<Link>> {
        let owner = self.addresses()?.into_iter().find(|(_, other)| *other == address);
        owner.map_or(Ok(None), |(index, _)| self.get(index, None))
    }

    pub(crate) fn get(&self, index: u32, name: Option<&str>) -> io::Result<Option<Link>> {
        let mut request = Writer::default();
        request.message(RTM_GETLINK, 0, |w| {
            w.raw(&link_header(index, 0));
            name.into_iter().for_each(|name| w.put_text(IFLA_IFNAME, name));
        });
        Ok(self.0.get(&request)?.and_then(|body| read_link(&body)))
    }

    /// Returns the lasting global addresses, each with its interface's index.
    fn addresses(&self) -> io::Result<Vec<(u32, IpAddr)>> {
        let own = self.all_addresses()?.into_iter().filter(|address| !address.is_floating);
        Ok(own.map(|address| (address.link, address.ip)).collect())
    }

    /// Returns the global addresses, without IPv6's temporary ones.
    pub(crate) fn all_addresses(&self) -> io::Result<Vec<Address>> {
        let read = |body: &Vec<u8>| {
            let find = |kind| Attributes::find(body, ADDRESS_HEADER, kind);
            let address = parse_address(find(IFA_LOCAL).or(find(IFA_ADDRESS))?)?;
            let is_temporary = address.is_ipv6() && body[2] & IFA_F_TEMPORARY != 0;
            let (link, prefix) = (number(&body[4..])?, body[1]);
            let is_floating = prefix == host_prefix(address) && body[2] & IFA_F_DEPRECATED != 0;
            let found = Address { link, ip: address, prefix, is_floating };
            (body[3] == RT_SCOPE_UNIVERSE && !is_temporary).then_some(found)
        };
        Ok(self.dump(RTM_GETADDR, &[0; ADDRESS_HEADER])?.iter().filter_map(read).collect())
    }

    pub(crate) fn addresses_of(&self, link: u32) -> io::Result<Vec<IpAddr>> {
        let own = self.addresses()?.into_iter().filter(|(index, _)| *index == link);
        Ok(own.map(|(_, address)| address).collect())
    }

    /// Adds an address that has no subnet.
    pub(crate) fn add_address(&self, link: u32, address: IpAddr) -> io::Result<()> {
        let (prefix, flags) = if address.is_ipv6() { (128, IFA_F_NODAD) } else { (32, 0) };
        self.execute(RTM_NEWADDR, CREATE | EXCLUSIVE, &|w| {
            w.raw(&[family(address), prefix, flags, RT_SCOPE_UNIVERSE]);
            w.raw(&link.to_ne_bytes());
            w.put(IFA_LOCAL, &octets(address));
        })
    }

    pub(crate) fn delete_address(&self, link: u32, address: IpAddr) -> io::Result<()> {
        let prefix = host_prefix(address);
        self.execute(RTM_DELADDR, 0, &|w| {
            w.raw(&[family(address), prefix, 0, RT_SCOPE_UNIVERSE]);
            w.raw(&link.to_ne_bytes());
            w.put(IFA_LOCAL, &octets(address));
        })
    }

    pub(crate) fn add_wireguard(&self, name: &str) -> io::Result<()> {
        self.execute(RTM_NEWLINK, CREATE | EXCLUSIVE, &|w| {
            w.raw(&link_header(0, 0));
            w.put_text(IFLA_IFNAME, name);
            w.nest(IFLA_LINKINFO, |w| w.put(IFLA_INFO_KIND, b"wireguard"));
        })
    }

    /// Creates a VXLAN device that learns nothing from packets.
    pub(crate) fn add_vxlan(&self, name: &str, mac: Mac, source: IpAddr) -> io::Result<()> {
        let local = if source.is_ipv6() { IFLA_VXLAN_LOCAL6 } else { IFLA_VXLAN_LOCAL };
        self.execute(RTM_NEWLINK, CREATE | EXCLUSIVE, &|w| {
            w.raw(&link_header(0, 0));
            w.put_text(IFLA_IFNAME, name);
            // systemd-udevd replaces a random address, but not one that is set at creation.
            w.put(IFLA_ADDRESS, &mac);
            w.nest(IFLA_LINKINFO, |w| {
                w.put(IFLA_INFO_KIND, b"vxlan");
                w.nest(IFLA_INFO_DATA, |w| {
                    w.put_u32(IFLA_VXLAN_ID, VNI);
                    w.put(local, &octets(source));
                    w.put(IFLA_VXLAN_LEARNING, &[0]);
                    w.put(IFLA_VXLAN_PORT, &VXLAN_PORT.to_be_bytes());
                });
            });
        })
    }

    pub(crate) fn set_up(&self, link: u32, mtu: u32) -> io::Result<()> {
        self.execute(RTM_NEWLINK, 0, &|w| {
            w.raw(&link_header(link, IFF_UP));
            w.put_u32(IFLA_MTU, mtu);
        })
    }

    pub(crate) fn delete(&self, link: u32) -> io::Result<()> {
        self.execute(RTM_DELLINK, 0, &|w| w.raw(&link_header(link, 0)))
    }
}

pub(crate) fn host_prefix(address: IpAddr) -> u8 {
    if address.is_ipv6() { 128 } else { 32 }
}

/// Returns `AF_INET` or `AF_INET6`.
pub(crate) fn family(address: IpAddr) -> u8 {
    if address.is_ipv6() { 10 } else { 2 }
}

/// Returns a `struct ifinfomsg` that sets these flags and changes no others.
fn link_header(index: u32, flags: u32) -> Vec<u8> {
    [0, index, flags, flags].map(u32::to_ne_bytes).concat()
}

fn read_link(body: &[u8]) -> Option<Link> {
    let find = |kind| Attributes::find(body, LINK_HEADER, kind);
    let flags = number(body.get(8..)?)?;
    let info = |kind| Attributes::find(find(IFLA_LINKINFO)?, 0, kind);
    let is_kind = |kind| info(IFLA_INFO_KIND).is_some_and(|it| text(it) == kind);
    let vxlan = info(IFLA_INFO_DATA).filter(|_| is_kind("vxlan"));
    let source = |kind| parse_address(Attributes::find(vxlan?, 0, kind)?);
    Some(Link {
        index: number(body.get(4..)?)?,
        mtu: number(find(IFLA_MTU)?)?,
        mac: find(IFLA_ADDRESS).and_then(|bytes| bytes.try_into().ok()),
        is_up: flags & IFF_UP != 0,
        is_loopback: flags & IFF_LOOPBACK != 0,
        is_wireguard: is_kind("wireguard"),
        vxlan_source: source(IFLA_VXLAN_LOCAL).or(source(IFLA_VXLAN_LOCAL6)),
    })
}
