//! UUIDs as text (RFC 9562).

use crate::{hex, id};

/// Formats 16 bytes in the 8-4-4-4-12 form, without changing any bit.
#[must_use]
pub fn format(bytes: &[u8; 16]) -> String {
    [0..4, 4..6, 6..8, 8..10, 10..16].map(|range| hex::encode(&bytes[range])).join("-")
}

/// Returns `bytes` with the bits that mark a UUID of `version`.
#[must_use]
pub fn with_version(mut bytes: [u8; 16], version: u8) -> [u8; 16] {
    // The version is the high half of byte 6, and the variant the top two bits of byte 8.
    bytes[6] = (bytes[6] & 0x0f) | (version << 4);
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    bytes
}

/// Returns a random UUID of version 4.
#[must_use]
pub fn random() -> String {
    format(&with_version(id::random_bytes(), 4))
}

#[cfg(test)]
mod tests {
    #[test]
    fn bytes_are_grouped_in_order() {
        let bytes = 0x0011_2233_4455_6677_8899_aabb_ccdd_eeff_u128.to_be_bytes();
        assert_eq!(super::format(&bytes), "00112233-4455-6677-8899-aabbccddeeff");
    }

    #[test]
    fn random_ones_have_their_version_and_variant() {
        for _ in 0..64 {
            let uuid = super::random().into_bytes();
            assert_eq!(uuid[14], b'4');
            assert!(b"89ab".contains(&uuid[19]));
        }
    }
}
