//! The data of an entry, whichever archive format it comes from.

use std::io::{self, Read};

/// A stream of an entry's data that lends its own buffer.
pub trait Source {
    /// Returns the next at most `limit` bytes, and an empty slice at the end.
    fn chunk(&mut self, limit: u64) -> io::Result<&[u8]>;
}

/// The data of the current entry. Errors wrap an [`isopod_tar::Error`] unless the input failed.
impl<R: Read> Source for isopod_tar::Reader<R> {
    fn chunk(&mut self, limit: u64) -> io::Result<&[u8]> {
        self.data_up_to(limit).map_err(|error| match error {
            isopod_tar::Error::Io(error) => error,
            other => io::Error::other(other),
        })
    }
}

impl Source for &[u8] {
    fn chunk(&mut self, limit: u64) -> io::Result<&[u8]> {
        let count = usize::try_from(limit).unwrap_or(usize::MAX).min(self.len());
        let (chunk, rest) = self.split_at(count);
        *self = rest;
        Ok(chunk)
    }
}

/// A [`Source`] of everything that a reader yields.
pub struct FromReader<'a> {
    reader: &'a mut dyn Read,
    buffer: Vec<u8>,
}

impl<'a> FromReader<'a> {
    /// Wraps `reader`.
    pub fn new(reader: &'a mut dyn Read) -> Self {
        Self { reader, buffer: Vec::new() }
    }
}

impl Source for FromReader<'_> {
    fn chunk(&mut self, limit: u64) -> io::Result<&[u8]> {
        self.buffer.resize(128 << 10, 0);
        let limit = usize::try_from(limit).unwrap_or(usize::MAX).min(self.buffer.len());
        let count = self.reader.read(&mut self.buffer[..limit])?;
        Ok(&self.buffer[..count])
    }
}
