//! Reads the files of a snapshot.

mod compare;
mod extract;
mod replace;

use std::collections::HashMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::Ordering;

use isopod_base::lock;
use isopod_base::times::Timestamp;
use rustic_core::TreeId;
use rustic_core::repofile::Node;

pub use self::compare::Difference;
pub use self::replace::{Stage, keep_previous, remove_stage, stage_of};
use crate::blobs::Blobs;
use crate::format::{Handle, MIN_CHUNK_BYTES, hash, node};
use crate::maintenance::{LOSS_RECORD, LossRecord};
use crate::trees::Trees;
use crate::{Error, Lock, Repository, Result, Snapshot, Writer};

/// The number of a stream's blobs that are fetched together. They average 1.5 MiB.
const WINDOW_BLOBS: usize = 24;
const BLOCK_BYTES: u64 = 4096;

/// The files of one snapshot.
pub struct Reader<'a> {
    repository: &'a Repository,
    trees: Trees,
    root: TreeId,
}

/// A file or a directory in a snapshot.
#[derive(Debug, Clone)]
pub struct Entry {
    /// Its absolute path in the snapshot.
    pub path: PathBuf,
    /// Its type and permissions, as `stat` reports them.
    pub mode: u32,
    /// The ID of its owner.
    pub uid: u32,
    /// The ID of its group.
    pub gid: u32,
    /// The size of a file.
    pub size_bytes: u64,
    /// The time of its last modification.
    pub modified: Option<Timestamp>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(repository: &'a Repository, snapshot: &Snapshot) -> Result<Self> {
        let trees = Trees::new(Blobs::all(repository.files.clone())?);
        Ok(Self { repository, trees, root: snapshot.0.tree })
    }

    /// Turns to another snapshot, which must have been listed before this reader was made.
    pub fn select(&mut self, snapshot: &Snapshot) {
        self.root = snapshot.0.tree;
    }

    /// Starts a snapshot as [`Repository::writer`] does, without loading the index again. The lock
    /// must be older than this reader, or a prune may have deleted what the index names.
    pub fn into_writer<'b>(self, lock: &'b Lock, parent: Option<&Snapshot>) -> Result<Writer<'b>> {
        Writer::new(self.repository, lock, parent, self.trees.blobs.index)
    }

    /// Returns the content of a small file.
    pub fn read(&self, path: &Path) -> Result<Vec<u8>> {
        let mut content = Vec::new();
        self.copy(path, &mut content)?;
        Ok(content)
    }

    /// Writes the content of a file to `out`. Damage ends it with [`Error::Damaged`].
    pub fn copy(&self, path: &Path, out: &mut dyn Write) -> Result<()> {
        self.dump(&self.node(path)?, path, out)
    }

    /// Returns the entry at a path.
    pub fn entry(&self, path: &Path) -> Result<Entry> {
        Ok(Entry::new(path.to_owned(), &self.node(path)?))
    }

    /// Returns the entries of a directory, sorted by name. Anything else has none.
    pub fn list(&self, path: &Path) -> Result<Vec<Entry>> {
        let children = self.trees.descend(&self.node(path)?)?;
        let children = children.ok_or_else(|| Error::Damaged(path.to_owned()))?;
        Ok(children.iter().map(|child| Entry::new(path.join(child.name()), child)).collect())
    }

    /// Estimates the disk space that a restore of a path takes. Long runs of zeros take none.
    pub fn disk_bytes(&self, path: &Path) -> Result<u64> {
        let zeros = Handle::data(hash(&vec![0; MIN_CHUNK_BYTES]));
        let mut pending = vec![self.node(path)?];
        let mut linked = std::collections::HashSet::new();
        let mut total = 0;

        while let Some(node) = pending.pop() {
            pending.extend(self.trees.descend(&node)?.into_iter().flatten());
            if node.meta.links > 1 && !linked.insert((node.meta.device_id, node.meta.inode)) {
                continue;
            }
            let holes =
                node::content(&node).filter(|blob| *blob == zeros).count() * MIN_CHUNK_BYTES;
            total += node.meta.size.saturating_sub(holes as u64).next_multiple_of(BLOCK_BYTES);
        }
        Ok(total)
    }

    pub(crate) fn node(&self, path: &Path) -> Result<Node> {
        match self.trees.find(self.root, path) {
            Err(Error::NotInSnapshot(_))
                if self.losses()?.iter().any(|it| path.starts_with(it)) =>
            {
                Err(Error::Damaged(path.to_owned()))
            }
            node => node,
        }
    }

    /// Returns the paths that a repair has taken out of the snapshot.
    fn losses(&self) -> Result<Vec<PathBuf>> {
        let path = Path::new(LOSS_RECORD);
        let node = match self.trees.find(self.root, path) {
            Err(Error::NotInSnapshot(_)) => return Ok(Vec::new()),
            node => node?,
        };

        let mut json = Vec::new();
        self.dump(&node, path, &mut json)?;
        LossRecord::parse(&json)
    }

    /// Like [`Reader::losses`], for a snapshot that is being repaired again.
    pub(crate) fn earlier_losses(&self) -> Result<Vec<PathBuf>> {
        match self.losses() {
            Err(Error::Damaged(_)) => Ok(Vec::new()),
            losses => losses,
        }
    }

    fn dump(&self, file: &Node, path: &Path, out: &mut dyn Write) -> Result<()> {
        if !file.is_file() {
            return Err(Error::Format(format!("{} is not a file", path.display())));
        }

        for window in Vec::from_iter(node::content(file)).chunks(WINDOW_BLOBS) {
            let fetched = Mutex::new(HashMap::new());
            self.trees.blobs.fetch(window.iter().copied(), &|blob, _, content| {
                lock(&fetched).insert(blob.handle(), content);
                Ok(())
            })?;

            let fetched = lock(&fetched);
            for handle in window {
                let content = fetched.get(handle).ok_or_else(|| Error::Damaged(path.to_owned()))?;
                out.write_all(content).map_err(Error::file("write", path))?;
                self.repository.transferred.fetch_add(content.len() as u64, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    /// Returns the size of each blob of a file, unless one of them is nowhere to be found.
    fn blob_sizes(&self, file: &Node) -> Result<Option<Vec<(Handle, u64)>>> {
        let mut sizes = Vec::new();
        for handle in node::content(file) {
            let Some(copy) = self.trees.blobs.copy(handle, 0)? else { return Ok(None) };
            sizes.push((handle, copy.blob.plain_bytes()));
        }
        Ok(Some(sizes))
    }
}

impl Entry {
    fn new(path: PathBuf, node: &Node) -> Self {
        Self {
            path,
            mode: node::file_type(node).as_raw_mode() | node::permissions(node),
            uid: node.meta.uid.unwrap_or(0),
            gid: node.meta.gid.unwrap_or(0),
            size_bytes: node.meta.size,
            modified: node.meta.mtime.map(|time| Timestamp::from_nanos(time.as_nanosecond())),
        }
    }
}
