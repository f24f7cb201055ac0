//! hosts(5) and resolv.conf(5).

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::path::Path;
use std::time::Duration;

use rustix::net::{AddressFamily, SocketFlags, SocketType, netdevice, socket_with};

use crate::MAX_ADDRESSES;

const MAX_FILE_BYTES: u64 = 4 << 20;
const PORT: u16 = 53;
const MAX_SERVERS: usize = 3;
const MAX_SEARCH: usize = 6;

/// The addresses that are known without a server: numbers, `/etc/hosts`, `localhost`.
#[must_use]
pub fn known_address(host: &str) -> Vec<IpAddr> {
    if let Ok(address) = host.parse() {
        return vec![address];
    }
    let known = from_hosts(&read_bounded(Path::new("/etc/hosts")), host);
    if known.is_empty() && (host.eq_ignore_ascii_case("localhost") || host.ends_with(".localhost"))
    {
        return vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    }
    known
}

/// The name that `/etc/hosts` gives an address first.
#[must_use]
pub fn known_name(address: IpAddr) -> Option<String> {
    let hosts = read_bounded(Path::new("/etc/hosts"));
    let mut lines = hosts.lines().map(words);
    lines
        .find_map(|mut words| (words.next()?.parse() == Ok(address)).then(|| words.next())?)
        .map(str::to_owned)
}

/// Parses the address of a name server. A link-local one needs its zone, which is an interface's
/// name or index, as in `fe80::1%eth0` (RFC 4007). Returns `None` if there is no such interface.
#[must_use]
pub fn name_server(text: &str) -> Option<SocketAddr> {
    let Some((address, zone)) = text.split_once('%') else {
        return Some(SocketAddr::new(text.parse().ok()?, PORT));
    };
    let address: Ipv6Addr = address.parse().ok()?;
    let scope = match address.is_unicast_link_local() {
        true => zone.parse().ok().or_else(|| interface_index(zone))?,
        false => 0,
    };
    Some(SocketAddrV6::new(address, PORT, 0, scope).into())
}

fn interface_index(name: &str) -> Option<u32> {
    let socket = socket_with(AddressFamily::INET6, SocketType::DGRAM, SocketFlags::CLOEXEC, None);
    netdevice::name_to_index(socket.ok()?, name).ok()
}

fn words(line: &str) -> std::str::SplitWhitespace<'_> {
    line.split('#').next().unwrap_or_default().split_whitespace()
}

fn read_bounded(path: &Path) -> String {
    match fs::metadata(path) {
        Ok(metadata) if metadata.len() <= MAX_FILE_BYTES => {
            String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
        }
        _ => String::new(),
    }
}

fn from_hosts(text: &str, host: &str) -> Vec<IpAddr> {
    let mut addresses = Vec::new();
    for mut words in text.lines().map(words) {
        let Some(address) = words.next().and_then(|word| word.parse().ok()) else { continue };
        if words.any(|name| name.eq_ignore_ascii_case(host)) && !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses.truncate(MAX_ADDRESSES);
    addresses
}

/// The settings of resolv.conf(5).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// The name servers, in the order of use.
    pub servers: Vec<SocketAddr>,
    /// Domains in which names are looked for.
    pub search: Vec<String>,
    /// A name with as many dots is looked for as it is first.
    pub ndots: usize,
    /// How long a server may take.
    pub timeout: Duration,
    /// How often all servers are asked.
    pub attempts: usize,
}

impl Settings {
    /// Those of `/etc/resolv.conf`.
    #[must_use]
    pub fn of_system() -> Self {
        Self::parse(&read_bounded(Path::new("/etc/resolv.conf")))
    }

    /// Those of a text; what it does not say is as the manual page has it.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut settings = Self {
            servers: Vec::new(),
            search: Vec::new(),
            ndots: 1,
            timeout: Duration::from_secs(5),
            attempts: 2,
        };
        for line in text.lines() {
            let line = line.split(['#', ';']).next().unwrap_or_default();
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") => settings.servers.extend(words.next().and_then(name_server)),
                Some("search" | "domain") => {
                    settings.search = words
                        .map(|w| w.trim_end_matches('.').to_owned())
                        .take(MAX_SEARCH)
                        .collect();
                }
                Some("options") => words.for_each(|option| settings.option(option)),
                _ => {}
            }
        }
        settings.servers.truncate(MAX_SERVERS);
        if settings.servers.is_empty() {
            settings.servers.push(SocketAddr::new(Ipv4Addr::LOCALHOST.into(), PORT));
        }
        settings
    }

    fn option(&mut self, option: &str) {
        let Some((name, value)) = option.split_once(':') else { return };
        let Ok(value) = value.parse::<usize>() else { return };
        match name {
            "ndots" => self.ndots = value.min(15),
            "timeout" => self.timeout = Duration::from_secs(value.clamp(1, 30) as u64),
            "attempts" => self.attempts = value.clamp(1, 5),
            _ => {}
        }
    }

    /// The full names that a name may stand for, in the order in which to ask for them.
    #[must_use]
    pub fn candidates(&self, host: &str) -> Vec<String> {
        if let Some(absolute) = host.strip_suffix('.') {
            return vec![absolute.to_owned()];
        }
        let searched = self.search.iter().filter(|d| !d.is_empty()).map(|d| format!("{host}.{d}"));
        if host.matches('.').count() >= self.ndots {
            std::iter::once(host.to_owned()).chain(searched).collect()
        } else {
            searched.chain(std::iter::once(host.to_owned())).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_local_server_keeps_its_zone() {
        for (text, expected) in [
            ("192.0.2.1", Some("192.0.2.1:53")),
            ("fe80::1%lo", Some("[fe80::1%1]:53")),
            ("fe80::1%7", Some("[fe80::1%7]:53")),
            ("fe80::1%absent0", None),
            ("2001:db8::1%absent0", Some("[2001:db8::1]:53")),
        ] {
            assert_eq!(name_server(text).map(|it| it.to_string()).as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn reads_system_files() {
        let hosts = "127.0.0.1 localhost # x\n::1 localhost ip6\n10.0.0.9 Reg.example reg\nbad";
        assert_eq!(from_hosts(hosts, "reg.EXAMPLE").len(), 1);
        assert_eq!(from_hosts(hosts, "localhost").len(), 2);
        let settings = Settings::parse(
            "nameserver 10.0.0.1\nnameserver fe80::1%lo\nsearch a.example b.example.\noptions ndots:2 timeout:1 attempts:9 rotate\n",
        );
        assert_eq!(settings.servers.len(), 2);
        assert_eq!((settings.ndots, settings.attempts), (2, 5));
        assert_eq!(settings.candidates("x.y"), ["x.y.a.example", "x.y.b.example", "x.y"]);
        assert_eq!(settings.candidates("x.y.z")[0], "x.y.z");
        assert_eq!(settings.candidates("x."), ["x"]);
        assert_eq!(Settings::parse("").servers.len(), 1);
    }
}
