//! The pod network through the kernel's WireGuard.
//!
//! The private key exists only in the kernel, so a node has a new one after each boot. A node's end
//! of the tunnel has the first address of each of its pod ranges, as with VXLAN.

mod device;

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use isopod_base::times::Timestamp;
use isopod_kube_network::overlay::{self, Member};
use isopod_kube_network::wireguard::{DEVICE, PORT, Peer, PublicKey};
use isopod_netfilter::Subnet;

use self::device::{Device, Networks};
use crate::Backend;
use crate::links::{Link, Links};
use crate::routes::Entry;
use crate::routing::{enable_ipv6, remove_device};

/// The bytes that are added to a packet over IPv6. A peer may move to that family at any time.
pub(crate) const OVERHEAD: u32 = 80;
/// WireGuard's `REJECT_AFTER_TIME`: a session of this age carries nothing.
const SESSION_LIFETIME_S: i64 = 180;

/// Returns the MTU for the pods of a node.
pub fn pod_mtu(node_address: IpAddr) -> io::Result<u32> {
    Ok(Backend::HostGateway.pod_mtu(node_address)?.saturating_sub(OVERHEAD))
}

/// Returns this node's public key, after creating the device and its key if they are missing.
/// Only one process of a node may call this.
pub fn ensure_key() -> io::Result<PublicKey> {
    let ensure = || {
        let device = Device::open(ensure_link(&Links::open()?)?.index)?;
        if device.state()?.public_key.is_none() {
            device.set_private_key(&isopod_base::id::random_bytes())?;
        }
        device.state()?.public_key.ok_or_else(|| io::Error::other("the kernel took no key"))
    };
    ensure().map_err(explain)
}

/// Closes all unencrypted ways to other nodes' pods: VXLAN, direct routes and the default route.
pub fn forbid_plaintext(cluster_cidrs: &[Subnet]) -> io::Result<()> {
    let links = Links::open()?;
    let unreachable = |cidr: &Subnet| Entry::Unreachable {
        network: cidr.network().address(),
        prefix: cidr.prefix(),
    };
    let desired = BTreeSet::from_iter(cluster_cidrs.iter().map(unreachable));
    let present = links.entries(None)?;
    desired.difference(&present).try_for_each(|&entry| links.add_entry(entry))?;
    present.difference(&desired).try_for_each(|&entry| links.delete_entry(entry))?;
    remove_device(&links, overlay::DEVICE)
}

/// Routes the pod ranges of `peers` through the tunnel, and removes other peers.
pub fn connect(own: &Member, peers: &[Peer]) -> io::Result<()> {
    let configure = || {
        let links = Links::open()?;
        let link = ensure_link(&links)?;
        let device = Device::open(link.index)?;
        if device.state()?.port != Some(PORT) {
            device.set_port()?;
        }
        set_addresses(&links, &link, own)?;
        set_peers(&device, peers)?;
        set_routes(&links, link.index, peers)
    };
    configure().map_err(explain)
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
    let mtu = pod_mtu(own.addresses[0])?;
    if !link.is_up || link.mtu != mtu {
        links.set_up(link.index, mtu)?;
    }

    let present = BTreeSet::from_iter(links.addresses_of(link.index)?);
    let desired = BTreeSet::from_iter(own.pod_cidrs.iter().map(Subnet::address));
    desired.difference(&present).try_for_each(|&one| links.add_address(link.index, one))?;
    present.difference(&desired).try_for_each(|&one| links.delete_address(link.index, one))
}

fn set_peers(device: &Device, peers: &[Peer]) -> io::Result<()> {
    let mut present = device.state()?.peers;
    let now_s = Timestamp::now().seconds();
    for peer in peers {
        let allowed = networks(peer);
        let known = present.remove(&peer.public_key).unwrap_or_default();
        // The kernel has learnt where a live peer is, which behind NAT is the only way to it.
        let is_live = now_s.saturating_sub(known.last_handshake_s) < SESSION_LIFETIME_S;
        if !is_live || known.allowed != allowed {
            device.set_peer(&peer.public_key, &allowed, (!is_live).then_some(peer.endpoint))?;
        }
    }
    present.keys().try_for_each(|key| device.remove_peer(key))
}

fn set_routes(links: &Links, device: u32, peers: &[Peer]) -> io::Result<()> {
    let route = |(network, prefix)| Entry::Direct { device, network, prefix };
    let desired = BTreeSet::from_iter(peers.iter().flat_map(networks).map(route));
    let present = links.direct_routes(device)?;
    present.difference(&desired).try_for_each(|&entry| links.delete_entry(entry))?;
    desired.difference(&present).try_for_each(|&entry| links.add_entry(entry))
}

fn networks(peer: &Peer) -> Networks {
    peer.member.pod_cidrs.iter().map(|cidr| (cidr.address(), cidr.prefix())).collect()
}

fn explain(error: io::Error) -> io::Error {
    let cause = match error.kind() {
        io::ErrorKind::Unsupported => "the kernel has no WireGuard, which --flannel-backend \
             wireguard-native needs; use Linux 5.6 or newer with the module wireguard"
            .to_owned(),
        io::ErrorKind::AddrInUse => format!("another device or program uses UDP port {PORT}"),
        _ => error.to_string(),
    };
    io::Error::other(format!("set up {DEVICE}: {cause}"))
}
