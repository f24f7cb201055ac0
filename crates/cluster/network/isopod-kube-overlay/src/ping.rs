//! ICMP echo requests of an exact size, on a raw socket.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use rustix::net::sockopt::{self, Ipv4PathMtuDiscovery, Ipv6PathMtuDiscovery, Timeout};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, ipproto};

const ATTEMPTS: usize = 3;
const ICMP_HEADER: usize = 8;
/// The size of a packet that every link carries.
pub(crate) const SMALL: u32 = 100;

/// A socket between two addresses of one family.
pub(crate) struct Ping {
    socket: OwnedFd,
    v6: bool,
}

impl Ping {
    pub(crate) fn open(source: IpAddr, target: IpAddr) -> io::Result<Self> {
        let v6 = target.is_ipv6();
        let (family, protocol) = match v6 {
            true => (AddressFamily::INET6, ipproto::ICMPV6),
            false => (AddressFamily::INET, ipproto::ICMP),
        };
        let socket = rustix::net::socket_with(
            family,
            SocketType::RAW,
            SocketFlags::CLOEXEC,
            Some(protocol),
        )?;
        // Nothing is fragmented, whatever the kernel has learned about the path.
        match v6 {
            true => sockopt::set_ipv6_mtu_discover(&socket, Ipv6PathMtuDiscovery::PROBE)?,
            false => sockopt::set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::PROBE)?,
        }
        rustix::net::bind(&socket, &SocketAddr::new(source, 0))?;
        rustix::net::connect(&socket, &SocketAddr::new(target, 0))?;
        Ok(Self { socket, v6 })
    }

    /// Returns whether a packet of `size` bytes, with its IP header, is answered.
    pub(crate) fn is_answered(&self, size: u32, patience: Duration) -> bool {
        let (request, reply, ip_header) = if self.v6 { (128, 129, 40) } else { (8, 0, 20) };
        let mut packet = vec![0; (size as usize).saturating_sub(ip_header).max(ICMP_HEADER)];
        // The identifier and the sequence number.
        let tag: [u8; 4] = isopod_base::id::random_bytes();
        packet[0] = request;
        packet[4..ICMP_HEADER].copy_from_slice(&tag);
        if !self.v6 {
            // The kernel does this for ICMPv6. The payload is zero, and adds nothing.
            let sum = checksum(&packet[..ICMP_HEADER]);
            packet[2..4].copy_from_slice(&sum.to_be_bytes());
        }
        (0..ATTEMPTS).any(|_| {
            rustix::net::send(&self.socket, &packet, SendFlags::DONTWAIT).is_ok()
                && self.receives(reply, tag, Instant::now() + patience)
        })
    }

    fn receives(&self, kind: u8, tag: [u8; 4], deadline: Instant) -> bool {
        let mut buffer = [0; 128];
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let received = sockopt::set_socket_timeout(&self.socket, Timeout::Recv, Some(left))
                .and_then(|()| rustix::net::recv(&self.socket, &mut buffer, RecvFlags::empty()));
            if left.is_zero() || received.is_err() {
                return false;
            }
            // Only IPv4 delivers its header.
            let message = &buffer[if self.v6 { 0 } else { usize::from(buffer[0] & 15) * 4 }..];
            if message[0] == kind && message[4..ICMP_HEADER] == tag {
                return true;
            }
        }
    }
}

fn checksum(header: &[u8]) -> u16 {
    let words = header.chunks(2).map(|pair| u16::from_be_bytes([pair[0], pair[1]]));
    !words.fold(0, |sum: u16, word| {
        let (sum, carry) = sum.overflowing_add(word);
        sum + u16::from(carry)
    })
}
