//! A run of one container's lines, which is compressed and stored as one frame.
//!
//! The texts lie apart from the times, so a search runs over nothing but what was printed.

use std::borrow::Cow;
use std::io;

use isopod_base::times::Timestamp;
use isopod_base::varint;
use serde::{Deserialize, Serialize};

use crate::Mask;
use crate::filter::{self, Filters};
use crate::frames::{compress, decompress, put_field, take_field};

const FULL_BYTES: usize = 1 << 20;
/// The rest of a longer line is dropped.
const LINE_BYTES_MAX: usize = 64 << 10;
/// Masks and the last line make a text longer than [`FULL_BYTES`].
const EXPANDED_BYTES_MAX: usize = 64 << 20;
/// A shorter text is searched faster than its filter would be worth.
const FILTERED_BYTES_MIN: usize = 64 << 10;

/// The origin of some lines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The service, or on a cluster the name of its objects.
    pub service: String,
    /// The name of the container or pod.
    pub container: String,
    /// The container's ID.
    pub id: String,
    /// The release that it ran as, if that is known.
    pub release: Option<u64>,
}

/// Lines on their way to the archive.
#[derive(Debug)]
pub struct Block {
    pub(crate) head: Head,
    stamps: Vec<u8>,
    text: Vec<u8>,
}

/// The description of a block. The times are nanoseconds since 1970.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) source: Source,
    pub(crate) earliest_ns: i64,
    pub(crate) latest_ns: i64,
    /// The time of the last line, which is not the latest if the clock was set back.
    pub(crate) last_ns: i64,
}

/// A block as it is stored.
pub(crate) struct Stored<'a> {
    pub(crate) head: Head,
    pub(crate) filters: Filters<'a>,
    stamps: &'a [u8],
    text: &'a [u8],
}

impl Block {
    /// Returns a block without lines.
    #[must_use]
    pub fn new(source: Source) -> Self {
        let head = Head { source, earliest_ns: i64::MAX, latest_ns: i64::MIN, last_ns: 0 };
        Self { head, stamps: Vec::new(), text: Vec::new() }
    }

    /// Returns the origin of its lines.
    #[must_use]
    pub fn source(&self) -> &Source {
        &self.head.source
    }

    /// Adds a line, or several that were printed at once.
    pub fn push(&mut self, time: Timestamp, is_stderr: bool, text: &[u8]) {
        let time_ns = i64::try_from(time.nanos()).unwrap_or(i64::MAX);
        let head = &mut self.head;
        for line in text.strip_suffix(b"\n").unwrap_or(text).split(|byte| *byte == b'\n') {
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            self.text.extend_from_slice(line);
            self.text.push(b'\n');

            varint::put(&mut self.stamps, time_ns.wrapping_sub(head.last_ns).cast_unsigned());
            self.stamps.push(is_stderr.into());
            head.last_ns = time_ns;
        }
        head.earliest_ns = head.earliest_ns.min(time_ns);
        head.latest_ns = head.latest_ns.max(time_ns);
    }

    /// Adds a line of the form `TIME STREAM TEXT`. Any other is the rest of a line that was cut.
    pub fn push_labeled(&mut self, line: &[u8]) {
        if let Some(line) = crate::format::parse_line(("", ""), line) {
            self.push(line.time, line.is_stderr, line.text);
        }
    }

    /// Reports whether it should be stored before it gets another line.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.text.len() + self.stamps.len() >= FULL_BYTES
    }

    /// Returns the time of its last line.
    #[must_use]
    pub fn last_time(&self) -> Option<Timestamp> {
        (!self.text.is_empty()).then(|| Timestamp::from_nanos(self.head.last_ns.into()))
    }

    pub(crate) fn encode(&self, mask: &Mask) -> io::Result<Vec<u8>> {
        // A line is cut after it was masked, or the start of a value could stay.
        let masked = mask.apply(&self.text);
        let mut text = Vec::with_capacity(masked.len());
        for line in masked.split_inclusive(|byte| *byte == b'\n') {
            text.extend_from_slice(&line[..(line.len() - 1).min(LINE_BYTES_MAX)]);
            text.push(b'\n');
        }

        let filtered = (text.len() >= FILTERED_BYTES_MIN).then_some(&text[..]);
        let trigrams = &filtered.map(filter::of_trigrams).unwrap_or_default();
        let pieces = &filtered.map(filter::of_pieces).unwrap_or_default();

        let filters = Filters { trigrams, pieces };
        let (stamps, text) = (&compress(&self.stamps)?, &compress(&text)?);
        Stored { head: self.head.clone(), filters, stamps, text }.encode()
    }
}

impl<'a> Stored<'a> {
    pub(crate) fn decode(mut payload: &'a [u8]) -> Option<Self> {
        let head = serde_json::from_slice(take_field(&mut payload)?).ok()?;
        let trigrams = take_field(&mut payload)?;
        let stamps = take_field(&mut payload)?;
        let text = take_field(&mut payload)?;
        let pieces = take_field(&mut payload).unwrap_or_default();
        Some(Self { head, filters: Filters { trigrams, pieces }, stamps, text })
    }

    /// Returns its payload.
    pub(crate) fn encode(&self) -> io::Result<Vec<u8>> {
        let Self { head, filters: Filters { trigrams, pieces }, stamps, text } = self;
        let mut payload = Vec::new();
        for field in [&serde_json::to_vec(head)?[..], trigrams, stamps, text, pieces] {
            put_field(&mut payload, field);
        }
        Ok(payload)
    }

    /// Returns its payload without the values of a mask.
    pub(crate) fn encode_masked(&self, mask: &Mask) -> io::Result<Vec<u8>> {
        let damaged = || io::Error::other("a block of lines is damaged");
        let text = self.text().ok_or_else(damaged)?;
        let is_clean = matches!(mask.apply(&text), Cow::Borrowed(_));
        if is_clean {
            return self.encode();
        }
        let stamps = decompress(self.stamps, EXPANDED_BYTES_MAX).ok_or_else(damaged)?;
        Block { head: self.head.clone(), stamps, text }.encode(mask)
    }

    /// Returns the lines, each with its line feed.
    pub(crate) fn text(&self) -> Option<Vec<u8>> {
        decompress(self.text, EXPANDED_BYTES_MAX)
    }

    /// Returns each line's time, and whether it went to standard error.
    pub(crate) fn stamps(&self) -> Option<Vec<(i64, bool)>> {
        let bytes = decompress(self.stamps, EXPANDED_BYTES_MAX)?;
        let mut rest = bytes.as_slice();
        let mut stamps = Vec::new();
        let mut time_ns = 0_i64;
        while !rest.is_empty() {
            time_ns = time_ns.wrapping_add(varint::take(&mut rest).ok()?.cast_signed());
            stamps.push((time_ns, *rest.split_off_first()? != 0));
        }
        Some(stamps)
    }
}
