//! The directories of the local provisioner's volumes.
//!
//! Pods get `NAME/mount/data`. A volume with a size has `NAME/disk.img` mounted on `NAME/mount`, and
//! `data` exists only inside it, so nothing is written to the host's disk while it is unmounted.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use isopod_images::Disk;
use rustix::fs::{AtFlags, Mode};

/// The directory that pods mount, below a volume's own.
pub const DATA: &str = "mount/data";
const IMAGE: &str = "disk.img";

/// Creates a volume under a temporary name and renames it, so that one that exists is complete.
pub fn create(directory: &Path, bytes: Option<u64>) -> io::Result<()> {
    if directory.try_exists()? {
        return mount(directory);
    }
    let temporary = directory.with_extension("new");
    remove(&temporary)?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(temporary.join("mount"))?;
    let root = bytes.map(|bytes| Disk::at(temporary.join("mount")).create_reserved(bytes));
    let root = root.transpose().inspect_err(|_| drop(remove(&temporary)))?;
    match &root {
        Some(root) => {
            rustix::fs::mkdirat(root, "data", Mode::RWXU)?;
            rustix::fs::chmodat(root, "data", Mode::from(0o777), AtFlags::empty())?;
            rustix::fs::syncfs(rustix::fs::openat(
                root,
                "data",
                rustix::fs::OFlags::CLOEXEC,
                Mode::empty(),
            )?)?;
        }
        None => {
            fs::create_dir(temporary.join(DATA))?;
            fs::set_permissions(temporary.join(DATA), fs::Permissions::from_mode(0o777))?;
            File::open(temporary.join("mount"))?.sync_all()?;
        }
    }
    File::open(&temporary)?.sync_all()?;
    fs::rename(&temporary, directory)?;
    File::open(directory.join(".."))?.sync_all()?;
    root.map_or(Ok(()), |root| Disk::at(directory.join("mount")).attach(root))
}

/// Returns the disk of a volume that has a size.
pub fn disk(directory: &Path) -> Option<Disk> {
    directory.join(IMAGE).exists().then(|| Disk::at(directory.join("mount")))
}

/// Mounts a volume that has a size.
pub fn mount(directory: &Path) -> io::Result<()> {
    if !directory.join(IMAGE).try_exists()? {
        return Ok(());
    }
    let disk = Disk::at(directory.join("mount"));
    // The first release made sparse disks. They are used even if they cannot be reserved.
    if let Err(error) = disk.reserve() {
        tracing::warn!("a full disk can damage {}: {error}", directory.display());
    }
    disk.mount()
}

/// Unmounts a volume and deletes it, with its data.
pub fn remove(directory: &Path) -> io::Result<()> {
    Disk::at(directory.join("mount")).unmount()?;
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
