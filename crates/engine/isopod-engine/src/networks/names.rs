//! The contents of a container's `/etc/hosts` and `/etc/resolv.conf`.
//!
//! The results of `writeln!` are dropped here, since writing to a `String` cannot fail.

use super::NetworkService;
use crate::container_store::{Record, split_link};
use crate::error::{Error, Result};
use crate::{GATEWAY_NETWORK, NetworkMode, OverlayLink};
use std::fmt::Write as _;
use std::net::IpAddr;

/// The note for a host without a name server that containers can reach. Docker falls back to public
/// ones; we name none, so that no query goes to a third party by default.
const LOOPBACK_ONLY: &str = "# No name server of the host can be reached from here: use --dns\n";

impl NetworkService {
    /// The container's own addresses and its links, as lines of `/etc/hosts`.
    pub(super) fn host_lines(&self, record: &Record, hostname: &str) -> Result<String> {
        let mut lines = String::new();
        let names = match (record.config.domainname.as_str(), hostname.split_once('.')) {
            ("", Some((short, _))) => format!("{hostname} {short}"),
            ("", None) => hostname.to_owned(),
            (domain, _) => format!("{hostname}.{domain} {hostname}"),
        };
        for link in super::links::legacy(record) {
            let (name, alias) = split_link(link);
            let other = self.containers.find(name)?.record();
            let endpoint = other.networks.endpoints.get("bridge").and_then(|e| e.active.clone());
            let Some(active) = endpoint else {
                return Err(Error::conflict(format_args!(
                    "Cannot link to a non running container: /{} AS /{}/{alias}",
                    other.name, record.name
                )));
            };
            for address in &active.addresses {
                let mut all = vec![alias.to_owned()];
                for name in [&self.containers.hostname_of(&other), &other.name] {
                    if !all.iter().any(|known| known == name) {
                        all.push(name.clone());
                    }
                }
                let _ = writeln!(lines, "{}\t{}", address.address(), all.join(" "));
            }
        }
        let overlay = record.overlay.link.iter().flat_map(OverlayLink::own_addresses);
        let local = record.networks.endpoints.iter();
        let local = local.filter(|(name, _)| *name != GATEWAY_NETWORK);
        let local = local.filter_map(|(_, endpoint)| endpoint.active.as_ref());
        for address in overlay.chain(local.flat_map(|active| active.addresses.clone())) {
            let _ = writeln!(lines, "{}\t{names}", address.address());
        }
        Ok(lines)
    }

    /// Returns the addresses of `host-gateway`.
    pub fn host_gateways(&self) -> Vec<IpAddr> {
        if !self.options.host_gateways.is_empty() {
            return self.options.host_gateways.clone();
        }
        let bridge = self.find("bridge").ok();
        let gateways = bridge.into_iter().flat_map(|n| n.subnets).filter_map(|s| s.gateway);
        gateways.collect()
    }

    /// The file `/etc/resolv.conf` of a container.
    pub(super) fn resolver_file(&self, record: &Record) -> String {
        let own = !matches!(record.host.network_mode, NetworkMode::Host);
        let resolver = Resolver::of(record, &self.options, &system_resolver());
        if self.has_resolver(record) { resolver.embedded_file() } else { resolver.file(own) }
    }
}

/// Settings of a resolver.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Resolver {
    pub(crate) servers: Vec<String>,
    pub(crate) search: Vec<String>,
    pub(crate) options: Vec<String>,
    /// Whether the servers are the host's.
    pub(crate) is_system: bool,
}

impl Resolver {
    /// The container's own settings, else the engine's, else the host's.
    pub(crate) fn of(record: &Record, defaults: &super::NetworkOptions, system: &str) -> Self {
        let host = &record.host;
        let words = |keyword: &str| -> Vec<String> {
            let mut lines = system.lines().filter_map(|line| {
                let mut words = line.split_ascii_whitespace();
                let first = words.next().map(|word| if word == "domain" { "search" } else { word });
                (first == Some(keyword)).then(|| words.map(str::to_owned).collect())
            });
            // resolv.conf(5): the last search list counts, and options add up.
            match keyword {
                "search" => lines.next_back().unwrap_or_default(),
                "options" => lines.flatten().collect(),
                _ => lines.flat_map(|words: Vec<String>| words.into_iter().take(1)).collect(),
            }
        };
        let choose = |own: &[String], default: &[String], keyword: &str| {
            if !own.is_empty() {
                own.to_vec()
            } else if !default.is_empty() {
                default.to_vec()
            } else {
                words(keyword)
            }
        };
        let search = choose(&host.dns_search, &defaults.dns_search, "search");
        Self {
            servers: choose(&host.dns, &defaults.dns, "nameserver"),
            search: if search == ["."] { Vec::new() } else { search },
            options: choose(&host.dns_options, &defaults.dns_options, "options"),
            is_system: host.dns.is_empty() && defaults.dns.is_empty(),
        }
    }

    /// As a file; in a network of one's own the host's loopback and link-local addresses are
    /// somebody else's.
    pub(crate) fn file(&self, own_network: bool) -> String {
        let mut lines = String::new();
        let is_unreachable = |server: &str| own_network && self.is_system && is_host_only(server);
        for server in self.servers.iter().filter(|server| !is_unreachable(server)) {
            let _ = writeln!(lines, "nameserver {server}");
        }
        if lines.is_empty() && !self.servers.is_empty() {
            lines.push_str(LOOPBACK_ONLY);
        }
        self.add_rest(&mut lines);
        lines
    }

    /// As a file for containers that ask the engine, which asks the servers.
    pub(crate) fn embedded_file(&self) -> String {
        let mut lines = format!("nameserver {}\n", isopod_network::dns::ADDRESS);
        let mut all = self.clone();
        if !all.options.iter().any(|option| option.starts_with("ndots:")) {
            // Names of containers are short ones: they are asked for as they are first.
            all.options.push("ndots:0".into());
        }
        all.add_rest(&mut lines);
        lines
    }

    fn add_rest(&self, lines: &mut String) {
        if !self.search.is_empty() {
            let _ = writeln!(lines, "search {}", self.search.join(" "));
        }
        if !self.options.is_empty() {
            let _ = writeln!(lines, "options {}", self.options.join(" "));
        }
    }
}

/// Reads the host's settings. systemd-resolved's stub is not bypassed in favour of its upstream
/// servers, since only the stub knows which domains belong to a VPN.
pub(super) fn system_resolver() -> String {
    std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default()
}

/// Whether the host's name servers can be reached from the host only, so that the engine has to
/// ask them for its containers.
pub(super) fn embedded_only(resolver: &Resolver) -> bool {
    let servers = &resolver.servers;
    resolver.is_system && !servers.is_empty() && servers.iter().all(|server| is_host_only(server))
}

pub(super) fn is_host_only(server: &str) -> bool {
    let address = server.split_once('%').map_or(server, |(address, _zone)| address);
    address.parse().is_ok_and(isopod_network::dns::is_host_only)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYSTEM: &str = "# mine\nnameserver 127.0.0.53\nnameserver 10.0.0.1\nsearch old\nsearch a b\noptions edns0\n";

    #[test]
    fn a_link_local_server_is_asked_by_the_engine() {
        let options = super::super::NetworkOptions::default();
        let of = |system| Resolver::of(&Record::default(), &options, system);
        assert!(embedded_only(&of("nameserver fe80::1%eth0\n")));

        let mixed = of("nameserver fe80::1%eth0\nnameserver 10.0.0.1\n");
        assert_eq!(mixed.file(true), "nameserver 10.0.0.1\n");
        assert!(mixed.file(false).contains("fe80::1%eth0"));
    }

    #[test]
    fn own_settings_win() {
        let mut record = Record::default();
        let defaults = super::super::NetworkOptions::default();
        let file = Resolver::of(&record, &defaults, SYSTEM).file(true);
        assert_eq!(file, "nameserver 10.0.0.1\nsearch a b\noptions edns0\n");
        record.host.dns = vec!["127.0.0.1".into()];
        record.host.dns_search = vec![".".into()];
        record.host.dns_options = vec!["ndots:3".into()];
        let file = Resolver::of(&record, &defaults, SYSTEM).file(true);
        assert_eq!(file, "nameserver 127.0.0.1\noptions ndots:3\n", "as asked for");
        let file = Resolver::of(&Record::default(), &defaults, SYSTEM).file(false);
        assert!(file.contains("127.0.0.53"), "on the host's network it can be reached");
    }

    #[test]
    fn domain_is_a_search_list_and_options_add_up() {
        let system = "search old\ndomain corp\noptions edns0\noptions ndots:2\n";
        let resolver = Resolver::of(&Record::default(), &crate::NetworkOptions::default(), system);
        assert_eq!(resolver.file(true), "search corp\noptions edns0 ndots:2\n");
    }

    #[test]
    fn links_are_split() {
        assert_eq!(split_link("db"), ("db", "db"));
        assert_eq!(split_link("db:sql"), ("db", "sql"));
        assert_eq!(split_link("/db:/web/sql"), ("db", "sql"));
    }
}
