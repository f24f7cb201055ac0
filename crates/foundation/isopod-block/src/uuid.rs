//! UUIDs: as text, from text, and new ones.

/// 16 bytes as `xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx`.
pub fn text(bytes: &[u8]) -> String {
    let mut shown = String::with_capacity(36);
    for (index, byte) in bytes.iter().enumerate() {
        if matches!(index, 4 | 6 | 8 | 10) {
            shown.push('-');
        }
        for digit in [byte >> 4, byte & 15] {
            shown.push(char::from_digit(digit.into(), 16).unwrap_or('0'));
        }
    }
    shown
}

/// The same back.
pub fn parse(text: &str) -> Option<[u8; 16]> {
    let digits: Vec<u8> = text
        .chars()
        .filter(|letter| *letter != '-')
        .map(|letter| letter.to_digit(16).and_then(|digit| u8::try_from(digit).ok()))
        .collect::<Option<_>>()?;
    let mut bytes = [0; 16];
    if digits.len() != 32 {
        return None;
    }
    for (byte, pair) in bytes.iter_mut().zip(digits.chunks(2)) {
        *byte = pair[0] << 4 | pair[1];
    }
    Some(bytes)
}

/// GPT stores the first three groups the other way round; the same function leads back.
pub fn mixed(mut bytes: [u8; 16]) -> [u8; 16] {
    bytes[..4].reverse();
    bytes[4..6].reverse();
    bytes[6..8].reverse();
    bytes
}

/// A new one, of random numbers.
pub fn random() -> [u8; 16] {
    let mut bytes = random_bytes();
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    bytes
}

/// Sixteen random bytes.
pub fn random_bytes() -> [u8; 16] {
    let mut bytes = [0; 16];
    // Cannot fail for so few, once the machine has started.
    rustix::rand::getrandom(&mut bytes, rustix::rand::GetRandomFlags::empty()).ok();
    bytes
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
