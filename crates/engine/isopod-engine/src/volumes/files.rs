//! The files of volumes that are more than a directory: those with a size, and copies of others.
//!
//! A volume with a size has a [`Disk`] on `_data`.

use crate::Volume;
use crate::error::{Error, Result};
use isopod_images::Disk;
use rustix::fs::{Mode, OFlags, openat};
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

/// The size that a volume was given.
fn size(volume: &Volume) -> Result<Option<u64>> {
    volume.options.get("size").map(|text| parse_size(&volume.name, text)).transpose()
}

/// Reads the option `size`.
pub(crate) fn parse_size(name: &str, text: &str) -> Result<u64> {
    Disk::parse_size(text).map_err(|why| {
        Error::invalid(format_args!(
            "create {name}: invalid value for option size: {text:?}: {why}"
        ))
    })
}

/// Gives a new volume its file system and the files of `original`, while its directory is still
/// called `staged`. Returns its root: a mount that stands nowhere, if it has a size.
pub(crate) fn fill(volume: &Volume, staged: &Path, original: Option<&Volume>) -> Result<OwnedFd> {
    let failed = |what: &str| Error::io(format!("create {}: {what}", volume.name));
    let root = match size(volume)? {
        Some(bytes) => Disk::at(staged.join("_data"))
            .create_reserved(bytes)
            .map_err(failed("create its disk image"))?,
        None => File::open(staged.join("_data")).map_err(failed("open its directory"))?.into(),
    };
    if let Some(original) = original {
        if size(original)?.is_some() {
            // Or the copy of one whose disk is damaged would be its empty mount point.
            mount(original)?;
        }
        let open = || File::open(&original.mountpoint).map_err(failed("open the original"));
        let into = readable(&root).map_err(failed("open its directory"))?;
        crate::tree::copy_up(&open()?.into(), "/", &into).map_err(|error| {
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

/// Mounts a volume that has a size, unless it is.
pub(crate) fn mount(volume: &Volume) -> Result<()> {
    let mounted = Disk::at(&volume.mountpoint).mount();
    mounted.map_err(Error::io(format_args!("mount volume {}", volume.name)))
}

/// Puts the file system of a volume that has a size in its place.
pub(crate) fn attach(volume: &Volume, root: OwnedFd) -> Result<()> {
    let mounted = Disk::at(&volume.mountpoint).attach(root);
    mounted.map_err(Error::io(format_args!("mount volume {}", volume.name)))
}

/// Undoes [`mount`]; containers that have the volume are gone by then.
pub(crate) fn unmount_if_mounted(volume: &Volume) {
    if volume.options.contains_key("size")
        && let Err(error) = Disk::at(&volume.mountpoint).unmount()
    {
        tracing::debug!(volume = %volume.name, %error, "the volume's disk was not unmounted");
    }
}
