//! The addresses in `init` and `join` requests: an IP address or an interface, with an optional port.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};

use isopod_netlink::{Attributes, DUMP, Socket, Writer};
use isopod_swarm_model::{Error, Result};

pub(crate) const DEFAULT_PORT: u16 = 2377;
const RTM_GETADDR: u16 = 22;
const AF_INET: u8 = 2;
const IFA_LOCAL: u16 = 2;
const IFA_LABEL: u16 = 3;
const IFADDRMSG_BYTES: usize = 8;

/// Splits `HOST[:PORT]`. An IPv6 address needs brackets only with a port.
pub(crate) fn split(text: &str) -> Result<(&str, Option<u16>)> {
    let text = text.trim_start_matches("tcp://");
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, Some(port)),
        _ => (text, None),
    };
    let port = port.map(|port| port.parse().ok().filter(|port| *port > 0).ok_or(port)).transpose();
    let port =
        port.map_err(|port| Error::new(400, format_args!("invalid port {port:?} in {text}")))?;
    Ok((host.trim_matches(['[', ']']), port))
}

/// Resolves an IP address, or an interface's name. `role` names the address in errors.
pub(crate) fn resolve(role: &str, host: &str) -> Result<IpAddr> {
    if let Ok(address) = host.parse() {
        return Ok(address);
    }
    let all =
        interfaces().map_err(|error| Error::internal("list this host's addresses", &error))?;
    let message = match Vec::from_iter(all.iter().filter(|(name, _)| name == host))[..] {
        [(_, address)] => return Ok((*address).into()),
        [] => format!(
            "{role} must be an IP address or a network interface with an IPv4 address, not {host:?}"
        ),
        _ => format!("interface {host} has more than one IPv4 address; give one as the {role}"),
    };
    Err(Error::new(400, message))
}

/// Returns this host's address on the route to a peer or, without one, on the default route.
pub(crate) fn own(peer: Option<SocketAddr>) -> IpAddr {
    // Connecting a UDP socket sends nothing. The fallback address is reserved for documentation.
    let peer = peer.unwrap_or(([198, 51, 100, 1], DEFAULT_PORT).into());
    let routed = || {
        let socket = UdpSocket::bind(if peer.is_ipv6() { "[::]:0" } else { "0.0.0.0:0" })?;
        socket.connect(peer)?;
        socket.local_addr().map(|address| address.ip())
    };
    routed().unwrap_or_else(|_| {
        let mut addresses = interfaces().into_iter().flatten().map(|(_, address)| address);
        addresses.find(|address| !address.is_loopback()).unwrap_or(Ipv4Addr::LOCALHOST).into()
    })
}

/// Returns each IPv4 address with its interface's name.
fn interfaces() -> io::Result<Vec<(String, Ipv4Addr)>> {
    let mut request = Writer::default();
    request.message(RTM_GETADDR, DUMP, |writer| writer.raw(&[AF_INET, 0, 0, 0, 0, 0, 0, 0]));
    let parse = |message: Vec<u8>| {
        let attribute = |kind| Attributes::find(&message, IFADDRMSG_BYTES, kind);
        let address = Ipv4Addr::from(*attribute(IFA_LOCAL)?.first_chunk::<4>()?);
        Some((isopod_netlink::text(attribute(IFA_LABEL)?), address))
    };
    Ok(Socket::open(None)?.dump(&request)?.into_iter().filter_map(parse).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_and_ports_are_split() {
        assert_eq!(split("eth0"), Ok(("eth0", None)));
        assert_eq!(split("tcp://192.0.2.1:7"), Ok(("192.0.2.1", Some(7))));
        assert_eq!(split("2001:db8::1"), Ok(("2001:db8::1", None)));
        assert_eq!(split("[::]:2377"), Ok(("::", Some(2377))));
        assert!(split("a:0").is_err() && split("a:65536").is_err());
        assert_eq!(resolve("address", "lo"), Ok(Ipv4Addr::LOCALHOST.into()));
    }
}
