//! The index: the packs in which each blob lies.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Mutex;

use isopod_base::lock;
use rustic_core::{FileType, Id};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::files::{Files, Loaded};
use crate::format::{Blob, Handle, PackRecord, header_range, parse_header};
use crate::lock::Guard;
use crate::{Result, parallel};

/// restic's number of blobs in an index file.
pub(crate) const FULL_FILE_BLOBS: usize = 50_000;
/// The end of a pack that is read in the hope that it holds the whole header.
const TAIL_BYTES: u64 = 64 << 10;

#[derive(Default)]
pub(crate) struct Index {
    packs: Vec<Id>,
    numbers: HashMap<Id, u32>,
    /// The blobs with the numbers of their packs. Sorted, so that a blob's copies are neighbours.
    entries: Vec<(Blob, u32)>,
    sources: Vec<Source>,
    /// The index files that cannot be read.
    pub(crate) damaged_files: Vec<Id>,
}

/// One copy of a blob.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Located {
    pub(crate) pack: Id,
    pub(crate) blob: Blob,
}

/// A summary of an index file.
struct Source {
    id: Id,
    packs: Vec<Id>,
    blob_count: usize,
    /// Whether it names packs that rustic has marked for deletion, and that count as unused here.
    has_marked_packs: bool,
}

#[derive(Deserialize)]
struct IndexFile {
    packs: Option<Vec<PackRecord>>,
    #[serde(default)]
    packs_to_delete: Vec<IgnoredAny>,
}

impl Index {
    pub(crate) fn load(files: &Files) -> Result<Self> {
        Self::load_without(files, &[])
    }

    /// Returns the index as it would be without some of its files.
    pub(crate) fn load_without(files: &Files, ignored: &[Id]) -> Result<Self> {
        let mut ids = Vec::from_iter(files.list(FileType::Index)?.into_keys());
        ids.retain(|id| !ignored.contains(id));

        let index = Mutex::new(Self::default());
        parallel::map(&ids, |id| {
            match files.read_json(FileType::Index, id)? {
                Loaded::Intact(file) => lock(&index).add_file(*id, file),
                Loaded::Missing | Loaded::Damaged => lock(&index).damaged_files.push(*id),
            }
            Result::Ok(())
        })?;
        Ok(std::mem::take(&mut *lock(&index)).sorted())
    }

    /// Returns an index of the packs that this one lacks, from their headers.
    pub(crate) fn recover_others(&self, files: &Files) -> Result<Self> {
        let mut others = Vec::from_iter(files.list(FileType::Pack)?);
        others.retain(|(id, _)| !self.has_pack(id));

        let records = parallel::map(&others, |(id, size)| read_header(files, id, *size))?;
        let mut index = Self::default();
        records.into_iter().flatten().for_each(|record| index.add_pack(record));
        Ok(index.sorted())
    }

    pub(crate) fn has_pack(&self, id: &Id) -> bool {
        self.numbers.contains_key(id)
    }

    pub(crate) fn packs(&self) -> &[Id] {
        &self.packs
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = Located> {
        self.entries.iter().map(|entry| self.locate(entry))
    }

    pub(crate) fn copies(&self, handle: Handle) -> impl Iterator<Item = Located> {
        let start = self.entries.partition_point(|(blob, _)| blob.handle() < handle);
        let rest = self.entries[start..].iter();
        rest.take_while(move |(blob, _)| blob.handle() == handle).map(|entry| self.locate(entry))
    }

    pub(crate) fn contains(&self, handle: Handle) -> bool {
        self.copies(handle).next().is_some()
    }

    /// Returns the packs that are absent from a listing, or have another size than their blobs need.
    pub(crate) fn broken_packs(&self, listed: &BTreeMap<Id, u64>) -> BTreeSet<Id> {
        let mut sizes = vec![Blob::EMPTY_PACK_BYTES; self.packs.len()];
        for (blob, number) in &self.entries {
            sizes[*number as usize] += blob.packed_bytes();
        }
        let packs = self.packs.iter().zip(sizes);
        packs.filter(|(id, size)| listed.get(id) != Some(size)).map(|(id, _)| *id).collect()
    }

    /// Forgets copies of blobs. Their packs stay known, for [`Index::write_without`].
    pub(crate) fn forget(&mut self, is_lost: impl Fn(&Located) -> bool) {
        let packs = &self.packs;
        self.entries.retain(|(blob, number)| {
            !is_lost(&Located { pack: packs[*number as usize], blob: *blob })
        });
    }

    /// Returns the selected packs with their blobs.
    pub(crate) fn records(&self, is_wanted: impl Fn(&Id) -> bool) -> Vec<PackRecord> {
        let mut packs: BTreeMap<Id, Vec<Blob>> = BTreeMap::new();
        for Located { pack, blob } in self.all().filter(|copy| is_wanted(&copy.pack)) {
            packs.entry(pack).or_default().push(blob);
        }
        packs.values_mut().for_each(|blobs| blobs.sort_by_key(|blob| blob.offset));
        packs.into_iter().map(|(id, blobs)| PackRecord { id, blobs }).collect()
    }

    /// Writes replacements for the files that name a dropped pack, and merges the small files.
    /// Returns the files that must go before those packs may.
    pub(crate) fn write_without(&self, guard: &Guard, dropped: &BTreeSet<Id>) -> Result<Vec<Id>> {
        let is_outdated = |source: &Source| {
            source.has_marked_packs || source.packs.iter().any(|pack| dropped.contains(pack))
        };
        let is_small = |source: &Source| source.blob_count < FULL_FILE_BLOBS / 2;
        let (replaced, kept): (Vec<_>, Vec<_>) =
            self.sources.iter().partition(|source| is_outdated(source) || is_small(source));
        if replaced.len() < 2 && !self.sources.iter().any(is_outdated) {
            return Ok(Vec::new());
        }

        let covered: BTreeSet<_> = kept.iter().flat_map(|source| &source.packs).collect();
        write(guard, &self.records(|pack| !dropped.contains(pack) && !covered.contains(pack)))?;
        Ok(replaced.iter().map(|source| source.id).collect())
    }

    fn add_file(&mut self, id: Id, file: IndexFile) {
        let packs = file.packs.unwrap_or_default();
        self.sources.push(Source {
            id,
            packs: packs.iter().map(|pack| pack.id).collect(),
            blob_count: packs.iter().map(|pack| pack.blobs.len()).sum(),
            has_marked_packs: !file.packs_to_delete.is_empty(),
        });
        packs.into_iter().for_each(|pack| self.add_pack(pack));
    }

    fn add_pack(&mut self, pack: PackRecord) {
        let number = *self.numbers.entry(pack.id).or_insert_with(|| {
            self.packs.push(pack.id);
            self.packs.len() as u32 - 1
        });
        self.entries.extend(pack.blobs.into_iter().map(|blob| (blob, number)));
    }

    /// An interrupted prune leaves a pack in two files, so equal entries are merged.
    fn sorted(mut self) -> Self {
        self.entries.sort_unstable();
        self.entries.dedup();
        self.entries.shrink_to_fit();
        self
    }

    fn locate(&self, (blob, number): &(Blob, u32)) -> Located {
        Located { pack: self.packs[*number as usize], blob: *blob }
    }
}

/// Writes index files for packs that exist.
pub(crate) fn write(guard: &Guard, mut packs: &[PackRecord]) -> Result<()> {
    #[derive(Serialize)]
    struct NewFile<'a> {
        packs: &'a [PackRecord],
    }

    while !packs.is_empty() {
        let mut blob_count = 0;
        let fills_file = |pack: &PackRecord| {
            blob_count += pack.blobs.len();
            blob_count >= FULL_FILE_BLOBS
        };
        let count = packs.iter().position(fills_file).map_or(packs.len(), |last| last + 1);
        let (first, rest) = packs.split_at(count);

        guard.write_json(FileType::Index, &NewFile { packs: first })?;
        packs = rest;
    }
    Ok(())
}

/// Returns what a pack says of itself, unless its header is damaged.
fn read_header(files: &Files, id: &Id, size: u64) -> Result<Option<PackRecord>> {
    let start = size.saturating_sub(TAIL_BYTES);
    let tail = files.read_range(id, start..size)?;
    let range = header_range(&tail, size).filter(|_| tail.len() as u64 == size - start);
    let Some(range) = range else { return Ok(None) };

    let header = match range.start.checked_sub(start) {
        Some(offset) => tail.slice(offset as usize..(range.end - start) as usize),
        None => files.read_range(id, range)?,
    };
    Ok(parse_header(&files.codec, &header).map(|blobs| PackRecord { id: *id, blobs }))
}
