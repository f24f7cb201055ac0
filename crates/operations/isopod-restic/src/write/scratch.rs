//! Nameless files beside a busy one, which keep its content as it was during a pause.
//!
//! They hold plain text, so they stay on the file system of the original, which may be encrypted.
//! The kernel frees them however the backup ends.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::BorrowedFd;

use rustix::fs::{Mode, OFlags, fstatvfs, ioctl_ficlone, openat};

use crate::spool::RESERVE_BYTES;

pub(super) fn create(directory: BorrowedFd<'_>) -> io::Result<File> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    Ok(openat(directory, c".", flags, Mode::RUSR | Mode::WUSR)?.into())
}

/// Fails unless the disk can take `bytes` more, and still leave the application a twentieth of its
/// size, or [`RESERVE_BYTES`] if that is more.
pub(super) fn require_room(file: &File, bytes: u64) -> io::Result<()> {
    let disk = fstatvfs(file)?;
    let reserve = RESERVE_BYTES.max((disk.f_blocks / 20).saturating_mul(disk.f_frsize));
    if disk.f_bavail.saturating_mul(disk.f_frsize) < reserve.saturating_add(bytes) {
        return Err(ErrorKind::StorageFull.into());
    }
    Ok(())
}

/// Returns a reflink of a file in `directory`.
pub(super) fn clone(directory: BorrowedFd<'_>, file: &File, size_bytes: u64) -> io::Result<File> {
    // While the clone exists, each block that the application overwrites takes new space.
    // This allows for a tenth of the file.
    require_room(file, size_bytes / 10)?;
    let clone = create(directory)?;
    ioctl_ficlone(&clone, file)?;
    Ok(clone)
}

/// Returns whether [`clone`] is likely to work for a file of this size.
pub(super) fn can_clone(directory: BorrowedFd<'_>, size_bytes: u64) -> bool {
    create(directory).and_then(|empty| clone(directory, &empty, size_bytes)).is_ok()
}
