//! The decisions about a machine's address, which may come late, be wrong or change. No IO.

#[cfg(test)]
mod simulation;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use isopod_store::Membership;

/// Returns the address that a machine is to use.
///
/// `confirmed` is the address at which the machine has last worked in its cluster, if it still has
/// that. It comes first because the default route may be missing after a boot, or lead through
/// another interface for a while.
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
    /// `membership` is the member's own copy.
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
        } else if own.peer_urls != peer_urls(address) {
            Self::Moved
        } else if has_leader {
            Self::Recorded
        } else {
            Self::Unheard
        }
    }
}

/// Returns whether a group may record an address: loopback only if it has no other kind.
pub(crate) fn may_record(address: SocketAddr, membership: &Membership) -> bool {
    let urls = membership.members.values().flat_map(|member| &member.peer_urls);
    let mut recorded = urls.filter_map(|url| peer_address(url));
    !address.ip().is_loopback() || recorded.all(|other| other.ip().is_loopback())
}

pub(crate) fn peer_urls(address: SocketAddr) -> Vec<String> {
    vec![format!("https://{address}")]
}

pub(crate) fn peer_address(url: &str) -> Option<SocketAddr> {
    url.strip_prefix("https://")?.parse().ok()
}
