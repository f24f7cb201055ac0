//! The files of volumes that are more than a directory: those with a size, and copies of others.
//!
//! A volume with a size has a [`Disk`] on `_data`.

use crate::Volume;
use crate::error::{Error, Result};
use isopod_archive::xattr;
use isopod_images::Disk;
use rustix::fs::{Mode, OFlags, openat};
use rustix::io::Errno;
use std::ffi::{CString, OsStr};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use walkdir::WalkDir;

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
        copy_attributes(&open()?, &into).map_err(failed("copy the extended attributes"))?;
        // A removal begins by moving the directory: if it is still there, no file was missed.
        open()?;
    }
    Ok(root)
}

/// Gives each copied file the ACLs and other extended attributes of its original. A container may
/// write to the `original` meanwhile, so no link is followed out of it.
fn copy_attributes(original: &File, copy: &OwnedFd) -> io::Result<()> {
    let top = PathBuf::from(format!("/proc/self/fd/{}", copy.as_raw_fd()));
    let open = |root: BorrowedFd<'_>, path: &Path| {
        crate::tree::open(root, path.as_os_str().as_bytes(), OFlags::RDONLY | OFlags::DIRECTORY)
    };

    for entry in WalkDir::new(&top) {
        let entry = entry?;
        let path = entry.path().strip_prefix(&top).expect("the walk stays below its top");
        let parent = path.parent().unwrap_or(path);
        let name = CString::new(path.file_name().map_or(&b"."[..], OsStr::as_bytes))?;
        let attributes = match open(original.as_fd(), parent) {
            Err(Errno::NOENT | Errno::NOTDIR) => continue,
            directory => xattr::all(&directory?, &name)?,
        };

        for (key, value) in attributes {
            // A security module gives each new file its own label.
            let is_set = xattr::set(&open(copy.as_fd(), parent)?, &name, &key, &value)?;
            if !is_set && !key.starts_with(b"security.") {
                let (key, path) = (String::from_utf8_lossy(&key), path.display());
                return Err(io::Error::other(format!("the copy of {path} cannot have {key}")));
            }
        }
    }
    Ok(())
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
