//! bzip2: any number of streams. libbz2 writes them, and a faster decoder of our own reads them.

mod bits;
mod bwt;
mod entropy;
mod reader;

use std::io::{self, Write};

use bzip2::{Action, Compress, Compression, Status};

pub(crate) use self::reader::Bzip2Reader;
use super::{Finish, corrupt};

const OUTPUT: usize = 128 << 10;

/// Writes one stream.
pub(crate) struct Bzip2Writer<W> {
    output: W,
    machine: Compress,
    buffer: Vec<u8>,
}

impl<W: Write> Bzip2Writer<W> {
    /// Begins a stream with blocks of `level` times 100,000 bytes.
    pub(crate) fn new(output: W, level: u32) -> Self {
        let machine = Compress::new(Compression::new(level.clamp(1, 9)), 0);
        Self { output, machine, buffer: vec![0; OUTPUT] }
    }

    fn compress(&mut self, bytes: &[u8], action: Action) -> io::Result<(usize, Status)> {
        let before_in = self.machine.total_in();
        let before_out = self.machine.total_out();
        let status = self
            .machine
            .compress(bytes, &mut self.buffer, action)
            .map_err(|error| io::Error::other(error.to_string()))?;
        let produced = (self.machine.total_out() - before_out) as usize;
        self.output.write_all(&self.buffer[..produced])?;
        Ok(((self.machine.total_in() - before_in) as usize, status))
    }
}

impl<W: Write> Write for Bzip2Writer<W> {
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

impl<W: Write> Finish for Bzip2Writer<W> {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        while self.compress(&[], Action::Finish)?.1 != Status::StreamEnd {}
        self.output.flush()
    }
}

fn damaged() -> io::Error {
    corrupt("corrupted data")
}

#[cfg(test)]
mod tests {
    use std::io::{BufReader, Read};

    use super::*;

    /// Compresses with blocks of 100,000 bytes.
    fn packed(plain: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut writer = Box::new(Bzip2Writer::new(&mut bytes, 1));
        writer.write_all(plain).unwrap();
        writer.finish().unwrap();
        bytes
    }

    /// Decompresses, with buffers of `step` bytes on both sides.
    fn unpacked(bytes: &[u8], step: usize) -> io::Result<Vec<u8>> {
        let mut reader = Bzip2Reader::new(Box::new(BufReader::with_capacity(step, bytes)));
        let mut plain = Vec::new();
        let mut buffer = vec![0; step];
        loop {
            match reader.read(&mut buffer)? {
                0 => return Ok(plain),
                count => plain.extend(&buffer[..count]),
            }
        }
    }

    fn noise(length: usize, shape: fn(u32) -> u8) -> Vec<u8> {
        let next = |seed: &u32| Some(seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223));
        std::iter::successors(Some(1), next).take(length).map(shape).collect()
    }

    #[test]
    fn every_shape_of_text_is_restored() {
        let texts = [
            ("all bytes, in two blocks", noise(110_000, |seed| (seed >> 24) as u8)),
            ("codes beyond the lookup", noise(60_000, |seed| seed.leading_zeros() as u8)),
            ("several cycles", b"abc".repeat(700)),
            ("runs of each length", (1..=300).flat_map(|n| vec![n as u8 % 2; n]).collect()),
            ("a run at the end", b"xaaaa".to_vec()),
            ("zeros", vec![0; 70_000]),
            ("one segment", noise(512, |seed| (seed >> 24) as u8)),
            ("a byte more", noise(513, |seed| (seed >> 24) as u8)),
        ];
        for (name, plain) in texts {
            let bytes = packed(&plain);
            for step in [3, 5000] {
                assert!(unpacked(&bytes, step).unwrap() == plain, "{name}, in steps of {step}");
            }
        }
    }

    #[test]
    fn no_cut_and_no_flipped_bit_gives_another_text() {
        let plain = b"she sells sea shells by the sea shore, sssssssssh";
        let bytes = packed(plain);
        for cut in 0..bytes.len() {
            assert!(unpacked(&bytes[..cut], 64).is_err(), "cut at {cut}");
        }
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(unpacked(&damaged, 64).ok().is_none_or(|text| text == plain), "bit {bit}");
        }
    }

    #[test]
    fn a_block_may_not_exceed_the_size_in_the_header() {
        let mut bytes = Vec::new();
        let mut writer = Box::new(Bzip2Writer::new(&mut bytes, 2));
        writer.write_all(&noise(100_500, |seed| (seed >> 24) as u8)).unwrap();
        writer.finish().unwrap();

        bytes[3] = b'1';
        assert_eq!(unpacked(&bytes, 5000).unwrap_err().to_string(), "corrupted data");
    }
}
