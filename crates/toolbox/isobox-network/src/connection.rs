//! Names, ports and connections: what every client here starts with.

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::time::Duration;

use isobox_applet::{Error, Result, errno_text};

/// The addresses of a host, in the order in which to try them.
pub(crate) fn resolve(host: &str) -> Result<Vec<IpAddr>> {
    use isopod_dns::Failure;
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    isopod_dns::lookup(bare).map_err(|failure| match failure {
        Failure::NoSuchHost | Failure::Malformed => Error::message(format!("bad address '{host}'")),
        other => {
            let other = other.to_string();
            let why = other.split(" (os error").next().unwrap_or_default();
            Error::message(format!("bad address '{host}': {why}"))
        }
    })
}

/// The first address of a host, of one family if that is asked for.
pub(crate) fn resolve_one(host: &str, v6: Option<bool>) -> Result<IpAddr> {
    let addresses = resolve(host)?;
    let fits = |address: &IpAddr| v6.is_none_or(|v6| v6 == address.is_ipv6());
    let none = || Error::message(format!("bad address '{host}'"));
    addresses.into_iter().find(fits).ok_or_else(none)
}

/// The address that stands for all of this machine's.
pub(crate) fn any(v6: bool) -> IpAddr {
    if v6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() }
}

/// A port by its number, or by its name in `/etc/services`.
pub(crate) fn port(text: &str, protocol: &str) -> Result<u16> {
    if let Ok(number) = text.parse() {
        return Ok(number);
    }
    services(protocol)
        .into_iter()
        .find(|(name, _)| name == text)
        .map(|(_, port)| port)
        .ok_or_else(|| Error::message(format!("bad port '{text}'")))
}

/// Names and ports of a protocol's services, aliases after the name that comes first.
pub(crate) fn services(protocol: &str) -> Vec<(String, u16)> {
    let text = fs::read_to_string("/etc/services").unwrap_or_default();
    let mut found = Vec::new();
    for line in text.lines() {
        let line = line.split('#').next().unwrap_or_default();
        let mut words = line.split_whitespace();
        let (Some(name), Some(place)) = (words.next(), words.next()) else { continue };
        let Some((port, kind)) = place.split_once('/') else { continue };
        if let Ok(port) = port.parse()
            && kind == protocol
        {
            found.extend(std::iter::once(name).chain(words).map(|name| (name.to_owned(), port)));
        }
    }
    found
}

/// `host`, `host:port`, `[v6]:port` or a bare IPv6 address, taken apart.
pub(crate) fn split_port(text: &str) -> (&str, Option<&str>) {
    if let Some(rest) = text.strip_prefix('[') {
        let (host, after) = rest.split_once(']').unwrap_or((rest, ""));
        return (host, after.strip_prefix(':'));
    }
    match text.split_once(':') {
        Some((host, port)) if !port.contains(':') => (host, Some(port)),
        _ => (text, None),
    }
}

/// Connects to the first address that lets us; a zero timeout is none.
pub(crate) fn connect(addresses: &[IpAddr], port: u16, timeout: Duration) -> Result<TcpStream> {
    let mut failure = Error::message("no address to connect to");
    for address in addresses {
        let target = SocketAddr::new(*address, port);
        let outcome = if timeout.is_zero() {
            TcpStream::connect(target)
        } else {
            TcpStream::connect_timeout(&target, timeout)
        };
        match outcome {
            Ok(stream) => return Ok(stream),
            Err(error) => {
                failure = Error::message(format!(
                    "can't connect to remote host ({address}): {}",
                    errno_text(&error)
                ));
            }
        }
    }
    Err(failure)
}

/// Names, connects, and gives reading and writing a time limit.
pub(crate) fn dial(host: &str, port: u16, timeout: Duration) -> Result<TcpStream> {
    let stream = connect(&resolve(host)?, port, timeout)?;
    set_timeout(&stream, timeout)?;
    Ok(stream)
}

/// A zero timeout is none.
pub(crate) fn set_timeout(stream: &TcpStream, timeout: Duration) -> Result<()> {
    let timeout = Some(timeout).filter(|timeout| !timeout.is_zero());
    stream
        .set_read_timeout(timeout)
        .and_then(|()| stream.set_write_timeout(timeout))
        .map_err(|error| failed("set the timeout", &error))
}

/// `can't DO: why`
pub(crate) fn failed(action: &str, error: &io::Error) -> Error {
    Error::message(format!("can't {action}: {}", errno_text(error)))
}

/// `address:port` as URLs have it.
pub(crate) fn host_and_port(host: &str, port: Option<u16>) -> String {
    let host = if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]")
    } else {
        host.to_owned()
    };
    match port {
        Some(port) => format!("{host}:{port}"),
        None => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_told_from_addresses() {
        for (text, host, port) in [
            ("a.example", "a.example", None),
            ("a.example:80", "a.example", Some("80")),
            ("::1", "::1", None),
            ("[::1]:80", "::1", Some("80")),
            ("[::1]", "::1", None),
        ] {
            assert_eq!(split_port(text), (host, port));
        }
        assert_eq!(host_and_port("::1", Some(80)), "[::1]:80");
    }
}
