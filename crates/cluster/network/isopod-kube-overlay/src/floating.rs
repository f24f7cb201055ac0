//! An address that passes between machines: those of one link, or those to which a cloud routes it.

use std::io;
use std::net::IpAddr;

use isopod_announce::Announcer;
use isopod_netfilter::{Subnet, octets};
use isopod_netlink::{CREATE, REPLACE};

use crate::links::{
    Address, IFA_F_NODAD, IFA_LOCAL, Link, Links, RT_SCOPE_UNIVERSE, RTM_NEWADDR, family,
    host_prefix,
};

const IFA_CACHEINFO: u16 = 6;
/// The kernel gives the loopback interface this index in every network namespace.
const LOOPBACK_INDEX: u32 = 1;

/// The way in which packets for the address find its holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The holder announces it on the link whose subnet has it.
    Announced,
    /// The network routes it to the holder, whatever its subnets are.
    Routed,
}

/// Fails unless this machine could hold the address.
pub fn check(address: IpAddr, delivery: Delivery) -> io::Result<()> {
    index_for(&Links::open()?, address, delivery).map(drop)
}

/// Adds or renews the address. The kernel removes it after its lifetime, so it does not outlast a
/// holder that has died.
pub fn hold(address: IpAddr, delivery: Delivery, lifetime_s: u32) -> io::Result<()> {
    let links = Links::open()?;
    let index = index_for(&links, address, delivery)?;
    let flags = if address.is_ipv6() { IFA_F_NODAD } else { 0 };
    links.execute(RTM_NEWADDR, CREATE | REPLACE, &|w| {
        w.raw(&[family(address), host_prefix(address), flags, RT_SCOPE_UNIVERSE]);
        w.raw(&index.to_ne_bytes());
        w.put(IFA_LOCAL, &octets(address));
        // It is preferred for no time, so the machine's own connections do not use it.
        w.put(IFA_CACHEINFO, &[0, lifetime_s, 0, 0].map(u32::to_ne_bytes).concat());
    })
}

/// Tells the link's other machines that the address is here.
pub fn announce(announcer: &Announcer, address: IpAddr) -> io::Result<()> {
    let link = link_for(&Links::open()?, address)?;
    link.mac.map_or(Ok(()), |mac| announcer.announce(link.index, address, mac))
}

/// Removes the address, if this machine has it.
pub fn release(address: IpAddr) -> io::Result<()> {
    let links = Links::open()?;
    let mut held = links.all_addresses()?.into_iter();
    let held = held.find(|it| it.is_floating && it.ip == address);
    held.map_or(Ok(()), |it| links.delete_address(it.link, address))
}

/// Returns the floating addresses that this machine has now.
pub fn held() -> io::Result<Vec<IpAddr>> {
    let all = Links::open()?.all_addresses()?.into_iter();
    Ok(all.filter(|it| it.is_floating).map(|it| it.ip).collect())
}

/// Returns the index of the interface that holds the address.
fn index_for(links: &Links, address: IpAddr, delivery: Delivery) -> io::Result<u32> {
    if links.all_addresses()?.iter().any(|it| !it.is_floating && it.ip == address) {
        return Err(io::Error::other("it is this machine's own address"));
    }
    match delivery {
        Delivery::Announced => Ok(link_for(links, address)?.index),
        Delivery::Routed => Ok(LOOPBACK_INDEX),
    }
}

/// Returns the interface whose subnet has the address.
fn link_for(links: &Links, address: IpAddr) -> io::Result<Link> {
    let mut own = links.all_addresses()?;
    own.retain(|it| !it.is_floating);

    let has_it =
        |it: &&Address| Subnet::new(it.ip, it.prefix).is_some_and(|net| net.contains(address));
    let nearest = own.iter().filter(has_it).max_by_key(|it| it.prefix);
    let link = nearest.map_or(Ok(None), |it| links.get(it.link, None))?;
    link.ok_or_else(|| io::Error::other("it is in no subnet of this machine's interfaces"))
}
