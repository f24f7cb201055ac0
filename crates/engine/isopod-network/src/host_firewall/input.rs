//! Finds the TCP ports that the host's input rules close to visitors. They apply to ordinary
//! sockets, such as the proxy's, and not to published ports.

use crate::error::Result;
use crate::links::Links;
use crate::nft::input::{Connection, blocking_chain};
use crate::nft::ruleset::Chain;

/// Ports that a chain of nftables or iptables-nft closes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosedPorts {
    /// The ports.
    pub ports: Vec<u16>,
    /// The chain that closes the first of them, such as `inet filter input`.
    pub chain: String,
    /// Whether firewalld owns that chain.
    pub is_firewalld: bool,
}

/// Returns those of `ports` that no visitor reaches by the interface of a default route. IPv4
/// decides, unless the host has only IPv6. Reading the rules needs root.
pub fn closed_ports(ports: &[u16]) -> Result<Option<ClosedPorts>> {
    let links = Links::open()?;
    let is_v6 = links.has_only_ipv6()?;
    let mut uplinks = links.list()?;
    let routes = links.default_routes()?;
    uplinks.retain(|link| routes.iter().any(|it| it.is_v6 == is_v6 && it.interface == link.index));

    let mut closed: Option<ClosedPorts> = None;
    for &port in ports {
        let mut blockers: Vec<Option<Chain>> = Vec::new();
        for link in &uplinks {
            let (interface, interface_index) = (link.name.as_str(), link.index);
            blockers.push(blocking_chain(&Connection { is_v6, port, interface, interface_index })?);
        }

        // One open way in is enough.
        let all: Option<Vec<Chain>> = blockers.into_iter().collect();
        let Some(chain) = all.as_ref().and_then(|chains| chains.first()) else { continue };
        let found = closed.get_or_insert_with(|| ClosedPorts {
            ports: Vec::new(),
            chain: chain.to_string(),
            is_firewalld: chain.table == "firewalld",
        });
        found.ports.push(port);
    }
    Ok(closed)
}
