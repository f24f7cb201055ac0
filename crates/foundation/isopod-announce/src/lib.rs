//! Gratuitous ARP and unsolicited neighbour advertisements.
//!
//! When an IP address passes to another container or machine, its neighbours would otherwise send
//! to the old MAC address for up to a minute.
//!
//! ```no_run
//! let (interface, mac) = (2, [2, 0, 0, 0, 0, 1]);
//! isopod_announce::Announcer::open()?.announce(interface, [192, 0, 2, 100].into(), mac)?;
//! # Ok::<(), std::io::Error>(())
//! ```

use std::io::Result;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsFd, OwnedFd};

use isopod_sys::interfaces::send_to_link;
use rustix::net::{AddressFamily, SocketFlags, SocketType};

type Mac = [u8; 6];

const ETH_P_ARP: u16 = 0x0806;
const ETH_P_IPV6: u16 = 0x86dd;
const IPPROTO_ICMPV6: u8 = 58;
const BROADCAST: [u8; 6] = [0xff; 6];
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const ALL_NODES_MAC: [u8; 6] = [0x33, 0x33, 0, 0, 0, 1];

/// A packet socket that receives nothing. Closing one waits for an RCU grace period.
#[derive(Debug)]
pub struct Announcer(OwnedFd);

impl Announcer {
    /// Opens it in the namespace of the calling thread.
    pub fn open() -> Result<Self> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket =
            rustix::net::socket_with(AddressFamily::PACKET, SocketType::DGRAM, flags, None);
        Ok(Self(socket?))
    }

    /// Tells the link of an interface that `address` is at `mac`.
    pub fn announce(&self, interface: u32, address: IpAddr, mac: Mac) -> Result<()> {
        let (protocol, destination, packet) = match address {
            IpAddr::V4(address) => (ETH_P_ARP, BROADCAST, arp_announcement(address, mac)),
            IpAddr::V6(address) => (ETH_P_IPV6, ALL_NODES_MAC, advertisement(address, mac)),
        };
        send_to_link(self.0.as_fd(), protocol, interface, destination, &packet)
    }
}

/// Returns a request for the sender's own address (RFC 5227, section 2.3).
fn arp_announcement(address: Ipv4Addr, mac: Mac) -> Vec<u8> {
    // Ethernet, IPv4, their addresses' lengths, and the operation.
    let header = [0, 1, 0x08, 0, 6, 4, 0, 1];
    [&header[..], &mac, &address.octets(), &[0; 6], &address.octets()].concat()
}

/// Returns an IPv6 packet with an unsolicited advertisement (RFC 4861, section 7.2.6).
fn advertisement(address: Ipv6Addr, mac: Mac) -> Vec<u8> {
    const LENGTH: u8 = 32;

    // The type, code and checksum, the flag Override, the target, and its link-layer address.
    let mut message =
        [&[136, 0, 0, 0, 0x20, 0, 0, 0][..], &address.octets(), &[2, 1], &mac].concat();
    let addresses = [address.octets(), ALL_NODES.octets()].concat();
    let pseudo_header = [0, 0, 0, LENGTH, 0, 0, 0, IPPROTO_ICMPV6];
    let checksum = checksum(&[&addresses[..], &pseudo_header, &message].concat());
    message[2..4].copy_from_slice(&checksum.to_be_bytes());

    // Receivers insist on the hop limit 255.
    let header = [0x60, 0, 0, 0, 0, LENGTH, IPPROTO_ICMPV6, 255];
    [&header[..], &addresses, &message].concat()
}

/// Returns the Internet checksum (RFC 1071) of an even number of bytes.
fn checksum(bytes: &[u8]) -> u16 {
    let words = bytes.chunks_exact(2).map(|pair| u16::from_be_bytes([pair[0], pair[1]]));
    !words.fold(0, |sum: u16, word| {
        let (sum, carry) = sum.overflowing_add(word);
        sum + u16::from(carry)
    })
}
