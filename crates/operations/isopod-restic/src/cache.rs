//! Local copies of a repository's snapshots, indexes and tree packs, which stay encrypted.
//!
//! A file is named by its hash and checked at each read, so the cache needs no lock, no sync and no
//! version. Every failure only means that the repository is asked.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use rustic_core::{FileType, Id};

use crate::backend::id_of;
use crate::format::hash;
use crate::spool::has_room;

#[derive(Clone)]
pub(crate) struct Cache {
    directory: PathBuf,
}

impl Cache {
    pub(crate) fn open(directory: PathBuf) -> Option<Self> {
        for kind in [FileType::Index, FileType::Pack, FileType::Snapshot] {
            let path = directory.join(kind.dirname());
            DirBuilder::new().recursive(true).mode(0o700).create(path).ok()?;
        }
        Some(Self { directory })
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(crate) fn read(&self, kind: FileType, id: &Id) -> Option<Bytes> {
        let content = fs::read(self.path(kind, id)).ok()?;
        (hash(&content) == *id).then(|| content.into())
    }

    pub(crate) fn write(&self, kind: FileType, id: &Id, content: &[u8]) {
        let path = self.path(kind, id);
        if has_room(&self.directory, content.len()) && fs::write(&path, content).is_err() {
            // The cache is optional, so failing to write or clean it is no error.
            fs::remove_file(path).ok();
        }
    }

    /// Removes the files that the repository no longer has.
    pub(crate) fn retain(&self, kind: FileType, listed: &BTreeMap<Id, u64>) {
        let entries = fs::read_dir(self.directory.join(kind.dirname()));
        for entry in entries.into_iter().flatten().flatten() {
            let id = id_of(&entry.file_name().to_string_lossy());
            if id.is_some_and(|id| !listed.contains_key(&id)) {
                // A stale entry that stays only takes space.
                fs::remove_file(entry.path()).ok();
            }
        }
    }

    fn path(&self, kind: FileType, id: &Id) -> PathBuf {
        self.directory.join(kind.dirname()).join(id.to_hex())
    }
}
