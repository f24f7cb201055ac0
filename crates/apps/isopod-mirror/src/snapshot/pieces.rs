//! The files that hold the content of snapshots.

use std::collections::{BTreeMap, HashSet};
use std::ffi::OsString;
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use isopod_base::files::FileError;
use serde::{Deserialize, Serialize};

use super::Snapshot;

/// The least that a file with content takes on most file systems.
const ALLOCATION_BYTES: u64 = 4096;

/// The directory that gets the pieces of one *generation*: the snapshots of one instant.
pub struct Pieces {
    directory: PathBuf,
    generation: u64,
    next_number: AtomicU64,
    may_reflink: AtomicBool,
}

/// The file `GENERATION-NUMBER`.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Piece {
    generation: u64,
    number: u64,
    pub(super) length: u64,
}

impl Pieces {
    /// Begins a generation in an empty directory.
    #[must_use]
    pub fn new(directory: &Path) -> Self {
        Self {
            directory: directory.to_owned(),
            generation: RandomState::new().hash_one(0),
            next_number: AtomicU64::new(0),
            may_reflink: AtomicBool::new(true),
        }
    }

    /// Reports whether the directory's file system has reflinks.
    #[must_use]
    pub fn has_reflinks(&self) -> bool {
        let flags = rustix::fs::OFlags::TMPFILE.bits().cast_signed();
        let create =
            || File::options().read(true).write(true).custom_flags(flags).open(&self.directory);
        matches!((create(), create()), (Ok(one), Ok(other)) if rustix::fs::ioctl_ficlone(&one, &other).is_ok())
    }

    /// Deletes the pieces that a later pass has replaced.
    pub fn prune<'a>(
        &self,
        snapshots: impl Iterator<Item = &'a Snapshot>,
    ) -> Result<(), FileError> {
        let own = snapshots.flat_map(Snapshot::pieces).filter(|(it, _)| self.is_own(it));
        let needed = HashSet::<OsString>::from_iter(own.map(|(piece, _)| piece.name().into()));

        let prune = || {
            for file in self.directory.read_dir()? {
                let file = file?;
                if !needed.contains(&file.file_name()) {
                    fs::remove_file(file.path())?;
                }
            }
            Ok(())
        };
        prune().map_err(FileError::at("clean", &self.directory))
    }

    /// Links the pieces that a snapshot has inherited, from the directory of its base.
    pub fn inherit(&self, snapshot: &Snapshot, base: &Path) -> Result<(), FileError> {
        for (piece, _) in snapshot.pieces().filter(|(piece, _)| !self.is_own(piece)) {
            let from = piece.path(base);
            fs::hard_link(&from, piece.path(&self.directory))
                .map_err(FileError::at("link", &from))?;
        }
        Ok(())
    }

    pub(super) fn write(&self, block: &[u8]) -> io::Result<Piece> {
        let (piece, mut file) = self.create(block.len() as u64)?;
        file.write_all(block)?;
        Ok(piece)
    }

    /// Returns a reflink of a file, unless that cannot be made.
    pub(super) fn reflink(&self, source: &File) -> io::Result<Option<Piece>> {
        if !self.may_reflink.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let (piece, file) = self.create(0)?;
        match rustix::fs::ioctl_ficlone(&file, source) {
            Ok(()) => Ok(Some(Piece { length: file.metadata()?.len(), ..piece })),
            Err(errno) => {
                // Other causes, such as another file system, concern only some files.
                if errno == rustix::io::Errno::OPNOTSUPP {
                    self.may_reflink.store(false, Ordering::Relaxed);
                }
                fs::remove_file(piece.path(&self.directory)).map(|()| None)
            }
        }
    }

    fn create(&self, length: u64) -> io::Result<(Piece, File)> {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let piece = Piece { generation: self.generation, number, length };
        let path = piece.path(&self.directory);
        Ok((piece, File::options().write(true).create_new(true).mode(0o600).open(path)?))
    }

    fn is_own(&self, piece: &Piece) -> bool {
        piece.generation == self.generation
    }
}

impl Piece {
    /// Opens it, unless it has lost a part.
    pub(super) fn open(self, directory: &Path) -> io::Result<File> {
        let file =
            File::open(self.path(directory)).map_err(|error| self.damage(directory, error))?;
        if file.metadata()?.len() != self.length {
            return Err(self.damage(directory, "it has another length"));
        }
        Ok(file)
    }

    /// The error has no number, so that no walk takes it for a file that has vanished.
    pub(super) fn damage(self, directory: &Path, cause: impl std::fmt::Display) -> io::Error {
        let path = self.path(directory);
        io::Error::other(format!("its stored copy {} is damaged: {cause}", path.display()))
    }

    fn name(self) -> String {
        format!("{:016x}-{}", self.generation, self.number)
    }

    fn path(self, directory: &Path) -> PathBuf {
        directory.join(self.name())
    }
}

impl Snapshot {
    /// Reports whether a directory has all of its pieces, each with its length.
    #[must_use]
    pub fn is_whole(&self, directory: &Path) -> bool {
        let is_there =
            |it: Piece| it.path(directory).metadata().is_ok_and(|file| file.len() == it.length);
        self.pieces().all(|(piece, _)| is_there(piece))
    }

    /// Adds the space that its pieces take, by their generations.
    pub fn add_usage(&self, usage_bytes: &mut BTreeMap<u64, u64>) {
        for (piece, cost_bytes) in self.pieces() {
            *usage_bytes.entry(piece.generation).or_default() += cost_bytes;
        }
    }
}

pub(super) fn block_cost(length: u64) -> u64 {
    length.next_multiple_of(ALLOCATION_BYTES)
}

/// A reflink takes space as its original is overwritten. This allows for a tenth of the file.
pub(super) fn reflink_cost(length: u64) -> u64 {
    length / 10
}
