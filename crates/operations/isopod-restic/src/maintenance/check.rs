//! Finds a repository's damaged files, and the files of each snapshot that they cost.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use rustic_core::{FileType, Id};

use super::census::Census;
use crate::backend::path_of;
use crate::blobs::Blobs;
use crate::files::Files;
use crate::format::{Blob, PackRecord, hash, header_range, parse_header};
use crate::index::{Index, Located};
use crate::repository::list_snapshots;
use crate::trees::Trees;
use crate::{Repository, Result, Snapshot, parallel};

const MAX_NAMED_FILES: usize = 20;

/// The damage in a repository.
#[derive(Debug, Default)]
pub struct Damage {
    /// A message for each pack and index file that is missing or damaged.
    pub files: Vec<String>,
    /// The IDs of the snapshots whose own file is damaged.
    pub unreadable_snapshots: Vec<String>,
    /// The snapshots that lack something.
    pub snapshots: Vec<DamagedSnapshot>,
}

/// A snapshot that cannot be restored whole.
#[derive(Debug)]
pub struct DamagedSnapshot {
    /// The snapshot.
    pub snapshot: Snapshot,
    /// Its damaged files, and the directories whose listing is damaged.
    pub lost: Vec<PathBuf>,
}

/// The outcome of reading a whole pack.
pub(super) struct Examination {
    pub(super) id: Id,
    /// Whether the file has its hash, and every blob can be read.
    pub(super) is_intact: bool,
    /// The blobs that can be read, among those that the index or the header lists.
    pub(super) readable: Vec<Blob>,
}

impl Repository {
    /// Checks the structure, and with `read_data` all content. Returns the damage that it finds.
    pub fn check(&self, read_data: bool) -> Result<Vec<String>> {
        Ok(self.find_damage(read_data)?.messages())
    }

    /// Like [`Repository::check`], with the damage as data.
    pub fn find_damage(&self, read_data: bool) -> Result<Damage> {
        // In this order, a backup that runs meanwhile causes no false alarm.
        let files = self.files.uncached();
        let listing = list_snapshots(&files)?;
        let mut index = Index::load(&files)?;
        let packs = files.list(FileType::Pack)?;

        let mut broken = index.broken_packs(&packs);
        let mut readable = BTreeSet::new();
        let suspects = index.records(|pack| read_data || broken.contains(pack));
        for pack in parallel::map(&suspects, |record| examine_damaged(&files, record, &packs))? {
            let Some(Examination { id, readable: blobs, .. }) = pack else { continue };
            broken.insert(id);
            readable.extend(blobs.into_iter().map(|blob| Located { pack: id, blob }));
        }
        drop(suspects);
        index.forget(|copy| broken.contains(&copy.pack) && !readable.contains(copy));

        let mut damage = Damage {
            files: describe(&index.damaged_files, &broken, &packs),
            unreadable_snapshots: listing.unreadable,
            snapshots: Vec::new(),
        };
        let trees = Trees::new(Blobs::indexed(files, index));
        let mut census = Census::new(&trees);
        for snapshot in listing.snapshots {
            let lost = census.add(&snapshot)?;
            damage
                .snapshots
                .extend((!lost.is_empty()).then_some(DamagedSnapshot { snapshot, lost }));
        }
        Ok(damage)
    }
}

impl Damage {
    /// Returns one line for each finding. Without damage, there is none.
    pub fn messages(&self) -> Vec<String> {
        let mut messages = self.files.clone();
        messages.extend(
            self.unreadable_snapshots.iter().map(|id| format!("snapshots/{id} is damaged")),
        );

        for DamagedSnapshot { snapshot, lost } in &self.snapshots {
            let id = snapshot.short_id();
            let named = lost.iter().take(MAX_NAMED_FILES);
            messages.extend(named.map(|path| format!("backup {id} lacks {}", path.display())));
            let more = lost.len().saturating_sub(MAX_NAMED_FILES);
            messages.extend((more > 0).then(|| format!("backup {id} lacks {more} more files")));
        }
        messages
    }
}

pub(super) fn describe(
    damaged_indexes: &[Id],
    broken_packs: &BTreeSet<Id>,
    listed_packs: &BTreeMap<Id, u64>,
) -> Vec<String> {
    let index = |id| format!("{} is damaged", path_of(FileType::Index, id));
    let pack = |id| {
        let state = if listed_packs.contains_key(id) { "damaged" } else { "missing" };
        format!("{} is {state}", path_of(FileType::Pack, id))
    };
    damaged_indexes.iter().map(index).chain(broken_packs.iter().map(pack)).collect()
}

fn examine_damaged(
    files: &Files,
    record: &PackRecord,
    listed: &BTreeMap<Id, u64>,
) -> Result<Option<Examination>> {
    let examination = examine(files, record, listed)?;
    // Only an intact pack of which the index is right is passed over.
    Ok(Some(examination).filter(|it| !it.is_intact || it.readable != record.blobs))
}

/// Reads a pack. A second reading must confirm damage, since the fault may lie in the transfer.
pub(super) fn examine(
    files: &Files,
    record: &PackRecord,
    listed: &BTreeMap<Id, u64>,
) -> Result<Examination> {
    let first = examine_once(files, record, listed)?;
    if first.is_intact { Ok(first) } else { examine_once(files, record, listed) }
}

fn examine_once(
    files: &Files,
    record: &PackRecord,
    listed: &BTreeMap<Id, u64>,
) -> Result<Examination> {
    let content = files.read(FileType::Pack, &record.id)?.unwrap_or_default();
    files.confirm_size(FileType::Pack, &record.id, &content, listed)?;

    let header = header_range(&content, content.len() as u64).and_then(|range| {
        parse_header(&files.codec, &content[range.start as usize..range.end as usize])
    });
    let has_header = header.is_some();

    let mut readable = header.unwrap_or_else(|| record.blobs.clone());
    let count = readable.len();
    readable.retain(|blob| {
        blob.bytes_in(&content, 0).is_some_and(|it| files.codec.decode_blob(blob, it).is_some())
    });
    let is_intact = has_header && readable.len() == count && hash(&content) == record.id;
    Ok(Examination { id: record.id, is_intact, readable })
}
