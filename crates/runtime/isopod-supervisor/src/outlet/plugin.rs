//! The entries that a log plugin reads: a big-endian `u32` length, and Moby's `LogEntry` in protobuf.
//!
//! Fields 1 to 3 are those of [`local_log`](crate::local_log). Each part of a long line also has
//! field 4 set, and in field 5 a message: whether it is the last, the line's ID, and its number.

use super::fluentd::Partial;
use crate::local_log::{LINE, PARTIAL, SOURCE, TIME, put_bytes, put_number};

const PARTIAL_METADATA: u64 = 5;

// The fields of `PartialLogEntryMetadata`.
const LAST: u64 = 1;
const ID: u64 = 2;
const ORDINAL: u64 = 3;

/// Encodes a line that has no line feed.
pub(super) fn entry(text: &[u8], source: &str, time_ns: i64, partial: Option<&Partial>) -> Vec<u8> {
    let mut message = Vec::new();
    put_bytes(SOURCE, source.as_bytes(), &mut message);
    put_number(TIME, time_ns.cast_unsigned(), &mut message);
    put_bytes(LINE, text, &mut message);

    if let Some(partial) = partial {
        let mut metadata = Vec::new();
        put_number(LAST, partial.last.into(), &mut metadata);
        put_bytes(ID, partial.id.as_bytes(), &mut metadata);
        put_number(ORDINAL, partial.ordinal.into(), &mut metadata);
        put_number(PARTIAL, 1, &mut message);
        put_bytes(PARTIAL_METADATA, &metadata, &mut message);
    }

    let length = u32::try_from(message.len()).expect("a line has at most 16 KiB");
    [&length.to_be_bytes()[..], &message].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_framed_protobuf() {
        assert_eq!(entry(b"hi", "stdout", 5, None), b"\0\0\0\x0e\x0a\x06stdout\x10\x05\x1a\x02hi");

        let partial = Partial { id: "a".into(), ordinal: 2, last: true };
        assert_eq!(
            entry(b"hi", "stdout", 5, Some(&partial)),
            b"\0\0\0\x19\x0a\x06stdout\x10\x05\x1a\x02hi\x20\x01\x2a\x07\x08\x01\x12\x01a\x18\x02"
        );
    }
}
