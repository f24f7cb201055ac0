//! Deletes snapshots and unused data, only after it is shown that the other snapshots are whole.
//!
//! Whole means that every tree reads back from the repository, and that every data blob is indexed
//! in a pack of the right size. A blob that loses a copy is read, too. Other data is not.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use rustic_core::{FileType, Id};

use super::census::Census;
use crate::blobs::{Blobs, read_copies};
use crate::files::Files;
use crate::format::{Encoded, Handle};
use crate::index::{Index, Located};
use crate::lock::Guard;
use crate::packer::Packer;
use crate::repository::list_snapshots;
use crate::store::TEMPORARY_MARK;
use crate::trees::Trees;
use crate::{Access, Error, Lock, Repository, Result, Snapshot, parallel};

/// restic's default: unused data may stay while it is at most a twentieth of the repository.
const UNUSED_DIVISOR: u64 = 20;
/// Each backup ends with two packs that are not full. So many of this size are merged.
const SMALL_PACK_BYTES: u64 = 512 << 10;
const SMALL_PACK_COUNT: usize = 10;

#[derive(Default, Clone, Copy)]
struct Usage {
    used_bytes: u64,
    unused_bytes: u64,
}

/// The meaning of a listing without snapshots. A directory that the storage cannot read may look
/// empty, and then all data looks unused.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EmptyListing {
    Distrust,
    Believe,
}

impl Repository {
    /// Removes snapshots, and then the data that no snapshot needs. The lock must be exclusive.
    ///
    /// If a snapshot that stays is damaged, it fails with [`Error::Unsound`], and removes nothing.
    /// If the storage lists packs but no snapshot, it fails with [`Error::NoSnapshots`].
    pub fn prune(&self, lock: &Lock, forget: &[Snapshot]) -> Result<()> {
        self.prune_checked(lock, forget, EmptyListing::Distrust)
    }

    /// Like [`Repository::prune`], after the user has confirmed that there is no snapshot, as after
    /// a first backup that was killed. Snapshots that are listed after all keep their data.
    pub fn prune_leftovers(&self, lock: &Lock) -> Result<()> {
        self.prune_checked(lock, &[], EmptyListing::Believe)
    }

    fn prune_checked(&self, lock: &Lock, forget: &[Snapshot], empty: EmptyListing) -> Result<()> {
        assert_eq!(lock.access(), Access::Exclusive, "a backup may be using the data");
        let guard = lock.guard();
        let files = self.files.uncached();
        guard.verify()?;
        if files.store.is_append_only().map_err(files.error("reach", ""))? {
            return Err(Error::AppendOnly(files.name));
        }

        let forgotten: BTreeSet<Id> = forget.iter().map(|snapshot| *snapshot.0.id).collect();
        let mut kept = readable_snapshots(&files)?;
        if kept.is_empty() && empty == EmptyListing::Distrust {
            let has_data = !files.list(FileType::Pack)?.is_empty();
            if has_data || !forgotten.is_empty() {
                return Err(Error::NoSnapshots(files.name));
            }
            return remove_temporary_files(&files);
        }
        kept.retain(|snapshot| !forgotten.contains(&*snapshot.0.id));

        let mut index = Index::load(&files)?;
        if let Some(id) = index.damaged_files.first() {
            return Err(Error::Unsound(format!("the index file {id} is damaged")));
        }
        let listed = files.list(FileType::Pack)?;
        let broken = index.broken_packs(&listed);

        // A pack that is cut or not indexed goes too, and may have the only good copy of a blob.
        let unindexed = index.recover_others(&files)?;
        let cut =
            index.all().filter(|it| broken.contains(&it.pack) && listed.contains_key(&it.pack));
        let strays = HashSet::from_iter(cut.chain(unindexed.all()).map(|copy| copy.blob.handle()));
        index.forget(|copy| broken.contains(&copy.pack));

        let trees = Trees::new(Blobs::indexed(files.clone(), index));
        let used = used_blobs(&trees, &kept)?;
        let blobs = &trees.blobs;
        remove_temporary_files(&files)?;

        // On a full disk, the packs that are wholly unused can still go.
        let usage = usage(&blobs.index, &used);
        let mut doomed =
            BTreeSet::from_iter(usage.iter().filter(|it| it.1.used_bytes == 0).map(|it| *it.0));
        let with_repacked = &doomed | &worth_repacking(&usage);
        let rescue = |doomed: &BTreeSet<Id>| rescue(blobs, &guard, &used, doomed, &strays);
        match rescue(&with_repacked) {
            Ok(()) => doomed = with_repacked,
            Err(Error::Storage { action: "write", .. }) => rescue(&doomed)?,
            Err(error) => return Err(error),
        }
        drop(trees);

        for id in &forgotten {
            guard.remove(FileType::Snapshot, id)?;
        }
        remove_packs(&files, &guard, &kept, &used, &doomed)
    }
}

fn readable_snapshots(files: &Files) -> Result<Vec<Snapshot>> {
    let listing = list_snapshots(files)?;
    if let Some(id) = listing.unreadable.first() {
        return Err(Error::Unsound(format!("the snapshot file {} is damaged", &id[..8])));
    }
    if let Some(id) = listing.vanished.first() {
        return Err(Error::Unsound(format!("the snapshot file {id} is listed, but not found")));
    }
    Ok(listing.snapshots)
}

fn used_blobs(trees: &Trees, kept: &[Snapshot]) -> Result<HashSet<Handle>> {
    let mut census = Census::new(trees);
    for snapshot in kept {
        if let Some(path) = census.add(snapshot)?.first() {
            let id = snapshot.short_id();
            return Err(Error::Unsound(format!("backup {id} lacks {}", path.display())));
        }
    }
    Ok(census.used)
}

/// Returns each pack's share of needed data. Of a blob's copies, only the first counts as needed.
fn usage(index: &Index, used: &HashSet<Handle>) -> BTreeMap<Id, Usage> {
    let mut packs = BTreeMap::from_iter(index.packs().iter().map(|id| (*id, Usage::default())));
    let mut previous = None;
    for Located { pack, blob } in index.all() {
        let is_first = previous.replace(blob.handle()) != Some(blob.handle());
        let usage = packs.entry(pack).or_default();
        if is_first && used.contains(&blob.handle()) {
            usage.used_bytes += blob.packed_bytes();
        } else {
            usage.unused_bytes += blob.packed_bytes();
        }
    }
    packs
}

/// Returns the emptiest packs, until little unused data is left, and the small ones.
fn worth_repacking(usage: &BTreeMap<Id, Usage>) -> BTreeSet<Id> {
    let mut packs = Vec::from_iter(usage.iter().filter(|(_, pack)| pack.used_bytes > 0));
    packs.sort_by_key(|(_, pack)| pack.used_bytes * 1000 / (pack.used_bytes + pack.unused_bytes));
    let allowed_bytes = packs.iter().map(|(_, pack)| pack.used_bytes).sum::<u64>() / UNUSED_DIVISOR;
    let mut unused_bytes: u64 = packs.iter().map(|(_, pack)| pack.unused_bytes).sum();

    let small = Vec::from_iter(packs.iter().filter(|(_, pack)| pack.used_bytes < SMALL_PACK_BYTES));
    let merges_small = small.len() >= SMALL_PACK_COUNT;
    let mut chosen = BTreeSet::from_iter(small.iter().filter(|_| merges_small).map(|it| *it.0));
    for (id, pack) in &packs {
        if unused_bytes > allowed_bytes && pack.unused_bytes > 0 {
            unused_bytes -= pack.unused_bytes;
            chosen.insert(**id);
        }
    }
    chosen
}

/// Makes sure that each needed blob of the doomed packs, and each among `strays`, has a copy in
/// another pack that reads back.
fn rescue(
    blobs: &Blobs,
    guard: &Guard,
    used: &HashSet<Handle>,
    doomed: &BTreeSet<Id>,
    strays: &HashSet<Handle>,
) -> Result<()> {
    let index = &blobs.index;
    let endangered = index.all().filter(|copy| doomed.contains(&copy.pack));
    let endangered = endangered.map(|copy| copy.blob.handle()).chain(strays.iter().copied());
    let endangered: HashSet<_> = endangered.filter(|handle| used.contains(handle)).collect();

    let mut to_copy = Vec::new();
    let mut survivors = Vec::new();
    for handle in endangered {
        match index.copies(handle).find(|copy| !doomed.contains(&copy.pack)) {
            Some(copy) => survivors.push(copy),
            None => to_copy.push(handle),
        }
    }
    let damaged = read_copies(&blobs.files, survivors, &|_, _, _| Ok(()))?;
    to_copy.extend(damaged.iter().map(|copy| copy.blob.handle()));

    let mut packer = Packer::new(guard.clone());
    let lost =
        blobs.fetch(to_copy, &|blob, stored, _| packer.add_encoded(&Encoded::of(blob, stored)))?;
    if let Some(copy) = lost.iter().find_map(|handle| index.copies(*handle).next()) {
        return Err(Error::Unsound(format!("the pack {} is damaged", copy.pack)));
    }
    packer.finish().map(drop)
}

/// Takes packs out of the index, and then deletes every pack that the index does not name.
///
/// The proof is made again on the new index, as read back, so a fault in the plan deletes nothing.
fn remove_packs(
    files: &Files,
    guard: &Guard,
    kept: &[Snapshot],
    used: &HashSet<Handle>,
    doomed: &BTreeSet<Id>,
) -> Result<()> {
    let obsolete = Index::load(files)?.write_without(guard, doomed)?;
    let mut index = Index::load_without(files, &obsolete)?;
    let packs = files.list(FileType::Pack)?;
    let broken = index.broken_packs(&packs);
    index.forget(|copy| broken.contains(&copy.pack));
    if !index.damaged_files.is_empty() || !used.iter().all(|handle| index.contains(*handle)) {
        return Err(Error::Format("the new index does not read back; no data was deleted".into()));
    }

    // rustic takes no locks.
    let known: BTreeSet<Id> = kept.iter().map(|snapshot| *snapshot.0.id).collect();
    if files.list(FileType::Snapshot)?.keys().any(|id| !known.contains(id)) {
        return Err(Error::Locked(
            "a program that has just saved a snapshot without a lock".into(),
        ));
    }

    guard.verify()?;
    parallel::map(&obsolete, |id| guard.remove(FileType::Index, id))?;
    let unindexed = Vec::from_iter(packs.keys().filter(|id| !index.has_pack(id)));
    parallel::map(&unindexed, |id| guard.remove(FileType::Pack, id)).map(drop)
}

fn remove_temporary_files(files: &Files) -> Result<()> {
    for directory in ["data", "index", "snapshots"] {
        let listed = files.store.list(directory).map_err(files.error("clean", directory))?;
        for (path, _) in listed.iter().filter(|(path, _)| path.contains(TEMPORARY_MARK)) {
            files.store.remove(path).map_err(files.error("clean", directory))?;
        }
    }
    Ok(())
}
