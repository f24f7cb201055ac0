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

    /// Returns the visitor if nobody is trusted.
    pub(crate) fn direct(&self) -> Visitor {
        Visitor { address: self.peer, is_tls: self.is_tls }
    }

    /// Returns whether a route believes the HTTP headers of this connection.
    pub(crate) fn is_trusted(&self, route: &Route) -> bool {
        // A peer with a PROXY header passes bytes on, so the HTTP headers are not its own.
        let is_own_word = self.announced.is_none() || is_listed(&route.proxy_protocol, self.peer);
        is_own_word && is_listed(&route.trusted_proxies, self.sender(route))
    }

    /// Returns the address that has opened the connection, as far as a route believes it.
    fn sender(&self, route: &Route) -> IpAddr {
        match self.announced {
            Some(announced) if is_listed(&route.proxy_protocol, self.peer) => announced,
            _ => self.peer,
        }
    }

    /// Returns the nearest sender that a route does not trust, or `None` if a trusted one names
    /// something that is no address. As in nginx, one that names nothing is the visitor itself.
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
        // Each proxy appends its peer, so all before the first untrusted address may be forged.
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
/// `X-Forwarded-For` does. A proxy that sets only the latter passes a visitor's forgery on.
pub(crate) fn is_forwarded_credible(headers: &HeaderMap, visitor: IpAddr, route: &Route) -> bool {
    let is_known = |node: &[u8]| {
        let bare = Vec::from_iter(node.iter().copied().filter(|&byte| byte != b'"'));
        let unbracketed = bare.strip_prefix(b"[").and_then(|rest| rest.strip_suffix(b"]"));
        let address = parse_hop(unbracketed.unwrap_or(&bare));
        address.is_some_and(|it| it == visitor || is_listed(&route.trusted_proxies, it))
    };
    let elements = headers.get_all(FORWARDED).iter().flat_map(list_items);
    let pairs = elements.flat_map(|element| element.split(|&byte| byte == b';'));
    let mut nodes = pairs.filter_map(|pair| {
        let (name, value) = pair.split_at(pair.iter().position(|&byte| byte == b'=')?);
        name.trim_ascii().eq_ignore_ascii_case(b"for").then(|| value[1..].trim_ascii())
    });
    !headers.contains_key(X_FORWARDED_FOR) || nodes.all(is_known)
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
