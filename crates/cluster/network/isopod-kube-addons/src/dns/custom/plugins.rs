//! CoreDNS's plugins `rewrite`, `template`, `hosts` and `forward`: their settings and their matches.
//!
//! Names are in lowercase and end with a dot, as CoreDNS's patterns see them.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use isopod_dns_server::reverse_address;
use isopod_kube_network::dns::Record;
use regex_lite::Regex;
use simple_dns::{QTYPE, RCODE, TYPE};

use super::syntax::Directive;

/// The directory in which CoreDNS sees the ConfigMap's keys.
const MOUNT_PATH: &str = "/etc/coredns/custom/";
const DNS_PORT: u16 = 53;

/// The ConfigMap's data.
pub(super) type Files = BTreeMap<String, String>;

/// A part of the configuration that cannot be carried out.
#[derive(Debug, thiserror::Error)]
#[error("`{0}` is not supported")]
pub(super) struct Unsupported(String);

impl Unsupported {
    pub(super) fn line(directive: &Directive) -> Self {
        Self(directive.words.join(" "))
    }
}

/// Some zones. An empty list stands for all names.
#[derive(Debug, Default)]
pub(super) struct Zones(Vec<String>);

impl Zones {
    fn parse(words: &[String]) -> Self {
        Self(words.iter().map(|word| zone_name(word)).collect())
    }

    fn contains(&self, name: &str) -> bool {
        self.0.is_empty() || self.0.iter().any(|zone| is_in_zone(name, zone))
    }
}

fn absolute(name: &str) -> String {
    format!("{}.", name.trim_end_matches('.').to_ascii_lowercase())
}

/// Returns a zone's name. A network such as `10.1.0.0/16` stands for its reverse zone.
pub(super) fn zone_name(word: &str) -> String {
    let reverse = || {
        let network: isopod_base::Cidr = word.parse().ok()?;
        let std::net::IpAddr::V4(address) = network.address() else { return None };
        let octets = address.octets();
        let kept = &octets[..usize::from(network.length() / 8)];
        Some(
            String::from_iter(kept.iter().rev().map(|octet| format!("{octet}."))) + "in-addr.arpa.",
        )
    };
    reverse().unwrap_or_else(|| absolute(word))
}

pub(super) fn is_in_zone(name: &str, zone: &str) -> bool {
    zone == "."
        || name.strip_suffix(zone).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// `rewrite name`. Answers always get the name that was asked for, as with `answer auto`.
#[derive(Debug)]
pub(super) struct Rewrite {
    pattern: Pattern,
    replacement: String,
    /// Whether later rules apply too.
    pub(super) continues: bool,
}

#[derive(Debug)]
enum Pattern {
    Exact(String),
    Prefix(String),
    Suffix(String),
    Substring(String),
    Regex(Regex),
}

impl Rewrite {
    pub(super) fn parse(directive: &Directive) -> Result<Self, Unsupported> {
        let lines = [directive].into_iter().chain(&directive.block);
        let words = Vec::from_iter(lines.flat_map(|line| &line.words).skip(1).map(String::as_str));
        let unsupported = || Unsupported(format!("rewrite {}", words.join(" ")));

        let (continues, rule) = match &words[..] {
            [mode @ ("continue" | "stop"), rule @ ..] => (*mode == "continue", rule),
            rule => (false, rule),
        };
        let (kind, from, to) = match *rule {
            ["name", from, to] | ["name", from, to, "answer", ..] => ("exact", from, to),
            ["name", kind, from, to] | ["name", kind, from, to, "answer", ..] => (kind, from, to),
            _ => return Err(unsupported()),
        };

        let lower = str::to_ascii_lowercase;
        let (pattern, replacement) = match kind {
            "exact" => (Pattern::Exact(absolute(from)), absolute(to)),
            "prefix" => (Pattern::Prefix(lower(from)), lower(to)),
            "suffix" => (Pattern::Suffix(absolute(from)), absolute(to)),
            "substring" => (Pattern::Substring(lower(from)), lower(to)),
            "regex" => (Pattern::Regex(Regex::new(from).map_err(|_| unsupported())?), absolute(to)),
            _ => return Err(unsupported()),
        };
        Ok(Self { pattern, replacement, continues })
    }

    pub(super) fn apply(&self, name: &str) -> Option<String> {
        let to = &self.replacement;
        let rewritten = match &self.pattern {
            Pattern::Exact(from) => (name == from).then(|| to.clone())?,
            Pattern::Prefix(from) => format!("{to}{}", name.strip_prefix(from)?),
            Pattern::Suffix(from) => format!("{}{to}", name.strip_suffix(from)?),
            Pattern::Substring(from) => name.contains(from).then(|| name.replace(from, to))?,
            Pattern::Regex(regex) => {
                let groups = regex.captures(name)?;
                groups.iter().enumerate().fold(to.clone(), |text, (index, group)| {
                    text.replace(&format!("{{{index}}}"), group.map_or("", |it| it.as_str()))
                })
            }
        };
        Some(absolute(&rewritten))
    }
}

/// `template`, with fixed addresses or a status for an answer.
#[derive(Debug)]
pub(super) struct Template {
    /// The type of the queries; `None` for all.
    kind: Option<TYPE>,
    zones: Zones,
    patterns: Vec<Regex>,
    addresses: Vec<IpAddr>,
    status: RCODE,
    fallthrough: Option<Zones>,
}

impl Template {
    pub(super) fn parse(directive: &Directive) -> Result<Self, Unsupported> {
        let unsupported = || Unsupported::line(directive);
        let [class, kind, zones @ ..] = directive.split().1 else { return Err(unsupported()) };
        let kind = match (class.as_str(), kind.as_str()) {
            ("IN" | "ANY", "A") => Some(TYPE::A),
            ("IN" | "ANY", "AAAA") => Some(TYPE::AAAA),
            ("IN" | "ANY", "ANY") => None,
            _ => return Err(unsupported()),
        };

        let mut template = Self {
            kind,
            zones: Zones::parse(zones),
            patterns: Vec::new(),
            addresses: Vec::new(),
            status: RCODE::NoError,
            fallthrough: None,
        };
        for option in &directive.block {
            template.set(option).ok_or_else(|| Unsupported::line(option))?;
        }
        Ok(template)
    }

    fn set(&mut self, option: &Directive) -> Option<()> {
        match option.split() {
            ("match", patterns) => {
                for pattern in patterns {
                    self.patterns.push(Regex::new(pattern).ok()?);
                }
            }
            ("answer", records) => {
                for record in records {
                    self.addresses.push(fixed_address(record)?);
                }
            }
            ("rcode", [status]) => {
                self.status = match status.as_str() {
                    "NOERROR" => RCODE::NoError,
                    "NXDOMAIN" => RCODE::NameError,
                    "REFUSED" => RCODE::Refused,
                    "SERVFAIL" => RCODE::ServerFailure,
                    _ => return None,
                };
            }
            ("fallthrough", zones) => self.fallthrough = Some(Zones::parse(zones)),
            // Its SOA only tells how long a refusal may be cached.
            ("authority" | "upstream", _) => {}
            _ => return None,
        }
        Some(())
    }

    pub(super) fn answer(&self, name: &str, kind: QTYPE) -> Option<(RCODE, Vec<Record>)> {
        let is_asked = self.kind.is_none_or(|own| kind == QTYPE::ANY || kind == QTYPE::TYPE(own));
        if !is_asked || !self.zones.contains(name) {
            return None;
        }
        if self.patterns.is_empty() || self.patterns.iter().any(|it| it.is_match(name)) {
            return Some((
                self.status,
                self.addresses.iter().copied().map(Record::Address).collect(),
            ));
        }
        fail_unless_fallthrough(self.fallthrough.as_ref(), name)
    }
}

/// Returns the address in a record such as `{{ .Name }} 60 IN A 192.0.2.7`.
fn fixed_address(record: &str) -> Option<IpAddr> {
    let (owner, rest) = record.split_once("}}")?;
    let is_for_query = owner.replace(' ', "") == "{{.Name";
    match Vec::from_iter(rest.split_whitespace())[..] {
        [.., "A" | "AAAA", address] if is_for_query => address.parse().ok(),
        _ => None,
    }
}

fn fail_unless_fallthrough(zones: Option<&Zones>, name: &str) -> Option<(RCODE, Vec<Record>)> {
    let falls_through = zones.is_some_and(|zones| zones.contains(name));
    (!falls_through).then(|| (RCODE::ServerFailure, Vec::new()))
}

/// `hosts`.
#[derive(Debug, Default)]
pub(super) struct Hosts {
    zones: Zones,
    entries: Vec<(IpAddr, String)>,
    fallthrough: Option<Zones>,
}

impl Hosts {
    pub(super) fn parse(directive: &Directive, files: &Files) -> Result<Self, Unsupported> {
        let mut hosts = Self::default();
        if let [file, zones @ ..] = directive.split().1 {
            hosts.zones = Zones::parse(zones);
            // CoreDNS also goes on without a file that it does not find.
            let text = file.strip_prefix(MOUNT_PATH).and_then(|key| files.get(key));
            for line in text.into_iter().flat_map(|text| text.lines()) {
                let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
                if let Some(address) = words.next().and_then(|word| word.parse().ok()) {
                    hosts.entries.extend(words.map(|name| (address, absolute(name))));
                }
            }
        }

        for option in &directive.block {
            match option.split() {
                ("fallthrough", zones) => hosts.fallthrough = Some(Zones::parse(zones)),
                ("ttl" | "reload" | "no_reverse", _) => {}
                (address, names) => {
                    let address: IpAddr = address.parse().map_err(|_| Unsupported::line(option))?;
                    hosts.entries.extend(names.iter().map(|name| (address, absolute(name))));
                }
            }
        }
        Ok(hosts)
    }

    pub(super) fn answer(&self, name: &str) -> Option<(RCODE, Vec<Record>)> {
        if let Some(address) = reverse_address(name.trim_end_matches('.')) {
            let names = self.entries.iter().filter(|(own, _)| *own == address);
            let pointers =
                names.map(|(_, name)| Record::Pointer(name.trim_end_matches('.').into()));
            return Some((RCODE::NoError, Vec::from_iter(pointers)))
                .filter(|(_, it)| !it.is_empty());
        }
        if !self.zones.contains(name) {
            return None;
        }

        let entries = self.entries.iter().filter(|(_, own)| own == name);
        let records = Vec::from_iter(entries.map(|(address, _)| Record::Address(*address)));
        if records.is_empty() {
            return fail_unless_fallthrough(self.fallthrough.as_ref(), name);
        }
        Some((RCODE::NoError, records))
    }
}

/// The servers to which a query is forwarded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::dns) enum Upstream {
    /// Those of the node's `resolv.conf`.
    Node,
    Servers(Vec<SocketAddr>),
    /// They cannot be reached as the configuration demands, and no others may see the names.
    Unusable,
}

/// `forward`.
#[derive(Debug)]
pub(super) struct Forward {
    zone: String,
    exceptions: Vec<String>,
    pub(super) upstream: Upstream,
}

impl Forward {
    /// Returns the rule, which is [`Upstream::Unusable`] if there is a problem too.
    pub(super) fn parse(directive: &Directive) -> (Self, Option<Unsupported>) {
        let (zone, servers) =
            directive.split().1.split_first().map_or((".", &[][..]), |(zone, rest)| (zone, rest));
        let mut problem = None;
        let mut exceptions = Vec::new();
        for option in &directive.block {
            match option.split() {
                ("except", zones) => exceptions.extend(zones.iter().map(|zone| zone_name(zone))),
                // The servers are asked in order, by the client's protocol.
                (
                    "expire" | "force_tcp" | "health_check" | "max_concurrent" | "max_fails"
                    | "policy" | "prefer_udp",
                    _,
                ) => {}
                _ => problem = Some(Unsupported::line(option)),
            }
        }

        let addresses: Option<Vec<_>> =
            servers.iter().map(|server| server_address(server)).collect();
        let upstream = match addresses.filter(|it| !it.is_empty()) {
            _ if problem.is_some() => Upstream::Unusable,
            Some(addresses) => Upstream::Servers(addresses),
            None if servers == ["/etc/resolv.conf"] => Upstream::Node,
            None => {
                problem = Some(Unsupported::line(directive));
                Upstream::Unusable
            }
        };
        (Self { zone: zone_name(zone), exceptions, upstream }, problem)
    }

    pub(super) fn covers(&self, name: &str) -> bool {
        is_in_zone(name, &self.zone) && !self.exceptions.iter().any(|zone| is_in_zone(name, zone))
    }
}

fn server_address(text: &str) -> Option<SocketAddr> {
    let text = text.strip_prefix("dns://").unwrap_or(text);
    text.parse().ok().or_else(|| Some(SocketAddr::new(text.parse().ok()?, DNS_PORT)))
}
