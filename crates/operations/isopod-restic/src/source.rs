//! The parts of a snapshot, as a source for the library's archiver.
//!
//! The archiver only logs what it cannot read, so each failure is noted in a [`Report`].

use std::io::{self, BufReader, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use isopod_base::lock;
use rustic_core::jiff::Timestamp;
use rustic_core::repofile::{Metadata, Node, NodeType};
use rustic_core::{ReadSource, ReadSourceEntry, RusticResult};

use crate::backend::Backend;
use crate::sizes::Sizes;
use crate::walk::{Visit, Walk};
use crate::{Error, Result};

const BUFFER_BYTES: usize = 128 << 10;
/// The size of an immutable stream until it is read. With 0 it would match the snapshots of
/// releases that recorded no sizes, and never get one.
const UNKNOWN_SIZE: u64 = 1;

/// Starts a stream. A failure of its producer must be an error of `read`, not an early end.
pub type Opener = Box<dyn FnOnce() -> io::Result<Box<dyn Read + Send>> + Send>;

/// The content of a [`Part`].
#[non_exhaustive]
pub enum Content {
    /// A local file or tree.
    Files(PathBuf),
    /// One file with these bytes.
    Bytes(Vec<u8>),
    /// One file of unknown size.
    Stream(Opener),
    /// A stream that its path identifies. It is not opened if the parent snapshot has that path.
    Immutable(Opener),
}

/// A file or tree of a snapshot. No part may lie inside another.
pub struct Part {
    pub(crate) path: PathBuf,
    content: Content,
}

impl Part {
    /// Places content at an absolute path in the snapshot.
    pub fn new(path: impl Into<PathBuf>, content: Content) -> Self {
        Self { path: path.into(), content }
    }

    pub(crate) fn is_immutable(&self) -> bool {
        matches!(self.content, Content::Immutable(_))
    }
}

/// The outcome of reading a source.
#[derive(Default)]
pub(crate) struct Report {
    pub(crate) failure: Option<Error>,
    pub(crate) warnings: Vec<String>,
    /// The number of entries that are not directories.
    pub(crate) files: u64,
    /// The sizes of the streams that were read.
    pub(crate) stream_sizes: Sizes,
}

#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) backend: Arc<Backend>,
    pub(crate) report: Arc<Mutex<Report>>,
    pub(crate) transferred: Arc<AtomicU64>,
    /// The sizes of the immutable streams that a parent snapshot has.
    pub(crate) known_sizes: Sizes,
}

pub(crate) struct Source {
    parts: Mutex<Vec<Part>>,
    context: Context,
}

pub(crate) struct Entries {
    parts: std::vec::IntoIter<Part>,
    /// The tree that is being walked, with its path in the snapshot.
    walk: Option<(PathBuf, Walk)>,
    context: Context,
}

/// The content of one file, which is opened at the first read.
pub(crate) struct FileReader {
    opener: Option<Opener>,
    reader: Box<dyn Read + Send>,
    path: PathBuf,
    context: Context,
}

/// A stream that notes its size in the report.
struct Measured {
    stream: Box<dyn Read + Send>,
    path: PathBuf,
    report: Arc<Mutex<Report>>,
}

impl Source {
    pub(crate) fn new(mut parts: Vec<Part>, context: Context) -> Self {
        parts.sort_by(|one, other| one.path.cmp(&other.path));
        Self { parts: Mutex::new(parts), context }
    }
}

impl ReadSource for Source {
    type Open = FileReader;
    type Iter = Entries;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }

    fn entries(&self) -> Entries {
        let parts = std::mem::take(&mut *lock(&self.parts)).into_iter();
        Entries { parts, walk: None, context: self.context.clone() }
    }
}

impl Iterator for Entries {
    type Item = RusticResult<ReadSourceEntry<FileReader>>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.context.backend.is_closed() || lock(&self.context.report).failure.is_some() {
            return None;
        }
        let entry = self.next_entry();

        let mut report = lock(&self.context.report);
        match entry {
            Ok(entry) => {
                report.files += u64::from(entry.as_ref().is_some_and(|entry| !entry.node.is_dir()));
                entry.map(Ok)
            }
            Err(error) => {
                report.failure.get_or_insert(error);
                None
            }
        }
    }
}

impl Entries {
    fn next_entry(&mut self) -> Result<Option<ReadSourceEntry<FileReader>>> {
        loop {
            if let Some((prefix, walk)) = &mut self.walk {
                if let Some(visit) = walk.next()? {
                    let path = prefix.join(&visit.relative).components().collect();
                    let local = walk.path(&visit.relative);
                    return Ok(Some(self.visited(path, local, visit)));
                }
                lock(&self.context.report).warnings.append(&mut walk.warnings);
                self.walk = None;
            }

            let Some(Part { path, content }) = self.parts.next() else { return Ok(None) };
            let (opener, size, time): (Opener, _, _) = match content {
                Content::Files(root) => {
                    self.walk = Some((path, Walk::for_snapshot(root)));
                    continue;
                }
                Content::Bytes(bytes) => {
                    let size = bytes.len() as u64;
                    (Box::new(|| Ok(Box::new(Cursor::new(bytes)))), size, Timestamp::now())
                }
                Content::Stream(opener) => (self.measured(&path, opener), 0, Timestamp::now()),
                // The archiver skips a file whose size and time are as in the parent.
                Content::Immutable(opener) => {
                    let size = self.context.known_sizes.get(&path).unwrap_or(&UNKNOWN_SIZE);
                    (self.measured(&path, opener), *size, Timestamp::UNIX_EPOCH)
                }
            };

            let time = Some(time);
            let metadata = Metadata {
                mode: Some(0o600),
                mtime: time,
                atime: time,
                size,
                ..Metadata::default()
            };
            let node =
                Node::new_node(path.file_name().unwrap_or_default(), NodeType::File, metadata);
            let open = Some(self.reader(path.clone(), opener));
            return Ok(Some(ReadSourceEntry { path, node, open }));
        }
    }

    fn visited(&self, path: PathBuf, local: PathBuf, visit: Visit) -> ReadSourceEntry<FileReader> {
        let Visit { node, file, .. } = visit;
        // The root of a walk has another name in the snapshot.
        let node = Node::new_node(path.file_name().unwrap_or_default(), node.node_type, node.meta);

        // A file that grows as fast as it is read would never end.
        let limited = file.map(|file| file.take(node.meta.size));
        let open = limited.map(|file| self.reader(local, Box::new(|| Ok(Box::new(file)))));
        ReadSourceEntry { path, node, open }
    }

    fn measured(&self, path: &Path, opener: Opener) -> Opener {
        let path = path.to_owned();
        let report = self.context.report.clone();
        Box::new(|| Ok(Box::new(Measured { stream: opener()?, path, report })))
    }

    fn reader(&self, path: PathBuf, opener: Opener) -> FileReader {
        let reader = Box::new(io::empty());
        FileReader { opener: Some(opener), reader, path, context: self.context.clone() }
    }
}

impl Read for Measured {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.stream.read(buffer)?;
        *lock(&self.report).stream_sizes.entry(self.path.clone()).or_default() += count as u64;
        Ok(count)
    }
}

impl FileReader {
    /// Fills the whole buffer, because the chunker shrinks its own for good after a short read.
    fn fill(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(opener) = self.opener.take() {
            self.reader = Box::new(BufReader::with_capacity(BUFFER_BYTES, opener()?));
        }

        let mut filled = 0;
        while filled < buffer.len() {
            match self.reader.read(&mut buffer[filled..]) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.context.transferred.fetch_add(filled as u64, Ordering::Relaxed);
        Ok(filled)
    }
}

impl Read for FileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill(buffer).map_err(|error| {
            let error = Error::file("read", &self.path)(error);
            lock(&self.context.report).failure.get_or_insert(error);
            io::ErrorKind::Other.into()
        })
    }
}
