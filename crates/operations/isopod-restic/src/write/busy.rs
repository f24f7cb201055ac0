//! The large files that change during a backup. A pause only freezes them: by a reflink where the
//! file system has those, and else by a copy of the changed blocks.
//!
//! That copy is the file's *shadow*, and its [`BlockMap`] tells which blocks have changed. Reflinks
//! and shadows are both [`scratch`] files.

use std::collections::HashMap;
use std::fs::File;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};

use super::blocks::{BlockMap, Extent};
use super::scratch;

/// A smaller file is one chunk or two, and is simply read again.
pub(super) const MIN_BUSY_BYTES: u64 = 1 << 20;
/// Each scratch file takes a descriptor, of which a process has 1,024 by default.
const MAX_SCRATCH_FILES: usize = 512;
/// The total size of the files that get a block map. Their maps then take about 80 MiB of memory.
const MAX_MAPPED_BYTES: u64 = 256 << 30;

#[derive(Default)]
pub(super) struct BusyFiles {
    files: HashMap<PathBuf, BusyFile>,
    mapped_bytes: u64,
    scratch_count: usize,
}

#[derive(Default)]
struct BusyFile {
    map: BlockMap,
    shadow: Option<File>,
    /// Whether the disk had no room for the shadow, so that another attempt would only take time.
    lacks_room: bool,
}

/// A large file that has changed.
pub(super) struct Original<'a> {
    pub(super) path: &'a Path,
    pub(super) directory: BorrowedFd<'a>,
    pub(super) file: File,
    pub(super) size_bytes: u64,
}

/// The content of a file during a pause.
pub(super) struct Frozen {
    map: BlockMap,
    size_bytes: u64,
    source: Source,
}

enum Source {
    Clone(File),
    Shadow(File),
    /// Neither could be made.
    Original(File),
}

impl BusyFiles {
    /// Returns an empty map for a file that is about to be read, unless memory forbids it.
    pub(super) fn new_map(&mut self, size_bytes: u64) -> Option<BlockMap> {
        let total = self.mapped_bytes.saturating_add(size_bytes);
        if total > MAX_MAPPED_BYTES {
            return None;
        }
        self.mapped_bytes = total;
        Some(BlockMap::default())
    }

    pub(super) fn insert(&mut self, path: PathBuf, map: BlockMap) {
        self.files.insert(path, BusyFile { map, ..BusyFile::default() });
    }

    /// Copies changed blocks early, so that [`BusyFiles::freeze`] finds fewer. Returns the number
    /// of bytes copied.
    pub(super) fn catch_up(&mut self, original: &Original<'_>) -> u64 {
        if scratch::can_clone(original.directory, original.size_bytes) {
            return 0;
        }
        let mut busy = self.files.remove(original.path).unwrap_or_default();
        let copied_bytes = self.update_shadow(&mut busy, original);
        self.files.insert(original.path.to_owned(), busy);
        copied_bytes
    }

    /// Preserves a file's present content. If no reflink can be made, for whatever reason, it tries
    /// a shadow, and then falls back to the original.
    pub(super) fn freeze(&mut self, original: Original<'_>) -> Frozen {
        let Original { directory, size_bytes, .. } = original;
        let mut busy = self.files.remove(original.path).unwrap_or_default();

        if self.scratch_count < MAX_SCRATCH_FILES
            && let Ok(clone) = scratch::clone(directory, &original.file, size_bytes)
        {
            self.scratch_count += 1;
            return Frozen { map: busy.map, size_bytes, source: Source::Clone(clone) };
        }

        self.update_shadow(&mut busy, &original);
        let source = busy.shadow.map_or(Source::Original(original.file), Source::Shadow);
        Frozen { map: busy.map, size_bytes, source }
    }

    /// Leaves the file with a shadow that is up to date, or with none. A failure only prolongs the
    /// pause, during which the original is then read. Returns the number of bytes copied.
    fn update_shadow(&mut self, busy: &mut BusyFile, original: &Original<'_>) -> u64 {
        if busy.shadow.is_none() && !busy.lacks_room && self.scratch_count < MAX_SCRATCH_FILES {
            busy.shadow = scratch::create(original.directory).ok();
            self.scratch_count += 1;
        }
        let Some(shadow) = &busy.shadow else { return 0 };

        busy.map.copy_changes(&original.file, original.size_bytes, shadow).unwrap_or_else(|error| {
            busy.shadow = None;
            busy.lacks_room = error.kind() == std::io::ErrorKind::StorageFull;
            0
        })
    }
}

impl Frozen {
    /// Returns whether the frozen content can still be read after the applications resume.
    pub(super) fn outlasts_pause(&self) -> bool {
        !matches!(self.source, Source::Original(_))
    }

    /// Returns the content, and the file that has its changed extents.
    pub(super) fn into_extents(mut self) -> std::io::Result<(Vec<Extent>, File)> {
        let file = match self.source {
            Source::Shadow(file) => {
                // Only a sync reports a write that the disk has lost, which would read as zeros.
                file.sync_data()?;
                file
            }
            Source::Clone(file) | Source::Original(file) => {
                self.map.mark_changes(&file, self.size_bytes);
                file
            }
        };
        Ok((self.map.extents(), file))
    }
}
