//! Repairs a repository in two steps. The first loses nothing that can be read; the second takes
//! the files that are lost out of their snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use rustic_core::repofile::{Node, NodeType, SnapshotFile, SnapshotId};
use rustic_core::{FileType, Id};
use serde::{Deserialize, Serialize};

use super::census::Census;
use super::check::{Examination, describe, examine};
use crate::blobs::{Blobs, read_copies};
use crate::files::Files;
use crate::format::{Encoded, Handle, PackRecord, hash, node};
use crate::index::{self, Index, Located};
use crate::packer::Packer;
use crate::repository::list_snapshots;
use crate::trees::{Trees, root_node};
use crate::{Access, Error, Lock, Repository, Result, Snapshot, parallel};

/// The file of a repaired snapshot that lists what it has lost.
pub(crate) const LOSS_RECORD: &str = "/isopod-lost.json";
const LOSS_RECORD_VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
pub(crate) struct LossRecord {
    version: u32,
    paths: BTreeSet<String>,
}

impl LossRecord {
    pub(crate) fn parse(json: &[u8]) -> Result<Vec<PathBuf>> {
        match serde_json::from_slice(json) {
            Ok(Self { version: LOSS_RECORD_VERSION, paths }) => {
                Ok(paths.into_iter().map(PathBuf::from).collect())
            }
            _ => Err(Error::Format("a newer isopod has repaired the backup; upgrade".into())),
        }
    }
}

impl Repository {
    /// Reads every pack, moves the readable blobs out of damaged ones, and rebuilds the index.
    /// Returns a message for each file that was at fault. The lock must be exclusive.
    ///
    /// Afterwards a backup stores the lost blobs again if it meets them, which heals older snapshots.
    pub fn repair_packs(&self, lock: &Lock) -> Result<Vec<String>> {
        assert_eq!(lock.access(), Access::Exclusive, "a backup may be using the data");
        let guard = lock.guard();
        let files = self.files.uncached();
        if files.store.is_append_only().map_err(files.error("reach", ""))? {
            return Err(Error::AppendOnly(files.name));
        }
        let index = Index::load(&files)?;
        let listed = files.list(FileType::Pack)?;
        if listed.is_empty() && !index.packs().is_empty() {
            return Err(Error::NoPacks(files.name));
        }

        let mut records = index.records(|_| true);
        let unindexed = listed.keys().filter(|id| !index.has_pack(id));
        records.extend(unindexed.map(|id| PackRecord { id: *id, blobs: Vec::new() }));
        let examinations = parallel::map(&records, |record| examine(&files, record, &listed))?;

        let mut damaged = BTreeSet::new();
        let mut salvage = BTreeMap::new();
        let mut adopted = Vec::new();
        for (record, Examination { id, is_intact, readable }) in records.iter().zip(examinations) {
            if !is_intact {
                damaged.insert(id);
                salvage.extend(
                    readable.iter().map(|it| (it.handle(), Located { pack: id, blob: *it })),
                );
            } else if readable != record.blobs {
                adopted.push(PackRecord { id, blobs: readable });
            }
        }

        let mut packer = Packer::new(guard.clone());
        let unread = read_copies(&files, salvage.into_values().collect(), &|blob, stored, _| {
            packer.add_encoded(&Encoded::of(blob, stored))
        })?;
        if !unread.is_empty() {
            return Err(Error::Format("the storage returns other bytes at each reading".into()));
        }
        packer.finish()?;
        index::write(&guard, &adopted)?;

        let replaced = damaged.iter().copied().chain(adopted.iter().map(|pack| pack.id)).collect();
        let obsolete = index.write_without(&guard, &replaced)?;
        guard.verify()?;
        for id in obsolete.iter().chain(&index.damaged_files) {
            guard.remove(FileType::Index, id)?;
        }
        // A pack that is missing may only be out of sight. If it returns, the next repair adopts it.
        for id in damaged.iter().filter(|id| listed.contains_key(id)) {
            guard.remove(FileType::Pack, id)?;
        }

        let mut messages = describe(&index.damaged_files, &damaged, &listed);
        let count = adopted.len();
        messages
            .extend((count > 0).then(|| format!("packs were missing from the index ({count})")));
        Ok(messages)
    }

    /// Replaces a snapshot with one that lacks its lost files, and has a further tag. A restore
    /// still names those files. The lock must be exclusive.
    pub fn repair_snapshot(&self, lock: &Lock, snapshot: &Snapshot, tag: &str) -> Result<Snapshot> {
        assert_eq!(lock.access(), Access::Exclusive, "a restore may be using the snapshot");
        let guard = lock.guard();
        let files = self.files.uncached();
        let trees = Trees::new(Blobs::indexed(files.clone(), complete_index(&files)?));
        let mut census = Census::new(&trees);
        let mut packer = Packer::new(guard.clone());

        let mut lost = census.add(snapshot)?;
        lost.extend(self.reader(snapshot)?.earlier_losses()?);
        let record = loss_record(&lost, &mut packer)?;
        let mut nodes = intact_children(&trees, &mut census, &packer, &root_node(snapshot.0.tree))?;
        nodes.retain(|node| node.name != record.name);
        nodes.push(record);
        nodes.sort_by(|one, other| one.name().cmp(&other.name()));
        let tree = trees.save(nodes, &packer)?;
        packer.finish()?;

        let old = &snapshot.0;
        let original = old.original.or(Some(old.id));
        let mut file = SnapshotFile { tree, original, id: SnapshotId::default(), ..old.clone() };
        file.tags.add(tag.to_owned());
        file.id = guard.write_json(FileType::Snapshot, &file)?.into();
        guard.remove(FileType::Snapshot, &old.id)?;
        Ok(Snapshot(file))
    }

    /// Deletes those of these snapshot files that are damaged. The lock must be exclusive.
    pub fn remove_unreadable_snapshots(&self, lock: &Lock, ids: &[String]) -> Result<()> {
        assert_eq!(lock.access(), Access::Exclusive, "another process may be writing them");
        let files = self.files.uncached();
        let listed = files.list(FileType::Snapshot)?;
        let unreadable = list_snapshots(&files)?.unreadable;

        let doomed = unreadable.iter().filter(|id| ids.contains(id));
        for id in doomed.filter_map(|id| id.parse::<Id>().ok()) {
            let Some(content) = files.read(FileType::Snapshot, &id)? else { continue };
            files.confirm_size(FileType::Snapshot, &id, &content, &listed)?;
            lock.guard().remove(FileType::Snapshot, &id)?;
        }
        Ok(())
    }
}

/// Loads the index, which must name every pack, as it does after [`Repository::repair_packs`]. A
/// storage that hides its index or its data would make sound files look lost.
fn complete_index(files: &Files) -> Result<Index> {
    let index = Index::load(files)?;
    let listed = files.list(FileType::Pack)?;
    if listed.is_empty() {
        return Err(Error::NoPacks(files.name.clone()));
    }
    if listed.keys().any(|id| !index.has_pack(id)) {
        let reason =
            "the storage does not return the index that was just written, so no file was given up";
        return Err(Error::Format(format!("{reason}; repair again once it works")));
    }
    Ok(index)
}

/// Returns a directory's entries without the lost ones, and saves the trees below it that change.
fn intact_children(
    trees: &Trees,
    census: &mut Census<'_>,
    packer: &Packer,
    directory: &Node,
) -> Result<Vec<Node>> {
    let mut intact = Vec::new();
    for mut child in trees.children(directory)?.into_iter().flatten() {
        match census.lost_in(&child)?.first() {
            Some(path) if path.as_os_str().is_empty() => continue,
            Some(_) => {
                let nodes = intact_children(trees, census, packer, &child)?;
                child.subtree = Some(trees.save(nodes, packer)?);
            }
            None => {}
        }
        intact.push(child);
    }
    Ok(intact)
}

fn loss_record(lost: &[PathBuf], packer: &mut Packer) -> Result<Node> {
    let paths = lost.iter().map(|path| path.to_string_lossy().into_owned()).collect();
    let json = serde_json::to_vec(&LossRecord { version: LOSS_RECORD_VERSION, paths });
    let json = json.expect("the record has only plain fields");
    let id = hash(&json);

    let name = Path::new(LOSS_RECORD).file_name().unwrap_or_default();
    let mut node = node::synthetic(name, NodeType::File);
    node.meta.size = json.len() as u64;
    node.content = Some(vec![id.into()]);
    packer.add(Handle::data(id), json)?;
    Ok(node)
}
