//! Network interfaces, addresses and routes: rtnetlink.
//!
//! Each function is one call of the kernel, or one batch of requests in one call. An interface of
//! a container is made in its namespace rather than moved there, since moving waits for a grace
//! period of the kernel's.

use crate::error::{Error, Result};
use crate::mac::Mac;
use crate::netlink::{self, Attributes, Socket, Writer, number, text};
use crate::nft::Subnet;
pub(crate) use crate::nft::{octets, parse_address as ip};
use std::net::IpAddr;
use std::os::fd::{AsRawFd, BorrowedFd};

const NEW_LINK: u16 = 16;
const DEL_LINK: u16 = 17;
const GET_LINK: u16 = 18;
const NEW_ADDRESS: u16 = 20;
const GET_ADDRESS: u16 = 22;
const NEW_ROUTE: u16 = 24;
const DEL_ROUTE: u16 = 25;
const GET_ROUTE: u16 = 26;
const RTM_DELNEIGH: u16 = 29;
const NDA_DST: u16 = 1;

/// The group of interfaces that all engines' bridges are in, by which their rules know each
/// other's: "isop" as a number.
pub const BRIDGE_GROUP: u32 = 0x6973_6f70;

const IFLA_ADDRESS: u16 = 1;
const IFLA_IFNAME: u16 = 3;
const IFLA_MTU: u16 = 4;
const IFLA_LINK: u16 = 5;
const IFLA_MASTER: u16 = 10;
const IFLA_LINKINFO: u16 = 18;
const IFLA_IFALIAS: u16 = 20;
const IFLA_AF_SPEC: u16 = 26;
const IFLA_GROUP: u16 = 27;
const IFLA_NET_NS_FD: u16 = 28;
const IFLA_INFO_KIND: u16 = 1;
const IFLA_INFO_DATA: u16 = 2;
const IFLA_INFO_SLAVE_KIND: u16 = 4;
const IFLA_INFO_SLAVE_DATA: u16 = 5;
const VETH_INFO_PEER: u16 = 1;
const IFLA_MACVLAN_MODE: u16 = 1;
const IFLA_INET6_ADDR_GEN_MODE: u16 = 8;
const ADDR_GEN_NONE: u8 = 1;
const IFLA_BRPORT_STATE: u16 = 1;
const BR_STATE_DISABLED: u8 = 0;
const IFLA_BRPORT_MODE: u16 = 4;
const IFLA_BRPORT_ISOLATED: u16 = 33;

const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;
const IFA_BROADCAST: u16 = 4;
const IFA_FLAGS: u16 = 8;
/// No duplicate address detection: we know who has which address, and it takes a second.
const IFA_F_NODAD: u32 = 0x02;

const RTA_DST: u16 = 1;
const RTA_OIF: u16 = 4;
const RTA_GATEWAY: u16 = 5;
const RT_TABLE_MAIN: u32 = 254;
const RTPROT_STATIC: u8 = 4;
const RTN_UNICAST: u8 = 1;
const RT_SCOPE_LINK: u8 = 253;

const IFF_UP: u32 = 1;
const LINK_HEADER: usize = 16;
const ADDRESS_HEADER: usize = 8;
const ROUTE_HEADER: usize = 12;

/// Length of an interface's name, without the zero at its end.
pub(crate) const NAME_LIMIT: usize = 15;

/// An interface as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) index: u32,
    pub(crate) name: String,
    pub(crate) alias: String,
    pub(crate) kind: String,
    /// The index of the bridge that it is a port of, or 0.
    pub(crate) master: u32,
    pub(crate) mtu: u32,
    pub(crate) mac: Option<Mac>,
    pub(crate) is_up: bool,
}

/// A route, with the kernel's description by which it can be deleted.
#[derive(Debug)]
pub(crate) struct Route {
    pub(crate) destination: Subnet,
    message: Vec<u8>,
}

/// A pair of virtual interfaces: one on a bridge, one in a container.
#[derive(Debug)]
pub(crate) struct Pair<'a> {
    pub(crate) name: &'a str,
    /// Index of the bridge.
    pub(crate) bridge: u32,
    pub(crate) peer_name: &'a str,
    pub(crate) peer_namespace: BorrowedFd<'a>,
    pub(crate) peer_mac: Mac,
    pub(crate) mtu: u32,
    /// Whether the port cannot speak with other such ports.
    pub(crate) isolated: bool,
}

/// rtnetlink in one network namespace.
#[derive(Debug)]
pub(crate) struct Links {
    socket: Socket,
}

/// A way out of the host.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DefaultRoute {
    pub(crate) is_v6: bool,
    /// The index of its interface, or 0 if it has several.
    pub(crate) interface: u32,
}

impl Links {
    /// In the namespace of the calling thread.
    pub(crate) fn open() -> Result<Self> {
        Socket::open(None)
            .map(|socket| Self { socket })
            .map_err(Error::system("open an rtnetlink socket"))
    }

    fn execute(&self, action: impl Into<String>, requests: &Writer) -> Result<()> {
        self.socket
            .execute(requests)
            .map_err(|(_, source)| Error::System { action: action.into(), source })
    }

    /// Makes a bridge and brings it up.
    pub(crate) fn add_bridge(&self, name: &str, mac: Mac, mtu: u32, alias: &str) -> Result<()> {
        let mut requests = Writer::default();
        let flags = netlink::ACK | netlink::CREATE | netlink::EXCLUSIVE;
        requests.message(NEW_LINK, flags, |w| {
            w.raw(&link_header(0, IFF_UP));
            w.put_text(IFLA_IFNAME, name);
            w.put(IFLA_ADDRESS, &mac.0);
            w.put_u32(IFLA_MTU, mtu);
            w.put_u32(IFLA_GROUP, BRIDGE_GROUP);
            w.nest(IFLA_LINKINFO, |w| w.put(IFLA_INFO_KIND, b"bridge"));
        });
        // A name alone is enough to find it, and an alias can only be set on what exists.
        requests.message(NEW_LINK, netlink::ACK, |w| {
            w.raw(&link_header(0, 0));
            w.put_text(IFLA_IFNAME, name);
            w.put(IFLA_IFALIAS, alias.as_bytes());
        });
        self.execute(format!("create bridge {name}"), &requests)
    }

    /// Makes a pair of interfaces: one a port of a bridge and up, the other in another namespace.
    pub(crate) fn add_pair(&self, pair: &Pair<'_>) -> Result<()> {
        let mut requests = Writer::default();
        let flags = netlink::ACK | netlink::CREATE | netlink::EXCLUSIVE;
        requests.message(NEW_LINK, flags, |w| {
            w.raw(&link_header(0, 0));
            w.put_text(IFLA_IFNAME, pair.name);
            w.put_u32(IFLA_MTU, pair.mtu);
            w.put_u32(IFLA_MASTER, pair.bridge);
            w.nest(IFLA_LINKINFO, |w| {
                w.put(IFLA_INFO_KIND, b"veth");
                w.nest(IFLA_INFO_DATA, |w| {
                    w.nest(VETH_INFO_PEER, |w| {
                        w.raw(&link_header(0, 0));
                        w.put_text(IFLA_IFNAME, pair.peer_name);
                        w.put(IFLA_ADDRESS, &pair.peer_mac.0);
                        w.put_u32(IFLA_MTU, pair.mtu);
                        w.put_u32(IFLA_NET_NS_FD, pair.peer_namespace.as_raw_fd() as u32);
                    });
                });
            });
        });
        if pair.mtu >= IPV6_MIN_MTU {
            put_no_automatic_addresses(&mut requests, |w| {
                w.raw(&link_header(0, 0));
                w.put_text(IFLA_IFNAME, pair.name);
            });
        }
        requests.message(NEW_LINK, netlink::ACK, |w| {
            w.raw(&link_header(0, IFF_UP));
            w.put_text(IFLA_IFNAME, pair.name);
            put_port_flags(w, pair.isolated);
        });
        self.execute(format!("create veth pair {} and {}", pair.name, pair.peer_name), &requests)
    }

    /// Makes an interface of a container that is another face of one of the host's.
    pub(crate) fn add_macvlan(
        &self,
        parent: u32,
        name: &str,
        mac: Mac,
        mode: u32,
        namespace: BorrowedFd<'_>,
    ) -> Result<()> {
        let mut requests = Writer::default();
        let flags = netlink::ACK | netlink::CREATE | netlink::EXCLUSIVE;
        requests.message(NEW_LINK, flags, |w| {
            w.raw(&link_header(0, 0));
            w.put_text(IFLA_IFNAME, name);
            w.put(IFLA_ADDRESS, &mac.0);
            w.put_u32(IFLA_LINK, parent);
            w.put_u32(IFLA_NET_NS_FD, namespace.as_raw_fd() as u32);
            w.nest(IFLA_LINKINFO, |w| {
                w.put(IFLA_INFO_KIND, b"macvlan");
                w.nest(IFLA_INFO_DATA, |w| w.put_u32(IFLA_MACVLAN_MODE, mode));
            });
        });
        self.execute(format!("create macvlan interface {name}"), &requests)
    }

    /// Brings an interface up.
    pub(crate) fn set_up(&self, index: u32) -> Result<()> {
        let mut requests = Writer::default();
        requests.message(NEW_LINK, netlink::ACK, |w| w.raw(&link_header(index, IFF_UP)));
        self.execute(format!("bring up interface {index}"), &requests)
    }

    pub(crate) fn set_mtu(&self, index: u32, mtu: u32) -> Result<()> {
        let mut requests = Writer::default();
        requests.message(NEW_LINK, netlink::ACK, |w| {
            w.raw(&link_header(index, 0));
            w.put_u32(IFLA_MTU, mtu);
        });
        self.execute(format!("set the MTU of interface {index} to {mtu}"), &requests)
    }

    /// Makes an interface a port of a bridge and brings it up.
    pub(crate) fn set_master(&self, index: u32, bridge: u32, isolated: bool) -> Result<()> {
        let mut requests = Writer::default();
        requests.message(NEW_LINK, netlink::ACK, |w| {
            w.raw(&link_header(index, IFF_UP));
            w.put_u32(IFLA_MASTER, bridge);
        });
        // The kernel drops a port's flags when the port leaves its bridge.
        requests.message(NEW_LINK, netlink::ACK, |w| {
            w.raw(&link_header(index, IFF_UP));
            put_port_flags(w, isolated);
        });
        self.execute(format!("attach interface {index} to its bridge"), &requests)
    }

    /// Stops a bridge's port from passing frames. Unlike its removal, this does not wait for an RCU
    /// grace period.
    pub(crate) fn disable_port(&self, name: &str) -> Result<()> {
        let mut requests = Writer::default();
        requests.message(NEW_LINK, netlink::ACK, |w| {
            w.raw(&link_header(0, 0));
            w.put_text(IFLA_IFNAME, name);
            w.nest(IFLA_LINKINFO, |w| {
                w.put_text(IFLA_INFO_SLAVE_KIND, "bridge");
                w.nest(IFLA_INFO_SLAVE_DATA, |w| w.put(IFLA_BRPORT_STATE, &[BR_STATE_DISABLED]));
            });
        });
        self.execute(format!("disable the bridge port {name}"), &requests)
    }

    /// Removes an address from an interface's neighbour cache, if it is there.
    pub(crate) fn forget_neighbour(&self, index: u32, address: IpAddr) -> Result<()> {
        // `struct ndmsg`: the family, padding, the interface, and the state, flags and type.
        let mut header = [0; 12];
        header[0] = if address.is_ipv6() { libc::AF_INET6 } else { libc::AF_INET } as u8;
        header[4..8].copy_from_slice(&index.to_ne_bytes());

        let mut requests = Writer::default();
        requests.message(RTM_DELNEIGH, netlink::ACK, |w| {
            w.raw(&header);
            w.put(NDA_DST, &octets(address));
        });
        match self.execute(format!("forget the neighbour {address}"), &requests) {
            Err(error) if error.errno() == Some(libc::ENOENT) => Ok(()),
            done => done,
        }
    }

    /// Removes an interface; one that is gone already is fine.
    pub(crate) fn remove(&self, name: &str) -> Result<()> {
        let mut requests = Writer::default();
        requests.message(DEL_LINK, netlink::ACK, |w| {
            w.raw(&link_header(0, 0));
            w.put_text(IFLA_IFNAME, name);
        });
        match self.execute(format!("remove interface {name}"), &requests) {
            Err(error) if error.errno() == Some(libc::ENODEV) => Ok(()),
            done => done,
        }
    }

    /// Gives an interface addresses, brings it up, and adds default routes.
    pub(crate) fn configure(
        &self,
        index: u32,
        addresses: &[Subnet],
        gateways: &[IpAddr],
    ) -> Result<()> {
        if !addresses.iter().any(Subnet::is_v6) && has_ipv6() {
            let mut request = Writer::default();
            put_no_automatic_addresses(&mut request, |w| w.raw(&link_header(index, 0)));
            match self
                .execute(format!("turn off automatic addresses of interface {index}"), &request)
            {
                // Its MTU is below `IPV6_MIN_MTU`.
                Err(error) if error.errno() == Some(libc::EAFNOSUPPORT) => {}
                done => done?,
            }
        }

        let mut requests = Writer::default();
        for address in addresses {
            put_address(&mut requests, index, *address);
        }
        requests.message(NEW_LINK, netlink::ACK, |w| w.raw(&link_header(index, IFF_UP)));
        for gateway in gateways {
            put_default_route(&mut requests, index, *gateway);
        }
        self.execute(format!("configure addresses and routes of interface {index}"), &requests)
    }

    /// Adds an address; one that is there already is fine.
    pub(crate) fn add_address(&self, index: u32, address: Subnet) -> Result<()> {
        let mut requests = Writer::default();
        put_address(&mut requests, index, address);
        match self.execute(format!("add address {address} to interface {index}"), &requests) {
            Err(error) if error.errno() == Some(libc::EEXIST) => Ok(()),
            done => done,
        }
    }

    /// Makes this the default route of its family.
    pub(crate) fn set_default_route(&self, index: u32, gateway: IpAddr) -> Result<()> {
        let mut requests = Writer::default();
        put_default_route(&mut requests, index, gateway);
        self.execute(format!("set the default route via {gateway}"), &requests)
    }

    /// Removes the default routes of a family.
    pub(crate) fn remove_default_routes(&self, v6: bool) -> Result<()> {
        for _ in 0..16 {
            let mut requests = Writer::default();
            requests.message(DEL_ROUTE, netlink::ACK, |w| {
                w.raw(&route_header(family(v6), 0, RT_TABLE_MAIN as u8, 0, 0, 0));
            });
            match self.execute("remove the default route", &requests) {
                Ok(()) => {}
                Err(error) if matches!(error.errno(), Some(libc::ESRCH | libc::ENOENT)) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// One interface by name.
    pub(crate) fn find(&self, name: &str) -> Result<Option<Link>> {
        let mut request = Writer::default();
        request.message(GET_LINK, 0, |w| {
            w.raw(&link_header(0, 0));
            w.put_text(IFLA_IFNAME, name);
        });
        let found = self
            .socket
            .get(&request)
            .map_err(Error::system(format!("look up interface {name}")))?;
        Ok(found.as_deref().and_then(read_link))
    }

    /// The index of an interface that must exist.
    pub(crate) fn index(&self, name: &str) -> Result<u32> {
        self.find(name)?
            .map(|link| link.index)
            .ok_or_else(|| Error::NotFound(format!("interface {name} not found")))
    }

    /// All interfaces.
    pub(crate) fn list(&self) -> Result<Vec<Link>> {
        let entries = self.table(GET_LINK, LINK_HEADER, "list the interfaces")?;
        Ok(entries.iter().filter_map(|body| read_link(body)).collect())
    }

    /// Lists the bridges. The kernel filters by kind, so containers' interfaces cost nothing.
    fn bridges(&self) -> Result<Vec<Link>> {
        let mut request = Writer::default();
        request.message(GET_LINK, netlink::DUMP, |w| {
            w.raw(&link_header(0, 0));
            w.nest(IFLA_LINKINFO, |w| w.put_text(IFLA_INFO_KIND, "bridge"));
        });
        let entries = self.socket.dump(&request).map_err(Error::system("list the bridges"))?;
        let links = entries.iter().filter_map(|body| read_link(body));
        Ok(links.filter(|link| link.kind == "bridge").collect())
    }

    /// Lists the names of the bridges.
    pub(crate) fn bridge_names(&self) -> Result<Vec<String>> {
        Ok(self.bridges()?.into_iter().map(|link| link.name).collect())
    }

    /// Whether an engine other than the one whose aliases start with `own_prefix` has a bridge.
    pub(crate) fn has_other_engine(&self, own_prefix: &str) -> Result<bool> {
        let is_other = |alias: &str| alias.starts_with("isopod ") && !alias.starts_with(own_prefix);
        Ok(self.bridges()?.iter().any(|link| is_other(&link.alias)))
    }

    /// All addresses, with the index of the interface that has them.
    pub(crate) fn addresses(&self) -> Result<Vec<(u32, Subnet)>> {
        let entries = self.table(GET_ADDRESS, ADDRESS_HEADER, "list the addresses")?;
        Ok(entries.iter().filter_map(|body| read_address(body)).collect())
    }

    /// The destinations of all routes but default ones, and the interfaces that they lead to.
    pub(crate) fn routes(&self) -> Result<Vec<(u32, Subnet)>> {
        let entries = self.table(GET_ROUTE, ROUTE_HEADER, "list the routes")?;
        Ok(entries.iter().filter_map(|body| read_route(body)).collect())
    }

    /// Lists the default routes of all tables, and the halves by which a VPN overrides them.
    pub(crate) fn default_routes(&self) -> Result<Vec<DefaultRoute>> {
        let entries = self.table(GET_ROUTE, ROUTE_HEADER, "list the routes")?;
        Ok(entries.iter().filter_map(|body| read_default_route(body)).collect())
    }

    /// Whether there are default routes, and all of them are for IPv6.
    pub(crate) fn has_only_ipv6(&self) -> Result<bool> {
        let routes = self.default_routes()?;
        Ok(!routes.is_empty() && routes.iter().all(|route| route.is_v6))
    }

    /// Lists the routes of all tables that have this protocol.
    pub(crate) fn routes_of_protocol(&self, protocol: u8) -> Result<Vec<Route>> {
        let route = |message: Vec<u8>| {
            let address = Attributes::find(&message, ROUTE_HEADER, RTA_DST).and_then(ip)?;
            let destination = Subnet::new(address, message[1])?;
            (message[5] == protocol).then_some(Route { destination, message })
        };
        let entries = self.table(GET_ROUTE, ROUTE_HEADER, "list the routes")?;
        Ok(entries.into_iter().filter_map(route).collect())
    }

    pub(crate) fn remove_route(&self, route: &Route) -> Result<()> {
        let mut requests = Writer::default();
        requests.message(DEL_ROUTE, netlink::ACK, |w| w.raw(&route.message));
        self.execute(format!("remove the route to {}", route.destination), &requests)
    }

    fn table(&self, kind: u16, header: usize, action: &str) -> Result<Vec<Vec<u8>>> {
        let mut request = Writer::default();
        request.message(kind, netlink::DUMP, |w| w.raw(&vec![0; header]));
        self.socket.dump(&request).map_err(Error::system(action))
    }
}

/// `struct ifinfomsg`; `flags` are those to set.
fn link_header(index: u32, flags: u32) -> [u8; LINK_HEADER] {
    let mut header = [0; LINK_HEADER];
    header[4..8].copy_from_slice(&index.to_ne_bytes());
    header[8..12].copy_from_slice(&flags.to_ne_bytes());
    header[12..16].copy_from_slice(&flags.to_ne_bytes());
    header
}

/// The kernel gives an interface with a smaller MTU no IPv6 at all, and refuses its settings.
const IPV6_MIN_MTU: u32 = 1280;

pub(crate) fn has_ipv6() -> bool {
    std::path::Path::new("/proc/sys/net/ipv6").exists()
}

/// Adds the flags of a container's bridge port: hairpin mode, and isolation from other containers.
fn put_port_flags(w: &mut Writer, isolated: bool) {
    w.nest(IFLA_LINKINFO, |w| {
        w.put_text(IFLA_INFO_SLAVE_KIND, "bridge");
        w.nest(IFLA_INFO_SLAVE_DATA, |w| {
            // Where the kernel passes bridged packets to nftables, a container that asks
            // itself by the host's address gets its packets back by the same port.
            w.put(IFLA_BRPORT_MODE, &[1]);
            w.put(IFLA_BRPORT_ISOLATED, &[u8::from(isolated)]);
        });
    });
}

/// No link-local address, and none of the traffic that comes with it. The kernel takes that for an
/// interface that exists already only, and it has to be said before that is up.
fn put_no_automatic_addresses(requests: &mut Writer, target: impl FnOnce(&mut Writer)) {
    if !has_ipv6() {
        return;
    }
    requests.message(NEW_LINK, netlink::ACK, |w| {
        target(w);
        w.nest(IFLA_AF_SPEC, |w| {
            w.nest(libc::AF_INET6 as u16, |w| w.put(IFLA_INET6_ADDR_GEN_MODE, &[ADDR_GEN_NONE]));
        });
    });
}

fn family(v6: bool) -> u8 {
    (if v6 { libc::AF_INET6 } else { libc::AF_INET }) as u8
}

fn put_address(requests: &mut Writer, index: u32, subnet: Subnet) {
    let flags = netlink::ACK | netlink::CREATE | netlink::EXCLUSIVE;
    requests.message(NEW_ADDRESS, flags, |w| {
        let mut header = [0; ADDRESS_HEADER];
        header[0] = family(subnet.is_v6());
        header[1] = subnet.prefix();
        header[4..8].copy_from_slice(&index.to_ne_bytes());
        w.raw(&header);
        let address = octets(subnet.address());
        w.put(IFA_LOCAL, &address);
        w.put(IFA_ADDRESS, &address);
        if subnet.is_v6() {
            w.put_u32(IFA_FLAGS, IFA_F_NODAD);
        } else if subnet.prefix() < 31 {
            w.put(IFA_BROADCAST, &octets(subnet.with_bits(subnet.last())));
        }
    });
}

fn route_header(
    family: u8,
    prefix: u8,
    table: u8,
    protocol: u8,
    scope: u8,
    kind: u8,
) -> [u8; ROUTE_HEADER] {
    let mut header = [0; ROUTE_HEADER];
    header[0] = family;
    header[1] = prefix;
    header[4] = table;
    header[5] = protocol;
    header[6] = scope;
    header[7] = kind;
    header
}

/// An unspecified gateway stands for "on this link".
fn put_default_route(requests: &mut Writer, index: u32, gateway: IpAddr) {
    let flags = netlink::ACK | netlink::CREATE | netlink::REPLACE;
    requests.message(NEW_ROUTE, flags, |w| {
        let scope = if gateway.is_unspecified() { RT_SCOPE_LINK } else { 0 };
        w.raw(&route_header(
            family(gateway.is_ipv6()),
            0,
            RT_TABLE_MAIN as u8,
            RTPROT_STATIC,
            scope,
            RTN_UNICAST,
        ));
        if !gateway.is_unspecified() {
            w.put(RTA_GATEWAY, &octets(gateway));
        }
        w.put_u32(RTA_OIF, index);
    });
}

fn read_link(body: &[u8]) -> Option<Link> {
    let mut link = Link {
        index: number(body.get(4..8)?)?,
        is_up: number(body.get(8..12)?)? & IFF_UP != 0,
        ..Link::default()
    };
    for (kind, value) in Attributes::after(body, LINK_HEADER) {
        match kind {
            IFLA_IFNAME => link.name = text(value),
            IFLA_IFALIAS => link.alias = text(value),
            IFLA_MTU => link.mtu = number(value)?,
            IFLA_MASTER => link.master = number(value)?,
            IFLA_ADDRESS => link.mac = <[u8; 6]>::try_from(value).ok().map(Mac),
            IFLA_LINKINFO => {
                link.kind =
                    Attributes::find(value, 0, IFLA_INFO_KIND).map(text).unwrap_or_default();
            }
            _ => {}
        }
    }
    Some(link)
}

fn read_address(body: &[u8]) -> Option<(u32, Subnet)> {
    let prefix = *body.get(1)?;
    let index = number(body.get(4..8)?)?;
    let find = |kind| Attributes::find(body, ADDRESS_HEADER, kind);
    let address = find(IFA_LOCAL).or_else(|| find(IFA_ADDRESS)).and_then(ip)?;
    Some((index, Subnet::new(address, prefix)?))
}

fn read_default_route(body: &[u8]) -> Option<DefaultRoute> {
    let (route_family, prefix, kind) = (*body.first()?, *body.get(1)?, *body.get(7)?);
    let is_v6 = route_family == family(true);
    let is_ip = is_v6 || route_family == family(false);
    let interface = Attributes::find(body, ROUTE_HEADER, RTA_OIF).and_then(number).unwrap_or(0);
    (is_ip && kind == RTN_UNICAST && prefix <= 1).then_some(DefaultRoute { is_v6, interface })
}

fn read_route(body: &[u8]) -> Option<(u32, Subnet)> {
    let (prefix, kind) = (*body.get(1)?, *body.get(7)?);
    let find = |kind| Attributes::find(body, ROUTE_HEADER, kind);
    // Every routing table counts: VPNs such as Tailscale keep their routes in one of their own.
    if kind != RTN_UNICAST || prefix == 0 {
        return None;
    }
    let destination = find(RTA_DST).and_then(ip)?;
    let index = find(RTA_OIF).and_then(number).unwrap_or(0);
    Some((index, Subnet::new(destination, prefix)?))
}
