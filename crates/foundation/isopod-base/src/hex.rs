//! Hexadecimal text.

/// Returns `bytes` as lower-case hexadecimal digits.
#[must_use]
pub fn encode(bytes: impl AsRef<[u8]>) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";

    let bytes = bytes.as_ref();
    let mut text = String::with_capacity(bytes.len() * 2);
    for byte in bytes {
        text.push(char::from(DIGITS[usize::from(byte >> 4)]));
        text.push(char::from(DIGITS[usize::from(byte & 15)]));
    }
    text
}

/// Reads pairs of hexadecimal digits of either case. Returns `None` for anything else.
#[must_use]
pub fn decode(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let byte = |pair: &[u8]| match *pair {
        [high, low] => u8::try_from((digit(high)? << 4) | digit(low)?).ok(),
        _ => None,
    };
    text.as_bytes().chunks(2).map(byte).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pairs_of_digits_are_read() {
        assert_eq!(encode([0, 0xaf, 0xff]), "00afff");
        assert_eq!(decode("00aFff"), Some(vec![0, 0xaf, 0xff]));
        assert_eq!(decode(""), Some(Vec::new()));
        for wrong in ["a", "abc", "+1", "0x", "\u{fc}"] {
            assert_eq!(decode(wrong), None, "{wrong}");
        }
    }
}
