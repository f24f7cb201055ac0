//! Disk space that the engine sets aside, so that it can start and delete on a full disk.
//!
//! Deleting needs space too: a journal may have to grow, and a copy-on-write file system allocates
//! for every change. The reserve is many files, so it holds inodes as well as blocks, and a container
//! that still fills the disk gets only the part that one operation has freed.
//!
//! The reserve is best effort. If the free space cannot be read, the disk counts as not full, and
//! the operation that needed room reports its own error.

use crate::background::cleanup;
use crate::directory::{make_directory, names_in};
use crate::error::{Error, Result};
use isopod_base::lock;
use rustix::fs::{FallocateFlags, Mode, OFlags, fallocate};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;

const PART_BYTES: u64 = 1 << 20;
/// The parts that one operation gets: each of the three journals grows by 1 MiB at a time.
const ROOM_PARTS: u64 = 4;
/// The reserve is a sixteenth of the disk, within these bounds.
const PARTS_MIN: u64 = 2 * ROOM_PARTS;
const PARTS_MAX: u64 = 32;
/// The free space, in parts, that the reserve leaves to others when it grows.
const MARGIN_PARTS: u64 = 32;
const REFILL_INTERVAL: Duration = Duration::from_secs(2);

/// The size of a file system, and what is free for a user without privileges.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskSpace {
    pub(crate) total_bytes: u64,
    pub(crate) free_bytes: u64,
    pub(crate) free_inodes: u64,
}

impl DiskSpace {
    pub(crate) fn of(path: &Path) -> Result<Self> {
        let disk = rustix::fs::statvfs(path)
            .map_err(|errno| Error::io(format_args!("look at {}", path.display()))(errno.into()))?;
        Ok(Self {
            total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
            free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
            // Btrfs has no fixed number of inodes, and reports none.
            free_inodes: if disk.f_files == 0 { u64::MAX } else { disk.f_ffree },
        })
    }

    fn free_parts(self) -> u64 {
        (self.free_bytes / PART_BYTES).min(self.free_inodes)
    }

    fn reserve_parts(self) -> u64 {
        (self.total_bytes / 16 / PART_BYTES).clamp(PARTS_MIN, PARTS_MAX)
    }
}

/// The reserve of one data root.
#[derive(Debug)]
pub(crate) struct Reserve {
    data_root: PathBuf,
    directory: PathBuf,
    /// Held while parts are added or removed.
    change: Mutex<()>,
    /// Wakes the task that refills the reserve.
    spent: Arc<Notify>,
}

impl Reserve {
    pub(crate) fn new(data_root: &Path) -> Arc<Self> {
        Arc::new(Self {
            data_root: data_root.to_owned(),
            // Like the build cache, it is not worth a backup.
            directory: data_root.join("build/reserve"),
            change: Mutex::default(),
            spent: Arc::default(),
        })
    }

    /// Makes room for the start of the engine and its containers. Half of the reserve stays for
    /// removals, however often the engine starts. Blocks.
    pub(crate) fn make_room_to_start(&self) {
        if let Ok(space) = DiskSpace::of(&self.data_root) {
            self.spend(space.reserve_parts() / 2);
        }
    }

    /// Makes room for an operation that stops a container or deletes something. Without any room, the
    /// operation may still succeed, and otherwise reports the error itself.
    pub(crate) async fn make_room(self: &Arc<Self>) {
        if DiskSpace::of(&self.data_root).is_ok_and(|space| space.free_parts() < ROOM_PARTS) {
            let reserve = Arc::clone(self);
            cleanup(move || reserve.spend(0)).await;
        }
    }

    /// Returns whether the disk lacks the room for one operation. Blocks.
    pub(crate) fn is_disk_full(&self) -> bool {
        let Ok(space) = DiskSpace::of(&self.data_root) else { return false };
        if space.free_parts() >= ROOM_PARTS {
            return false;
        }

        // ext4 has blocks that only root may use, and only an attempt shows whether they are left.
        let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
        let attempt = rustix::fs::open(&self.data_root, flags, Mode::RUSR)
            .and_then(|file| fallocate(file, FallocateFlags::empty(), 0, ROOM_PARTS * PART_BYTES));
        // Little space is free, so any failure of the attempt counts as a full disk.
        attempt.is_err() || space.free_inodes < ROOM_PARTS
    }

    /// Frees the room for one operation if the disk is full, but keeps `kept_parts`. Blocks.
    fn spend(&self, kept_parts: u64) {
        let _change = lock(&self.change);
        if !self.is_disk_full() {
            return;
        }

        // Parts that cannot be listed are not freed, which the warning below shows.
        let parts = names_in(&self.directory);
        let count = (parts.len() as u64).saturating_sub(kept_parts).min(ROOM_PARTS);
        for name in parts.iter().take(count as usize) {
            let path = self.directory.join(name);
            if let Err(error) = std::fs::remove_file(&path) {
                tracing::warn!(path = %path.display(), %error, "failed to free a part of the disk reserve");
            }
        }

        tracing::warn!(
            data_root = %self.data_root.display(),
            freed_mib = count,
            left_mib = parts.len() as u64 - count,
            "the disk is full, so the engine uses its reserve; see `isopod df` for what to remove"
        );
        self.spent.notify_one();
    }

    /// Fills the reserve, and starts the task that refills it whenever there is space again.
    pub(crate) async fn keep_filled(self: &Arc<Self>) {
        let mut is_filled = self.refill().await;
        let weak = Arc::downgrade(self);
        let spent = Arc::clone(&self.spent);
        tokio::spawn(async move {
            loop {
                if is_filled {
                    spent.notified().await;
                }
                tokio::time::sleep(REFILL_INTERVAL).await;
                let Some(reserve) = weak.upgrade() else { return };
                is_filled = reserve.refill().await;
            }
        });
    }

    /// Returns whether the reserve is complete afterwards.
    async fn refill(self: &Arc<Self>) -> bool {
        let reserve = Arc::clone(self);
        crate::background::blocking(move || reserve.fill()).await.unwrap_or_else(|error| {
            tracing::debug!(error = %error.full_message(), "failed to fill the disk reserve");
            false
        })
    }

    /// Adds the missing parts for which there is space. Returns whether none is missing. Blocks.
    fn fill(&self) -> Result<bool> {
        let _change = lock(&self.change);
        let space = DiskSpace::of(&self.data_root)?;
        let mut affordable = space.free_parts().saturating_sub(MARGIN_PARTS);

        for number in 0..space.reserve_parts() {
            let path = self.directory.join(number.to_string());
            // A part is allocated again unless it is known to be complete: a crash may have left it
            // without its blocks.
            if path.metadata().is_ok_and(|part| part.len() == PART_BYTES) {
                continue;
            }
            if affordable == 0 {
                return Ok(false);
            }
            make_directory(&self.directory, 0o700)?;
            allocate(&path).map_err(Error::io(format_args!("allocate {}", path.display())))?;
            affordable -= 1;
        }
        Ok(true)
    }
}

fn allocate(path: &Path) -> io::Result<()> {
    let mut file = File::create(path)?;
    match fallocate(&file, FallocateFlags::empty(), 0, PART_BYTES) {
        // NFS 3 and some others cannot allocate without writing.
        Err(Errno::OPNOTSUPP) => file.write_all(&vec![0; PART_BYTES as usize]),
        allocated => Ok(allocated?),
    }
}
