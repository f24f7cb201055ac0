//! Keeps an application's deleted or replaced data for a week, with its record, variables and releases.
//!
//! Data is only renamed, so keeping it takes no time and no further space. `crates/apps/DESIGN.md` has
//! the files and their order.
//!
//! ```
//! let data_root = tempfile::tempdir()?;
//! assert!(isopod_trash::Trash::of(data_root.path()).list()?.is_empty());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![forbid(unsafe_code)]

mod entry;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use isopod_app::{Author, DIRECTORY, TRASH_DIRECTORY};
use isopod_base::files::{self, FileError};
use isopod_base::times::Timestamp;

pub use self::entry::{AnonymousMount, Entry, INCOMPLETE_FILE, Item, OpenEntry, Origin};

/// The time for which an entry is kept.
pub const GRACE: Duration = Duration::from_secs(7 * 24 * 3600);
/// A disk is short of space if less than a tenth is free, and also less than this.
const AMPLE_BYTES: u64 = 10 << 30;
const ID_DIGITS: usize = 8;

/// A failure of the trash.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Error {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("the trash has no entry {0:?} of this application: see `isopod trash ls`")]
    Unknown(String),
    #[error("another command works on the entry {0} of the trash: try again")]
    Busy(String),
    #[error("{} is damaged, or was written by a newer isopod", .0.display())]
    Unreadable(PathBuf),
}

type Result<T> = std::result::Result<T, Error>;

/// The trash of an engine.
pub struct Trash {
    data_root: PathBuf,
}

/// Returns a random ID for an entry.
#[must_use]
pub fn new_id() -> String {
    isopod_base::id::full()[..ID_DIGITS].to_owned()
}

/// Returns the time at which the entry of a command is erased. An invalid time has long passed.
#[must_use]
pub fn expiry(author: &Author) -> Timestamp {
    let created = Timestamp::parse(&author.time).map_or(0, |time| time.nanos());
    Timestamp::from_nanos(created + i128::from(GRACE.as_secs()) * 1_000_000_000)
}

impl Error {
    /// Reports whether the disk had no room for an entry.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::File(error) if error.source.kind() == ErrorKind::StorageFull)
    }
}

impl Trash {
    /// Returns the trash in a data root.
    #[must_use]
    pub fn of(data_root: &Path) -> Self {
        Self { data_root: data_root.to_owned() }
    }

    /// Begins an entry with the application's present record. The caller must have its lock.
    pub fn create(&self, application: &str, author: &Author) -> Result<OpenEntry> {
        let entry = Entry::new(new_id(), application, author);
        let record = self.data_root.join(DIRECTORY).join(application);
        OpenEntry::create(self.directory().join(&entry.id), entry, Some(&record))
    }

    /// Begins this node's part of an entry of the cluster's trash, which has the record.
    pub fn create_for_cluster(
        &self,
        id: &str,
        application: &str,
        author: &Author,
    ) -> Result<OpenEntry> {
        check_id(id)?;
        let mut entry = Entry::new(id.to_owned(), application, author);
        entry.is_of_cluster = true;
        OpenEntry::create(self.directory().join(id), entry, None)
    }

    /// Locks an entry of an application, so that it does not expire meanwhile.
    pub fn open(&self, application: &str, id: &str) -> Result<OpenEntry> {
        let unknown = || Error::Unknown(id.to_owned());
        check_id(id)?;
        let entry = OpenEntry::open(self.directory().join(id))?.ok_or_else(unknown)?;
        if entry.application == application { Ok(entry) } else { Err(unknown()) }
    }

    /// Returns the places to which this node's part of a cluster's entry has yet to return data, and
    /// whether each has data now.
    pub fn targets(&self, application: &str, id: &str) -> Result<BTreeMap<PathBuf, bool>> {
        let entry = self.open(application, id)?;
        Ok(entry
            .pending_paths()
            .map(|(_, target)| (target.to_owned(), is_occupied(target)))
            .collect())
    }

    /// Opens this node's part of a cluster's entry, or begins it. An earlier attempt may have filled it.
    pub fn open_for_cluster(
        &self,
        id: &str,
        application: &str,
        author: &Author,
    ) -> Result<OpenEntry> {
        match self.open(application, id) {
            Err(Error::Unknown(_)) => self.create_for_cluster(id, application, author),
            opened => opened,
        }
    }

    /// Puts that part back, and gives the data that it replaces to the entry `successor`.
    pub fn exchange(
        &self,
        application: &str,
        id: &str,
        successor: &str,
        author: &Author,
    ) -> Result<()> {
        let entry = self.open(application, id)?;
        let mut replaced = self.open_for_cluster(successor, application, author)?;
        for (item, target) in entry.pending_paths() {
            if is_occupied(target) {
                replaced.add(item.origin.clone(), target)?;
            }
            item.put_back(target)?;
        }
        Ok(())
    }

    /// Lists the entries, the oldest first. Those that cannot be read come before them.
    pub fn list(&self) -> Result<Vec<Result<Entry>>> {
        let paths = files::list(&self.directory())?;
        let mut entries = Vec::from_iter(paths.iter().filter_map(|it| Entry::read(it).transpose()));
        entries.sort_by_key(|entry| entry.as_ref().ok().map(|it| it.expires().nanos()));
        Ok(entries)
    }

    /// Reports whether the engine's disk is so full that an entry would give way at once.
    #[must_use]
    pub fn is_disk_short(&self) -> bool {
        is_disk_short(&self.data_root)
    }

    /// Erases the entries whose time has passed, and the oldest ones on a disk that is short of space.
    pub fn tidy(&self) -> Result<()> {
        self.tidy_at(Timestamp::now(), &is_disk_short)
    }

    fn tidy_at(&self, now: Timestamp, is_short: &dyn Fn(&Path) -> bool) -> Result<()> {
        // An entry that cannot be read may be a newer isopod's, and `trash ls` reports it.
        for entry in self.list()?.into_iter().flatten() {
            let has_expired = entry.expires().nanos() <= now.nanos();
            let must_give_way = entry.own_locations().any(is_short);
            if !has_expired && !must_give_way {
                continue;
            }

            let Entry { id, application, .. } = entry;
            match self.open(&application, &id) {
                Err(Error::Busy(_) | Error::Unknown(_)) => continue,
                opened => opened?.erase()?,
            }
            if has_expired {
                tracing::info!(application, id, "an entry of the trash has expired");
            } else {
                tracing::warn!(application, id, "erased an entry of the trash to free the disk");
            }
        }
        Ok(())
    }

    fn directory(&self) -> PathBuf {
        self.data_root.join(TRASH_DIRECTORY)
    }
}

fn check_id(id: &str) -> Result<()> {
    let is_valid = id.len() == ID_DIGITS && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_valid { Ok(()) } else { Err(Error::Unknown(id.to_owned())) }
}

/// Reports whether anything but an empty directory may be at a path.
fn is_occupied(path: &Path) -> bool {
    match path.read_dir() {
        Ok(mut entries) => entries.next().is_some(),
        Err(error) => error.kind() != ErrorKind::NotFound,
    }
}

/// A path that cannot be examined frees nothing, so it counts as being on an ample disk.
fn is_disk_short(path: &Path) -> bool {
    rustix::fs::statvfs(path).is_ok_and(|disk| {
        disk.f_bavail < disk.f_blocks / 10
            && disk.f_bavail.saturating_mul(disk.f_frsize) < AMPLE_BYTES
    })
}
