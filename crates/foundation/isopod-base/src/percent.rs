//! Percent-encoding (RFC 3986, section 2.1).

/// Escapes all but the unreserved characters and those in `also_plain`, such as a path's `/`.
#[must_use]
pub fn encode(text: impl AsRef<[u8]>, also_plain: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";

    let text = text.as_ref();
    let mut encoded = String::with_capacity(text.len());
    for &byte in text {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) || also_plain.contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push('%');
            encoded.push(char::from(DIGITS[usize::from(byte >> 4)]));
            encoded.push(char::from(DIGITS[usize::from(byte & 15)]));
        }
    }
    encoded
}

/// Escapes as Go's `url.QueryEscape` does, which writes a space as `+`.
#[must_use]
pub fn encode_query(text: impl AsRef<[u8]>) -> String {
    encode(text, b" ").replace(' ', "+")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_bytes_are_escaped() {
        assert_eq!(encode("aZ9-._~ /%\u{fc}", b""), "aZ9-._~%20%2F%25%C3%BC");
        assert_eq!(encode("a/b:c", b"/"), "a/b%3Ac");
        assert_eq!(encode_query("a b+c"), "a+b%2Bc");
    }
}
