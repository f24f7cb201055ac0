//! Several files read as if they were one, as `od` and `hexdump` do.

use std::collections::VecDeque;
use std::ffi::OsString;

use crate::{Context, Error, Input, Result};

/// A reader of the concatenation of several files.
pub struct Source<'a> {
    files: VecDeque<OsString>,
    /// The open file, and its name for errors.
    input: Option<(Input<'a>, OsString)>,
    /// The bytes that remain before the limit.
    left: u64,
    opened: bool,
}

impl<'a> Source<'a> {
    /// Creates a reader of `operands`, or of standard input if there are none.
    pub fn new(operands: Vec<OsString>) -> Self {
        let mut files = VecDeque::from(operands);
        if files.is_empty() {
            files.push_back("-".into());
        }
        Self { files, input: None, left: u64::MAX, opened: false }
    }

    /// Ends the input after `bytes` more bytes.
    pub fn limit(&mut self, bytes: u64) {
        self.left = bytes;
    }

    /// Whether one of the files could be opened so far.
    pub fn opened(&self) -> bool {
        self.opened
    }

    /// Fills `target` as far as there is input. A file that cannot be read is reported and skipped.
    pub fn read(&mut self, cx: &mut Context<'a>, target: &mut [u8]) -> Result<usize> {
        let limit = usize::try_from(self.left).unwrap_or(usize::MAX).min(target.len());
        let mut filled = 0;
        while filled < limit {
            let Some((input, name)) = &mut self.input else {
                let Some(name) = self.files.pop_front() else { break };
                let opened = cx.open(&name);
                if let Some(input) = cx.attempt(opened)? {
                    self.opened = true;
                    self.input = Some((input, name));
                }
                continue;
            };

            match input.read_full(&mut target[filled..limit]) {
                Ok(0) => self.input = None,
                Ok(count) => filled += count,
                Err(error) => {
                    let error = Error::path(&*name, error);
                    cx.report(&error);
                    self.input = None;
                }
            }
        }

        self.left -= filled as u64;
        Ok(filled)
    }

    /// Skips up to `count` bytes, and returns how many there were.
    pub fn skip(&mut self, cx: &mut Context<'a>, count: u64) -> Result<u64> {
        let mut buffer = vec![0; 32 * 1024];
        let mut skipped = 0;
        while skipped < count {
            let length = usize::try_from(count - skipped).unwrap_or(usize::MAX).min(buffer.len());
            match self.read(cx, &mut buffer[..length])? {
                0 => break,
                got => skipped += got as u64,
            }
        }
        Ok(skipped)
    }
}
