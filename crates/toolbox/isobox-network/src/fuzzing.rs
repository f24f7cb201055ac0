//! Entry points for fuzzers: the parsers of what strangers send.
//!
//! None of them may panic, hang or take memory beyond its limits, whatever the bytes are.

use crate::dhcp::{Options, Packet};

/// Reads `bytes` as a packet of DHCP and shows its options; what is written again reads the same.
///
/// # Panics
/// When it does not.
pub fn dhcp(bytes: &[u8]) {
    let Some(packet) = Packet::read(bytes) else { return };
    for (number, value) in &packet.options {
        // The fuzzer looks only for panics, so the result is dropped.
        let _ = Options::variable(*number, value);
    }
    let again = Packet::read(&packet.bytes()).expect("a packet of our own");
    assert_eq!(again.transaction, packet.transaction);
    assert_eq!(again.message(), packet.message());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_byte_is_no_trouble() {
        let mut packet = Packet::new(1, 1);
        packet.set(12, b"box");
        packet.set(121, &[24, 10, 0, 0, 10, 0, 0, 1]);
        let bytes = packet.bytes();
        for at in 0..bytes.len() {
            for value in [0, 1, 3, 52, 53, 0x80, 0xff] {
                let mut changed = bytes.clone();
                changed[at] = value;
                dhcp(&changed);
                dhcp(&changed[..at]);
            }
        }
    }
}
