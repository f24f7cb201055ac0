//! The files of volumes that are more than a directory: those with a size, and copies of others.
//!
//! A volume with a size is a file system of its own in a sparse file, `disk.img` beside `_data`,
//! where it is mounted while an engine that has it runs, and stays for containers when it ends.

use crate::Volume;
use crate::error::{Error, Result};
use isopod_base::units::parse_bytes;
use isopod_sys::loop_device::LoopDevice;
use rustix::fs::{AtFlags, CWD, Mode, OFlags, openat, unlinkat};
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MoveMountFlags, UnmountFlags, fsconfig_create,
    fsconfig_set_string, fsmount, fsopen, move_mount, unmount,
};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::process::{Command, Stdio};

const DISK: &str = "disk.img";

/// The smallest size that a file system is worth making in.
const LEAST_BYTES: u64 = 1 << 20;

/// The size that a volume was given.
fn size(volume: &Volume) -> Result<Option<u64>> {
    volume.options.get("size").map(|text| parse_size(&volume.name, text)).transpose()
}

/// Reads the option `size`.
pub(crate) fn parse_size(name: &str, text: &str) -> Result<u64> {
    let invalid = |why: String| {
        Error::invalid(format_args!(
            "create {name}: invalid value for option size: {text:?}: {why}"
        ))
    };
    let size = parse_bytes(text).map_err(|error| invalid(error.to_string()))?;
    if size < LEAST_BYTES {
        return Err(invalid(format!("expected at least {LEAST_BYTES} bytes")));
    }
    Ok(size)
}

/// Gives a new volume its file system and the files of `original`, while its directory is still
/// called `staged`. Returns its root: a mount that stands nowhere, if it has a size.
pub(crate) fn fill(volume: &Volume, staged: &Path, original: Option<&Volume>) -> Result<OwnedFd> {
    let failed = |what: &str| Error::io(format!("create {}: {what}", volume.name));
    let root = match size(volume)? {
        Some(bytes) => format(volume, &staged.join(DISK), bytes)?,
        None => File::open(staged.join("_data")).map_err(failed("open its directory"))?.into(),
    };
    if let Some(original) = original {
        let open = || File::open(&original.mountpoint).map_err(failed("open the original"));
        let into = readable(&root).map_err(failed("open its directory"))?;
        crate::containers::copy_up(&open()?.into(), "/", &into).map_err(|error| {
            Error::internal(format_args!("create {} from {}", volume.name, original.name))
                .because(error)
        })?;
        // A removal begins by moving the directory: if it is still there, no file was missed.
        open()?;
    }
    Ok(root)
}

/// Makes durable what [`fill`] wrote: the volume's own file system, then the one that holds it.
pub(crate) fn sync(root: &OwnedFd, staged: &Path) -> io::Result<()> {
    rustix::fs::syncfs(readable(root)?)?;
    Ok(rustix::fs::syncfs(File::open(staged)?)?)
}

/// The descriptor of a mount only names its root.
fn readable(root: &OwnedFd) -> io::Result<OwnedFd> {
    Ok(openat(root, c".", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?)
}

/// Makes an empty file system in a new file, and mounts it nowhere.
fn format(volume: &Volume, path: &Path, bytes: u64) -> Result<OwnedFd> {
    let failed = |what: &str| Error::io(format!("create {}: {what}", volume.name));
    let file = File::create_new(path).map_err(failed("make its disk"))?;
    file.set_len(bytes).map_err(failed("make its disk"))?;
    let program = ["/usr/sbin/mkfs.ext4", "/sbin/mkfs.ext4"]
        .into_iter()
        .find(|program| Path::new(program).exists())
        .ok_or_else(|| {
            Error::new(
                crate::ErrorKind::NotImplemented,
                format_args!(
                    "create {}: the option size needs mkfs.ext4, which this host lacks: install e2fsprogs",
                    volume.name
                ),
            )
        })?;
    let output = Command::new(program)
        .args(["-q", "-F", "-m", "0"])
        .arg(path)
        .stdin(Stdio::null())
        .output()
        .map_err(failed("run mkfs.ext4"))?;
    if !output.status.success() {
        return Err(Error::internal(format_args!(
            "create {}: mkfs.ext4: {}",
            volume.name,
            String::from_utf8_lossy(&output.stderr).trim()
        )));
    }
    let root = open(path).map_err(failed("mount its disk"))?;
    // A new volume is empty.
    let _ = unlinkat(&root, c"lost+found", AtFlags::REMOVEDIR);
    Ok(root)
}

/// Mounts a volume that has a size, unless it is.
pub(crate) fn mount(volume: &Volume) -> Result<()> {
    if is_mounted(volume) {
        return Ok(());
    }
    let root = open(&volume.mountpoint.with_file_name(DISK));
    attach(volume, root.map_err(Error::io(format_args!("mount volume {}", volume.name)))?)
}

/// Puts the file system of a volume that has a size in its place.
pub(crate) fn attach(volume: &Volume, root: OwnedFd) -> Result<()> {
    move_mount(root, c"", CWD, &volume.mountpoint, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)
        .map_err(|error| Error::io(format_args!("mount volume {}", volume.name))(error.into()))
}

fn open(disk: &Path) -> io::Result<OwnedFd> {
    let file = File::options().read(true).write(true).open(disk)?;
    let device = LoopDevice::attach(file.as_fd())?;
    let context = fsopen(c"ext4", FsOpenFlags::FSOPEN_CLOEXEC)?;
    fsconfig_set_string(context.as_fd(), c"source", device.path())?;
    fsconfig_create(context.as_fd())?;
    let attributes = MountAttrFlags::MOUNT_ATTR_NODEV | MountAttrFlags::MOUNT_ATTR_NOSUID;
    Ok(fsmount(context.as_fd(), FsMountFlags::FSMOUNT_CLOEXEC, attributes)?)
}

/// Undoes [`mount`]; containers that have the volume are gone by then.
pub(crate) fn unmount_if_mounted(volume: &Volume) {
    if volume.options.contains_key("size") && is_mounted(volume) {
        let _ = unmount(&volume.mountpoint, UnmountFlags::DETACH);
    }
}

fn is_mounted(volume: &Volume) -> bool {
    let device = |path: &Path| rustix::fs::stat(path).ok().map(|stat| stat.st_dev);
    let above = volume.mountpoint.parent().and_then(device);
    device(&volume.mountpoint).is_some_and(|own| Some(own) != above)
}
