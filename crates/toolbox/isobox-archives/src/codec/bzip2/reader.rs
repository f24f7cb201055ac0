//! Reads streams: their headers, blocks and checksums, and the runs within a block's text.

use std::io::{self, Read};

use super::bits::Bits;
use super::bwt::Inverter;
use super::{damaged, entropy};
use crate::codec::{Packed, corrupt};

/// The marks before a block and before a stream's checksum, each in two halves.
const BLOCK_MAGIC: [u32; 2] = [0x31_4159, 0x26_5359];
const END_MAGIC: [u32; 2] = [0x17_7245, 0x38_5090];

/// After this many equal bytes, the next one is the number of further copies.
const RUN_LENGTH: u8 = 4;

/// Reads all streams.
pub(crate) struct Bzip2Reader<'a> {
    bits: Bits<'a>,
    state: State,
    /// The stream's limit on the length of `text`.
    block_limit: usize,
    stream_crc: u32,
    column: Vec<u32>,
    inverter: Inverter,
    /// The current block, with its runs still encoded.
    text: Vec<u8>,
    runs: Runs,
    crc: flate2::Crc,
}

/// The part of the input that comes next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Header,
    Block,
    Text { expected_crc: u32 },
    End,
    Garbage,
    Failed,
}

/// The progress in expanding a block's runs.
#[derive(Clone, Copy, Default)]
struct Runs {
    at: usize,
    last: u8,
    /// The number of bytes in a row that were `last`.
    equal: u8,
    /// The number of copies of `last` that are still to be written.
    copies: u8,
}

impl<'a> Bzip2Reader<'a> {
    pub(crate) fn new(input: Packed<'a>) -> Self {
        Self {
            bits: Bits::new(input),
            state: State::Header,
            block_limit: 0,
            stream_crc: 0,
            column: Vec::new(),
            inverter: Inverter::default(),
            text: Vec::new(),
            runs: Runs::default(),
            crc: flate2::Crc::new(),
        }
    }

    /// Returns whether ignored data followed the last stream.
    pub(crate) fn has_garbage(&self) -> bool {
        self.state == State::Garbage
    }

    fn header(&mut self) -> io::Result<State> {
        for expected in [b'B'..=b'B', b'Z'..=b'Z', b'h'..=b'h', b'1'..=b'9'] {
            let byte = self.bits.take(8)? as u8;
            if !expected.contains(&byte) {
                return Err(corrupt("not in bzip2 format"));
            }
            self.block_limit = usize::from(byte - expected.start() + 1) * 100_000;
        }
        self.stream_crc = 0;
        Ok(State::Block)
    }

    /// Reads a block into `text`, or else the end of the stream.
    fn block(&mut self) -> io::Result<State> {
        let magic = [self.bits.take(24)?, self.bits.take(24)?];
        let expected_crc = self.bits.take(32)?;
        if magic == END_MAGIC && expected_crc == self.stream_crc {
            return Ok(match self.bits.align()? {
                None => State::End,
                Some(b'B') => State::Header,
                Some(_) => State::Garbage,
            });
        }
        if magic != BLOCK_MAGIC {
            return Err(damaged());
        }
        // BusyBox refuses them too.
        if self.bits.take(1)? == 1 {
            return Err(corrupt("randomized blocks, as before bzip2 0.9.5, are not supported"));
        }

        let origin = self.bits.take(24)? as usize;
        entropy::decode(&mut self.bits, self.block_limit, &mut self.column)?;
        if origin >= self.column.len() {
            return Err(damaged());
        }
        self.inverter.invert(&mut self.column, origin, &mut self.text);

        self.runs = Runs::default();
        self.stream_crc = self.stream_crc.rotate_left(1) ^ expected_crc;
        Ok(State::Text { expected_crc })
    }

    /// Ends a block whose text has all been read.
    fn verify(&mut self, expected_crc: u32) -> io::Result<State> {
        let crc = std::mem::take(&mut self.crc).sum().reverse_bits();
        if crc == expected_crc { Ok(State::Block) } else { Err(damaged()) }
    }
}

impl Read for Bzip2Reader<'_> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        while !output.is_empty() {
            let next = match self.state {
                State::Header => self.header(),
                State::Block => self.block(),
                State::Text { expected_crc } => match self.runs.expand(&self.text, output) {
                    0 => self.verify(expected_crc),
                    count => {
                        update_crc(&mut self.crc, &output[..count]);
                        return Ok(count);
                    }
                },
                State::End | State::Garbage => break,
                State::Failed => Err(damaged()),
            };
            // No step can be resumed in its middle.
            self.state = State::Failed;
            self.state = next?;
        }
        Ok(0)
    }
}

impl Runs {
    /// Writes the next bytes of `text` to `output`, and returns their number.
    #[inline(never)]
    fn expand(&mut self, text: &[u8], output: &mut [u8]) -> usize {
        let Self { mut at, mut last, mut equal, mut copies } = *self;
        let mut count = 0;
        while count < output.len() {
            if copies > 0 {
                copies -= 1;
            } else {
                let Some(&byte) = text.get(at) else { break };
                at += 1;
                if equal == RUN_LENGTH {
                    (equal, copies) = (0, byte);
                    continue;
                }
                equal = equal * u8::from(byte == last) + 1;
                last = byte;
            }
            output[count] = last;
            count += 1;
        }

        *self = Self { at, last, equal, copies };
        count
    }
}

/// Adds bytes to bzip2's CRC-32. It is gzip's with the bits of each byte and of the result reversed,
/// and gzip's is computed by the processor's carry-less multiplication.
#[inline(never)]
fn update_crc(crc: &mut flate2::Crc, bytes: &[u8]) {
    let mut reversed = [0; 4096];
    for chunk in bytes.chunks(reversed.len()) {
        reversed[..chunk.len()].copy_from_slice(chunk);
        for word in &mut reversed.as_chunks_mut().0[..chunk.len().div_ceil(8)] {
            *word = u64::from_le_bytes(*word).reverse_bits().to_be_bytes();
        }
        crc.update(&reversed[..chunk.len()]);
    }
}
