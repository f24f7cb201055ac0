//! The parts that a snapshot is made of, and the report on each.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// Starts a stream. A failure of its producer must be an error of `read`, not an early end.
pub type Opener = Box<dyn FnOnce() -> io::Result<Box<dyn Read + Send>> + Send>;

pub(super) type Filter = Box<dyn Fn(&Path) -> bool + Send>;

/// The content of a [`Part`].
pub enum Content {
    /// A local file or tree.
    Files(PathBuf),
    /// One file with these bytes.
    Bytes(Vec<u8>),
    /// One file of unknown size.
    Stream(Opener),
    /// One file that its path identifies. Its sections are not listed if the parent snapshot has
    /// that path.
    Immutable(Box<dyn FnOnce() -> io::Result<Vec<Section>> + Send>),
}

/// A piece of a [`Content::Immutable`].
pub enum Section {
    /// Any bytes.
    Stream(Opener),
    /// Bytes that other files in the same directory may have too.
    Shared {
        /// The first bytes, which identify the body. They are fewer than 512 KiB, the least of a blob.
        head: Vec<u8>,
        /// The size of the body.
        body_bytes: u64,
        /// The rest. It is not opened if this snapshot or its parent has a section with that head.
        body: Opener,
    },
}

/// A file or tree of a snapshot. No part may lie inside another.
pub struct Part {
    pub(super) path: PathBuf,
    pub(super) content: Content,
    pub(super) is_excluded: Option<Filter>,
    pub(super) skips_unreadable: bool,
}

/// The outcome of reading a [`Part`].
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Whether anything of the part is in the snapshot.
    pub is_stored: bool,
    /// The number of its files.
    pub file_count: u64,
    /// Their size.
    pub size_bytes: u64,
    /// The number of files and directories that could not be read.
    pub unreadable_count: u64,
    /// A message for each of the first of them.
    pub unreadable: Vec<String>,
    /// Whether the part's filter has left anything out.
    pub has_excluded_files: bool,
    /// The mount points inside the part. Each is stored as an empty directory.
    pub mount_points: Vec<PathBuf>,
}

impl Part {
    /// Places content at an absolute path in the snapshot.
    pub fn new(path: impl Into<PathBuf>, content: Content) -> Self {
        Self { path: path.into(), content, is_excluded: None, skips_unreadable: false }
    }

    /// Leaves out the entries that a function selects by their paths relative to the part.
    #[must_use]
    pub fn excluding(self, is_excluded: impl Fn(&Path) -> bool + Send + 'static) -> Self {
        Self { is_excluded: Some(Box::new(is_excluded)), ..self }
    }

    /// Stores the rest if a file cannot be read. The caller must then look at the [`Report`].
    #[must_use]
    pub fn skipping_unreadable(self) -> Self {
        Self { skips_unreadable: true, ..self }
    }
}
