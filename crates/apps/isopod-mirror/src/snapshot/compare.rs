//! Finds what has been written since a snapshot, and checks the pieces that would undo it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use isopod_base::files::FileError;

use super::{Content, Entry, Position, Snapshot, StoredFile};
use crate::walk::{Attributes, Pass, SourceFile, Step, Visitor, walk, walk_file};

/// The differences between a snapshot and the present. The path of an only file is empty.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The paths that are new.
    pub added: Vec<PathBuf>,
    /// The files that were written to, or have other attributes.
    pub changed: Vec<PathBuf>,
    /// The paths that are gone.
    pub removed: Vec<PathBuf>,
    /// The space that a restore may need before it frees any.
    pub needed_bytes: u64,
}

struct Comparison<'a> {
    snapshot: &'a Snapshot,
    pieces: &'a Path,
    /// The entries whose paths the walk has not shown yet.
    unseen: BTreeMap<PathBuf, &'a Entry>,
    position: Position,
    changes: Changes,
}

impl Changes {
    /// Reports whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.changed.is_empty() && self.removed.is_empty()
    }
}

impl Snapshot {
    /// Compares it with `target`, which may be in use or missing. Fails if a piece that a restore
    /// would need is damaged.
    pub fn compare(&self, pieces: &Path, target: &Path) -> Result<Changes, FileError> {
        let mut comparison = Comparison {
            snapshot: self,
            pieces,
            unseen: self.by_path().collect(),
            position: Position::default(),
            changes: Changes::default(),
        };
        match target.metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Ok(metadata) if metadata.is_file() => walk_file(target, Pass::Live, &mut comparison)?,
            _ => walk(target, Pass::Live, &mut comparison)?,
        }

        for (path, entry) in std::mem::take(&mut comparison.unseen) {
            comparison.check_whole(entry).map_err(FileError::at("restore", &target.join(&path)))?;
            comparison.changes.removed.push(path);
        }
        Ok(comparison.changes)
    }
}

impl Visitor for Comparison<'_> {
    fn step(&mut self, step: Step) -> io::Result<()> {
        let Some(path) = self.position.follow(&step) else { return Ok(()) };
        match self.unseen.remove(&path) {
            Some(Entry::Step(stored)) if *stored == step => Ok(()),
            stored => self.note_other(path, stored),
        }
    }

    fn file(&mut self, source: SourceFile<'_>) -> io::Result<()> {
        // A file that has just vanished stays unseen.
        let file = source.open()?;
        let path = source.path.to_owned();
        let stored = match self.unseen.remove(&path) {
            Some(Entry::File(stored)) => stored,
            other => return self.note_other(path, other),
        };
        if self.snapshot.is_untouched(stored, source.version) {
            return Ok(());
        }

        let present = Attributes { is_linked: stored.attributes.is_linked, ..source.attributes };
        let has_other_blocks = self.check(stored, Some(&file))?;
        if has_other_blocks
            || present != stored.attributes
            || file.metadata()?.len() != stored.length
        {
            self.changes.changed.push(path);
        }
        Ok(())
    }
}

impl Comparison<'_> {
    /// Notes a path that the snapshot lacks, or has as something else.
    fn note_other(&mut self, path: PathBuf, stored: Option<&Entry>) -> io::Result<()> {
        let Some(stored) = stored else {
            self.changes.added.push(path);
            return Ok(());
        };
        self.changes.changed.push(path);
        self.check_whole(stored)
    }

    fn check_whole(&mut self, entry: &Entry) -> io::Result<()> {
        match entry {
            Entry::File(stored) => self.check(stored, None).map(drop),
            Entry::Step(_) => Ok(()),
        }
    }

    /// Checks the pieces that a file needs, and returns whether some of its blocks are known to differ.
    fn check(&mut self, stored: &StoredFile, present: Option<&File>) -> io::Result<bool> {
        let blocks = match &stored.content {
            Content::Blocks(blocks) => blocks,
            // Reading both would take longer than the restore, so the attributes decide.
            Content::Reflink(piece) => return piece.open(self.pieces).map(|_| false),
        };
        let stored_bytes: u64 = blocks.values().map(|block| block.piece.length).sum();
        let present_bytes =
            present.map(File::metadata).transpose()?.map_or(0, |it| it.blocks() * 512);
        self.changes.needed_bytes += stored_bytes.saturating_sub(present_bytes);

        let mut differs = false;
        self.snapshot.each_difference(
            blocks,
            stored.length,
            present,
            self.pieces,
            &mut |_, _| {
                differs = true;
                Ok(())
            },
        )?;
        Ok(differs)
    }
}
