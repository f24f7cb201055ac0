//! The destinations that a service's copies may reach, although a copy has no route out.
//!
//! A firewall knows only addresses, and a copy has no DNS, by which it could leak data too. So the names
//! are resolved when the copy is made, and its containers get those very addresses in `/etc/hosts`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};

/// The label of a service that lists them as `HOST:PORT`, separated by commas. As a label, it is part
/// of every container and pod, and so of their backups.
pub const LABEL: &str = "isopod.io/copy-may-reach";
/// The option of a network that has a route to nothing but these addresses. The engine's bridges and the
/// conversion for a cluster honour it.
pub const NETWORK_OPTION: &str = "io.isopod.network.egress";
/// The value of [`NETWORK_OPTION`] for a copy's own networks. `internal` alone leaves their host open.
pub const NOWHERE: &str = "none";

/// The resolved destinations of one service.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Destinations {
    /// The TCP addresses that are open.
    pub addresses: BTreeSet<SocketAddr>,
    /// The addresses of each name.
    pub hosts: BTreeMap<String, BTreeSet<IpAddr>>,
}

/// An entry of [`LABEL`] that is malformed, or whose name has no address.
#[derive(Debug, thiserror::Error)]
#[error("the label {LABEL} must list destinations such as api.example.com:443")]
pub struct InvalidDestination(#[source] io::Error);

impl Destinations {
    /// Resolves the value of [`LABEL`], and blocks meanwhile.
    ///
    /// # Errors
    /// An entry is not `HOST:PORT`, or its name cannot be resolved.
    pub fn resolve(text: &str) -> Result<Self, InvalidDestination> {
        let mut all = Self::default();
        for entry in text.split(',').map(str::trim) {
            let mut found = isopod_dns::lookup_with_port(entry).map_err(InvalidDestination)?;
            // A network has IPv6 only on a host without IPv4.
            if found.iter().any(SocketAddr::is_ipv4) {
                found.retain(SocketAddr::is_ipv4);
            }

            let is_name = entry.parse::<SocketAddr>().is_err();
            if let Some((name, _port)) = entry.rsplit_once(':').filter(|_| is_name) {
                let addresses = all.hosts.entry(name.to_owned()).or_default();
                addresses.extend(found.iter().map(SocketAddr::ip));
            }
            all.addresses.extend(found);
        }
        Ok(all)
    }

    /// Returns the value of [`NETWORK_OPTION`].
    #[must_use]
    pub fn network_option(&self) -> String {
        Vec::from_iter(self.addresses.iter().map(SocketAddr::to_string)).join(",")
    }

    /// Returns the entries for a container's `extra_hosts`.
    pub fn extra_hosts(&self) -> impl Iterator<Item = String> {
        self.hosts.iter().flat_map(|(name, all)| all.iter().map(move |it| format!("{name}:{it}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_gets_an_entry_in_the_hosts_file() {
        let all = Destinations::resolve("localhost:25, 192.0.2.7:443,[2001:db8::1]:80").unwrap();
        assert_eq!(all.network_option(), "127.0.0.1:25,192.0.2.7:443,[2001:db8::1]:80");
        assert_eq!(Vec::from_iter(all.extra_hosts()), ["localhost:127.0.0.1"]);
    }

    #[test]
    fn an_entry_that_is_not_understood_opens_nothing() {
        for text in ["", "localhost", "192.0.2.7", "192.0.2.7:https", "192.0.2.7:1,", "a.invalid:1"]
        {
            assert!(Destinations::resolve(text).is_err(), "{text}");
        }
    }
}
