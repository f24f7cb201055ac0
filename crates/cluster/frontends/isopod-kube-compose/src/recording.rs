//! Notes what a conversion has read from the project's files, so that it can be repeated without them.
//!
//! A recording holds only digests. The contents are in the Secrets and ConfigMaps of the release.

mod staged;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use isopod_base::{Digest, lock};
use isopod_kube_workload::File;
use serde::{Deserialize, Serialize};

use crate::files::{self, Entry};

/// The source of the files that services mount.
#[derive(Clone, Debug, Default)]
pub struct Files {
    recording: Arc<Mutex<Recording>>,
    /// The contents by digest, if the recording stands in for this machine's files.
    replayed: Option<BTreeMap<String, Vec<u8>>>,
    /// A directory whose files stand in for this machine's.
    stage: Option<PathBuf>,
}

/// All that conversions have read.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Recording {
    kinds: BTreeMap<PathBuf, PathKind>,
    /// The SHA-256 digest of each file that was read singly.
    files: BTreeMap<PathBuf, String>,
    /// The files at or below each path, or the reason why they cannot be copied.
    trees: BTreeMap<PathBuf, Result<Vec<RecordedEntry>, String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PathKind {
    /// It does not exist, or cannot be looked up. [`Files::confirm_missing`] tells which.
    Missing,
    File,
    EmptyDirectory,
    Directory,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct RecordedEntry {
    path: String,
    key: String,
    mode: u32,
    uid: u32,
    gid: u32,
    digest: String,
}

impl PathKind {
    pub(crate) fn is_directory(self) -> bool {
        matches!(self, Self::EmptyDirectory | Self::Directory)
    }
}

impl Files {
    /// Returns the files of an earlier conversion. `contents` are the values of its stores.
    pub fn replay(recording: Recording, contents: impl IntoIterator<Item = Vec<u8>>) -> Self {
        let contents = contents.into_iter().map(|bytes| (digest(&bytes), bytes));
        Self {
            recording: Arc::new(Mutex::new(recording)),
            replayed: Some(contents.collect()),
            stage: None,
        }
    }

    /// Returns what has been read so far.
    #[must_use]
    pub fn recording(&self) -> Recording {
        lock(&self.recording).clone()
    }

    pub(crate) fn is_replayed(&self) -> bool {
        self.replayed.is_some()
    }

    /// Returns the type of a path. It fails only in a replay, for a path that was not recorded.
    pub(crate) fn kind(&self, path: &Path) -> io::Result<PathKind> {
        if self.is_replayed() {
            return lock(&self.recording).kinds.get(path).copied().ok_or_else(not_sent);
        }

        let actual = self.actual_path(path);
        let kind = match actual.metadata() {
            // A pod can still mount a path that this user cannot look up. Callers that depend on
            // the path having no files use `confirm_missing`.
            Err(_) => PathKind::Missing,
            Ok(metadata) if !metadata.is_dir() => PathKind::File,
            Ok(_) if actual.read_dir().is_ok_and(|mut it| it.next().is_none()) => {
                PathKind::EmptyDirectory
            }
            // A directory that cannot be listed may have files.
            Ok(_) => PathKind::Directory,
        };
        lock(&self.recording).kinds.insert(path.to_owned(), kind);
        Ok(kind)
    }

    /// Fails if a [`PathKind::Missing`] path could not be looked up, and so may have files after all.
    pub(crate) fn confirm_missing(&self, path: &Path) -> io::Result<()> {
        if self.is_replayed() {
            return Ok(());
        }
        self.actual_path(path).try_exists().map(drop)
    }

    pub(crate) fn read_file(&self, path: &Path) -> io::Result<Vec<u8>> {
        if self.is_replayed() {
            return self.content(lock(&self.recording).files.get(path).ok_or_else(not_sent)?);
        }

        let bytes = files::read_file(&self.actual_path(path))?;
        lock(&self.recording).files.insert(path.to_owned(), digest(&bytes));
        Ok(bytes)
    }

    pub(crate) fn read_tree(&self, path: &Path) -> io::Result<Vec<Entry>> {
        if self.is_replayed() {
            let recorded = lock(&self.recording).trees.get(path).cloned().ok_or_else(not_sent)?;
            let entries = recorded.map_err(io::Error::other)?.into_iter();
            return entries.map(|entry| self.restore(entry)).collect();
        }

        let entries = files::read_tree(&self.actual_path(path));
        let recorded = match &entries {
            Ok(entries) => Ok(entries.iter().map(RecordedEntry::of).collect()),
            Err(error) => Err(error.to_string()),
        };
        lock(&self.recording).trees.insert(path.to_owned(), recorded);
        entries
    }

    fn restore(&self, entry: RecordedEntry) -> io::Result<Entry> {
        let RecordedEntry { path, key, mode, uid, gid, digest } = entry;
        Ok(Entry { path, file: File { key, mode, uid, gid }, bytes: self.content(&digest)? })
    }

    fn content(&self, digest: &str) -> io::Result<Vec<u8>> {
        let found = self.replayed.as_ref().and_then(|contents| contents.get(digest));
        found.cloned().ok_or_else(|| io::Error::other("its copy is no longer kept"))
    }
}

impl RecordedEntry {
    fn of(Entry { path, file, bytes }: &Entry) -> Self {
        let File { key, mode, uid, gid } = file.clone();
        Self { path: path.clone(), key, mode, uid, gid, digest: digest(bytes) }
    }
}

fn digest(bytes: &[u8]) -> String {
    Digest::sha256(bytes).hex().to_owned()
}

fn not_sent() -> io::Error {
    io::Error::other("it was not sent with the release")
}
