//! The state of a directory or a file at one time, which can be restored in place.
//!
//! A [`Snapshot`] is the steps of a walk. The content of its files is in *pieces*, which are files that
//! never change: a reflink of a whole file where the file system has those, and else one for each
//! block. A later snapshot names the same pieces for whatever has not changed, and each snapshot's
//! directory has hard links to all of its own. So any can be deleted, and the kernel frees the rest.

mod capture;
mod compare;
mod pieces;
mod restore;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ffi::{CStr, CString, OsStr};
use std::hash::{BuildHasher, RandomState};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_128;

pub use self::capture::Gate;
pub use self::compare::Changes;
use self::pieces::Piece;
pub use self::pieces::Pieces;
use crate::walk::{Attributes, Step, Version};

static BOOT_ID: LazyLock<Option<String>> =
    LazyLock::new(|| std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok());

/// A directory or a regular file as it was. The default is the base of a first one.
#[derive(Clone, Serialize, Deserialize)]
pub struct Snapshot {
    /// XXH3 is not cryptographic. Collisions are known for a known seed, so this one is random.
    seed: u64,
    /// The boot in which the versions of its files hold. A power cut can lose a new `ctime`, and keep
    /// the write that caused it.
    boot_id: Option<String>,
    entries: Vec<Entry>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Entry {
    Step(Step),
    File(StoredFile),
}

#[derive(Clone, Serialize, Deserialize)]
struct StoredFile {
    name: CString,
    attributes: Attributes,
    /// The version that was read, if any later write changes it.
    version: Option<Version>,
    length: u64,
    content: Content,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
enum Content {
    /// The blocks that are not all zeros, by their offsets.
    Blocks(BTreeMap<u64, Block>),
    Reflink(Piece),
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Block {
    piece: Piece,
    hash: u128,
}

/// The directory in which a walk is.
#[derive(Default)]
struct Position(PathBuf);

impl Default for Snapshot {
    fn default() -> Self {
        Self { seed: RandomState::new().hash_one(0), boot_id: None, entries: Vec::new() }
    }
}

impl Snapshot {
    /// Reports whether a later snapshot of the same line has the same files.
    #[must_use]
    pub fn is_same(&self, later: &Self) -> bool {
        let is_same = |pair: (&Entry, &Entry)| match pair {
            (Entry::Step(old), Entry::Step(new)) => old == new,
            (Entry::File(old), Entry::File(new)) => {
                (&old.name, &old.attributes, old.length, &old.content)
                    == (&new.name, &new.attributes, new.length, &new.content)
            }
            _ => false,
        };
        self.entries.len() == later.entries.len()
            && self.entries.iter().zip(&later.entries).all(is_same)
    }

    /// Returns the size of its files, without their blocks of zeros.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.pieces().map(|(piece, _)| piece.length).sum()
    }

    /// Returns the pieces, each with the space that it is taken to need.
    fn pieces(&self) -> impl Iterator<Item = (Piece, u64)> {
        let files = self.entries.iter().filter_map(|entry| match entry {
            Entry::File(file) => Some(file),
            Entry::Step(_) => None,
        });
        files.flat_map(StoredFile::pieces)
    }

    /// Returns the file, if it is the snapshot of one. That of a directory ends with a step.
    fn only_file(&self) -> Option<&StoredFile> {
        match &self.entries[..] {
            [Entry::File(file)] => Some(file),
            _ => None,
        }
    }

    /// Returns the entries that have a name, with their paths. The path of an only file is empty.
    fn by_path(&self) -> impl Iterator<Item = (PathBuf, &Entry)> {
        let mut position = Position::default();
        self.entries.iter().filter_map(move |entry| match entry {
            Entry::File(_) if self.only_file().is_some() => Some((PathBuf::new(), entry)),
            Entry::File(file) => Some((position.of(&file.name), entry)),
            Entry::Step(step) => Some((position.follow(step)?, entry)),
        })
    }

    /// Reports whether a file with this version still has the stored content.
    fn is_untouched(&self, stored: &StoredFile, present: Version) -> bool {
        stored.version == Some(present) && self.boot_id.is_some() && self.boot_id == *BOOT_ID
    }

    /// Returns the hash of a block, unless that has only zeros.
    fn hash(&self, block: &[u8]) -> Option<u128> {
        let is_empty = *block == crate::stream::ZEROS[..block.len()];
        (!is_empty).then(|| XxHash3_128::oneshot_with_seed(self.seed, block))
    }
}

impl StoredFile {
    fn pieces(&self) -> Vec<(Piece, u64)> {
        match &self.content {
            Content::Blocks(blocks) => {
                blocks.values().map(|it| (it.piece, pieces::block_cost(it.piece.length))).collect()
            }
            Content::Reflink(piece) => vec![(*piece, pieces::reflink_cost(piece.length))],
        }
    }
}

impl Position {
    fn of(&self, name: &CStr) -> PathBuf {
        self.0.join(OsStr::from_bytes(name.to_bytes()))
    }

    /// Takes a step, and returns the path that it names.
    fn follow(&mut self, step: &Step) -> Option<PathBuf> {
        match step {
            Step::Enter(name) => {
                self.0 = self.of(name);
                Some(self.0.clone())
            }
            Step::Leave(_) => {
                self.0.pop();
                None
            }
            Step::Link { name, .. } | Step::Special { name, .. } => Some(self.of(name)),
        }
    }
}
