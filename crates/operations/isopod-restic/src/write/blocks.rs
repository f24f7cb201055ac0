//! Finds the changed blocks of a large file with a fast hash, on all cores.
//!
//! A [`BlockMap`] divides a file into segments, at first the chunks that were stored. A segment
//! that changes is copied to the *shadow*, a sparse file with the same offsets. From then on only
//! its changed blocks are copied. So after a few rounds, as in the live migration of a virtual
//! machine, the round during the pause reads the file once and writes little.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;

use rustic_core::Id;
use twox_hash::XxHash3_128;

use super::scratch;
use crate::parallel;

/// A block stays in the processor's cache between the read and the hash.
const BLOCK_BYTES: usize = 64 << 10;
/// The length of a segment that was never a chunk.
const SEGMENT_BYTES: usize = 1 << 20;

/// XXH3 is not cryptographic. Collisions are known for a known seed, so this one stays in the process.
static SEED: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(0));
static CORES: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

#[derive(Default)]
pub(super) struct BlockMap {
    /// They cover the file in order, without gaps.
    segments: Vec<Segment>,
}

/// A piece of a file's content.
pub(super) enum Extent {
    Stored { id: Id, length: u64 },
    Changed(Range<u64>),
}

#[derive(Clone)]
struct Segment {
    range: Range<u64>,
    place: Place,
    /// The hash of each block, as `place` has it.
    fingerprints: Vec<u128>,
}

/// The holder of a segment's last known content.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Repository(Id),
    Shadow,
    Nowhere,
}

impl BlockMap {
    /// Appends a chunk that the repository has.
    pub(super) fn push(&mut self, id: Id, chunk: &[u8]) {
        let start = self.size_bytes();
        self.segments.push(Segment {
            range: start..start + chunk.len() as u64,
            place: Place::Repository(id),
            fingerprints: chunk.chunks(BLOCK_BYTES).map(fingerprint).collect(),
        });
    }

    /// Brings the shadow up to date, and returns the number of bytes that were copied. After a
    /// failure the map no longer relies on that shadow.
    pub(super) fn copy_changes(
        &mut self,
        file: &File,
        size: u64,
        shadow: &File,
    ) -> io::Result<u64> {
        self.resize(size);
        let copied = parallel::map_on(*CORES, &self.segments, |it| it.copy_changes(file, shadow));
        let copied = copied.inspect_err(|_| self.forget_shadow())?;

        let (segments, counts): (Vec<_>, Vec<u64>) = copied.into_iter().unzip();
        self.segments = segments;
        Ok(counts.iter().sum())
    }

    /// Marks the segments that differ from the repository's, and copies nothing.
    pub(super) fn mark_changes(&mut self, file: &File, size: u64) {
        self.resize(size);
        self.forget_shadow();

        let Ok(verdicts) = parallel::map_on(*CORES, &self.segments, |segment| {
            // A segment that cannot be read is read again to be stored, which reports the error.
            let is_same = segment.place != Place::Nowhere && segment.equals(file).unwrap_or(false);
            Ok::<_, std::convert::Infallible>(is_same)
        });
        for (segment, _) in self.segments.iter_mut().zip(verdicts).filter(|(_, is_same)| !is_same) {
            segment.place = Place::Nowhere;
        }
    }

    /// Returns the content in order. Adjacent changes are joined, so that they are chunked as one.
    pub(super) fn extents(&self) -> Vec<Extent> {
        let mut extents = Vec::new();
        for Segment { range, place, .. } in &self.segments {
            match (*place, extents.last_mut()) {
                (Place::Repository(id), _) => {
                    extents.push(Extent::Stored { id, length: range.end - range.start });
                }
                (_, Some(Extent::Changed(last))) => last.end = range.end,
                _ => extents.push(Extent::Changed(range.clone())),
            }
        }
        extents
    }

    fn size_bytes(&self) -> u64 {
        self.segments.last().map_or(0, |last| last.range.end)
    }

    fn resize(&mut self, size: u64) {
        if size > self.size_bytes() {
            // The last chunk ended with the file, where the next backup would find no boundary.
            self.segments.pop();
        }
        self.segments.retain(|segment| segment.range.end <= size);

        let unknown = |range| Segment { range, place: Place::Nowhere, fingerprints: Vec::new() };
        self.segments.extend(divide(self.size_bytes()..size, SEGMENT_BYTES).map(unknown));
    }

    fn forget_shadow(&mut self) {
        for segment in self.segments.iter_mut().filter(|it| it.place == Place::Shadow) {
            segment.place = Place::Nowhere;
        }
    }
}

impl Segment {
    fn equals(&self, file: &File) -> io::Result<bool> {
        Ok(fingerprints(file, self.range.clone())? == self.fingerprints)
    }

    /// Returns the segment as it is now, and the number of bytes that were copied.
    fn copy_changes(&self, file: &File, shadow: &File) -> io::Result<(Self, u64)> {
        let in_shadow: &[u128] = match self.place {
            Place::Repository(_) if self.equals(file)? => return Ok((self.clone(), 0)),
            Place::Shadow => &self.fingerprints,
            Place::Repository(_) | Place::Nowhere => {
                scratch::require_room(shadow, self.range.end - self.range.start)?;
                &[]
            }
        };

        let mut fingerprints = Vec::new();
        let mut copied_bytes = 0;
        each_block(file, self.range.clone(), |offset, block| {
            let current = fingerprint(block);
            if in_shadow.get(fingerprints.len()) != Some(&current) {
                shadow.write_all_at(block, offset)?;
                copied_bytes += block.len() as u64;
            }
            fingerprints.push(current);
            Ok(())
        })?;
        Ok((Self { range: self.range.clone(), place: Place::Shadow, fingerprints }, copied_bytes))
    }
}

/// Does the work of a comparison on the start of a file, so that it can be timed.
pub(super) fn sample(file: &File, length: u64) -> io::Result<()> {
    let ranges = Vec::from_iter(divide(0..length, SEGMENT_BYTES));
    parallel::map_on(*CORES, &ranges, |range| fingerprints(file, range.clone())).map(drop)
}

fn fingerprints(file: &File, range: Range<u64>) -> io::Result<Vec<u128>> {
    let mut all = Vec::new();
    each_block(file, range, |_, block| {
        all.push(fingerprint(block));
        Ok(())
    })?;
    Ok(all)
}

fn each_block(
    file: &File,
    range: Range<u64>,
    mut visit: impl FnMut(u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = vec![0; BLOCK_BYTES];
    for Range { start, end } in divide(range, BLOCK_BYTES) {
        let block = &mut buffer[..(end - start) as usize];
        file.read_exact_at(block, start)?;
        visit(start, block)?;
    }
    Ok(())
}

fn divide(range: Range<u64>, length: usize) -> impl Iterator<Item = Range<u64>> {
    let end = range.end;
    range.step_by(length).map(move |start| start..end.min(start + length as u64))
}

fn fingerprint(block: &[u8]) -> u128 {
    XxHash3_128::oneshot_with_seed(*SEED, block)
}
