//! The directories of the local provisioner's volumes.
//!
//! Pods get `NAME/mount/data`. A volume with a size has `NAME/disk.img` mounted on `NAME/mount`, and
//! `data` exists only inside it, so nothing is written to the host's disk while it is unmounted.

use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use isopod_base::files::ignore_missing;
use isopod_images::Disk;
use rustix::fs::{AtFlags, Mode, OFlags};

/// The directory that pods mount, below a volume's own.
pub const DATA: &str = "mount/data";
const IMAGE: &str = "disk.img";

/// Creates a volume under a temporary name and renames it, so that a volume that exists is
/// complete. An existing volume is only mounted.
pub fn create(directory: &Path, bytes: Option<u64>) -> io::Result<()> {
    if directory.try_exists()? {
        return mount(directory);
    }

    let temporary = directory.with_extension("new");
    remove(&temporary)?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(temporary.join("mount"))?;
    let disk_root = match bytes {
        Some(bytes) => Some(create_disk(&temporary, bytes)?),
        None => {
            create_plain(&temporary)?;
            None
        }
    };

    File::open(&temporary)?.sync_all()?;
    fs::rename(&temporary, directory)?;
    File::open(directory.join(".."))?.sync_all()?;
    disk_root.map_or(Ok(()), |root| Disk::at(directory.join("mount")).attach(root))
}

/// Creates a volume's disk with `data` in it. Returns its root, a mount that is not attached yet.
fn create_disk(directory: &Path, bytes: u64) -> io::Result<OwnedFd> {
    let created = Disk::at(directory.join("mount")).create_reserved(bytes);
    let root = created.inspect_err(|_| {
        // The next `create` of this volume tries the removal again.
        if let Err(error) = remove(directory) {
            tracing::warn!("cannot remove {}: {error}", directory.display());
        }
    })?;

    rustix::fs::mkdirat(&root, "data", Mode::RWXU)?;
    rustix::fs::chmodat(&root, "data", Mode::from(0o777), AtFlags::empty())?;
    let data = rustix::fs::openat(&root, "data", OFlags::CLOEXEC, Mode::empty())?;
    rustix::fs::syncfs(data)?;
    Ok(root)
}

/// Creates `data` on the host's own file system.
fn create_plain(directory: &Path) -> io::Result<()> {
    fs::create_dir(directory.join(DATA))?;
    fs::set_permissions(directory.join(DATA), fs::Permissions::from_mode(0o777))?;
    File::open(directory.join("mount"))?.sync_all()
}

/// Returns the disk of a volume that has a size.
///
/// A volume that cannot be inspected counts as having a disk. Growing it then fails, whereas the
/// expansion of a plain directory would be reported as done.
pub fn disk(directory: &Path) -> Option<Disk> {
    let image = directory.join(IMAGE);
    let has_image = image.try_exists().unwrap_or_else(|error| {
        tracing::warn!("cannot inspect {}: {error}", image.display());
        true
    });
    has_image.then(|| Disk::at(directory.join("mount")))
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
    ignore_missing(fs::remove_dir_all(directory))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_that_cannot_be_inspected_is_not_taken_for_a_plain_directory() {
        let directory = tempfile::tempdir().unwrap();
        assert!(disk(directory.path()).is_none());

        let image = directory.path().join(IMAGE);
        std::os::unix::fs::symlink(&image, &image).unwrap();
        assert!(disk(directory.path()).is_some());
    }
}
