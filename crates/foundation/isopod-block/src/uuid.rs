//! UUIDs: as text, from text, and new ones.

use isopod_base::{hex, id, uuid};

/// Formats 16 bytes as `xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx`, and others without dashes.
pub fn text(bytes: &[u8]) -> String {
    bytes.try_into().map_or_else(|_| hex::encode(bytes), uuid::format)
}

/// Parses 32 hexadecimal digits, with or without dashes.
pub fn parse(text: &str) -> Option<[u8; 16]> {
    hex::decode(&text.replace('-', ""))?.try_into().ok()
}

/// GPT stores the first three groups the other way round; the same function leads back.
pub fn mixed(mut bytes: [u8; 16]) -> [u8; 16] {
    bytes[..4].reverse();
    bytes[4..6].reverse();
    bytes[6..8].reverse();
    bytes
}

/// Returns a random UUID of version 4.
pub fn random() -> [u8; 16] {
    uuid::with_version(random_bytes(), 4)
}

/// Returns sixteen random bytes.
pub fn random_bytes() -> [u8; 16] {
    id::random_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_bytes_are_the_same() {
        let esp = "c12a7328-f81f-11d2-ba4b-00a0c93ec93b";
        let bytes = parse(esp).unwrap();
        assert_eq!(text(&bytes), esp);
        assert_eq!(mixed(bytes)[..4], [0x28, 0x73, 0x2a, 0xc1]);
        assert_eq!(mixed(mixed(bytes)), bytes);
        assert_eq!(parse("c12a"), None);
        assert_ne!(random(), random());
    }
}
