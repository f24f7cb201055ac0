//! One pass of a snapshot, which reads only the files that have changed since its base.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use isopod_base::files::FileError;

use super::pieces::{block_cost, reflink_cost};
use super::{BOOT_ID, Block, Content, Entry, Pieces, Snapshot, StoredFile};
use crate::BLOCK_BYTES;
use crate::stream::{block_length, read_padded};
use crate::walk::{Pass, SourceFile, Step, Visitor, next_data, walk, walk_file};

/// A smaller file is compared by its hash, so that an unchanged one is known as such.
const REFLINK_BYTES_MIN: u64 = 64 << 10;
/// The least part of a file that is worth a thread.
const THREAD_BYTES_MIN: u64 = 8 << 20;

static CORES: LazyLock<u64> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, |count| count.get() as u64));

/// Is asked before each step, with the bytes that the step will take on the disk. Its error ends the pass.
pub type Gate<'a> = &'a (dyn Fn(u64) -> io::Result<()> + Sync);

struct Capture<'a> {
    base: &'a Snapshot,
    known: HashMap<PathBuf, &'a Entry>,
    pass: Pass,
    pieces: &'a Pieces,
    gate: Gate<'a>,
    entries: Vec<Entry>,
}

impl Snapshot {
    /// Returns the snapshot of a directory or a regular file, with this one as its base. Only a
    /// [`Pass::Final`] over a source at rest gives one instant.
    pub fn update(
        &self,
        source: &Path,
        pass: Pass,
        pieces: &Pieces,
        gate: Gate<'_>,
    ) -> Result<Self, FileError> {
        let known = self.by_path().collect();
        let mut capture = Capture { base: self, known, pass, pieces, gate, entries: Vec::new() };
        if source.is_file() {
            walk_file(source, pass, &mut capture)?;
        } else {
            walk(source, pass, &mut capture)?;
        }
        Ok(Self { seed: self.seed, boot_id: BOOT_ID.clone(), entries: capture.entries })
    }
}

impl Visitor for Capture<'_> {
    fn step(&mut self, step: Step) -> io::Result<()> {
        self.entries.push(Entry::Step(step));
        Ok(())
    }

    fn file(&mut self, source: SourceFile<'_>) -> io::Result<()> {
        (self.gate)(0)?;
        let old = match self.known.get(source.path) {
            Some(Entry::File(old)) => Some(old),
            _ => None,
        };

        let (version, (length, content)) = match old {
            Some(old) if self.base.is_untouched(old, source.version) => {
                (old.version, (old.length, old.content.clone()))
            }
            _ => {
                // A final pass has synced nothing, and a write to a mapped page that is still dirty
                // changes no time. The next snapshot must read such a file again.
                let is_proof = source.is_settled && self.pass == Pass::Live;
                (is_proof.then_some(source.version), self.read(&source.open()?, old)?)
            }
        };
        let (name, attributes) = (source.name.into(), source.attributes);
        self.entries.push(Entry::File(StoredFile { name, attributes, version, length, content }));
        Ok(())
    }
}

impl Capture<'_> {
    /// Returns the length and the content of a file.
    fn read(&self, file: &File, old: Option<&StoredFile>) -> io::Result<(u64, Content)> {
        let length = file.metadata()?.len();
        if length >= REFLINK_BYTES_MIN
            && let Some(piece) = self.pieces.reflink(file)?
        {
            (self.gate)(reflink_cost(piece.length))?;
            return Ok((piece.length, Content::Reflink(piece)));
        }

        let old = match old.map(|it| &it.content) {
            Some(Content::Blocks(blocks)) => blocks,
            _ => &BTreeMap::new(),
        };
        let part_bytes =
            (length / *CORES).max(THREAD_BYTES_MIN).next_multiple_of(BLOCK_BYTES as u64);
        let read_part =
            |start: u64| self.read_blocks(file, start, length.min(start + part_bytes), old);

        // The pause lasts for as long as the files that are in use take to read.
        std::thread::scope(|scope| {
            let starts = (1..length.div_ceil(part_bytes)).map(|index| index * part_bytes);
            let threads = Vec::from_iter(starts.map(|start| scope.spawn(move || read_part(start))));
            let mut blocks = read_part(0)?;
            for thread in threads {
                blocks.append(&mut thread.join().expect("reading does not panic")?);
            }
            Ok((length, Content::Blocks(blocks)))
        })
    }

    /// Returns the blocks of a part of a file, and stores those that differ from `old`.
    fn read_blocks(
        &self,
        file: &File,
        start: u64,
        end: u64,
        old: &BTreeMap<u64, Block>,
    ) -> io::Result<BTreeMap<u64, Block>> {
        let mut blocks = BTreeMap::new();
        let mut buffer = vec![0; block_length(end - start)];
        let mut offset = next_block(file, start, end);
        while offset < end {
            (self.gate)(0)?;
            let data = &mut buffer[..block_length(end - offset)];
            read_padded(file, data, offset)?;

            if let Some(hash) = self.base.hash(data) {
                let block = match old.get(&offset).filter(|block| block.hash == hash) {
                    Some(block) => *block,
                    None => {
                        (self.gate)(block_cost(data.len() as u64))?;
                        Block { piece: self.pieces.write(data)?, hash }
                    }
                };
                blocks.insert(offset, block);
            }
            offset = next_block(file, offset + BLOCK_BYTES as u64, end);
        }
        Ok(blocks)
    }
}

/// Returns the start of the first block from `offset` on that is not all in a hole, or else `end`.
pub(super) fn next_block(file: &File, offset: u64, end: u64) -> u64 {
    match next_data(file, offset, end) {
        data if data < end => data - data % BLOCK_BYTES as u64,
        _ => end,
    }
}
