//! The pod network through WireGuard.
//!
//! The private key exists only in the device, so a node has a new one after each boot. A node's end
//! of the tunnel has the first address of each of its pod ranges, as with VXLAN.

mod device;
mod kernel;
mod sessions;
mod userspace;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::time::Instant;

use isopod_base::times::Timestamp;
use isopod_kube_network::overlay::{self, Member};
use isopod_kube_network::wireguard::{DEVICE, Mesh, PORT, PublicKey};
use isopod_netfilter::Subnet;

use self::device::{Device, Networks, State};
use self::kernel::Kernel;
use self::sessions::Sessions;
use self::userspace::Userspace;
pub use self::userspace::parse_dump;
use crate::Backend;
use crate::links::{Link, Links};
use crate::routes::Entry;
use crate::routing::{enable_ipv6, remove_device};

/// The bytes that are added to a packet over IPv6. A peer may move to that family at any time.
pub(crate) const OVERHEAD: u32 = 80;

/// This node's end of the tunnel.
#[derive(Debug, Default)]
pub struct Tunnel {
    sessions: Sessions,
    /// The peers that had a session when the device was last configured.
    live: BTreeSet<PublicKey>,
    /// The published endpoints that the other peers have been given.
    tried: BTreeMap<PublicKey, SocketAddr>,
}

impl Tunnel {
    /// Routes the pod ranges of the mesh's peers through the tunnel, and removes other peers.
    pub fn connect(&mut self, own: &Member, mesh: &Mesh) -> io::Result<()> {
        let mut configure = || {
            let links = Links::open()?;
            let link = ensure_link(&links)?;
            let device = open(&link)?;
            if device.state()?.port != Some(PORT) {
                device.set_port()?;
            }
            set_addresses(&links, &link, own)?;
            self.set_peers(&*device, mesh)?;
            set_routes(&links, link.index, mesh)
        };
        configure().map_err(explain)
    }

    /// Returns whether a session has begun or ended since [`Self::connect`]. The device reports
    /// neither by itself.
    pub fn have_sessions_changed(&mut self) -> io::Result<bool> {
        let link = Links::open()?.named(DEVICE)?.ok_or(io::ErrorKind::NotFound)?;
        Ok(self.observe(&open(&link)?.state()?) != self.live)
    }

    fn observe(&mut self, state: &State) -> BTreeSet<PublicKey> {
        self.sessions.observe(state, Instant::now(), Timestamp::now().seconds())
    }

    fn set_peers(&mut self, device: &dyn Device, mesh: &Mesh) -> io::Result<()> {
        let mut state = device.state()?;
        self.live = self.observe(&state);
        let tried = std::mem::take(&mut self.tried);

        for peer in &mesh.peers {
            let key = peer.public_key;
            let is_live = self.live.contains(&key);
            let allowed = networks(mesh.allowed_ips(peer, is_live));
            let known = state.peers.remove(&key);
            // The device learns where a peer is, which behind NAT is the only way to it. So the
            // published endpoint is set only once after each session.
            let is_tried = known.is_some() && tried.get(&key) == Some(&peer.endpoint);
            let endpoint = (!is_live && !is_tried).then_some(peer.endpoint);

            if endpoint.is_some() || known.is_none_or(|known| known.allowed != allowed) {
                device.set_peer(&key, &allowed, endpoint)?;
            }
            if !is_live {
                self.tried.insert(key, peer.endpoint);
            }
        }
        state.peers.keys().try_for_each(|key| device.remove_peer(key))
    }
}

/// Returns this node's public key, after creating the device and its key if they are missing.
/// Only one process of a node may call this.
pub fn ensure_key() -> io::Result<PublicKey> {
    let ensure = || {
        let device = open(&ensure_link(&Links::open()?)?)?;
        if let Some(key) = device.state()?.public_key {
            return Ok(key);
        }
        device.set_private_key(&isopod_base::id::random_bytes())?;
        device.state()?.public_key.ok_or_else(|| io::Error::other("the device took no key"))
    };
    ensure().map_err(explain)
}

/// Closes all unencrypted ways to other nodes' pods: VXLAN, direct routes and the default route.
pub fn forbid_plaintext(cluster_cidrs: &[Subnet]) -> io::Result<()> {
    let links = Links::open()?;
    let desired = BTreeSet::from_iter(cluster_cidrs.iter().map(Entry::unreachable));
    let present = links.entries(None)?;
    desired.difference(&present).try_for_each(|&entry| links.add_entry(entry))?;
    present.difference(&desired).try_for_each(|&entry| links.delete_entry(entry))?;
    remove_device(&links, overlay::DEVICE)
}

/// Like `wg(8)`, takes a device of another kind for one that a program implements.
fn open(link: &Link) -> io::Result<Box<dyn Device>> {
    Ok(match link.is_wireguard {
        true => Box::new(Kernel::open(link.index)?),
        false => Box::new(Userspace),
    })
}

fn ensure_link(links: &Links) -> io::Result<Link> {
    if let Some(link) = links.named(DEVICE)? {
        return Ok(link);
    }
    // The agent and the add-ons both create it.
    match links.add_wireguard(DEVICE) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => Ok(links.named(DEVICE)?.ok_or(io::ErrorKind::NotFound)?),
    }
}

fn set_addresses(links: &Links, link: &Link, own: &Member) -> io::Result<()> {
    if own.pod_cidrs.iter().any(Subnet::is_v6) {
        enable_ipv6(DEVICE)?;
    }
    let mtu = Backend::WireGuard.pod_mtu(own.addresses[0])?;
    if !link.is_up || link.mtu != mtu {
        links.set_up(link.index, mtu)?;
    }

    let present = BTreeSet::from_iter(links.addresses_of(link.index)?);
    let desired = BTreeSet::from_iter(own.pod_cidrs.iter().map(Subnet::address));
    desired.difference(&present).try_for_each(|&one| links.add_address(link.index, one))?;
    present.difference(&desired).try_for_each(|&one| links.delete_address(link.index, one))
}

fn set_routes(links: &Links, device: u32, mesh: &Mesh) -> io::Result<()> {
    let route = |(network, prefix)| Entry::Direct { device, network, prefix };
    let ranges = mesh.peers.iter().flat_map(|peer| networks(&peer.member.pod_cidrs));
    let desired = BTreeSet::from_iter(ranges.map(route));
    let present = links.direct_routes(device)?;
    present.difference(&desired).try_for_each(|&entry| links.delete_entry(entry))?;
    desired.difference(&present).try_for_each(|&entry| links.add_entry(entry))
}

fn networks(cidrs: &[Subnet]) -> Networks {
    cidrs.iter().map(|cidr| (cidr.network().address(), cidr.prefix())).collect()
}

fn explain(error: io::Error) -> io::Error {
    let cause = match error.kind() {
        io::ErrorKind::Unsupported => format!(
            "the kernel has no WireGuard, which --flannel-backend wireguard-native needs; use \
             Linux 5.6 or newer with the module wireguard, or run `wireguard-go {DEVICE}`"
        ),
        io::ErrorKind::AddrInUse => format!("another device or program uses UDP port {PORT}"),
        _ => error.to_string(),
    };
    io::Error::other(format!("set up {DEVICE}: {cause}"))
}
