//! Turns local files and streams into blobs and trees. A file that is as in an earlier reading is
//! not read again.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::{CStr, CString};
use std::fs::File;
use std::io::{self, Cursor, ErrorKind, Read, Seek, SeekFrom};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use isopod_archive::{is_mount_point, list};
use rustic_core::Id;
use rustic_core::jiff::{SignedDuration, Timestamp};
use rustic_core::repofile::{Node, NodeType};
use rustix::fs::OFlags;

use super::blocks::{BlockMap, Extent};
use super::busy::{BusyFiles, Frozen, MIN_BUSY_BYTES, Original};
use super::part::{Content, Filter, Opener, Part, Report, Section};
use crate::format::{Chunker, Handle, hash, node};
use crate::packer::Packer;
use crate::trees::Trees;
use crate::{Error, Result, local};

/// A write within this time of the last one may leave the file's times as they are.
const CLOCK_RESOLUTION: SignedDuration = SignedDuration::from_secs(2);
/// The time after which the kernel has written a dirty page back, with a wide margin.
const WRITEBACK_TIME: SignedDuration = SignedDuration::from_secs(300);
/// A file that nobody has written for this long is unlikely to change before the pause.
const IDLE_TIME: SignedDuration = SignedDuration::from_hours(24);
/// The number of a part's files that are synced one by one, before their whole file system is.
const MAX_FILE_SYNCS: u32 = 256;
/// Bounds the stack and the open descriptors.
pub(super) const MAX_DEPTH: usize = 900;
const MAX_MESSAGES: usize = 20;

pub(super) struct Archiver {
    pub(super) trees: Trees,
    pub(super) packer: Packer,
    pub(super) chunker: Chunker,
    pub(super) transferred: Arc<AtomicU64>,
    /// Whether the applications are paused. Their files are then not synced, which would take time.
    pub(super) is_hurried: bool,
    /// The data blobs that went to the packer.
    pub(super) added: HashSet<Id>,
    pub(super) added_bytes: u64,
    /// The bodies of this snapshot's shared sections, by the IDs of their heads.
    pub(super) shared_bodies: HashMap<Id, Vec<Handle>>,
    pub(super) warnings: BTreeSet<String>,
    pub(super) busy: BusyFiles,
}

/// The treatment of large files that have changed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    /// They are stored.
    Plain,
    /// They are stored, and their blocks are remembered.
    Preload,
    /// Their changed blocks are copied, and their nodes get no content.
    CatchUp,
    /// They are frozen, for [`Archiver::complete`] to store.
    Capture,
}

/// A part that was read, apart from its frozen files.
pub(super) struct Reading {
    pub(super) path: PathBuf,
    pub(super) skips_unreadable: bool,
    scan: Scan,
    draft: Option<Draft>,
}

/// A node whose content may be yet to store.
struct Draft {
    node: Node,
    pending: Option<Pending>,
}

enum Pending {
    File(PathBuf, Frozen),
    Directory(Vec<Draft>),
}

/// The state of reading one part.
struct Scan {
    pass: Pass,
    root: PathBuf,
    is_excluded: Option<Filter>,
    skips_unreadable: bool,
    report: Report,
    sync_count: u32,
    /// The time at which the sync of the whole file system began.
    synced_at: Option<Timestamp>,
}

/// An entry of a local directory.
#[derive(Clone, Copy)]
struct Entry<'a> {
    parent: BorrowedFd<'a>,
    name: &'a CStr,
    /// Its path below the root of the part.
    relative: &'a Path,
}

impl Archiver {
    /// Stores a part, apart from the files that the pass freezes. `siblings` are earlier files that
    /// may share sections with it.
    pub(super) fn read(
        &mut self,
        part: Part,
        previous: Option<&Node>,
        siblings: &[Node],
        pass: Pass,
    ) -> Result<Reading> {
        let Part { path, content, is_excluded, skips_unreadable } = part;
        let root = if let Content::Files(root) = &content { root.clone() } else { path.clone() };
        let mut scan = Scan {
            pass,
            root,
            is_excluded,
            skips_unreadable,
            report: Report::default(),
            sync_count: 0,
            synced_at: None,
        };

        let stored = match content {
            Content::Files(_) => self.store_root(&mut scan, previous),
            Content::Bytes(bytes) => {
                let section = Section::Stream(Box::new(|| Ok(Box::new(Cursor::new(bytes)))));
                self.store_sections(&path, vec![section], &[])
            }
            Content::Stream(opener) => {
                self.store_sections(&path, vec![Section::Stream(opener)], &[])
            }
            Content::Immutable(list) => match previous.and_then(|it| self.reuse_stream(it)) {
                Some(node) => Ok(node.into()),
                None => list()
                    .map_err(Error::file("read", &path))
                    .and_then(|sections| self.store_sections(&path, sections, siblings)),
            },
        };

        let draft = scan.tolerate(stored)?;
        Ok(Reading { path, skips_unreadable, scan, draft })
    }

    /// Stores the rest of a part, and returns its node unless it is unreadable and may be skipped.
    pub(super) fn complete(&mut self, reading: Reading) -> Result<(Option<Node>, Report)> {
        let Reading { path, mut scan, draft, .. } = reading;
        let node = draft.map(|it| self.complete_draft(&mut scan, it)).transpose()?.flatten();

        // The root of a part has another name in the snapshot.
        let name = node::synthetic(path.file_name().unwrap_or_default(), NodeType::File).name;
        let node = node.map(|node| Node { name, ..node });
        if let Some(node) = &node {
            scan.count(node);
        }
        scan.report.is_stored = node.is_some();
        Ok((node, scan.report))
    }

    fn complete_draft(&mut self, scan: &mut Scan, draft: Draft) -> Result<Option<Node>> {
        let Draft { mut node, pending } = draft;
        match pending {
            None => {}
            Some(Pending::File(path, frozen)) => {
                let stored = self.store_frozen(frozen, &path, &mut node);
                return scan.tolerate(stored.map(|()| node));
            }
            Some(Pending::Directory(drafts)) => {
                let mut nodes = Vec::with_capacity(drafts.len());
                for draft in drafts {
                    nodes.extend(self.complete_draft(scan, draft)?);
                }
                node.subtree = Some(self.trees.save(nodes, &self.packer)?);
            }
        }
        Ok(Some(node))
    }

    fn store_root(&mut self, scan: &mut Scan, previous: Option<&Node>) -> Result<Draft> {
        let (parent, name) = local::open_parent(&scan.root).map_err(scan.failure(Path::new("")))?;
        let entry = Entry { parent: parent.as_fd(), name: &name, relative: Path::new("") };

        let node = local::inspect(entry.parent, entry.name)
            .and_then(|node| node.ok_or_else(|| io::Error::other("it is a socket")))
            .map_err(scan.failure(entry.relative))?;
        self.store_entry(scan, entry, node, previous)
    }

    /// Completes the node of an entry with its attributes and its content.
    fn store_entry(
        &mut self,
        scan: &mut Scan,
        entry: Entry<'_>,
        mut node: Node,
        previous: Option<&Node>,
    ) -> Result<Draft> {
        if let Some(previous) = previous.filter(|previous| self.is_unchanged(&node, previous)) {
            node.content.clone_from(&previous.content);
            node.meta.extended_attributes.clone_from(&previous.meta.extended_attributes);
            return Ok(node.into());
        }

        let pending = match node.node_type {
            NodeType::File => self.store_file(scan, entry, &mut node)?,
            NodeType::Dir => self.store_directory(scan, entry, &mut node, previous)?,
            _ => None,
        };

        let has_all_xattrs = local::read_xattrs(entry.parent, entry.name, &mut node)
            .map_err(scan.failure(entry.relative))?;
        if !has_all_xattrs {
            let problem = "an extended attribute whose name is not UTF-8, which is left out";
            self.warnings.insert(format!("{} has {problem}", scan.path(entry.relative).display()));
        }
        Ok(Draft { node, pending })
    }

    fn store_directory(
        &mut self,
        scan: &mut Scan,
        entry: Entry<'_>,
        node: &mut Node,
        previous: Option<&Node>,
    ) -> Result<Option<Pending>> {
        let depth = entry.relative.components().count();
        if depth > MAX_DEPTH {
            return Err(scan.failure(entry.relative)(io::Error::other("it is nested too deeply")));
        }
        if depth > 0 && is_mount_point(entry.parent, entry.name) {
            scan.report.mount_points.push(scan.path(entry.relative));
            node.subtree = Some(self.trees.save(Vec::new(), &self.packer)?);
            return Ok(None);
        }

        let directory = local::open_directory(entry.parent, entry.name);
        let directory = directory.map_err(scan.failure(entry.relative))?;
        let names = list(&directory).map_err(scan.failure(entry.relative))?;
        let earlier = previous.map(|it| self.trees.descend(it)).transpose()?.flatten();

        let earlier_nodes = earlier.as_deref().unwrap_or_default();
        let drafts =
            self.store_children(scan, directory.as_fd(), entry.relative, &names, earlier_nodes)?;
        if drafts.iter().any(|draft| draft.pending.is_some()) {
            return Ok(Some(Pending::Directory(drafts)));
        }

        let nodes = Vec::from_iter(drafts.into_iter().map(|draft| draft.node));
        node.subtree = Some(match previous.and_then(|previous| previous.subtree) {
            Some(id) if earlier.as_ref() == Some(&nodes) => id,
            _ => self.trees.save(nodes, &self.packer)?,
        });
        Ok(None)
    }

    /// Stores the entries of a directory, except those that are excluded, have vanished, or are
    /// unreadable and may be skipped. `earlier` has their nodes from the previous reading.
    fn store_children(
        &mut self,
        scan: &mut Scan,
        directory: BorrowedFd<'_>,
        relative_directory: &Path,
        names: &[CString],
        earlier: &[Node],
    ) -> Result<Vec<Draft>> {
        let by_name: HashMap<_, _> = earlier.iter().map(|it| (&it.name, it)).collect();

        let mut drafts = Vec::with_capacity(names.len());
        for name in names {
            let relative = relative_directory.join(local::os_str(name));
            if scan.is_excluded.as_ref().is_some_and(|is_excluded| is_excluded(&relative)) {
                scan.report.has_excluded_files = true;
                continue;
            }

            let child = Entry { parent: directory, name, relative: &relative };
            let stored = match local::inspect(child.parent, name) {
                Ok(None) => continue,
                Ok(Some(node)) => {
                    let previous = by_name.get(&node.name).copied();
                    self.store_entry(scan, child, node, previous)
                }
                Err(error) => Err(scan.failure(&relative)(error)),
            };
            if has_vanished(&stored) {
                continue;
            }
            if let Some(draft) = scan.tolerate(stored)? {
                scan.count(&draft.node);
                drafts.push(draft);
            }
        }
        Ok(drafts)
    }

    /// Updates a node's metadata from the open file. A later backup skips a file whose times are
    /// the same, so the times must reveal every later write. Where they might not, the node gets a
    /// `ctime` that the file never has.
    fn refresh_metadata(&self, scan: &mut Scan, file: &File, node: &mut Node) -> io::Result<()> {
        // A write to a mapped page changes the file's times only if the page was clean.
        if !self.is_hurried && age(node) < WRITEBACK_TIME {
            scan.sync(file, node.meta.ctime);
        }
        node.meta = node::metadata(&rustix::fs::fstat(file)?, &NodeType::File);

        let min_reliable_age = if self.is_hurried { WRITEBACK_TIME } else { CLOCK_RESOLUTION };
        if age(node) < min_reliable_age {
            node.meta.ctime = Some(Timestamp::now());
        }
        Ok(())
    }

    /// Stores a file, or treats it as the pass says if it is large. Returns the work that is left.
    fn store_file(
        &mut self,
        scan: &mut Scan,
        entry: Entry<'_>,
        node: &mut Node,
    ) -> Result<Option<Pending>> {
        let file = local::open_file(entry.parent, entry.name, OFlags::RDONLY);
        let file = file.map_err(scan.failure(entry.relative))?;
        let refreshed = self.refresh_metadata(scan, &file, node);
        refreshed.map_err(scan.failure(entry.relative))?;

        let path = scan.path(entry.relative);
        let size_bytes = node.meta.size;
        let original = Original { path: &path, directory: entry.parent, file, size_bytes };
        let pass = if size_bytes < MIN_BUSY_BYTES { Pass::Plain } else { scan.pass };
        match pass {
            Pass::Plain | Pass::Preload => {
                let may_change = pass == Pass::Preload && age(node) < IDLE_TIME;
                let mut map = if may_change { self.busy.new_map(size_bytes) } else { None };

                // A file that grows as fast as it is read would never end.
                node.meta.size = 0;
                self.append(original.file.take(size_bytes), &path, node, map.as_mut())?;
                if let Some(map) = map {
                    self.busy.insert(path, map);
                }
            }
            Pass::CatchUp => {
                self.transferred.fetch_add(self.busy.catch_up(&original), Ordering::Relaxed);
            }
            Pass::Capture => {
                let frozen = self.busy.freeze(original);
                if frozen.outlasts_pause() {
                    return Ok(Some(Pending::File(path, frozen)));
                }
                self.store_frozen(frozen, &path, node)?;
            }
        }
        Ok(None)
    }

    fn store_frozen(&mut self, frozen: Frozen, path: &Path, node: &mut Node) -> Result<()> {
        let (extents, mut file) = frozen.into_extents().map_err(Error::file("copy", path))?;
        node.meta.size = 0;
        for extent in extents {
            match extent {
                Extent::Stored { id, length } => {
                    node.content.get_or_insert_default().push(id.into());
                    node.meta.size += length;
                }
                Extent::Changed(range) => {
                    file.seek(SeekFrom::Start(range.start)).map_err(Error::file("read", path))?;
                    self.append((&file).take(range.end - range.start), path, node, None)?;
                }
            }
        }
        Ok(())
    }

    fn store_sections(
        &mut self,
        path: &Path,
        sections: Vec<Section>,
        siblings: &[Node],
    ) -> Result<Draft> {
        let mut node = node::synthetic("".as_ref(), NodeType::File);
        node.meta.mtime = Some(Timestamp::now());
        node.meta.atime = node.meta.mtime;

        for section in sections {
            self.append_section(section, siblings, path, &mut node)?;
        }
        Ok(node.into())
    }

    pub(super) fn append_stream(
        &mut self,
        opener: Opener,
        path: &Path,
        node: &mut Node,
    ) -> Result<()> {
        let stream = opener().map_err(Error::file("read", path))?;
        self.append(stream.take(u64::MAX), path, node, None)
    }

    /// Returns the size of a blob, if the repository had it before this backup.
    pub(super) fn stored_bytes(&self, blob: Handle) -> Option<u64> {
        Some(self.trees.blobs.index.copies(blob).next()?.blob.plain_bytes())
    }

    /// Returns an earlier node if the repository has its content. Its size is taken from the index,
    /// because early releases recorded 0, which restic 0.14 restores as an empty file.
    fn reuse_stream(&self, previous: &Node) -> Option<Node> {
        if !previous.is_file() {
            return None;
        }
        let mut node = previous.clone();
        let sizes = node::content(previous).map(|blob| self.stored_bytes(blob));
        node.meta.size = sizes.sum::<Option<u64>>()?;
        Some(node)
    }

    /// Stores the input, and adds it to the end of a node's content and of its map.
    pub(super) fn append(
        &mut self,
        input: io::Take<impl Read>,
        path: &Path,
        node: &mut Node,
        mut map: Option<&mut BlockMap>,
    ) -> Result<()> {
        let content = node.content.get_or_insert_default();
        let limit = input.limit();
        let mut chunks = self.chunker.split(input);
        chunks.reserve(limit);
        while let Some(chunk) = chunks.next().map_err(Error::file("read", path))? {
            let id = hash(&chunk);
            let length = chunk.len() as u64;
            content.push(id.into());
            node.meta.size += length;
            if let Some(map) = &mut map {
                map.push(id, &chunk);
            }
            self.transferred.fetch_add(length, Ordering::Relaxed);

            if !self.trees.blobs.index.contains(Handle::data(id)) && self.added.insert(id) {
                self.added_bytes += length;
                self.packer.add(Handle::data(id), chunk)?;
            }
        }
        Ok(())
    }

    /// Returns whether a file is as in `previous`, and the repository has all of its content.
    /// A change of the owner, the mode or an extended attribute changes the `ctime` too.
    fn is_unchanged(&self, node: &Node, previous: &Node) -> bool {
        let facts = |it: &Node| (it.meta.size, it.meta.mtime, it.meta.ctime, it.meta.inode);
        let is_stored =
            |blob: Handle| self.added.contains(&blob.id) || self.trees.blobs.index.contains(blob);
        node.is_file()
            && previous.is_file()
            && previous.content.is_some()
            && facts(node) == facts(previous)
            && node::content(previous).all(is_stored)
    }
}

impl From<Node> for Draft {
    fn from(node: Node) -> Self {
        Self { node, pending: None }
    }
}

impl Scan {
    fn path(&self, relative: &Path) -> PathBuf {
        self.root.join(relative).components().collect()
    }

    /// Writes back the dirty pages of a file. Each sync makes the disk flush its cache, so after
    /// [`MAX_FILE_SYNCS`] files the whole file system is synced once.
    fn sync(&mut self, file: &File, changed_at: Option<Timestamp>) {
        if let (Some(synced), Some(changed)) = (self.synced_at, changed_at)
            && synced.duration_since(changed) > CLOCK_RESOLUTION
        {
            // The sync of the whole file system has covered this change.
            return;
        }

        self.sync_count = self.sync_count.saturating_add(1);
        if self.sync_count == MAX_FILE_SYNCS {
            let began = Timestamp::now();
            // If this fails, the files are still synced one by one.
            self.synced_at = rustix::fs::syncfs(file).is_ok().then_some(began);
        }
        // The file can be read even where its file system cannot sync it.
        file.sync_data().ok();
    }

    fn failure<'a>(&'a self, relative: &'a Path) -> impl FnOnce(io::Error) -> Error + 'a {
        move |source| Error::File { action: "read", path: self.path(relative), source }
    }

    /// Skips and reports an unreadable file, if the part allows it. Other errors are returned.
    fn tolerate<T>(&mut self, stored: Result<T>) -> Result<Option<T>> {
        match stored {
            Err(error @ Error::File { .. }) if self.skips_unreadable => {
                self.report.unreadable_count += 1;
                if self.report.unreadable.len() < MAX_MESSAGES {
                    self.report.unreadable.push(isopod_base::chain(&error).to_string());
                }
                Ok(None)
            }
            stored => stored.map(Some),
        }
    }

    fn count(&mut self, node: &Node) {
        self.report.file_count += u64::from(!node.is_dir());
        self.report.size_bytes += node.meta.size;
    }
}

/// Returns the time since a node's last change, or zero if that is unknown.
fn age(node: &Node) -> SignedDuration {
    node.meta.ctime.map_or(SignedDuration::ZERO, |it| Timestamp::now().duration_since(it))
}

/// Returns whether an entry was deleted after its directory was listed.
fn has_vanished(stored: &Result<Draft>) -> bool {
    matches!(stored, Err(Error::File { source, .. }) if source.kind() == ErrorKind::NotFound)
}
