//! Blocks and inodes that are held back on the data partition.
//!
//! Containers run as root, and so fill ext4's own reserve too. Without free space the engine does
//! not start, and so cannot remove what has filled the disk.

use std::fs::{self, File};

use anyhow::Result;
use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::host::Host;

const RESERVE: &str = "/var/lib/isopod-host/reserve";
const MAX_RESERVE_BYTES: u64 = 256 << 20;
/// The reserve is at most this fraction of the partition.
const RESERVE_DIVISOR: u64 = 20;
const RESERVE_FILES: u64 = 256;
/// ext4 counts up to 16 MiB as free that not even root can use.
const FULL_BELOW_BYTES: u64 = 24 << 20;
const FULL_BELOW_INODES: u64 = 32;

/// Tests whether the data partition has run out of blocks or inodes.
pub(crate) fn is_full(host: &Host) -> Result<bool> {
    let usage = statvfs(host.path("/var")?)?;
    let lacks_inodes = usage.f_files > 0 && usage.f_ffree < FULL_BELOW_INODES;
    Ok(usage.f_bfree * usage.f_frsize < FULL_BELOW_BYTES || lacks_inodes)
}

/// Frees the reserve if the partition is full, and returns whether it did.
pub(crate) fn release_if_full(host: &Host) -> Result<bool> {
    let reserve = host.path(RESERVE)?;
    if !reserve.exists() || !is_full(host)? {
        return Ok(false);
    }

    tracing::warn!("the data partition is full, so its reserve is freed: remove files now");
    fs::remove_dir_all(reserve)?;
    // Freed blocks can be used only after the journal's next commit.
    rustix::fs::syncfs(File::open(host.path("/var")?)?)?;
    Ok(true)
}

/// Frees the reserve of a full partition, or creates it where there is ample room.
pub(crate) fn adjust(host: &Host) -> Result<()> {
    if release_if_full(host)? {
        return Ok(());
    }
    let usage = statvfs(host.path("/var")?)?;
    let bytes = (usage.f_blocks * usage.f_frsize / RESERVE_DIVISOR).min(MAX_RESERVE_BYTES);
    let has_room = usage.f_bfree * usage.f_frsize > 2 * bytes + FULL_BELOW_BYTES
        && usage.f_ffree > 2 * RESERVE_FILES;
    let reserve = host.path(RESERVE)?;
    let blocks = reserve.join("blocks");
    if !has_room || fs::metadata(&blocks).is_ok_and(|metadata| metadata.len() >= bytes) {
        return Ok(());
    }

    fs::create_dir_all(&reserve)?;
    for index in 0..RESERVE_FILES {
        File::create(reserve.join(format!("inode-{index}")))?;
    }
    Ok(fallocate(File::create(blocks)?, FallocateFlags::empty(), 0, bytes)?)
}
