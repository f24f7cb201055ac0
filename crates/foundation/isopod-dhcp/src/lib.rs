//! DHCPv4 packets, and the packet socket that carries them before there is an address.
//!
//! ```
//! use isopod_dhcp::packet::{DISCOVER, Packet};
//!
//! let packet = Packet::new(1, DISCOVER);
//! assert_eq!(Packet::read(&packet.bytes()), Some(packet));
//! ```

pub mod frames;
pub mod packet;

/// Returns the Internet checksum (RFC 1071) of the concatenated parts.
pub fn checksum(parts: &[&[u8]]) -> u16 {
    let mut sum = 0u32;
    for part in parts {
        for pair in part.chunks(2) {
            sum += u32::from(u16::from_be_bytes([pair[0], pair.get(1).copied().unwrap_or(0)]));
        }
        sum = (sum & 0xffff) + (sum >> 16);
    }
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !(sum as u16)
}
