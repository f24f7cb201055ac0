//! The records of Docker's `local` log format.
//!
//! ```text
//! u32 length (big-endian) | message | u32 length
//! ```
//!
//! The length is on both sides, so that a file can be read backwards. The message is protobuf,
//! and unknown fields are skipped:
//!
//! | field | type | contents |
//! | --- | --- | --- |
//! | 1 | string | the source, `stdout` or `stderr` |
//! | 2 | varint | the time in nanoseconds |
//! | 3 | bytes | the line, without its line feed |
//! | 4 | varint | 1 if the line has no line feed |
//! | 15 | message | isopod's own: an attribute, with the key in field 1 and the value in field 2 |

use isopod_base::varint;
use std::collections::BTreeMap;

/// The size of the largest message. A greater length means that the file is corrupt.
pub const MESSAGE_LIMIT_BYTES: usize = 1 << 20;

// Field numbers.
pub(crate) const SOURCE: u64 = 1;
pub(crate) const TIME: u64 = 2;
pub(crate) const LINE: u64 = 3;
pub(crate) const PARTIAL: u64 = 4;
const ATTRIBUTE: u64 = 15;

// Protobuf wire types.
const VARINT: u64 = 0;
const BYTES: u64 = 2;

/// A decoded record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// `stdout` or `stderr`.
    pub source: String,
    /// Nanoseconds since 1970.
    pub time_ns: i64,
    /// The line, with its line feed if it has one.
    pub line: Vec<u8>,
    /// Attributes that the log's options ask for.
    pub attributes: Vec<(String, String)>,
}

/// Appends a record.
pub(crate) fn encode(
    line: &[u8],
    source: &str,
    time_ns: i64,
    attributes: &[u8],
    out: &mut Vec<u8>,
) {
    let start = out.len();
    // The length is filled in at the end.
    out.extend_from_slice(&[0; 4]);

    put_bytes(SOURCE, source.as_bytes(), out);
    put_number(TIME, time_ns.cast_unsigned(), out);
    let whole = line.strip_suffix(b"\n");
    put_bytes(LINE, whole.unwrap_or(line), out);
    if whole.is_none() {
        put_number(PARTIAL, 1, out);
    }
    out.extend_from_slice(attributes);

    // A line has at most 16 KiB and the attributes are the container's own few.
    let length = u32::try_from(out.len() - start - 4).unwrap_or(u32::MAX).to_be_bytes();
    out[start..start + 4].copy_from_slice(&length);
    out.extend_from_slice(&length);
}

/// Encodes the attributes that every record of a container carries.
pub(crate) fn attributes(attributes: &BTreeMap<String, String>) -> Vec<u8> {
    let mut out = Vec::new();
    for (key, value) in attributes {
        let mut pair = Vec::new();
        put_bytes(1, key.as_bytes(), &mut pair);
        put_bytes(2, value.as_bytes(), &mut pair);
        put_bytes(ATTRIBUTE, &pair, &mut out);
    }
    out
}

/// Decodes a message. Returns `None` if it is corrupt.
#[must_use]
pub fn decode(message: &[u8]) -> Option<Entry> {
    let mut entry = Entry::default();
    let mut partial = false;
    each_field(message, |field, value| {
        match (field, value) {
            (SOURCE, Value::Bytes(text)) => entry.source = String::from_utf8_lossy(text).into(),
            (TIME, Value::Number(time)) => entry.time_ns = time.cast_signed(),
            (LINE, Value::Bytes(line)) => entry.line = line.to_vec(),
            (PARTIAL, Value::Number(number)) => partial = number != 0,
            (ATTRIBUTE, Value::Bytes(pair)) => entry.attributes.push(decode_attribute(pair)?),
            _ => {}
        }
        Some(())
    })?;

    if !partial {
        entry.line.push(b'\n');
    }
    Some(entry)
}

fn decode_attribute(message: &[u8]) -> Option<(String, String)> {
    let mut pair = (String::new(), String::new());
    each_field(message, |field, value| {
        if let Value::Bytes(text) = value {
            let text = String::from_utf8_lossy(text).into_owned();
            if field == 1 { pair.0 = text } else { pair.1 = text }
        }
        Some(())
    })?;
    Some(pair)
}

enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Calls `visit` with each field's number and value. Returns `None` if the message is corrupt.
fn each_field(mut rest: &[u8], mut visit: impl FnMut(u64, Value<'_>) -> Option<()>) -> Option<()> {
    while !rest.is_empty() {
        let key = varint::take(&mut rest).ok()?;
        let value = match key & 7 {
            VARINT => Value::Number(varint::take(&mut rest).ok()?),
            BYTES => {
                let length = usize::try_from(varint::take(&mut rest).ok()?).ok()?;
                let (value, after) = rest.split_at_checked(length)?;
                rest = after;
                Value::Bytes(value)
            }
            _ => return None,
        };
        visit(key >> 3, value)?;
    }
    Some(())
}

/// Appends a varint field.
pub(crate) fn put_number(field: u64, value: u64, out: &mut Vec<u8>) {
    varint::put(out, field << 3 | VARINT);
    varint::put(out, value);
}

/// Appends a length-delimited field.
pub(crate) fn put_bytes(field: u64, value: &[u8], out: &mut Vec<u8>) {
    varint::put(out, field << 3 | BYTES);
    varint::put(out, value.len() as u64);
    out.extend_from_slice(value);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_read_back() {
        let own = attributes(&BTreeMap::from([("a".into(), "b".into())]));
        for (line, attributes) in [
            (&b"hello\n"[..], &own[..]),
            (b"no end", b""),
            (b"\n", b""),
            (b"", b""),
            (b"\xff\x00\n", b""),
        ] {
            let mut out = Vec::new();
            encode(line, "stderr", 1_700_000_000_123_456_789, attributes, &mut out);
            let length = u32::from_be_bytes(out[..4].try_into().expect("four")) as usize;
            assert_eq!(out.len(), length + 8);
            assert_eq!(out[..4], out[length + 4..]);
            let entry = decode(&out[4..4 + length]).expect("whole");
            assert_eq!((entry.source.as_str(), &entry.line[..]), ("stderr", line));
            assert_eq!(entry.time_ns, 1_700_000_000_123_456_789);
            assert_eq!(entry.attributes.len(), usize::from(!attributes.is_empty()));
        }
    }

    #[test]
    fn a_record_is_what_docker_writes() {
        let mut out = Vec::new();
        encode(b"hi\n", "stdout", 5, b"", &mut out);
        assert_eq!(out, b"\0\0\0\x0e\x0a\x06stdout\x10\x05\x1a\x02hi\0\0\0\x0e");
    }

    #[test]
    fn damage_is_seen() {
        for bad in [&b"\x0a\x10x"[..], b"\x10", b"\xff", b"\x0b", &[0x80; 12]] {
            assert_eq!(decode(bad), None, "{bad:?}");
        }
    }
}
