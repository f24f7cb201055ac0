//! Records the sizes of streams in a snapshot's trees.
//!
//! `rustic_core` takes a file's size before it reads the file, so a stream gets the size 0.
//! restic 0.14 restores such a file empty. The library cannot save a changed tree, so the few
//! trees above the streams are written here, as a pack and an index of restic's `doc/design.rst`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use isopod_base::{Digest, hex};
use rustic_core::{FileType, Id, IndexedIdsStatus, TreeId, WriteBackend};
use serde_json::json;

use crate::cipher::Cipher;
use crate::{Error, Repository, Result};

/// The type of an uncompressed tree in a pack's header.
const TREE_BLOB: u8 = 1;

/// The sizes of files in bytes, by their absolute paths in the snapshot.
pub(crate) type Sizes = BTreeMap<PathBuf, u64>;

/// Saves a copy of a root tree in which the files have the given sizes, and returns its ID.
///
/// The index must know `root`, and has to be loaded again before the copy is read.
pub(crate) fn record(
    repository: &Repository,
    indexed: &rustic_core::Repository<IndexedIdsStatus>,
    root: TreeId,
    sizes: &Sizes,
) -> Result<TreeId> {
    let mut rewrite = Rewrite { repository, indexed, sizes, new_trees: BTreeMap::new() };
    let root = rewrite.directory(Path::new("/"), root)?;
    if !rewrite.new_trees.is_empty() {
        save_trees(repository, &rewrite.new_trees)?;
    }
    Ok(root)
}

struct Rewrite<'a> {
    repository: &'a Repository,
    indexed: &'a rustic_core::Repository<IndexedIdsStatus>,
    sizes: &'a Sizes,
    /// The trees that the repository lacks, as JSON.
    new_trees: BTreeMap<TreeId, Vec<u8>>,
}

impl Rewrite<'_> {
    fn directory(&mut self, directory: &Path, id: TreeId) -> Result<TreeId> {
        if !self.sizes.keys().any(|file| file.starts_with(directory)) {
            return Ok(id);
        }

        let mut tree = self.repository.explained(self.indexed.get_tree(&id))?;
        for node in &mut tree.nodes {
            let path = directory.join(node.name());
            if let Some(subtree) = node.subtree {
                node.subtree = Some(self.directory(&path, subtree)?);
            } else if let Some(size) = self.sizes.get(&path) {
                node.meta.size = *size;
            }
        }

        let (json, new_id) = tree.serialize().map_err(|error| Error::Format(error.to_string()))?;
        if self.indexed.get_tree(&new_id).is_err() {
            self.new_trees.insert(new_id, json);
        }
        Ok(new_id)
    }
}

/// Writes a pack of trees, and then the index that names it.
fn save_trees(repository: &Repository, trees: &BTreeMap<TreeId, Vec<u8>>) -> Result<()> {
    let cipher = Cipher::new(&repository.inner.key());
    let mut pack = Vec::new();
    let mut header = Vec::new();
    let mut blobs = Vec::new();
    for (id, tree) in trees {
        let blob = cipher.encrypt(tree);
        blobs.push(json!({"id": id, "type": "tree", "offset": pack.len(), "length": blob.len()}));
        header.push(TREE_BLOB);
        header.extend(length_field(&blob)?);
        header.extend(hex::decode(id.to_hex().as_str()).expect("an ID is hexadecimal"));
        pack.extend(blob);
    }

    let header = cipher.encrypt(&header);
    pack.extend(&header);
    pack.extend(length_field(&header)?);
    let pack_id = save_file(repository, FileType::Pack, pack)?;

    let index = json!({"packs": [{"id": pack_id, "blobs": blobs}]});
    save_file(repository, FileType::Index, cipher.encrypt(index.to_string().as_bytes()))?;
    Ok(())
}

fn length_field(content: &[u8]) -> Result<[u8; 4]> {
    let length = u32::try_from(content.len());
    length.map(u32::to_le_bytes).map_err(|_| Error::Format("a tree is larger than 4 GiB".into()))
}

fn save_file(repository: &Repository, kind: FileType, content: Vec<u8>) -> Result<Id> {
    let id: Id = repository.explained(Digest::sha256(&content).hex().parse())?;
    repository.explained(repository.backend.write_bytes(kind, &id, false, content.into()))?;
    Ok(id)
}
