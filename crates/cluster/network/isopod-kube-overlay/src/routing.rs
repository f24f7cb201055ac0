//! Brings the kernel in line with the list of nodes.
//!
//! With VXLAN, a node's end of the tunnel has the first address of each of its pod ranges, and a
//! MAC address that follows from the first range.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;

use isopod_base::Digest;
use isopod_kube_network::overlay::{DEVICE, Member};
use isopod_kube_network::wireguard;
use isopod_netfilter::Subnet;

use crate::Backend;
use crate::links::{Links, Mac};
use crate::routes::Entry;

/// A peer lacks an address of a family that its pods or the tunnel use.
#[derive(Debug, thiserror::Error)]
#[error("it has no IPv{ip_version} address; set its --node-ip")]
struct NoAddress {
    ip_version: u8,
}

/// Routes the pod ranges of `peers` to them, and removes the routes to other nodes. Entries that
/// are right stay untouched. Returns the peers that cannot be reached, each with the reason.
/// Packets for the rest of `closed` are kept from taking the default route.
pub fn connect(
    backend: Backend,
    own: &Member,
    peers: &[Member],
    closed: &[Subnet],
) -> io::Result<BTreeMap<String, String>> {
    let links = Links::open()?;
    let closed = BTreeSet::from_iter(closed.iter().map(Entry::unreachable));
    closed.iter().try_for_each(|&entry| links.add_entry(entry))?;

    remove_device(&links, wireguard::DEVICE)?;
    let device = match backend {
        Backend::Vxlan => Some(ensure_device(&links, own)?),
        Backend::WireGuard => {
            return Err(io::Error::other("WireGuard needs keys, not only routes"));
        }
        Backend::HostGateway | Backend::None => remove_device(&links, DEVICE).map(|()| None)?,
    };
    let mut desired = BTreeMap::new();
    let mut unreachable = BTreeMap::new();
    for peer in peers {
        match entries(device, own, peer) {
            Ok(entries) => desired.extend(entries.into_iter().map(|entry| (entry, &peer.name))),
            Err(reason) => drop(unreachable.insert(peer.name.clone(), reason.to_string())),
        }
    }
    let present: BTreeSet<Entry> = links.entries(device)?;
    for &stale in present.difference(&closed).filter(|entry| !desired.contains_key(entry)) {
        links.delete_entry(stale)?;
    }
    for (&entry, &name) in desired.iter().filter(|(entry, _)| !present.contains(entry)) {
        if let Err(error) = links.add_entry(entry) {
            let hint = if device.is_none() { "; host-gw needs all nodes on one link" } else { "" };
            unreachable.insert(name.clone(), format!("{error}{hint}"));
        }
    }
    Ok(unreachable)
}

/// Removes the devices and the routes, if there are any.
pub fn disconnect() -> io::Result<()> {
    let links = Links::open()?;
    remove_device(&links, DEVICE)?;
    remove_device(&links, wireguard::DEVICE)?;
    links.entries(None)?.into_iter().try_for_each(|entry| links.delete_entry(entry))
}

fn entries(device: Option<u32>, own: &Member, peer: &Member) -> Result<Vec<Entry>, NoAddress> {
    let address = |v6| peer.address(v6).ok_or(NoAddress { ip_version: if v6 { 6 } else { 4 } });
    let route = |cidr: &Subnet, gateway| Entry::Route {
        device,
        network: cidr.address(),
        prefix: cidr.prefix(),
        gateway,
    };
    let Some(device) = device else {
        return peer.pod_cidrs.iter().map(|cidr| Ok(route(cidr, address(cidr.is_v6())?))).collect();
    };
    let mac = mac(peer);
    let node = address(own.addresses[0].is_ipv6())?;
    let mut entries = vec![Entry::Forwarding { device, mac, node }];
    for cidr in &peer.pod_cidrs {
        let gateway = cidr.address();
        entries.extend([Entry::Neighbour { device, mac, gateway }, route(cidr, gateway)]);
    }
    Ok(entries)
}

fn mac(member: &Member) -> Mac {
    let digest = Digest::sha256(member.pod_cidrs[0].to_string().as_bytes());
    let [.., a, b, c, d, e] =
        u64::from_str_radix(&digest.hex()[..10], 16).unwrap_or(0).to_be_bytes();
    // Unicast, and locally administered.
    [0x0e, a, b, c, d, e]
}

/// Creates or repairs the VXLAN device, and returns its index.
fn ensure_device(links: &Links, own: &Member) -> io::Result<u32> {
    let source = own.addresses[0];
    if links.with_address(source)?.is_none() {
        return Err(io::Error::other(format!("no interface has the node's address {source}")));
    }
    let current = links.named(DEVICE)?;
    let link =
        match current.filter(|it| it.vxlan_source == Some(source) && it.mac == Some(mac(own))) {
            Some(link) => link,
            None => {
                remove_device(links, DEVICE)?;
                links.add_vxlan(DEVICE, mac(own), source).map_err(explain)?;
                links.named(DEVICE)?.ok_or(io::ErrorKind::NotFound)?
            }
        };
    if own.pod_cidrs.iter().any(Subnet::is_v6) {
        enable_ipv6(DEVICE)?;
    }
    let mtu = Backend::Vxlan.pod_mtu(source)?;
    if !link.is_up || link.mtu != mtu {
        links.set_up(link.index, mtu).map_err(explain)?;
    }
    let present = links.addresses_of(link.index)?;
    let addresses = own.pod_cidrs.iter().map(Subnet::address);
    for address in addresses.filter(|address: &IpAddr| !present.contains(address)) {
        links.add_address(link.index, address)?;
    }
    Ok(link.index)
}

pub(crate) fn remove_device(links: &Links, name: &str) -> io::Result<()> {
    links.named(name)?.map_or(Ok(()), |link| links.delete(link.index))
}

pub(crate) fn enable_ipv6(device: &str) -> io::Result<()> {
    let path = format!("/proc/sys/net/ipv6/conf/{device}/disable_ipv6");
    if std::fs::read_to_string(&path).is_ok_and(|current| current.trim() == "0") {
        return Ok(());
    }
    std::fs::write(&path, "0").map_err(|error| io::Error::other(format!("write {path}: {error}")))
}

fn explain(error: io::Error) -> io::Error {
    let cause = match error.kind() {
        io::ErrorKind::Unsupported => "the kernel lacks the module vxlan",
        io::ErrorKind::AddrInUse | io::ErrorKind::AlreadyExists => {
            "another device or program, such as flannel, uses UDP port 8472"
        }
        _ => return io::Error::other(format!("set up {DEVICE}: {error}")),
    };
    io::Error::other(format!("set up {DEVICE}: {cause}"))
}
