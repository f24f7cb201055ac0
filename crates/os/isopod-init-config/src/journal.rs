//! Messages in journald's native protocol, which the engine's log driver `journald` sends.

/// The datagram socket that receives them.
pub const JOURNAL_SOCKET: &str = "/run/systemd/journal/socket";

/// Returns the fields of a message as names and values, up to the first that is malformed.
pub fn fields(mut message: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    std::iter::from_fn(move || {
        let end = message.iter().position(|byte| matches!(byte, b'=' | b'\n'))?;
        let (name, rest) = (&message[..end], &message[end + 1..]);
        // A value that may hold line breaks follows a line break and its length.
        let (length, rest) = if message[end] == b'=' {
            (rest.iter().position(|byte| *byte == b'\n')?, rest)
        } else {
            let (length, rest) = rest.split_first_chunk()?;
            (usize::try_from(u64::from_le_bytes(*length)).ok()?, rest)
        };
        let (value, rest) = rest.split_at_checked(length)?;
        message = rest.strip_prefix(b"\n")?;
        Some((name, value))
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn both_forms_of_a_field_are_read() {
        let message = b"A=b=c\nD\n\x03\0\0\0\0\0\0\0e\nf\nG\n\xff\0\0\0\0\0\0\0short\n";
        let expected: [(&[u8], &[u8]); 2] = [(b"A", b"b=c"), (b"D", b"e\nf")];
        assert_eq!(Vec::from_iter(super::fields(message)), expected);
    }
}
