//! A file of a stored log, to which frames are appended.
//!
//! ```text
//! frame:    from (20) │ to (20) │ length (4) │ the bytes after `from`, compressed with zstd
//! position: start (8) │ end (8) │ crc (4)        all little-endian
//! ```

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use isopod_base::files::FileError;

use super::record::{Position, field};
use crate::Result;

const POSITION_BYTES: usize = 20;
const HEADER_BYTES: usize = 2 * POSITION_BYTES + 4;
const COMPRESSION_LEVEL: i32 = 1;

/// The description of consecutive records.
#[derive(Clone, Copy)]
pub(super) struct Frame {
    /// The record before its first.
    pub(super) from: Position,
    /// Its last record.
    pub(super) to: Position,
    /// The place of the compressed bytes in the file.
    offset: u64,
    length: u32,
}

pub(super) struct FrameFile {
    path: PathBuf,
    file: File,
    /// The whole frames. A crash may have left a part of another, which the next one replaces.
    pub(super) frames: Vec<Frame>,
}

impl FrameFile {
    /// Opens a file, or creates it.
    pub(super) fn open(path: &Path, is_new: bool) -> Result<Self> {
        let open = || {
            let file =
                File::options().read(true).write(true).create_new(is_new).mode(0o600).open(path)?;
            Ok(Self { path: path.to_owned(), frames: read_frames(&file)?, file })
        };
        Ok(open().map_err(FileError::at("open", path))?)
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.frames.last().map_or(0, Frame::end)
    }

    /// Appends a frame durably.
    pub(super) fn append(&mut self, from: Position, bytes: &[u8], to: Position) -> Result<()> {
        let start = self.size_bytes();
        let append = || {
            let compressed = zstd::bulk::compress(bytes, COMPRESSION_LEVEL)?;
            let length = u32::try_from(compressed.len()).map_err(io::Error::other)?;
            let whole =
                [encode(from), encode(to), length.to_le_bytes().into(), compressed].concat();
            self.file.set_len(start)?;
            self.file.write_all_at(&whole, start)?;
            self.file.sync_data()?;
            Ok(Frame { from, to, offset: start + HEADER_BYTES as u64, length })
        };
        let frame = append().map_err(FileError::at("append to", &self.path))?;
        self.frames.push(frame);
        Ok(())
    }

    pub(super) fn read(&self, frame: &Frame) -> Result<Vec<u8>> {
        let mut compressed = vec![0; frame.length as usize];
        let read = self.file.read_exact_at(&mut compressed, frame.offset);
        let bytes = read.and_then(|()| zstd::decode_all(compressed.as_slice()));
        Ok(bytes.map_err(FileError::at("read", &self.path))?)
    }
}

impl Frame {
    fn end(&self) -> u64 {
        self.offset + u64::from(self.length)
    }
}

fn read_frames(file: &File) -> io::Result<Vec<Frame>> {
    let size_bytes = file.metadata()?.len();
    let mut frames: Vec<Frame> = Vec::new();
    loop {
        let start = frames.last().map_or(0, Frame::end);
        let mut header = [0; HEADER_BYTES];
        match file.read_exact_at(&mut header, start) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(frames),
            read => read?,
        }
        // A power cut can leave zeros, and zstd's output is never empty.
        let is_whole = |frame: &Frame| frame.length > 0 && frame.end() <= size_bytes;
        match decode(&header, start).filter(is_whole) {
            Some(frame) => frames.push(frame),
            None => return Ok(frames),
        }
    }
}

fn encode(Position { start, end, crc }: Position) -> Vec<u8> {
    [&start.to_le_bytes()[..], &end.to_le_bytes(), &crc.to_le_bytes()].concat()
}

fn decode(header: &[u8], start: u64) -> Option<Frame> {
    let position = |offset| {
        Some(Position {
            start: u64::from_le_bytes(field(header, offset)?),
            end: u64::from_le_bytes(field(header, offset + 8)?),
            crc: u32::from_le_bytes(field(header, offset + 16)?),
        })
    };
    Some(Frame {
        from: position(0)?,
        to: position(POSITION_BYTES)?,
        offset: start + HEADER_BYTES as u64,
        length: u32::from_le_bytes(field(header, 2 * POSITION_BYTES)?),
    })
}
