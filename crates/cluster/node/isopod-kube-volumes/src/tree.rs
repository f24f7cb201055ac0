//! Walks of a volume's files that never follow a link or enter another file system.

use std::collections::HashSet;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

use rustix::fs::{AtFlags, Dir, FileType, Gid, Mode, OFlags, Stat};
use rustix::io::Errno;

use crate::{Error, at};

/// The deepest nesting that is walked. Each level holds open descriptors.
const DEPTH_MAX: usize = 256;

/// The space that a tree takes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// The allocated bytes.
    pub bytes: u64,
    /// The number of files.
    pub inodes: u64,
}

/// Measures a tree, as far as it can be read.
pub fn disk_usage(path: &Path) -> Usage {
    let mut usage = Usage::default();
    let mut linked = HashSet::new();
    let mut count = |_: &OwnedFd, status: &Stat| {
        if status.st_nlink == 1 || linked.insert(status.st_ino) {
            usage.bytes += u64::try_from(status.st_blocks).unwrap_or(0) * 512;
            usage.inodes += 1;
        }
        Ok(())
    };
    // A tree that changes or disappears meanwhile counts as far as it was read.
    open(path).and_then(|root| walk(&root, None, 0, &mut count)).ok();
    usage
}

/// Gives a tree to a group and lets the group write it. With `only_on_root_mismatch`, a tree
/// whose root is already right is left alone; the root changes last, so that is safe after a crash.
pub fn apply_fs_group(path: &Path, group: u32, only_on_root_mismatch: bool) -> Result<(), Error> {
    let root = open(path).map_err(at("open", path))?;
    let status = rustix::fs::fstat(&root).map_err(at("inspect", path))?;
    if only_on_root_mismatch && status.st_gid == group && status.st_mode & 0o2770 == 0o2770 {
        return Ok(());
    }
    let mut change = |file: &OwnedFd, status: &Stat| {
        let bits = match FileType::from_raw_mode(status.st_mode) {
            FileType::Symlink => return Ok(()),
            FileType::Directory => 0o2770,
            _ => 0o660,
        };
        if status.st_gid == group && status.st_mode & bits == bits {
            return Ok(());
        }
        rustix::fs::chownat(file, "", None, Some(Gid::from_raw(group)), AtFlags::EMPTY_PATH)?;
        let mode = Mode::from_raw_mode(status.st_mode | bits);
        rustix::fs::chmod(format!("/proc/self/fd/{}", file.as_raw_fd()), mode)
    };
    walk(&root, None, 0, &mut change).map_err(at("apply fsGroup to", path))
}

fn open(path: &Path) -> Result<OwnedFd, Errno> {
    rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())
}

/// Visits children before their directory.
fn walk(
    file: &OwnedFd,
    device: Option<u64>,
    depth: usize,
    visit: &mut dyn FnMut(&OwnedFd, &Stat) -> Result<(), Errno>,
) -> Result<(), Errno> {
    let status = rustix::fs::fstat(file)?;
    if FileType::from_raw_mode(status.st_mode) == FileType::Directory {
        if device.is_some_and(|device| device != status.st_dev) || depth > DEPTH_MAX {
            return Ok(());
        }
        let listing =
            rustix::fs::openat(file, ".", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
        for entry in Dir::new(listing)? {
            let entry = entry?;
            if [c".", c".."].contains(&entry.file_name()) {
                continue;
            }
            let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            let child = rustix::fs::openat(file, entry.file_name(), flags, Mode::empty());
            match child.and_then(|child| walk(&child, Some(status.st_dev), depth + 1, visit)) {
                Ok(()) | Err(Errno::NOENT) => {}
                Err(error) => return Err(error),
            }
        }
    }
    visit(file, &status)
}
