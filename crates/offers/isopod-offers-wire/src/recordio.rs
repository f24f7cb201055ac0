//! RecordIO, the framing of event streams: a decimal length, a line feed, and the record.

use crate::Error;

const RECORD_BYTES_MAX: usize = 256 << 20;
const DIGITS_MAX: usize = 20;

/// Returns a record with its length in front. Nothing follows it: mesoshttp splits at line feeds.
pub fn frame(record: &[u8]) -> Vec<u8> {
    [format!("{}\n", record.len()).as_bytes(), record].concat()
}

/// Splits a stream into its records.
#[derive(Debug, Default)]
pub struct Records {
    buffer: Vec<u8>,
    /// The offset of the first unread byte.
    start: usize,
}

impl Records {
    /// Takes the stream's next bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.drain(..std::mem::take(&mut self.start));
        self.buffer.extend(bytes);
    }

    /// Returns the next record, or `None` if it has not arrived in full.
    pub fn pop(&mut self) -> Result<Option<&[u8]>, Error> {
        let unread = &self.buffer[self.start..];
        let digits = unread.iter().take(DIGITS_MAX).take_while(|it| it.is_ascii_digit()).count();
        let Some(separator) = unread.get(digits) else { return Ok(None) };
        let length = str::from_utf8(&unread[..digits]).ok().and_then(|text| text.parse().ok());
        let length: usize = length
            .filter(|length| *separator == b'\n' && *length <= RECORD_BYTES_MAX)
            .ok_or_else(|| Error::new("a record of the stream has no valid length"))?;
        let record = unread[digits + 1..].get(..length);
        self.start += record.map_or(0, |_| digits + 1 + length);
        Ok(record)
    }
}
