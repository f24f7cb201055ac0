//! Finds out who has sent a request that may have passed other proxies. It does no IO.

use std::net::{IpAddr, SocketAddr};

use http::header::FORWARDED;
use http::{HeaderMap, HeaderName, HeaderValue};
use isopod_netfilter::Subnet;

use crate::Route;
use crate::exchange::list_items;

pub(crate) const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(crate) const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
pub(crate) const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
pub(crate) const X_FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");

/// The connection that a request arrived on.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) peer: IpAddr,
    /// The address in the connection's PROXY header.
    pub(crate) announced: Option<IpAddr>,
    pub(crate) is_tls: bool,
    pub(crate) port: u16,
    /// The peer and the port as they are sent with each request.
    pub(crate) peer_text: HeaderValue,
    pub(crate) port_text: HeaderValue,
}

/// The sender of a request, as guards and backends see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Visitor {
    pub(crate) address: IpAddr,
    /// Whether the visitor itself has used TLS, to this proxy or to one in front.
    pub(crate) is_tls: bool,
}

impl Origin {
    pub(crate) fn new(peer: IpAddr, announced: Option<IpAddr>, port: u16, is_tls: bool) -> Self {
        Self { peer, announced, is_tls, port, peer_text: text(peer), port_text: port.into() }
    }

    /// Returns the TCP peer as the visitor, ignoring what any header says.
    pub(crate) fn direct(&self) -> Visitor {
        Visitor { address: self.peer, is_tls: self.is_tls }
    }

    /// Returns whether a route trusts the `X-Forwarded-*` headers of this connection.
    pub(crate) fn is_trusted(&self, route: &Route) -> bool {
        // A peer that sends a PROXY header relays TCP, so its client has written the HTTP headers.
        // If the route does not accept that PROXY header, the author of the headers is unknown.
        let is_sender_known =
            self.announced.is_none() || is_listed(&route.proxy_protocol, self.peer);
        is_sender_known && is_listed(&route.trusted_proxies, self.sender(route))
    }

    /// Returns the address in the PROXY header if the route accepts that header, or else the peer.
    fn sender(&self, route: &Route) -> IpAddr {
        match self.announced {
            Some(announced) if is_listed(&route.proxy_protocol, self.peer) => announced,
            _ => self.peer,
        }
    }

    /// Returns the nearest hop that is not a trusted proxy of the route, or `None` if a trusted
    /// proxy has put something other than an address in `X-Forwarded-For`. As in nginx, a trusted
    /// proxy that names no earlier hop counts as the visitor itself.
    pub(crate) fn visitor(&self, headers: &HeaderMap, route: &Route) -> Option<Visitor> {
        let mut visitor = Visitor { address: self.sender(route), is_tls: self.is_tls };
        if !self.is_trusted(route) {
            return Some(visitor);
        }

        if let Some(scheme) = headers.get_all(X_FORWARDED_PROTO).iter().flat_map(list_items).last()
        {
            visitor.is_tls =
                [&b"https"[..], b"wss"].iter().any(|it| scheme.eq_ignore_ascii_case(it));
        }
        // Each proxy appends its peer, so the list is read from its end. Everything to the left of
        // an untrusted address may be forged.
        let hops = Vec::from_iter(headers.get_all(X_FORWARDED_FOR).iter().flat_map(list_items));
        for hop in hops.into_iter().rev() {
            visitor.address = parse_hop(hop)?;
            if !is_listed(&route.trusted_proxies, visitor.address) {
                break;
            }
        }
        Some(visitor)
    }
}

/// Returns whether a trusted proxy's `Forwarded` (RFC 7239) names no other visitor than its
/// `X-Forwarded-For` does. A proxy that sets only the latter passes on whatever
/// `Forwarded` the visitor has forged.
pub(crate) fn is_forwarded_credible(headers: &HeaderMap, visitor: IpAddr, route: &Route) -> bool {
    // Without `X-Forwarded-For`, there is nothing for `Forwarded` to contradict.
    if !headers.contains_key(X_FORWARDED_FOR) {
        return true;
    }

    let is_known =
        |address: IpAddr| address == visitor || is_listed(&route.trusted_proxies, address);
    let elements = headers.get_all(FORWARDED).iter().flat_map(list_items);
    let pairs = elements.flat_map(|element| element.split(|&byte| byte == b';'));
    pairs.filter_map(for_parameter).all(|node| parse_node(node).is_some_and(is_known))
}

/// Returns the value of a `name=value` pair of `Forwarded`, if its name is `for`.
fn for_parameter(pair: &[u8]) -> Option<&[u8]> {
    let equals = pair.iter().position(|&byte| byte == b'=')?;
    let name = pair[..equals].trim_ascii();
    let value = pair[equals + 1..].trim_ascii();
    name.eq_ignore_ascii_case(b"for").then_some(value)
}

/// Parses a node of `Forwarded`, which may be quoted, and has brackets around an IPv6 address.
fn parse_node(node: &[u8]) -> Option<IpAddr> {
    let unquoted = Vec::from_iter(node.iter().copied().filter(|&byte| byte != b'"'));
    let unbracketed = unquoted.strip_prefix(b"[").and_then(|rest| rest.strip_suffix(b"]"));
    parse_hop(unbracketed.unwrap_or(&unquoted))
}

pub(crate) fn is_listed(ranges: &[Subnet], address: IpAddr) -> bool {
    ranges.iter().any(|range| range.contains(address))
}

pub(crate) fn text(address: IpAddr) -> HeaderValue {
    HeaderValue::try_from(address.to_string()).expect("an address is ASCII")
}

/// Reads an address. Some load balancers add the port.
fn parse_hop(hop: &[u8]) -> Option<IpAddr> {
    let hop = std::str::from_utf8(hop).ok()?;
    let address = hop.parse().or_else(|_| hop.parse().map(|it: SocketAddr| it.ip())).ok()?;
    Some(IpAddr::to_canonical(&address))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PathMatch;
    use crate::settings::ranges;

    #[test]
    fn only_trusted_senders_can_name_a_visitor() {
        let mut route = Route::new("", "", PathMatch::Fallback);
        route.trusted_proxies = ranges("10.0.0.0/8").unwrap();
        route.proxy_protocol = ranges("172.16.0.1").unwrap();

        for (peer, announced, forwarded, expected) in [
            ("1.1.1.1", "", "2.2.2.2", "1.1.1.1"),
            ("10.0.0.1", "", "", "10.0.0.1 tls"),
            ("10.0.0.1", "", "2.2.2.2", "2.2.2.2 tls"),
            ("10.0.0.1", "", "10.9.9.9, evil|2.2.2.2:99, 10.0.0.2", "2.2.2.2 tls"),
            ("10.0.0.1", "", "10.0.0.3, 10.0.0.2", "10.0.0.3 tls"),
            ("10.0.0.1", "", "[::ffff:2.2.2.2]:99", "2.2.2.2 tls"),
            ("10.0.0.1", "", "2.2.2.2, unknown", "refused"),
            ("172.16.0.1", "", "2.2.2.2", "172.16.0.1"),
            ("172.16.0.1", "3.3.3.3", "2.2.2.2", "3.3.3.3"),
            ("172.16.0.1", "10.0.0.1", "2.2.2.2", "2.2.2.2 tls"),
            ("10.0.0.1", "3.3.3.3", "2.2.2.2", "10.0.0.1"),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(X_FORWARDED_PROTO, HeaderValue::from_static("https"));
            for line in forwarded.split_terminator('|') {
                headers.append(X_FORWARDED_FOR, line.try_into().unwrap());
            }
            let origin = Origin::new(peer.parse().unwrap(), announced.parse().ok(), 80, false);
            let found = origin.visitor(&headers, &route).map_or("refused".into(), |visitor| {
                format!("{}{}", visitor.address, if visitor.is_tls { " tls" } else { "" })
            });
            assert_eq!(found, expected, "{peer} {announced} {forwarded}");
        }
    }
}
