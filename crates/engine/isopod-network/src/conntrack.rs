//! Deletes stale connection tracking entries of published ports.
//!
//! NAT is decided on a flow's first packet. A UDP client that keeps its source port keeps its entry
//! alive, and so would never reach a container that was started or replaced later.

use crate::error::Result;
use crate::links::Links;
use crate::ports::{Protocol, Publication};
use isopod_netfilter::conntrack::{self, Flow};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// The state of the ports whose entries are examined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Flows that do not lead to the container are stale.
    Published,
    /// Flows that lead to the container are stale.
    Withdrawn,
}

/// Deletes the stale entries of the UDP ports among `ports`. A failure is only logged, since the
/// ports work for every new client.
pub(crate) fn flush(ports: &[Publication], change: Change) {
    let mut by_port: BTreeMap<u16, Vec<&Publication>> = BTreeMap::new();
    for port in ports.iter().filter(|port| port.protocol == Protocol::Udp && port.is_nat()) {
        by_port.entry(port.host_port).or_default().push(port);
    }
    if !by_port.is_empty()
        && let Err(error) = delete_stale(&by_port, change)
    {
        let error = isopod_base::chain(&error);
        tracing::warn!(%error, "existing UDP clients may not reach a published port");
    }
}

fn delete_stale(by_port: &BTreeMap<u16, Vec<&Publication>>, change: Change) -> Result<()> {
    let local = Links::open()?.addresses()?;
    let is_local = |address: IpAddr| {
        address.is_loopback() || local.iter().any(|own| own.1.address() == address)
    };
    let is_stale = |flow: &Flow| {
        let original = Some(&flow.original).filter(|t| t.protocol == Protocol::Udp.number())?;
        let address = original.destination.ip();
        let port = by_port.get(&original.destination.port())?.iter().find(|port| {
            let is_wildcard =
                port.host.is_unspecified() && port.host.is_ipv6() == address.is_ipv6();
            port.host == address || (is_wildcard && is_local(address))
        })?;
        let container = SocketAddr::new(port.container, port.container_port);
        let reaches_container = flow.reply.source == container;
        Some(reaches_container == (change == Change::Withdrawn))
    };
    Ok(conntrack::delete_where(&|flow| is_stale(flow) == Some(true))?)
}
