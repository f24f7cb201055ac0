//! gzip (RFC 1952): deflate between a header and a checksum; any number of members.

use std::io::{self, BufRead, Read, Write};

use flate2::{Compress, Compression, FlushCompress, Status};

use super::inflate::Inflate;
use super::{Finish, Packed, byte, corrupt, ended};

/// The size of the compressor's output buffer.
const OUTPUT: usize = 128 << 10;

/// The longest file name that is kept from a header.
const NAME_BYTES: usize = 4096;

// The bits of the header's `FLG` byte (RFC 1952, 2.3.1).
const HAS_CHECKSUM: u8 = 2;
const HAS_EXTRA: u8 = 4;
const HAS_NAME: u8 = 8;
const HAS_COMMENT: u8 = 16;

/// A reader that decompresses all members in turn.
pub(crate) struct GzipReader<'a> {
    input: Packed<'a>,
    inflate: Inflate,
    state: State,
    crc: flate2::Crc,
    length: u32,
    name: Option<Vec<u8>>,
    mtime: u32,
    garbage: bool,
}

/// The part of the stream that comes next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    First,
    Body,
    Trailer,
    Next,
    End,
}

impl<'a> GzipReader<'a> {
    pub(crate) fn new(input: Packed<'a>) -> Self {
        Self {
            input,
            inflate: Inflate::new(),
            state: State::First,
            crc: flate2::Crc::new(),
            length: 0,
            name: None,
            mtime: 0,
            garbage: false,
        }
    }

    /// Reads the first header, and returns its file name and modification time.
    pub(crate) fn header(&mut self) -> io::Result<(Option<&[u8]>, u32)> {
        if self.state == State::First {
            let first = *self.input.fill_buf()?.first().ok_or_else(ended)?;
            self.input.consume(1);
            self.member(first)?;
        }
        Ok((self.name.as_deref(), self.mtime))
    }

    /// Returns whether ignored data followed the last member.
    pub(crate) fn has_garbage(&self) -> bool {
        self.garbage
    }

    /// Reads a member's header, whose first byte was `first`.
    fn member(&mut self, first: u8) -> io::Result<()> {
        let input = &mut *self.input;
        if first != 0x1f || byte(input)? != 0x8b {
            return Err(corrupt("not in gzip format"));
        }
        let method = byte(input)?;
        if method != 8 {
            return Err(corrupt(format!("unknown compression method {method}, expected 8")));
        }
        let flags = byte(input)?;
        if flags & 0xe0 != 0 {
            return Err(corrupt(format!("unknown flags {flags:#04x} in the header")));
        }

        let mut mtime = [0; 4];
        for place in &mut mtime {
            *place = byte(input)?;
        }
        let is_first = self.state == State::First;
        if is_first {
            self.mtime = u32::from_le_bytes(mtime);
        }

        // `XFL` and `OS` are only informative.
        byte(input)?;
        byte(input)?;

        if flags & HAS_EXTRA != 0 {
            let length = u16::from_le_bytes([byte(input)?, byte(input)?]);
            for _ in 0..length {
                byte(input)?;
            }
        }
        if flags & HAS_NAME != 0 {
            let name = text(input)?;
            if is_first {
                self.name = Some(name);
            }
        }
        if flags & HAS_COMMENT != 0 {
            text(input)?;
        }
        if flags & HAS_CHECKSUM != 0 {
            byte(input)?;
            byte(input)?;
        }

        self.inflate.restart();
        self.crc = flate2::Crc::new();
        self.length = 0;
        self.state = State::Body;
        Ok(())
    }

    /// Verifies a member's CRC-32, and its length modulo 2^32.
    fn trailer(&mut self) -> io::Result<()> {
        let mut words = [0_u32; 2];
        for word in &mut words {
            let mut bytes = [0; 4];
            for place in &mut bytes {
                *place = byte(&mut *self.input)?;
            }
            *word = u32::from_le_bytes(bytes);
        }

        let crc = std::mem::take(&mut self.crc).sum();
        if words[0] != crc {
            return Err(corrupt("crc error: corrupt data"));
        }
        if words[1] != self.length {
            return Err(corrupt("length error: corrupt data"));
        }

        self.state = State::Next;
        Ok(())
    }

    /// Reads what follows a member: another one, padding with zeros, or garbage.
    fn next_member(&mut self) -> io::Result<()> {
        loop {
            let bytes = self.input.fill_buf()?;
            let zeros = bytes.iter().take_while(|&&byte| byte == 0).count();
            if bytes.is_empty() {
                self.state = State::End;
                return Ok(());
            }

            let other = bytes.get(zeros).copied();
            self.input.consume(zeros);
            match other {
                Some(0x1f) if zeros == 0 => {
                    self.input.consume(1);
                    return self.member(0x1f);
                }
                Some(_) => {
                    self.garbage = true;
                    self.state = State::End;
                    return Ok(());
                }
                None => {}
            }
        }
    }
}

/// Reads a NUL-terminated field, and keeps at most [`NAME_BYTES`] of it.
fn text(input: &mut dyn BufRead) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    loop {
        match byte(input)? {
            0 => return Ok(text),
            byte if text.len() < NAME_BYTES => text.push(byte),
            _ => {}
        }
    }
}

impl Read for GzipReader<'_> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.state {
                State::First => {
                    self.header()?;
                }
                State::Body => {
                    let (count, ended) = self.inflate.step(&mut *self.input, output)?;
                    self.crc.update(&output[..count]);
                    self.length = self.length.wrapping_add(count as u32);
                    if ended {
                        self.state = State::Trailer;
                    }
                    if count > 0 || output.is_empty() {
                        return Ok(count);
                    }
                }
                State::Trailer => self.trailer()?,
                State::Next => self.next_member()?,
                State::End => return Ok(0),
            }
        }
    }
}

/// A writer of one member.
pub(crate) struct GzipWriter<W> {
    output: W,
    deflate: Compress,
    buffer: Vec<u8>,
    crc: flate2::Crc,
    length: u32,
}

impl<W: Write> GzipWriter<W> {
    /// Writes a header with a file's name and modification time.
    pub(crate) fn new(
        mut output: W,
        level: u32,
        name: Option<&[u8]>,
        mtime: u32,
    ) -> io::Result<Self> {
        let mut header = vec![0x1f, 0x8b, 8, if name.is_some() { HAS_NAME } else { 0 }];
        header.extend_from_slice(&mtime.to_le_bytes());

        // `XFL` is 4 for the fastest level and 2 for the best. `OS` is 3 for Unix.
        let effort = match level {
            0..=1 => 4,
            9.. => 2,
            _ => 0,
        };
        header.extend_from_slice(&[effort, 3]);
        if let Some(name) = name {
            header.extend_from_slice(name);
            header.push(0);
        }
        output.write_all(&header)?;

        Ok(Self {
            output,
            deflate: Compress::new(Compression::new(level.min(9)), false),
            buffer: vec![0; OUTPUT],
            crc: flate2::Crc::new(),
            length: 0,
        })
    }

    /// Runs the compressor once, writes its output, and returns how much input it took.
    fn compress(&mut self, bytes: &[u8], flush: FlushCompress) -> io::Result<(usize, Status)> {
        let before_in = self.deflate.total_in();
        let before_out = self.deflate.total_out();
        let status = self
            .deflate
            .compress(bytes, &mut self.buffer, flush)
            .map_err(|error| io::Error::other(error.to_string()))?;
        let produced = (self.deflate.total_out() - before_out) as usize;
        self.output.write_all(&self.buffer[..produced])?;
        Ok(((self.deflate.total_in() - before_in) as usize, status))
    }
}

impl<W: Write> Write for GzipWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut taken = 0;
        while taken < bytes.len() {
            taken += self.compress(&bytes[taken..], FlushCompress::None)?.0;
        }
        self.crc.update(bytes);
        self.length = self.length.wrapping_add(bytes.len() as u32);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<W: Write> Finish for GzipWriter<W> {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        while self.compress(&[], FlushCompress::Finish)?.1 != Status::StreamEnd {}

        let crc = std::mem::take(&mut self.crc).sum();
        self.output.write_all(&crc.to_le_bytes())?;
        self.output.write_all(&self.length.to_le_bytes())?;
        self.output.flush()
    }
}
