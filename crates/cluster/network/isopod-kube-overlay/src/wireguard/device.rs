//! The keys and peers of a WireGuard device, whoever implements it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};

use isopod_kube_network::wireguard::PublicKey;

/// Keeps a NAT's mapping open, which lasts 30 seconds on many routers.
pub(super) const KEEPALIVE_S: u16 = 25;

/// Networks, each as an address and the length of its prefix.
pub(super) type Networks = BTreeSet<(IpAddr, u8)>;

/// The state of a device.
#[derive(Debug, Default, PartialEq)]
pub struct State {
    pub(super) public_key: Option<PublicKey>,
    pub(super) port: Option<u16>,
    pub(super) peers: BTreeMap<PublicKey, PeerState>,
}

/// The state of a peer.
#[derive(Debug, Default, PartialEq)]
pub(super) struct PeerState {
    pub(super) allowed: Networks,
    /// Seconds since 1970, or 0 before the first handshake.
    pub(super) last_handshake_s: i64,
}

/// A connection to this node's device.
pub(super) trait Device {
    fn state(&self) -> io::Result<State>;

    fn set_private_key(&self, key: &[u8; 32]) -> io::Result<()>;

    fn set_port(&self) -> io::Result<()>;

    /// Adds or changes a peer. Without `endpoint` it keeps the one that it has.
    fn set_peer(
        &self,
        key: &PublicKey,
        allowed: &Networks,
        endpoint: Option<SocketAddr>,
    ) -> io::Result<()>;

    fn remove_peer(&self, key: &PublicKey) -> io::Result<()>;
}
