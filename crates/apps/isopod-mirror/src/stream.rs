//! A copy of a directory on another machine, as a stream in one direction.
//!
//! The sender remembers a hash of each block that it has sent, so a later pass carries only the
//! blocks that differ, and needs no round trip. `isopod-app-move/DESIGN.md` has the format.

use std::collections::{BTreeMap, HashMap};
use std::ffi::CString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use isopod_base::files::FileError;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::walk::{
    Attributes, Pass, SourceFile, Step, Version, Visitor, next_data, open_root, walk,
};
use super::writer::Writer;
use super::{BLOCK_BYTES, ensure_room};

/// Extended attributes make most of a large header.
const HEADER_MAX_BYTES: u32 = 16 << 20;
/// The data that is written between two looks at the free space.
const SPACE_CHECK_BYTES: u64 = 16 << 20;
pub(super) static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

/// The hashes of a file's blocks that are not all zeros, by their offsets.
type Blocks = BTreeMap<u64, [u8; 32]>;

/// The regular files that a receiver has after a pass. It is valid only if that pass has succeeded
/// on both sides; the empty one is always valid.
#[derive(Default)]
pub struct Baseline(HashMap<PathBuf, SentFile>);

struct SentFile {
    /// The version that was read, if any later write changes it.
    version: Option<Version>,
    length: u64,
    blocks: Blocks,
}

#[derive(Serialize, Deserialize)]
enum Header {
    Step(Step),
    /// The start of a regular file. The blocks of a delta replace those of the last pass.
    File {
        name: CString,
        length: u64,
        is_delta: bool,
    },
    /// The data follows.
    Block {
        offset: u64,
        length: usize,
    },
    EndOfFile(Attributes),
    End,
    Failed(String),
}

struct Sender<'a> {
    output: &'a mut dyn Write,
    old: Baseline,
    new: Baseline,
}

/// Writes a pass over a directory, all but its end. Returns the baseline of the next pass.
pub fn send(
    source: &Path,
    pass: Pass,
    baseline: Baseline,
    output: &mut dyn Write,
) -> Result<Baseline, FileError> {
    let mut sender = Sender { output, old: baseline, new: Baseline::default() };
    walk(source, pass, &mut sender)?;
    Ok(sender.new)
}

/// Ends a pass, with the cause if it has failed.
pub fn send_end(failure: Option<String>, output: &mut dyn Write) -> io::Result<()> {
    write_header(output, &failure.map_or(Header::End, Header::Failed))?;
    output.flush()
}

/// Applies a pass to a directory, and syncs it. Returns the number of differences.
pub fn receive(destination: &Path, input: &mut dyn Read) -> Result<u64, FileError> {
    let root = open_root(destination)?;
    let work = || {
        let mut writer = Writer::new(root)?;
        let mut receiver = Receiver { destination, input, unchecked_bytes: SPACE_CHECK_BYTES };
        loop {
            match receiver.header()? {
                Header::Step(step) => writer.step(step)?,
                Header::File { name, length, is_delta } => {
                    receiver.file(&mut writer, &name, length, is_delta)?;
                }
                Header::End => return writer.finish(),
                _ => return Err(out_of_order()),
            }
        }
    };
    work().map_err(FileError::at("copy to", destination))
}

impl Visitor for Sender<'_> {
    fn step(&mut self, step: Step) -> io::Result<()> {
        write_header(self.output, &Header::Step(step))
    }

    fn file(&mut self, source: SourceFile<'_>) -> io::Result<()> {
        let old = self.old.0.remove(source.path);
        let is_delta = old.is_some();
        let header = |length| Header::File { name: source.name.into(), length, is_delta };

        let sent = match old {
            Some(old) if old.version == Some(source.version) => {
                write_header(self.output, &header(old.length))?;
                old
            }
            old => {
                let file = source.open()?;
                let length = file.metadata()?.len();
                write_header(self.output, &header(length))?;

                // The file has begun, so the walk must not skip it as one that has vanished.
                let old = old.map(|old| old.blocks).unwrap_or_default();
                let blocks = self.blocks(&file, length, &old).map_err(io::Error::other)?;
                SentFile { version: source.is_settled.then_some(source.version), length, blocks }
            }
        };
        self.new.0.insert(source.path.to_owned(), sent);
        write_header(self.output, &Header::EndOfFile(source.attributes))
    }
}

impl Sender<'_> {
    /// Sends the blocks that differ from `old`, and returns those that the receiver then has.
    fn blocks(&mut self, file: &File, length: u64, old: &Blocks) -> io::Result<Blocks> {
        let next_block = |offset: u64| {
            let data = next_data(file, offset, length);
            let start = if data < length { data - data % BLOCK_BYTES as u64 } else { length };
            // A block that has become a hole must be overwritten too.
            old.range(offset..).next().map_or(start, |(sent, _)| start.min(*sent))
        };

        let mut blocks = Blocks::new();
        let mut buffer = vec![0; block_length(length)];
        let mut offset = next_block(0);
        while offset < length {
            let data = &mut buffer[..block_length(length - offset)];
            read_padded(file, data, offset)?;

            let hash = (*data != ZEROS[..data.len()]).then(|| hash_of(data));
            if hash.as_ref() != old.get(&offset) {
                write_header(self.output, &Header::Block { offset, length: data.len() })?;
                self.output.write_all(data)?;
            }
            blocks.extend(hash.map(|hash| (offset, hash)));
            offset = next_block(offset + BLOCK_BYTES as u64);
        }
        Ok(blocks)
    }
}

struct Receiver<'a> {
    destination: &'a Path,
    input: &'a mut dyn Read,
    unchecked_bytes: u64,
}

impl Receiver<'_> {
    fn header(&mut self) -> io::Result<Header> {
        let mut length = [0; 4];
        self.input.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length);
        if length > HEADER_MAX_BYTES {
            return Err(out_of_order());
        }

        let mut text = vec![0; length as usize];
        self.input.read_exact(&mut text)?;
        match serde_json::from_slice(&text)? {
            Header::Failed(cause) => Err(io::Error::other(format!("at the source: {cause}"))),
            header => Ok(header),
        }
    }

    fn file(
        &mut self,
        writer: &mut Writer,
        name: &CString,
        length: u64,
        is_delta: bool,
    ) -> io::Result<()> {
        let (file, is_kept) = writer.open_file(name)?;
        if is_delta && !is_kept {
            return Err(io::Error::other(format!("the copy of {name:?} has vanished")));
        }
        if !is_delta {
            file.set_len(0)?;
        }
        if !is_delta || file.metadata()?.len() != length {
            file.set_len(length)?;
            writer.changes += 1;
        }

        loop {
            match self.header()? {
                Header::Block { offset, length } if length <= BLOCK_BYTES => {
                    let mut data = vec![0; length];
                    self.input.read_exact(&mut data)?;
                    self.reserve(length as u64)?;
                    file.write_all_at(&data, offset)?;
                    writer.changes += 1;
                }
                Header::EndOfFile(attributes) => return writer.complete(name, &attributes),
                _ => return Err(out_of_order()),
            }
        }
    }

    /// Fails before the copy fills a disk, which may hold the cluster's store.
    fn reserve(&mut self, bytes: u64) -> io::Result<()> {
        self.unchecked_bytes += bytes;
        if self.unchecked_bytes >= SPACE_CHECK_BYTES {
            self.unchecked_bytes = 0;
            ensure_room(self.destination, bytes)?;
        }
        Ok(())
    }
}

fn write_header(output: &mut dyn Write, header: &Header) -> io::Result<()> {
    let text = serde_json::to_vec(header)?;
    let length = u32::try_from(text.len()).map_err(io::Error::other)?;
    output.write_all(&length.to_be_bytes())?;
    output.write_all(&text)
}

/// Reads zeros past the end of a file that has shrunk, so that the hash is of what the copy holds.
pub(super) fn read_padded(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read_at(&mut buffer[filled..], offset + filled as u64)? {
            0 => break,
            count => filled += count,
        }
    }
    buffer[filled..].fill(0);
    Ok(())
}

pub(super) fn block_length(remaining_bytes: u64) -> usize {
    usize::try_from(remaining_bytes).unwrap_or(BLOCK_BYTES).min(BLOCK_BYTES)
}

fn hash_of(data: &[u8]) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, data).as_ref());
    hash
}

fn out_of_order() -> io::Error {
    io::Error::other("the source has sent something unexpected")
}
