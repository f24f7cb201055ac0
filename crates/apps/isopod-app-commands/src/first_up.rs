//! The end of an application's first `up` on a server: its domains as visitors find them, and the next step.
//!
//! The server has checked the site from its own side, which neither DNS nor a provider's firewall affects.
//! Every finding is only a warning, since the release runs.

use std::io::Write;
use std::net::{IpAddr, TcpStream};
use std::time::Duration;

use isopod_app::{Outcome, Release};
use isopod_base::ssh::{Destination, SCHEME};
use isopod_command::output::{sanitize, stderr};

use crate::console::{progress, warn};
use crate::{Backend, Site};

const PORTS: [u16; 2] = [80, 443];
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const DOMAINS_MAX: usize = 5;
/// The zones that public DNS does not have, or has for examples (RFC 6761 and 6762).
const RESERVED_ZONES: &str =
    "example example.com example.net example.org internal invalid local localhost test";

/// Reports whether the next release is an application's first.
#[must_use]
pub fn is_first(earlier: &[Release]) -> bool {
    earlier.iter().all(|release| release.outcome == Outcome::Failed)
}

/// Reports on an application after its first `up`, to the address `server`.
pub async fn conclude(site: &Site<'_, impl Backend>, server: &str) {
    if site.flags.on("dry-run") {
        return;
    }
    // The release has succeeded, whatever has become of the connection since.
    let Ok(Some(app)) = site.app().await else { return };

    let mut notes = Vec::new();
    let destination = server.strip_prefix(SCHEME).and_then(|it| Destination::parse(it).ok());
    for domain in app.domains.iter().filter(|it| is_public(it)).take(DOMAINS_MAX) {
        // An alias of ssh's configuration has no address, and is then not compared.
        let own = destination.as_ref().map(|it| resolve(it.host())).unwrap_or_default();
        let faults = faults(&resolve(domain), &own, is_open);
        let domain = sanitize(domain);
        faults.iter().for_each(|fault| warn(format!("{domain} {fault}")));
        notes.extend(faults.is_empty().then(|| format!("{domain} answers on ports 80 and 443")));
    }

    if app.lacks_backups {
        notes.push("Next, set up backups: see `isopod site backups set --help`".to_owned());
    }
    for note in notes.iter().filter(|_| progress(site.flags) != Some("quiet")) {
        // A closed standard error must not hide the outcome.
        writeln!(stderr(), "{note}").ok();
    }
}

/// Returns what keeps visitors from a domain with the `found` addresses, on a server with the `own` ones.
fn faults(found: &[IpAddr], own: &[IpAddr], is_open: impl Fn(IpAddr, u16) -> bool) -> Vec<String> {
    let Some(first) = found.first() else {
        return vec!["has no address: give it a DNS record that points to the server".to_owned()];
    };
    // A login may go through a VPN, or use the other version of IP.
    let mut comparable =
        own.iter().filter(|it| !is_private(**it) && it.is_ipv4() == first.is_ipv4());
    if let Some(server) = comparable.next().filter(|_| !own.iter().any(|it| found.contains(it))) {
        return vec![format!(
            "points to {first}, and the server is {server}: change its DNS record, unless that is your CDN or \
             load balancer"
        )];
    }

    let closed =
        PORTS.into_iter().filter(|port| !found.iter().take(2).any(|it| is_open(*it, *port)));
    let fault = |port| {
        format!("does not answer on port {port} from here: open it in your provider's firewall")
    };
    closed.map(fault).collect()
}

fn is_public(domain: &str) -> bool {
    let is_in = |zone: &str| domain == zone || domain.ends_with(&format!(".{zone}"));
    domain.contains('.') && !domain.contains('*') && !RESERVED_ZONES.split(' ').any(is_in)
}

fn is_private(address: IpAddr) -> bool {
    match address {
        // Tailscale and carriers use 100.64.0.0/10.
        IpAddr::V4(it) => {
            it.is_private() || it.is_loopback() || matches!(it.octets(), [100, 64..128, ..])
        }
        IpAddr::V6(it) => it.is_unique_local() || it.is_loopback(),
    }
}

/// Returns a name's addresses, those of IPv4 first: this machine may have no route for the others.
fn resolve(name: &str) -> Vec<IpAddr> {
    let mut addresses = lookup(name).unwrap_or_default();
    addresses.sort();
    addresses.dedup();
    addresses
}

/// A static program cannot load the modules of glibc's resolver.
#[cfg(target_os = "linux")]
fn lookup(name: &str) -> Option<Vec<IpAddr>> {
    isopod_dns::lookup(name).ok()
}

#[cfg(not(target_os = "linux"))]
fn lookup(name: &str) -> Option<Vec<IpAddr>> {
    let found = std::net::ToSocketAddrs::to_socket_addrs(&(name, 0)).ok()?;
    Some(found.map(|it| it.ip()).collect())
}

fn is_open(address: IpAddr, port: u16) -> bool {
    TcpStream::connect_timeout(&(address, port).into(), CONNECT_TIMEOUT).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_domain_must_lead_to_the_server_and_both_ports() {
        let addresses =
            |text: &str| Vec::from_iter(text.split_whitespace().map(|it| it.parse().unwrap()));
        for (found, own, closed, expected) in [
            ("192.0.2.1 2001:db8::1", "192.0.2.1", 0, ""),
            ("192.0.2.1", "", 0, ""),
            ("192.0.2.1", "100.64.0.1 10.0.0.1 2001:db8::1", 0, ""),
            ("", "192.0.2.1", 0, "has no address"),
            ("192.0.2.7", "192.0.2.1", 0, "points to 192.0.2.7, and the server is 192.0.2.1"),
            ("192.0.2.1", "192.0.2.1", 443, "does not answer on port 443"),
        ] {
            let text =
                faults(&addresses(found), &addresses(own), |_, port| port != closed).join("\n");
            assert!(text.starts_with(expected) && text.is_empty() == expected.is_empty(), "{text}");
        }
    }

    #[test]
    fn only_names_of_public_dns_are_checked() {
        assert!(is_public("shop.contest"));
        assert!(!["shop.test", "example.com", "*.shop.net", "shop"].into_iter().any(is_public));
    }
}
