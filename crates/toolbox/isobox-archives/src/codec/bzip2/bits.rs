//! Reads a stream bit by bit, the highest bit of each byte first.

use std::io;

use crate::codec::{Packed, ended};

/// A bit reader.
pub(super) struct Bits<'a> {
    input: Packed<'a>,
    /// A copy of the input's buffer, which spares each refill a dynamic call.
    bytes: Vec<u8>,
    at: usize,
    /// The next bits are the lowest `count` of `window`.
    window: u64,
    count: u32,
}

impl<'a> Bits<'a> {
    pub(super) fn new(input: Packed<'a>) -> Self {
        Self { input, bytes: Vec::new(), at: 0, window: 0, count: 0 }
    }

    /// Reads a number of up to 32 bits.
    pub(super) fn take(&mut self, width: u32) -> io::Result<u32> {
        let value = self.peek(width)?;
        self.skip(width);
        Ok(value)
    }

    /// Returns the next bits, up to 32, without consuming them.
    #[inline(always)]
    pub(super) fn peek(&mut self, width: u32) -> io::Result<u32> {
        if self.count < width {
            self.refill(width)?;
        }
        Ok((self.window >> (self.count - width) & ((1 << width) - 1)) as u32)
    }

    /// Consumes bits that [`Self::peek`] has returned.
    #[inline(always)]
    pub(super) fn skip(&mut self, width: u32) {
        self.count -= width;
    }

    /// Drops the rest of the current byte, and returns the next one without consuming it.
    pub(super) fn align(&mut self) -> io::Result<Option<u8>> {
        self.skip(self.count % 8);
        if self.count == 0 && !self.has_byte()? {
            return Ok(None);
        }
        Ok(Some(self.peek(8)? as u8))
    }

    #[inline(never)]
    fn refill(&mut self, width: u32) -> io::Result<()> {
        if let Some(word) = self.bytes[self.at..].first_chunk() {
            self.window = self.window << 32 | u64::from(u32::from_be_bytes(*word));
            self.count += 32;
            self.at += 4;
        }
        while self.count < width {
            if !self.has_byte()? {
                return Err(ended());
            }
            self.window = self.window << 8 | u64::from(self.bytes[self.at]);
            self.count += 8;
            self.at += 1;
        }
        Ok(())
    }

    /// Returns whether `bytes` has an unread byte, after reading more if it had none.
    fn has_byte(&mut self) -> io::Result<bool> {
        if self.at == self.bytes.len() {
            let more = self.input.fill_buf()?;
            self.bytes.clear();
            self.bytes.extend_from_slice(&more[..more.len().min(1 << 16)]);
            self.input.consume(self.bytes.len());
            self.at = 0;
        }
        Ok(self.at < self.bytes.len())
    }
}
