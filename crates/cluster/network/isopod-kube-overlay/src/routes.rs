//! Routes, neighbours and VXLAN forwarding entries, by rtnetlink.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use isopod_netfilter::{Subnet, octets, parse_address};
use isopod_netlink::{Attributes, CREATE, REPLACE, Writer, number};

use crate::links::{Links, Mac, family};

const RTM_NEWROUTE: u16 = 24;
pub(crate) const RTM_DELROUTE: u16 = 25;
const RTM_GETROUTE: u16 = 26;
const RTM_NEWNEIGH: u16 = 28;
pub(crate) const RTM_DELNEIGH: u16 = 29;
const RTM_GETNEIGH: u16 = 30;
/// Marks our routes, so that no other is deleted.
pub(crate) const RTPROT_ISOPOD: u8 = 105;
const RT_TABLE_MAIN: u8 = 254;
const RTN_UNICAST: u8 = 1;
const RTN_UNREACHABLE: u8 = 7;
const RT_SCOPE_LINK: u8 = 253;
const RTNH_F_ONLINK: u32 = 4;
const RTA_DST: u16 = 1;
const RTA_OIF: u16 = 4;
const RTA_GATEWAY: u16 = 5;
const RTA_PRIORITY: u16 = 6;
/// Loses against the route of the bridge, should one node have the whole range.
const UNREACHABLE_METRIC: u32 = 50_000;
const NDA_DST: u16 = 1;
const NDA_LLADDR: u16 = 2;
const NUD_PERMANENT: u16 = 0x80;
const NTF_SELF: u8 = 2;
const AF_BRIDGE: u8 = 7;
/// The size of both `struct rtmsg` and `struct ndmsg`.
const HEADER: usize = 12;

/// An entry in one of the kernel's tables that leads to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Entry {
    /// Sends frames for a MAC address through the tunnel to a node's address.
    Forwarding { device: u32, mac: Mac, node: IpAddr },
    /// Resolves a gateway on the tunnel without ARP.
    Neighbour { device: u32, mac: Mac, gateway: IpAddr },
    /// Leads to a node's pods. Without a device, the kernel finds the gateway's link.
    Route { device: Option<u32>, network: IpAddr, prefix: u8, gateway: IpAddr },
    /// Leads to a node's pods through a device that needs no gateway.
    Direct { device: u32, network: IpAddr, prefix: u8 },
    /// Keeps packets for pods that have no route from taking the default route.
    Unreachable { network: IpAddr, prefix: u8 },
}

impl Links {
    /// Returns our routes, and the entries of the VXLAN device.
    pub(crate) fn entries(&self, device: Option<u32>) -> io::Result<BTreeSet<Entry>> {
        let routes = self.dump(RTM_GETROUTE, &[0; HEADER])?;
        let mut entries = BTreeSet::from_iter(routes.iter().filter_map(|body| read_route(body)));
        for family in [0, AF_BRIDGE].into_iter().filter(|_| device.is_some()) {
            let mut header = [0; HEADER];
            header[0] = family;
            let neighbours = self.dump(RTM_GETNEIGH, &header)?;
            entries.extend(neighbours.iter().filter_map(|body| read_neighbour(body, device?)));
        }
        Ok(entries)
    }

    /// Returns our routes through a device that needs no gateway.
    pub(crate) fn direct_routes(&self, device: u32) -> io::Result<BTreeSet<Entry>> {
        let read = |body: &Vec<u8>| {
            let find = |kind| Attributes::find(body, HEADER, kind);
            let network = parse_address(find(RTA_DST)?)?;
            let is_ours = body[4..6] == [RT_TABLE_MAIN, RTPROT_ISOPOD];
            let route = Entry::Direct { device, network, prefix: body[1] };
            (is_ours && find(RTA_OIF).and_then(number) == Some(device)).then_some(route)
        };
        Ok(self.dump(RTM_GETROUTE, &[0; HEADER])?.iter().filter_map(read).collect())
    }

    pub(crate) fn add_entry(&self, entry: Entry) -> io::Result<()> {
        let kind = if entry.is_route() { RTM_NEWROUTE } else { RTM_NEWNEIGH };
        self.execute(kind, CREATE | REPLACE, &|w| entry.write(w))
    }

    pub(crate) fn delete_entry(&self, entry: Entry) -> io::Result<()> {
        let kind = if entry.is_route() { RTM_DELROUTE } else { RTM_DELNEIGH };
        self.execute(kind, 0, &|w| entry.write(w))
    }
}

impl Entry {
    pub(crate) fn unreachable(cidr: &Subnet) -> Self {
        Self::Unreachable { network: cidr.network().address(), prefix: cidr.prefix() }
    }

    fn is_route(self) -> bool {
        !matches!(self, Self::Forwarding { .. } | Self::Neighbour { .. })
    }

    fn write(self, w: &mut Writer) {
        let (family, flags, device, mac, address) = match self {
            Self::Forwarding { device, mac, node } => (AF_BRIDGE, NTF_SELF, device, mac, node),
            Self::Neighbour { device, mac, gateway } => (family(gateway), 0, device, mac, gateway),
            Self::Direct { device, network, prefix } => {
                write_route(w, (network, prefix), RT_SCOPE_LINK, RTN_UNICAST, 0);
                return w.put_u32(RTA_OIF, device);
            }
            Self::Unreachable { network, prefix } => {
                write_route(w, (network, prefix), 0, RTN_UNREACHABLE, 0);
                return w.put_u32(RTA_PRIORITY, UNREACHABLE_METRIC);
            }
            Self::Route { device, network, prefix, gateway } => {
                let flags = device.map_or(0, |_| RTNH_F_ONLINK);
                write_route(w, (network, prefix), 0, RTN_UNICAST, flags);
                w.put(RTA_GATEWAY, &octets(gateway));
                return device.into_iter().for_each(|device| w.put_u32(RTA_OIF, device));
            }
        };
        let [state_0, state_1] = NUD_PERMANENT.to_ne_bytes();
        w.raw(&[family, 0, 0, 0]);
        w.raw(&device.to_ne_bytes());
        w.raw(&[state_0, state_1, flags, 0]);
        w.put(NDA_DST, &octets(address));
        w.put(NDA_LLADDR, &mac);
    }
}

/// Writes a `struct rtmsg` and the destination.
fn write_route(w: &mut Writer, (network, prefix): (IpAddr, u8), scope: u8, kind: u8, flags: u32) {
    w.raw(&[family(network), prefix, 0, 0, RT_TABLE_MAIN, RTPROT_ISOPOD, scope, kind]);
    w.raw(&flags.to_ne_bytes());
    w.put(RTA_DST, &octets(network));
}

fn read_route(body: &[u8]) -> Option<Entry> {
    let find = |kind| Attributes::find(body, HEADER, kind);
    let is_on_link = number(body.get(8..)?)? & RTNH_F_ONLINK != 0;
    if body[4..6] != [RT_TABLE_MAIN, RTPROT_ISOPOD] {
        return None;
    }
    let network = parse_address(find(RTA_DST)?)?;
    if body[7] == RTN_UNREACHABLE {
        return Some(Entry::Unreachable { network, prefix: body[1] });
    }
    Some(Entry::Route {
        device: find(RTA_OIF).and_then(number).filter(|_| is_on_link),
        network,
        prefix: body[1],
        gateway: parse_address(find(RTA_GATEWAY)?)?,
    })
}

fn is_permanent(neighbour: &[u8]) -> bool {
    let state = neighbour.get(8..10).and_then(|bytes| bytes.try_into().ok());
    state.is_some_and(|bytes| u16::from_ne_bytes(bytes) & NUD_PERMANENT != 0)
}

fn read_neighbour(body: &[u8], device: u32) -> Option<Entry> {
    if number(body.get(4..)?)? != device || !is_permanent(body) {
        return None;
    }
    let address = parse_address(Attributes::find(body, HEADER, NDA_DST)?)?;
    let mac = Attributes::find(body, HEADER, NDA_LLADDR)?.try_into().ok()?;
    Some(match body[0] {
        AF_BRIDGE => Entry::Forwarding { device, mac, node: address },
        _ => Entry::Neighbour { device, mac, gateway: address },
    })
}
