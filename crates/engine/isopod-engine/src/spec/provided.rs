//! The files that the engine puts into every container's root file system.

use rustix::fs::{FileType, Mode, OFlags, mknodat, symlinkat};
use std::os::fd::OwnedFd;

/// The paths that the engine provides in every container, and leaves out of images made from one.
pub(crate) const PROVIDED: &[&str] =
    &["/.dockerenv", "/etc/hostname", "/etc/hosts", "/etc/mtab", "/etc/resolv.conf"];

/// Makes what programs expect of docker: by `/.dockerenv` they know that they are in a container.
pub(crate) fn add_docker_files(root: &OwnedFd) {
    // They are there from an earlier start, or the disk is full: neither is to stop this one.
    let _ = mknodat(root, c".dockerenv", FileType::RegularFile, Mode::from_raw_mode(0o755), 0);
    let _ = crate::tree::make_directory(root, "/etc")
        .and_then(|()| crate::tree::open(root, "/etc", OFlags::PATH))
        .and_then(|etc| symlinkat(c"/proc/mounts", etc, c"mtab"));
}
