//! Listening TCP sockets, from the tables `/proc/net/tcp` and `tcp6` (see proc_net(5)).
//!
//! A line begins with a slot number, the local address, the remote address and the state.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

const TCP_SYN_SENT: &str = "02";
const TCP_LISTEN: &str = "0A";
/// `__SO_ACCEPTCON`, the flag of a listening socket in `/proc/net/unix`.
const UNIX_LISTEN: &str = "00010000";
/// The engine's DNS server listens here, inside each container's namespace.
const EMBEDDED_DNS: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11));
const PORTS_NAMED_MAX: usize = 6;

/// The listening sockets of one network namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listeners(pub Vec<SocketAddr>);

/// The result of connecting to a port from another container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortState {
    /// A socket accepts the connection.
    Open,
    /// A socket listens, but only on this loopback address.
    Loopback(SocketAddr),
    /// Nothing listens.
    Closed,
}

impl Listeners {
    /// Parses the concatenated tables. Other lines are skipped.
    pub fn parse(tables: &str) -> Self {
        let sockets = tables.lines().filter_map(listening_socket);
        Self(sockets.filter(|socket| socket.ip() != EMBEDDED_DNS).collect())
    }

    /// Returns the state of a port.
    pub fn state(&self, port: u16) -> PortState {
        let sockets = self.0.iter().filter(|socket| socket.port() == port);
        match sockets.min_by_key(|socket| socket.ip().is_loopback()) {
            Some(socket) if socket.ip().is_loopback() => PortState::Loopback(*socket),
            Some(_) => PortState::Open,
            None => PortState::Closed,
        }
    }

    /// Says why `owner` accepts no connection on a port, or returns `None` if it does.
    pub fn complaint(&self, owner: &str, port: u16) -> Option<String> {
        let ports = BTreeSet::from_iter(self.0.iter().map(SocketAddr::port));
        let others = Vec::from_iter(ports.iter().take(PORTS_NAMED_MAX).map(u16::to_string));
        match self.state(port) {
            PortState::Open => None,
            PortState::Loopback(socket) => Some(format!("{owner} listens only on {socket}")),
            PortState::Closed if others.is_empty() => Some(format!("{owner} listens on no port")),
            PortState::Closed => Some(format!("{owner} listens on {}", others.join(", "))),
        }
    }

    /// Returns the advice for a port that accepts no connection. `setting` names the port.
    pub fn advice(&self, port: u16, setting: &str) -> String {
        match self.state(port) {
            PortState::Loopback(_) => {
                "Make the program listen on 0.0.0.0. Only the container itself reaches its loopback \
                 address."
                    .to_owned()
            }
            _ if self.0.is_empty() => {
                "The program may still be starting. Otherwise, check its command and its log."
                    .to_owned()
            }
            _ => format!("Set {setting} to the port on which the program listens."),
        }
    }
}

/// Returns the remote addresses of the connections in the tables. A closed connection stays there
/// for a minute (`TIME_WAIT`), on the side that closed it.
pub(crate) fn peers(tables: &str) -> BTreeSet<IpAddr> {
    let peer = |line: &str| {
        let mut fields = line.split_whitespace();
        let (remote, state) = (fields.nth(2)?, fields.next()?);
        let has_connected = state != TCP_LISTEN && state != TCP_SYN_SENT;
        if has_connected { socket_address(remote) } else { None }
    };
    tables.lines().filter_map(peer).map(|socket| socket.ip()).collect()
}

/// Returns whether the tables have listening sockets, and all are Unix or loopback ones.
pub(crate) fn are_only_local(tcp_tables: &str, unix_table: &str) -> bool {
    let Listeners(tcp) = Listeners::parse(tcp_tables);
    let has_unix = unix_table.lines().any(|it| it.split_whitespace().nth(3) == Some(UNIX_LISTEN));
    (has_unix || !tcp.is_empty()) && tcp.iter().all(|socket| socket.ip().is_loopback())
}

fn listening_socket(line: &str) -> Option<SocketAddr> {
    let mut fields = line.split_whitespace();
    let (local, state) = (fields.nth(1)?, fields.nth(1)?);
    if state == TCP_LISTEN { socket_address(local) } else { None }
}

/// Reads an `ADDRESS:PORT` of `/proc/net/tcp` or `tcp6`.
#[must_use]
pub fn socket_address(field: &str) -> Option<SocketAddr> {
    let (address, port) = field.split_once(':')?;

    // The kernel prints each 32-bit word of the address in the machine's byte order.
    let mut bytes = Vec::new();
    for start in (0..address.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(address.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let address = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(v4) => IpAddr::from(v4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_accepted_connection_has_a_peer() {
        let tables = "  sl  local_address rem_address   st
             0: 00000000:0050 00000000:0000 0A
             1: 020011AC:D000 030011AC:0050 06
             2: 020011AC:D001 040011AC:0050 02";
        assert_eq!(peers(tables), BTreeSet::from([IpAddr::from([172, 17, 0, 3])]));
    }

    #[test]
    fn a_server_is_local_until_it_opens_a_port() {
        let listening = "0: 00000002 00000000 00010000 0001 01 7 /run/postgresql/.s.PGSQL.5432";
        let connected = "0: 00000003 00000000 00000000 0001 03 8";
        for (tcp, unix, expected) in [
            ("0: 0B00007F:9000 00000000:0000 0A", connected, false),
            ("", listening, true),
            ("0: 0100007F:6989 00000000:0000 0A", "", true),
            ("0: 00000000:1538 00000000:0000 0A", listening, false),
        ] {
            assert_eq!(are_only_local(tcp, unix), expected, "{tcp}, {unix}");
        }
    }

    #[test]
    fn ports_are_judged_by_their_sockets() {
        let listeners = Listeners::parse(
            "  sl  local_address rem_address   st
             0: 0100007F:0BB8 00000000:0000 0A
             1: 0B00007F:9000 00000000:0000 0A
             2: 020011AC:0051 010011AC:D000 01
             3: 0100007F:0050 00000000:0000 0A
             0: 00000000000000000000000000000000:0050 00000000000000000000000000000000:0000 0A
             1: 0000000000000000FFFF00000100007F:1F90 00000000000000000000000000000000:0000 0A
             2: é000000:0050 0:0 0A",
        );
        for (port, expected) in [
            (80, None),
            (81, Some("it listens on 80, 3000, 8080")),
            (3000, Some("it listens only on 127.0.0.1:3000")),
            (8080, Some("it listens only on 127.0.0.1:8080")),
        ] {
            assert_eq!(listeners.complaint("it", port).as_deref(), expected);
        }
    }
}
