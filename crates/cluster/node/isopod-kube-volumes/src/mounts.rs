//! The mount table, and mounting and unmounting.

use std::ffi::CString;
use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::Command;

use isopod_base::path::from_mount_table;
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags};
use rustix::io::Errno;
use rustix::mount::{MountFlags, MountPropagationFlags, UnmountFlags};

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

/// Puts `directory` on a shared mount, like the kubelet's `MakeRShared`. Its path must be canonical.
///
/// Backup agents and CSI drivers mount the agent's directory with `mountPropagation`, which a
/// runtime refuses on a private mount. systemd shares all mounts, but other init systems do not.
pub fn make_shared(directory: &Path) -> Result<(), Error> {
    let table = std::fs::read(MOUNTINFO).map_err(at("read", Path::new(MOUNTINFO)))?;
    if is_shared(&table, directory) {
        return Ok(());
    }

    if !is_mount_point(directory) {
        bind_onto_itself(directory)?;
    }
    let shared = MountPropagationFlags::SHARED | MountPropagationFlags::REC;
    rustix::mount::mount_change(directory, shared).map_err(at("share", directory))
}

/// Returns whether the mount that holds `path` is shared.
fn is_shared(table: &[u8], path: &Path) -> bool {
    // ID PARENT DEVICE ROOT MOUNT-POINT OPTIONS [PROPAGATION…] - …
    let mounts = table.split(|byte| *byte == b'\n').filter_map(|line| {
        let mut fields = line.split(|byte| *byte == b' ');
        let point = from_mount_table(fields.nth(4)?);
        let mut optional = fields.take_while(|field| *field != b"-");
        Some((point, optional.any(|field| field.starts_with(b"shared:"))))
    });

    let above = mounts.filter(|(point, _)| path.starts_with(point));
    above.max_by_key(|(point, _)| point.as_os_str().len()).is_some_and(|(_, shared)| shared)
}

/// Makes `directory` a mount point, and takes along the volumes that running pods have in it.
fn bind_onto_itself(directory: &Path) -> Result<(), Error> {
    let volumes = mounts_below(directory)?;
    let covered = File::open(directory).map_err(at("open", directory))?;
    rustix::mount::mount_bind_recursive(directory, directory).map_err(at("bind", directory))?;

    // The originals would keep their pods' directories from being removed. Only the descriptor still
    // leads to them. They become private first, so that no unmounting reaches the copies.
    let covered = PathBuf::from(format!("/proc/self/fd/{}", covered.as_raw_fd()));
    let relative = volumes.iter().flat_map(|volume| volume.strip_prefix(directory));
    let originals = Vec::from_iter(relative.map(|path| covered.join(path)));
    for original in &originals {
        rustix::mount::mount_change(original, MountPropagationFlags::PRIVATE)
            .map_err(at("make private", original))?;
    }
    originals.iter().rev().try_for_each(|original| unmount(original))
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
    Ok(points.map(from_mount_table).filter(|point| point.starts_with(directory)).collect())
}
