//! Netlink requests for interfaces, addresses and routes, and the kernel's device events.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::OwnedFd;

use isopod_init_config::network::{Prefix, Route};
use isopod_netlink::{ACK, CREATE, EXCLUSIVE, REPLACE, REQUEST, Socket, Writer};
use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType, netlink};

use crate::classless_routes::LeasedRoute;

pub(crate) const RTM_NEWLINK: u16 = 16;
const RTM_DELLINK: u16 = 17;
const RTM_NEWADDR: u16 = 20;
const RTM_DELADDR: u16 = 21;
const RTM_NEWROUTE: u16 = 24;
const RTM_DELROUTE: u16 = 25;
pub(crate) const IFLA_IFNAME: u16 = 3;
pub(crate) const IFLA_MTU: u16 = 4;
pub(crate) const IFLA_LINKINFO: u16 = 18;
const IFLA_NET_NS_PID: u16 = 19;
pub(crate) const IFLA_INFO_KIND: u16 = 1;
pub(crate) const IFLA_INFO_DATA: u16 = 2;
const VETH_INFO_PEER: u16 = 1;
const IFA_LOCAL: u16 = 2;
const IFA_BROADCAST: u16 = 4;
const IFA_CACHEINFO: u16 = 6;
const RTA_DST: u16 = 1;
const RTA_OIF: u16 = 4;
const RTA_GATEWAY: u16 = 5;
const RTA_PRIORITY: u16 = 6;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const RT_TABLE_MAIN: u8 = 254;
const RTPROT_STATIC: u8 = 4;
const RTPROT_DHCP: u8 = 16;
const RT_SCOPE_LINK: u8 = 253;
const RTN_UNICAST: u8 = 1;
pub(crate) const IFF_UP: u32 = 1;
const RTNH_F_ONLINK: u32 = 4;

/// An entry of `interfaces` in `runtime.json`.
#[derive(Default, serde::Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Interface {
    pub(crate) name: String,
    add: String,
    peer: String,
    create_in_root: bool,
}

pub(crate) fn request(kind: u16, flags: u16, body: &dyn Fn(&mut Writer)) -> io::Result<()> {
    let mut writer = Writer::default();
    writer.message(kind, REQUEST | ACK | flags, body);
    Socket::open(None)?.execute(&writer).map_err(|(_, error)| error)
}

/// Writes a `struct ifinfomsg` that sets `flags`, and the interface's name.
pub(crate) fn link(writer: &mut Writer, name: &str, flags: u32) {
    writer.raw(&[0, 0, flags, flags].map(u32::to_ne_bytes).concat());
    writer.put_text(IFLA_IFNAME, name);
}

/// Brings an interface up.
pub(crate) fn set_up(name: &str, mtu: Option<u16>) -> io::Result<()> {
    request(RTM_NEWLINK, 0, &|writer| {
        link(writer, name, IFF_UP);
        mtu.into_iter().for_each(|mtu| writer.put_u32(IFLA_MTU, mtu.into()));
    })
}

/// Adds or renews an address, which the kernel removes when its lifetime ends.
pub(crate) fn add_address(
    index: u32,
    address: Ipv4Addr,
    mask: Ipv4Addr,
    lifetime_s: u32,
) -> io::Result<()> {
    request(RTM_NEWADDR, CREATE | REPLACE, &|writer| {
        writer.raw(&[[2, mask.to_bits().leading_ones() as u8, 0, 0], index.to_ne_bytes()].concat());
        writer.put(IFA_LOCAL, &address.octets());
        writer.put(IFA_BROADCAST, &(address | !mask).octets());
        writer.put(IFA_CACHEINFO, &[lifetime_s, lifetime_s, 0, 0].map(u32::to_ne_bytes).concat());
    })
}

/// Adds or renews an address from DHCPv6, which says nothing about the link's prefix.
pub(crate) fn add_leased_address(index: u32, address: Ipv6Addr, lifetime_s: u32) -> io::Result<()> {
    request(RTM_NEWADDR, CREATE | REPLACE, &|writer| {
        writer.raw(&[[AF_INET6, 128, 0, 0], index.to_ne_bytes()].concat());
        writer.put(IFA_LOCAL, &address.octets());
        writer.put(IFA_CACHEINFO, &[lifetime_s, lifetime_s, 0, 0].map(u32::to_ne_bytes).concat());
    })
}

/// Sets a route from a lease. Earlier interfaces are preferred.
pub(crate) fn add_leased_route(index: u32, route: &LeasedRoute) -> io::Result<()> {
    request(RTM_NEWROUTE, CREATE | REPLACE, &|writer| write_leased_route(writer, index, route))
}

/// Removes a route that the lease no longer has.
pub(crate) fn remove_leased_route(index: u32, route: &LeasedRoute) -> io::Result<()> {
    request(RTM_DELROUTE, 0, &|writer| write_leased_route(writer, index, route))
}

fn write_leased_route(writer: &mut Writer, index: u32, route: &LeasedRoute) {
    // Clouds hand out /32 addresses, whose gateway is outside the subnet.
    let (scope, flags) =
        if route.gateway.is_some() { (0, RTNH_F_ONLINK) } else { (RT_SCOPE_LINK, 0) };
    let length = route.prefix_length;
    writer.raw(&[AF_INET, length, 0, 0, RT_TABLE_MAIN, RTPROT_DHCP, scope, RTN_UNICAST]);
    writer.raw(&flags.to_ne_bytes());
    writer.put(RTA_DST, &route.destination.octets());
    if let Some(gateway) = route.gateway {
        writer.put(RTA_GATEWAY, &gateway.octets());
    }
    writer.put_u32(RTA_OIF, index);
    writer.put_u32(RTA_PRIORITY, 200 + index);
}

/// Removes all IPv4 addresses of an interface, and with the last one its IPv4 routes.
pub(crate) fn flush_addresses(index: u32) {
    // Without attributes, the request removes the first address.
    let first = [[AF_INET, 0, 0, 0], index.to_ne_bytes()].concat();
    while request(RTM_DELADDR, 0, &|writer| writer.raw(&first)).is_ok() {}
}

/// Adds an address that does not expire.
pub(crate) fn add_static_address(index: u32, (address, length): Prefix) -> io::Result<()> {
    let (family, octets) = encode(address);
    request(RTM_NEWADDR, CREATE | REPLACE, &|writer| {
        writer.raw(&[[family, length, 0, 0], index.to_ne_bytes()].concat());
        writer.put(IFA_LOCAL, &octets);
        if let (IpAddr::V4(address), 0..=30) = (address, length) {
            writer.put(IFA_BROADCAST, &(address.to_bits() | u32::MAX >> length).to_be_bytes());
        }
    })
}

/// Adds a route through an interface.
pub(crate) fn add_static_route(index: u32, route: &Route) -> io::Result<()> {
    let (destination, length) = route.destination;
    let (family, octets) = encode(destination);
    let (scope, flags) =
        if route.gateway.is_some() { (0, RTNH_F_ONLINK) } else { (RT_SCOPE_LINK, 0) };
    request(RTM_NEWROUTE, CREATE | REPLACE, &|writer| {
        writer.raw(&[family, length, 0, 0, RT_TABLE_MAIN, RTPROT_STATIC, scope, RTN_UNICAST]);
        writer.raw(&flags.to_ne_bytes());
        writer.put(RTA_DST, &octets);
        if let Some(gateway) = route.gateway {
            writer.put(RTA_GATEWAY, &encode(gateway).1);
        }
        writer.put_u32(RTA_OIF, index);
        // Static routes are preferred to those from DHCP.
        writer.put_u32(RTA_PRIORITY, route.metric.unwrap_or(100 + index));
    })
}

fn encode(address: IpAddr) -> (u8, Vec<u8>) {
    match address {
        IpAddr::V4(address) => (AF_INET, address.octets().into()),
        IpAddr::V6(address) => (AF_INET6, address.octets().into()),
    }
}

/// Creates an interface in a process's network namespace, or moves an existing one there.
pub(crate) fn attach(interface: &Interface, pid: i32) -> io::Result<()> {
    let is_veth = !interface.peer.is_empty();
    let creates = is_veth || !interface.add.is_empty();
    let moves = is_veth || !creates || interface.create_in_root;
    if is_veth {
        // The pair of an earlier run lingers until its namespace is destroyed.
        request(RTM_DELLINK, 0, &|writer| link(writer, &interface.peer, 0)).ok();
    }
    if creates {
        request(RTM_NEWLINK, CREATE | EXCLUSIVE, &|writer| {
            link(writer, &interface.name, 0);
            if !moves {
                writer.put_u32(IFLA_NET_NS_PID, pid as u32);
            }
            writer.nest(IFLA_LINKINFO, |writer| {
                writer.put_text(IFLA_INFO_KIND, if is_veth { "veth" } else { &interface.add });
                if is_veth {
                    writer.nest(IFLA_INFO_DATA, |writer| {
                        writer.nest(VETH_INFO_PEER, |writer| link(writer, &interface.peer, 0))
                    });
                }
            });
        })?;
    }
    if moves {
        request(RTM_NEWLINK, 0, &|writer| {
            link(writer, &interface.name, 0);
            writer.put_u32(IFLA_NET_NS_PID, pid as u32);
        })?;
    }
    Ok(())
}

/// Opens a socket that receives the kernel's device events.
pub(crate) fn uevent_socket() -> io::Result<OwnedFd> {
    let protocol = Some(netlink::KOBJECT_UEVENT);
    let socket = rustix::net::socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        protocol,
    )?;
    rustix::net::bind(&socket, &netlink::SocketAddrNetlink::new(0, 1))?;
    Ok(socket)
}

/// Returns the module aliases in the pending device events.
pub(crate) fn read_modaliases(socket: &OwnedFd) -> Vec<String> {
    let mut aliases = Vec::new();
    let mut buffer = [0; 4096];
    while let Ok((length, _)) = rustix::net::recv(socket, &mut buffer, RecvFlags::DONTWAIT) {
        let event = String::from_utf8_lossy(&buffer[..length]);
        aliases.extend(
            event
                .split('\0')
                .filter_map(|field| field.strip_prefix("MODALIAS="))
                .map(str::to_owned),
        );
    }
    aliases
}
