//! Protocol Buffers' base-128 integers: seven bits to a byte, lowest first.

/// The reason why bytes hold no integer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidVarint {
    /// The input ends inside the integer.
    #[error("unexpected EOF")]
    Truncated,
    /// The integer is longer than ten bytes.
    #[error("integer overflow")]
    Overflow,
}

/// The bit that says that another byte follows.
const MORE: u8 = 0x80;

/// Appends an integer.
#[inline]
pub fn put(out: &mut Vec<u8>, mut value: u64) {
    while value >= u64::from(MORE) {
        out.push(value as u8 | MORE);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Reads an integer from the start of `bytes`, and advances past it.
#[inline]
pub fn take(bytes: &mut &[u8]) -> Result<u64, InvalidVarint> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (&byte, rest) = bytes.split_first().ok_or(InvalidVarint::Truncated)?;
        *bytes = rest;
        value |= u64::from(byte & !MORE) << shift;
        if byte & MORE == 0 {
            return Ok(value);
        }
    }
    Err(InvalidVarint::Overflow)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_read_back() {
        for (value, length) in [(0, 1), (127, 1), (128, 2), (1 << 35, 6), (u64::MAX, 10)] {
            let mut bytes = Vec::new();
            put(&mut bytes, value);
            assert_eq!(bytes.len(), length);
            assert_eq!(take(&mut &bytes[..]), Ok(value));
            assert_eq!(take(&mut &bytes[..length - 1]), Err(InvalidVarint::Truncated));
        }
        assert_eq!(take(&mut &[0x96, 0x01][..]), Ok(150));
        assert_eq!(take(&mut &[0xff; 11][..]), Err(InvalidVarint::Overflow));
    }
}
