//! The disk that checkpoints may take, and their erasure when they take more or grow old.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;

use isopod_app::{Application, Checkpoint, DIRECTORY, Outcome, RECORD_FILE};
use isopod_base::files::FileError;
use isopod_base::times::Timestamp;
use isopod_transaction::checkpoints::{Worth, by_worth, is_expired, thinned};

use crate::stored::{self, Header};
use crate::{Checkpoints, Error, Result};

/// The part of the disk that all checkpoints may take, unless they are vital.
const BUDGET_PERCENT: u64 = 25;
/// They leave this part of the disk free. It is above the limit of the trash, which has the only copy
/// of its data.
const RESERVE_PERCENT: u64 = 15;
/// The same for the checkpoints that have the only copy of some writes.
const LAST_RESERVE_PERCENT: u64 = 10;
/// A larger disk needs no larger reserve than one of this size.
const RESERVE_DISK_BYTES_MAX: u64 = 100 << 30;
/// On a disk that has less, the vital ones take at most this part of what is free. Erasing so little would not
/// help production, and a small database should not lose its way back to somebody's videos.
const REMAINDER_PERCENT: u64 = 10;
/// Each piece takes an inode.
const INODE_RESERVE_PERCENT: u64 = 5;

/// The file system of the checkpoints.
#[derive(Clone, Copy)]
pub(crate) struct Disk {
    pub(crate) size_bytes: u64,
    pub(crate) free_bytes: u64,
    pub(crate) is_short_of_inodes: bool,
}

impl Disk {
    pub(crate) fn measure(path: &Path) -> Option<Self> {
        let disk = rustix::fs::statvfs(path).ok()?;
        Some(Self {
            size_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
            free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
            is_short_of_inodes: disk.f_favail < disk.f_files / 100 * INODE_RESERVE_PERCENT,
        })
    }

    /// Reports whether checkpoints that take `used_bytes` may take `bytes` more.
    fn has_room(self, used_bytes: u64, bytes: u64) -> bool {
        self.leaves(RESERVE_PERCENT, used_bytes, bytes)
    }

    fn leaves(self, reserve_percent: u64, used_bytes: u64, bytes: u64) -> bool {
        let reserve_bytes = self.size_bytes.min(RESERVE_DISK_BYTES_MAX) / 100 * reserve_percent;
        let keeps_reserve = self.free_bytes >= reserve_bytes.saturating_add(bytes);
        let is_little =
            used_bytes.saturating_add(bytes) < self.free_bytes / 100 * REMAINDER_PERCENT;
        (keeps_reserve || is_little) && !self.is_short_of_inodes
    }
}

impl Checkpoints {
    /// Erases the checkpoints that are thinned out or over the budget, and the remains of crashes.
    pub fn tidy(&self) -> Result<()> {
        self.tidy_at(Timestamp::now())
    }

    /// Erases write-ahead logs, and then checkpoints, for as long as the disk is short of space.
    pub fn give_way(&self) -> Result<()> {
        // A disk that cannot be examined is no reason to erase anything.
        let is_short = |used_bytes| self.disk().is_some_and(|disk| !disk.has_room(used_bytes, 0));
        if is_short(u64::MAX) {
            self.sweep()?;
            self.shorten_logs_while(|_| is_short(u64::MAX))?;
            // However small, each keeps the images of its release.
            self.erase_while(Worth::Wanted, "to free the disk", &|_| is_short(u64::MAX))?;
            self.erase_while(Worth::Vital, "to free the disk", &|kept| {
                is_short(usage_bytes(kept))
            })?;
            self.erase_while(Worth::Unique, "to free the disk", &|kept| {
                !self.would_last(usage_bytes(kept), 0)
            })?;
        }
        Ok(())
    }

    pub(crate) fn tidy_at(&self, now: Timestamp) -> Result<()> {
        self.sweep()?;
        let logged = self.applications_with_records()?;
        for checkpoint in thinned(&self.list()?.checkpoints, now) {
            // Any of them may be the only one from which a run of the log leads.
            let is_log_base =
                !is_expired(checkpoint, now) && logged.contains(&checkpoint.application);
            if !is_log_base && self.try_erase(checkpoint)? {
                tracing::debug!(checkpoint.application, checkpoint.id, "a checkpoint has expired");
            }
        }

        self.tidy_logs(now)?;

        let Some(disk) = self.disk() else { return Ok(()) };
        let budget_bytes = disk.size_bytes / 100 * BUDGET_PERCENT;
        // The vital data of one large application must not cost the others their history.
        let limit_bytes = budget_bytes + vital_bytes(self.headers()?.0);
        self.erase_while(Worth::Wanted, "for the budget", &|kept| usage_bytes(kept) > limit_bytes)
    }

    /// Reports whether the checkpoints with the only copy of some writes stay, if all take `used_bytes`
    /// and the data grows by `bytes`.
    pub(crate) fn would_last(&self, used_bytes: u64, bytes: u64) -> bool {
        self.disk().is_none_or(|disk| {
            let free_bytes = disk.free_bytes.saturating_sub(bytes);
            Disk { free_bytes, ..disk }.leaves(LAST_RESERVE_PERCENT, used_bytes, 0)
        })
    }

    /// Reports whether a fork may take `bytes` of the disk, and leave the reserve below which
    /// checkpoints give way. Unlike a checkpoint it can grow, so it is never too small to matter.
    #[must_use]
    pub fn can_spare(&self, bytes: u64) -> bool {
        self.disk().is_none_or(|disk| disk.has_room(u64::MAX, bytes))
    }

    /// Returns the space that the checkpoints take, without drafts.
    pub(crate) fn used_bytes(&self) -> Result<u64> {
        Ok(usage_bytes(&self.headers()?.0))
    }

    /// Reports whether checkpoints and a draft that take `used_bytes` may take `bytes` more.
    pub(crate) fn has_room(&self, used_bytes: u64, bytes: u64) -> bool {
        self.disk().is_some_and(|disk| disk.has_room(used_bytes, bytes))
    }

    /// Erases whatever may give way to a draft, until that may take `bytes` more. Returns whether it may.
    pub(crate) fn make_room(&self, draft_bytes: u64, bytes: u64) -> bool {
        let is_short = |kept: &[Header]| {
            self.disk().is_some_and(|disk| !disk.has_room(usage_bytes(kept) + draft_bytes, bytes))
        };
        let erased = self.headers().and_then(|(all, _)| {
            self.shorten_logs_while(|_| is_short(&all))?;
            self.erase_while(Worth::Wanted, "for a new one", &is_short)
        });
        match erased.and_then(|()| self.used_bytes()) {
            Ok(used_bytes) => self.has_room(used_bytes + draft_bytes, bytes),
            Err(error) => {
                tracing::warn!("cannot make room for a checkpoint: {}", isopod_base::chain(&error));
                false
            }
        }
    }

    /// Reports whether [`Self::make_room`] has a chance, so that nothing is erased in vain.
    pub(crate) fn could_make_room(&self, bytes: u64) -> bool {
        let (Some(disk), Ok((headers, _))) = (self.disk(), self.headers()) else { return false };
        let Ok(log_bytes) = self.log_bytes() else { return false };
        let used_bytes = usage_bytes(&headers);
        let vital_bytes = vital_bytes(headers);

        let free_bytes = disk.free_bytes + log_bytes + used_bytes - vital_bytes;
        Disk { free_bytes, is_short_of_inodes: false, ..disk }.has_room(vital_bytes, bytes)
    }

    /// Erases checkpoints up to a worth, the least first, while the others are `too_many`.
    fn erase_while(
        &self,
        most: Worth,
        why: &str,
        too_many: &dyn Fn(&[Header]) -> bool,
    ) -> Result<()> {
        let (mut kept, _) = self.headers()?;
        let all = checkpoints_of(&kept);
        for (worth, checkpoint) in by_worth(&all) {
            if worth > most || !too_many(&kept) {
                break;
            }
            if self.try_erase(checkpoint)? {
                kept.retain(|header| header.checkpoint.id != checkpoint.id);
                tracing::warn!(checkpoint.application, checkpoint.id, "erased a checkpoint {why}");
                // Btrfs shows the space only after its next commit. Without it, more would be erased.
                File::open(self.directory()).map(rustix::fs::syncfs).ok();
            }
        }
        Ok(())
    }

    /// Erases a checkpoint unless it is in use. Returns whether it has.
    fn try_erase(&self, checkpoint: &Checkpoint) -> Result<bool> {
        match self.erase(&checkpoint.application, &checkpoint.id) {
            Err(Error::Busy(_) | Error::Unknown(_)) => Ok(false),
            erased => erased.map(|()| true),
        }
    }

    /// Reports whether a return of the data, which may have been interrupted, still needs a checkpoint:
    /// as its source, or as the only copy of what it replaces.
    pub(crate) fn is_awaited(&self, application: &str, id: &str) -> bool {
        let record = self.data_root.join(DIRECTORY).join(application).join(RECORD_FILE);
        let Ok(record) = stored::read::<Application>(&record) else {
            // A record that cannot be read now may have such a return.
            return record.try_exists().unwrap_or(true);
        };
        let last = record.releases.last();
        let source = match record.transaction.and_then(|open| open.data_return) {
            Some(data_return) => Some(data_return.checkpoint),
            // A return that has failed may have left the data half restored.
            None => {
                last.filter(|it| it.outcome == Outcome::Failed).and_then(|it| it.data_from.clone())
            }
        };

        let set_aside = last.and_then(|release| release.checkpoint.as_deref());
        source.is_some_and(|source| source == id || set_aside == Some(id))
    }

    /// Deletes the directories of drafts and of erasures that were interrupted.
    fn sweep(&self) -> Result<()> {
        for directory in self.directories()? {
            let is_leftover = || matches!(Header::read(&directory), Ok(None));
            if !is_leftover() {
                continue;
            }
            let locked = self
                .lock_out_sweeps()
                .and_then(|_creation| stored::lock(&directory, "", File::try_lock));
            match locked {
                Err(Error::Busy(_) | Error::Unknown(_)) => {}
                Err(error) => return Err(error),
                // Its draft may have been committed just before the lock was free.
                Ok(_) if !is_leftover() => {}
                Ok(_lock) => std::fs::remove_dir_all(&directory)
                    .map_err(FileError::at("delete", &directory))?,
            }
        }
        Ok(())
    }

    /// Takes the lock under which a directory without a header gets its own lock.
    pub(crate) fn lock_out_sweeps(&self) -> Result<File> {
        let directory = self.directory();
        let locked = File::open(&directory).and_then(|file| file.lock().map(|()| file));
        Ok(locked.map_err(FileError::at("lock", &directory))?)
    }

    pub(crate) fn disk(&self) -> Option<Disk> {
        (self.measure)(&self.directory())
    }
}

fn checkpoints_of(headers: &[Header]) -> Vec<Checkpoint> {
    headers.iter().map(|header| header.checkpoint.clone()).collect()
}

/// Returns the space of those that give way to no other checkpoint.
fn vital_bytes(mut headers: Vec<Header>) -> u64 {
    let all = checkpoints_of(&headers);
    let vital = Vec::from_iter(by_worth(&all).into_iter().filter(|it| it.0 >= Worth::Vital));
    headers.retain(|header| vital.iter().any(|(_, it)| it.id == header.checkpoint.id));
    usage_bytes(&headers)
}

/// Returns the space that some checkpoints take together. A later one only drops pieces of an earlier
/// generation, so the checkpoint with most of a generation has all that is left of it.
fn usage_bytes(headers: &[Header]) -> u64 {
    let mut largest = BTreeMap::<u64, u64>::new();
    for (generation, bytes) in headers.iter().flat_map(|header| &header.usage_bytes) {
        let known = largest.entry(*generation).or_default();
        *known = (*bytes).max(*known);
    }
    largest.values().sum()
}
