//! Echo requests.

use std::net::IpAddr;
use std::num::NonZeroU32;
use std::os::fd::OwnedFd;

pub(crate) use isopod_dhcp::checksum;
use rustix::io::Errno;
use rustix::net::{AddressFamily, Protocol, SocketFlags, SocketType, socket_with};

pub(crate) const ECHO_REPLY: u8 = 0;
pub(crate) const UNREACHABLE: u8 = 3;
pub(crate) const ECHO: u8 = 8;
pub(crate) const TIME_EXCEEDED: u8 = 11;
pub(crate) const ECHO_V6: u8 = 128;
pub(crate) const ECHO_REPLY_V6: u8 = 129;

/// An echo request.
pub(crate) fn echo(v6: bool, identity: u16, sequence: u16, payload: &[u8]) -> Vec<u8> {
    let mut packet = vec![if v6 { ECHO_V6 } else { ECHO }, 0, 0, 0];
    packet.extend(identity.to_be_bytes());
    packet.extend(sequence.to_be_bytes());
    packet.extend(payload);
    // The kernel adds up IPv6's itself, since its addresses count.
    if !v6 {
        let sum = checksum(&[&packet]);
        packet[2..4].copy_from_slice(&sum.to_be_bytes());
    }
    packet
}

/// A socket for ICMP: a raw one, or one for echo requests alone, which users may have too.
/// Tells whether it is raw. What a set-user-id bit lent for this is given up then.
pub(crate) fn socket(to: IpAddr) -> Result<(OwnedFd, bool), Errno> {
    let (family, protocol) = match to {
        IpAddr::V4(_) => (AddressFamily::INET, 1),
        IpAddr::V6(_) => (AddressFamily::INET6, 58),
    };
    let protocol = NonZeroU32::new(protocol).map(Protocol::from_raw);
    let open = |kind| socket_with(family, kind, SocketFlags::CLOEXEC, protocol);
    let outcome = match open(SocketType::RAW) {
        Err(Errno::PERM | Errno::ACCESS) => open(SocketType::DGRAM).map(|socket| (socket, false)),
        outcome => outcome.map(|socket| (socket, true)),
    };
    isobox_applet::identity::drop_privileges();
    outcome
}

/// A message within a received IPv4 packet, whose header raw sockets deliver with it, and that
/// header's hop limit.
pub(crate) fn behind_header(packet: &[u8]) -> Option<(&[u8], u8)> {
    let length = usize::from(packet.first()? & 15) * 4;
    Some((packet.get(length..)?, *packet.get(8)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_check() {
        let packet = echo(false, 0x1234, 7, b"abc");
        assert_eq!(checksum(&[&packet]), 0);
        assert_eq!(checksum(&[&[0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7]]), !0xddf2);
    }
}
