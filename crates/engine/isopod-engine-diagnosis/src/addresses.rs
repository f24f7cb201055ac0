//! A program that still connects to the old address of a container that was replaced. No IO.
//!
//! nginx resolves the name in `proxy_pass` once, as it starts, and so do many connection pools.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use isopod_base::times::Timestamp;
use isopod_diagnosis::{Cause, PortState, unreachable_addresses};

use crate::container::Container;

/// Explains failed connections in a running container's log to an address that has changed hands.
pub(crate) fn stale(client: &Container, all: &[Container]) -> Option<Cause> {
    let mut failures = unreachable_addresses(&client.recent_log).into_iter();
    let (address, successor) = failures
        .find_map(|(address, port)| Some((address, successor(client, all, address, port)?)))?;

    let (own, other) = (client.name(), successor.name());
    Some(Cause::new(
        format!("it still connects to {address}, an address from before {other} started"),
        format!(
            "Run `isopod restart {own}`. To follow later releases, it must look names up again: nginx \
             does with `resolver 127.0.0.11 valid=5s` and a variable in proxy_pass."
        ),
    ))
}

/// Returns the positions of the running containers that have a newer neighbour.
pub(crate) fn with_newer_neighbours(all: &[Container]) -> Vec<usize> {
    let running = || all.iter().enumerate().filter(|(_, it)| it.is_running());
    let mut newest = BTreeMap::<&str, Option<Timestamp>>::new();
    for (_, container) in running() {
        for network in container.networks() {
            let known = newest.entry(network).or_default();
            *known = start(container).max(*known);
        }
    }

    let is_older = |it: &Container| it.networks().any(|network| newest[network] > start(it));
    running().filter(|(_, it)| is_older(it)).map(|(index, _)| index).collect()
}

/// Returns the running containers on a client's networks that started after it, each with the network.
fn newer_neighbours<'a>(
    client: &'a Container,
    all: &'a [Container],
) -> impl Iterator<Item = (&'a Container, &'a str)> {
    let running = all.iter().filter(|it| it.is_running());
    let neighbours = running
        .flat_map(move |other| other.shared_networks(client).map(move |network| (other, network)));
    neighbours.filter(move |(other, _)| start(other) > start(client))
}

fn start(container: &Container) -> Option<Timestamp> {
    Timestamp::parse(&container.inspect.state.started_at).ok()
}

/// Returns the container that the client should reach in place of `address`.
fn successor<'a>(
    client: &'a Container,
    all: &'a [Container],
    address: Ipv4Addr,
    port: Option<u16>,
) -> Option<&'a Container> {
    let may_listen = |container: &Container| {
        let sockets = container.seen.listeners.as_ref();
        sockets.is_none_or(|sockets| match port {
            Some(port) => sockets.state(port) == PortState::Open,
            None => !sockets.0.is_empty(),
        })
    };

    // Another service may have been given the address since.
    let mut running = all.iter().filter(|other| other.is_running());
    if running.any(|other| other.addresses().any(|it| it == address) && may_listen(other)) {
        return None;
    }

    let candidates = newer_neighbours(client, all)
        .filter(|(other, network)| may_listen(other) && is_on(client, network, address));
    let (newest, _) = candidates
        .max_by_key(|(other, _)| Timestamp::parse(&other.inspect.state.started_at).ok())?;

    // A program that looks the name up again fails only during the release.
    let has_recovered = has_peer(client, newest) || has_peer(newest, client);
    (!has_recovered).then_some(newest)
}

/// Returns whether a container could have had `address` on one of the client's networks.
fn is_on(client: &Container, network: &str, address: Ipv4Addr) -> bool {
    let is_inside = || {
        let endpoint = client.inspect.network_settings.networks.get(network)?;
        let own: Ipv4Addr = endpoint.ip_address.parse().ok()?;
        let common_bits = (own.to_bits() ^ address.to_bits()).leading_zeros();
        let is_gateway = endpoint.gateway.parse() == Ok(address);
        Some(i64::from(common_bits) >= endpoint.ip_prefix_len && own != address && !is_gateway)
    };
    is_inside().unwrap_or(false)
}

pub(crate) fn has_peer(container: &Container, other: &Container) -> bool {
    other.addresses().any(|address| container.seen.peers.contains(&IpAddr::V4(address)))
}

impl Container {
    pub(crate) fn addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        let endpoints = self.inspect.network_settings.networks.values();
        endpoints.filter_map(|endpoint| endpoint.ip_address.parse().ok())
    }
}
