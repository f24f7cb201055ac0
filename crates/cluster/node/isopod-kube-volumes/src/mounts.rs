//! The mount table, and mounting and unmounting.

use std::ffi::{CString, OsString};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags};
use rustix::io::Errno;
use rustix::mount::{MountFlags, UnmountFlags};

use crate::{Error, at};

const MOUNTINFO: &str = "/proc/self/mountinfo";

/// Returns whether something is mounted at `path`.
pub fn is_mount_point(path: &Path) -> bool {
    match rustix::fs::statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty()) {
        // Linux reports this attribute from 5.8 on.
        Ok(status) if status.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT) => {
            status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)
        }
        Err(Errno::NOENT) => false,
        _ => mounts_below(path).is_ok_and(|mounts| mounts.iter().any(|mount| mount == path)),
    }
}

/// Mounts with the host's `mount` program, which knows network file systems, unless `target` is
/// a mount point already.
pub fn mount_with_helper(
    kind: &str,
    source: &str,
    target: &Path,
    options: &[String],
) -> Result<(), Error> {
    if is_mount_point(target) {
        return Ok(());
    }
    std::fs::create_dir_all(target).map_err(at("create", target))?;
    let mut command = Command::new("mount");
    command.args(["-t", kind]);
    if !options.is_empty() {
        command.args(["-o", &options.join(",")]);
    }
    let output = command.args(["--", source]).arg(target).output();
    let output = output.map_err(at("run", Path::new("mount")))?;
    let complaint = || Error::Helper(String::from_utf8_lossy(&output.stderr).trim().to_owned());
    output.status.success().then_some(()).ok_or_else(complaint)
}

/// Mounts a tmpfs that is never swapped out, because it may hold Secrets.
pub(crate) fn mount_tmpfs(path: &Path, options: &str) -> Result<(), Error> {
    let mount = |options: &str| {
        let options = CString::new(options).map_err(|_| Errno::INVAL)?;
        rustix::mount::mount("tmpfs", path, "tmpfs", MountFlags::empty(), &*options)
    };
    let mounted = match mount(&format!("{options},noswap")) {
        // The option needs Linux 6.4, and the host's own user namespace.
        Err(Errno::INVAL) => mount(options),
        outcome => outcome,
    };
    mounted.map_err(at("mount a tmpfs at", path))
}

pub(crate) fn unmount(path: &Path) -> Result<(), Error> {
    match rustix::mount::unmount(path, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW) {
        Ok(()) | Err(Errno::NOENT | Errno::INVAL) => Ok(()),
        Err(error) => Err(at("unmount", path)(error)),
    }
}

/// Unmounts everything at or below `directory`, and checks that nothing is left.
pub(crate) fn unmount_below(directory: &Path) -> Result<(), Error> {
    let mounts = mounts_below(directory)?;
    if mounts.is_empty() {
        return Ok(());
    }
    mounts.iter().rev().try_for_each(|mount| unmount(mount))?;
    mounts_below(directory)?.pop().map_or(Ok(()), |mount| Err(Error::StillMounted(mount)))
}

fn mounts_below(directory: &Path) -> Result<Vec<PathBuf>, Error> {
    let table = std::fs::read(MOUNTINFO).map_err(at("read", Path::new(MOUNTINFO)))?;
    let points = table
        .split(|byte| *byte == b'\n')
        .filter_map(|line| line.split(|byte| *byte == b' ').nth(4));
    Ok(points.map(unescape).filter(|point| point.starts_with(directory)).collect())
}

/// Decodes the octal escapes of the mount table, such as `\040`.
fn unescape(field: &[u8]) -> PathBuf {
    let mut pieces = field.split(|byte| *byte == b'\\');
    let mut path = pieces.next().unwrap_or_default().to_vec();
    for (digits, rest) in pieces.filter_map(|piece| piece.split_at_checked(3)) {
        path.push(digits.iter().fold(0, |value, digit| value << 3 | (digit & 7)));
        path.extend(rest);
    }
    OsString::from_vec(path).into()
}
