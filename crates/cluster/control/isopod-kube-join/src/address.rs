//! The decisions about a machine's address, which may come late, be wrong or change. No IO.

#[cfg(test)]
mod simulation;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use isopod_store::Membership;

/// Returns the address that a machine is to use.
///
/// `confirmed` is the address at which the machine last worked in its cluster, if an interface
/// still has that address. It takes precedence, because the default route may be missing after a
/// boot, or lead through another interface for a while.
pub fn choose_address(confirmed: Option<IpAddr>, of_default_route: Option<IpAddr>) -> IpAddr {
    confirmed.or(of_default_route).unwrap_or(Ipv4Addr::LOCALHOST.into())
}

/// The relation of a member's address to its group's record of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    /// Nothing is to be done.
    Recorded,
    /// The machine has only loopback, at which the others would reach themselves.
    Unroutable,
    /// The group has another address.
    Moved,
    /// No leader is heard. The member's copy of the record may then be out of date, since it never
    /// receives the entry that makes the leader dial a wrong address.
    Unheard,
}

impl Standing {
    /// Compares the address of the member `id` with `membership`, its own copy of the group's
    /// record.
    pub(crate) fn of(
        id: u64,
        address: SocketAddr,
        membership: &Membership,
        has_leader: bool,
    ) -> Self {
        let Some(own) = membership.members.get(&id) else { return Self::Recorded };
        if membership.members.len() == 1 {
            Self::Recorded
        } else if !may_record(address, membership) {
            Self::Unroutable
        } else if own.peer_urls != urls_to_record(id, address, membership) {
            Self::Moved
        } else if has_leader {
            Self::Recorded
        } else {
            Self::Unheard
        }
    }
}

/// Returns whether a group may record an address: loopback only if all members share a machine.
pub(crate) fn may_record(address: SocketAddr, membership: &Membership) -> bool {
    let urls = membership.members.values().flat_map(|member| &member.peer_urls);
    let recorded = Vec::from_iter(urls.filter_map(|url| peer_address(url)));
    let on_loopback = recorded.iter().filter(|other| other.ip().is_loopback()).count();

    // A group on one machine has loopback and other addresses once a member has restarted with a
    // network. So has a group on several machines in which an earlier release recorded loopback by
    // mistake. Members on one machine must all have different ports, which tells the two apart.
    let ports = BTreeSet::from_iter(recorded.iter().map(SocketAddr::port));
    let is_mixed_on_one_machine = on_loopback > 0 && ports.len() == recorded.len();
    !address.ip().is_loopback() || on_loopback == recorded.len() || is_mixed_on_one_machine
}

/// Returns the URLs that the group is to have for a member.
///
/// The store refuses a URL that another member has, so two members that have swapped addresses
/// would wait for each other. The first to move therefore spells its new address differently, with
/// a zero before the port (`https://192.0.2.2:02380`). That frees its old address for the second.
pub(crate) fn urls_to_record(id: u64, address: SocketAddr, membership: &Membership) -> Vec<String> {
    let usual = peer_urls(address);
    let mut others = membership.members.iter().filter(|(other, _)| **other != id);
    if others.all(|(_, other)| other.peer_urls != usual) {
        return usual;
    }
    // Port 0 prints as `HOST:0`, and the real port follows. All releases can parse the result.
    let host_with_zero = SocketAddr::new(address.ip(), 0);
    vec![format!("https://{host_with_zero}{}", address.port())]
}

pub(crate) fn peer_urls(address: SocketAddr) -> Vec<String> {
    vec![format!("https://{address}")]
}

pub(crate) fn peer_address(url: &str) -> Option<SocketAddr> {
    url.strip_prefix("https://")?.parse().ok()
}
