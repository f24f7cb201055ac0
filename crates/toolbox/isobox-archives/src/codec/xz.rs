//! xz, and the format before it, which has nothing but LZMA and a header.

use std::io::{self, Read, Write};

use liblzma::stream::{
    Action, CONCATENATED, Check, Error, LzmaOptions, Status, Stream, TELL_UNSUPPORTED_CHECK,
};

use super::{Finish, Packed, corrupt, ended};

/// The most that decompressing may take: four times what the highest level asks for, so that a
/// header alone cannot exhaust a machine's memory.
const MEMORY_BYTES: u64 = 256 << 20;

/// The size of the compressor's output buffer.
const OUTPUT: usize = 128 << 10;

/// Reads either format.
pub(super) struct XzReader<'a> {
    input: Packed<'a>,
    stream: Stream,
    has_ended: bool,
    /// Whether the format has checksums. Only then are the bytes before an error worth having.
    is_checked: bool,
    /// An error that came with the last bytes, which are returned first.
    failure: Option<io::Error>,
}

impl<'a> XzReader<'a> {
    /// Reads all streams of xz.
    pub(super) fn xz(input: Packed<'a>) -> io::Result<Self> {
        let flags = CONCATENATED | TELL_UNSUPPORTED_CHECK;
        let stream = Stream::new_stream_decoder(MEMORY_BYTES, flags).map_err(named)?;
        Ok(Self { input, stream, has_ended: false, is_checked: true, failure: None })
    }

    /// Reads LZMA behind its header.
    pub(super) fn lzma(input: Packed<'a>) -> io::Result<Self> {
        let stream = Stream::new_lzma_decoder(MEMORY_BYTES).map_err(named)?;
        Ok(Self { input, stream, has_ended: false, is_checked: false, failure: None })
    }
}

impl Read for XzReader<'_> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        self.failure.take().map_or(Ok(()), Err)?;
        while !self.has_ended && !output.is_empty() {
            let bytes = self.input.fill_buf()?;
            let action = if bytes.is_empty() { Action::Finish } else { Action::Run };
            let (taken, produced, status) = step(&mut self.stream, bytes, output, action);
            self.input.consume(taken);
            let status = match status {
                Err(error) if produced > 0 && self.is_checked => {
                    self.failure = Some(error);
                    return Ok(produced);
                }
                status => status?,
            };

            self.has_ended = status == Status::StreamEnd;
            if produced > 0 {
                return Ok(produced);
            }
            // This is liblzma's `LZMA_BUF_ERROR`: two calls in a row have made no progress.
            if status == Status::MemNeeded {
                return Err(ended());
            }
        }
        Ok(0)
    }
}

/// Writes one stream of either format.
pub(super) struct XzWriter<W> {
    output: W,
    stream: Stream,
    buffer: Vec<u8>,
}

impl<W: Write> XzWriter<W> {
    /// Writes xz with a checksum of 64 bits.
    pub(super) fn xz(output: W, level: u32) -> io::Result<Self> {
        let stream = Stream::new_easy_encoder(level, Check::Crc64).map_err(named)?;
        Ok(Self { output, stream, buffer: vec![0; OUTPUT] })
    }

    /// Writes LZMA behind its header, with a mark at the end.
    pub(super) fn lzma(output: W, level: u32) -> io::Result<Self> {
        let options = LzmaOptions::new_preset(level).map_err(named)?;
        let stream = Stream::new_lzma_encoder(&options).map_err(named)?;
        Ok(Self { output, stream, buffer: vec![0; OUTPUT] })
    }

    fn compress(&mut self, bytes: &[u8], action: Action) -> io::Result<(usize, Status)> {
        let (taken, produced, status) = step(&mut self.stream, bytes, &mut self.buffer, action);
        self.output.write_all(&self.buffer[..produced])?;
        Ok((taken, status?))
    }
}

impl<W: Write> Write for XzWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut taken = 0;
        while taken < bytes.len() {
            taken += self.compress(&bytes[taken..], Action::Run)?.0;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<W: Write> Finish for XzWriter<W> {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        while self.compress(&[], Action::Finish)?.1 != Status::StreamEnd {}
        self.output.flush()
    }
}

/// Runs liblzma once, and returns how many bytes it took and produced.
fn step(
    stream: &mut Stream,
    input: &[u8],
    output: &mut [u8],
    action: Action,
) -> (usize, usize, io::Result<Status>) {
    let (before_in, before_out) = (stream.total_in(), stream.total_out());
    let status = stream.process(input, output, action).map_err(named);
    let taken = (stream.total_in() - before_in) as usize;
    (taken, (stream.total_out() - before_out) as usize, status)
}

/// Gives the library's errors our words.
fn named(error: Error) -> io::Error {
    match error {
        Error::Data => corrupt("corrupted data"),
        Error::Format => corrupt("file format not recognized"),
        Error::Options => corrupt("unsupported options or filters"),
        Error::NoCheck | Error::UnsupportedCheck => corrupt("unsupported type of checksum"),
        Error::MemLimit => {
            corrupt(format!("needs more memory than the limit of {} MiB", MEMORY_BYTES >> 20))
        }
        Error::Mem => io::ErrorKind::OutOfMemory.into(),
        Error::Program => io::Error::other("internal error in liblzma"),
    }
}
