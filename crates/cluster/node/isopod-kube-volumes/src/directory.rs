//! A pod's directory on the node, and the volumes that live in it.

use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use isopod_base::files::ignore_missing;

use crate::{Error, at, device, local, mounts};

/// `ROOT/pods/UID`.
#[derive(Debug, Clone)]
pub struct PodDirectory(PathBuf);

/// The storage behind a volume in a pod's directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Medium {
    /// The node's file system.
    Disk,
    /// A tmpfs.
    Memory {
        /// Its size.
        size_bytes: u64,
    },
}

impl PodDirectory {
    /// Names a pod's directory. `root` must be canonical, as the mount table's paths are.
    pub fn new(root: &Path, uid: &str) -> Self {
        Self(root.join("pods").join(uid))
    }

    /// Returns the UIDs of the pods that have a directory.
    pub fn list(root: &Path) -> Vec<String> {
        or_warn(Self::try_list(root))
    }

    /// Like [`Self::list`], but fails if the directories cannot be listed.
    pub fn try_list(root: &Path) -> Result<Vec<String>, Error> {
        let paths = entries(&root.join("pods"))?;
        Ok(paths.iter().filter_map(|path| path.file_name()?.to_str().map(str::to_owned)).collect())
    }

    /// Returns the path.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the directory of a volume. `plugin` is its type, such as `empty-dir`.
    pub fn volume(&self, plugin: &str, name: &str) -> PathBuf {
        self.0.join(format!("volumes/kubernetes.io~{plugin}")).join(name)
    }

    /// Links a raw block volume into `volumeDevices`, where backup tools look for it.
    pub fn link_device(&self, plugin: &str, name: &str, device: &Path) -> Result<(), Error> {
        let folder = self.0.join(format!("volumeDevices/kubernetes.io~{plugin}"));
        let link = folder.join(name);
        if fs::read_link(&link).is_ok_and(|target| target == device) {
            return Ok(());
        }

        // Usually there is no old link. If it cannot be removed, `symlink` fails and reports that.
        fs::remove_file(&link).ok();
        fs::create_dir_all(&folder)
            .and_then(|()| std::os::unix::fs::symlink(device, &link))
            .map_err(at("create", &link))
    }

    /// Returns the mount point for the `subPath` of a container's `index`th volume mount.
    pub fn subpath(&self, volume: &str, container: &str, index: usize) -> PathBuf {
        self.0.join(format!("volume-subpaths/{volume}/{container}/{index}"))
    }

    /// Unmounts the `subPath` mounts, which keep their volumes busy.
    pub fn unmount_subpaths(&self) -> Result<(), Error> {
        let subpaths = self.0.join("volume-subpaths");
        if exists(&subpaths)? { mounts::unmount_below(&subpaths) } else { Ok(()) }
    }

    /// Unmounts and deletes all volumes. It deletes nothing while a mount is left, because that
    /// would reach into a persistent volume. CSI volumes must be unpublished first.
    pub fn remove_volumes(&self) -> Result<(), Error> {
        self.unmount_subpaths()?;
        if exists(&self.0.join("volumes"))? {
            mounts::unmount_below(&self.0)?;
        }
        self.remove_mount_points()?;
        self.leave_group()?;

        let folders = ["volume-subpaths", "volumeDevices", "volumes"];
        folders.iter().try_for_each(|name| remove_tree(&self.0.join(name)))
    }

    /// Removes the mount points of persistent volumes with `rmdir`, which never enters them. It fails
    /// if a volume was mounted after the unmounting, as by a `mount.nfs` that outlasted its pod.
    fn remove_mount_points(&self) -> Result<(), Error> {
        for plugin in [local::PLUGIN, device::STAGING, "nfs"] {
            for mount_point in entries(&self.volume(plugin, ""))? {
                // Only `EBUSY` means a mount. After any other error, the caller's `remove_tree`
                // removes the entry or reports why it cannot.
                let removed = fs::remove_dir(&mount_point);
                if removed.is_err_and(|error| error.kind() == ErrorKind::ResourceBusy) {
                    return Err(Error::StillMounted(mount_point));
                }
            }
        }
        Ok(())
    }

    /// Deletes the volumes and the directory.
    pub fn remove(&self) -> Result<(), Error> {
        self.remove_volumes()?;
        remove_tree(&self.0)
    }
}

pub(crate) fn exists(path: &Path) -> Result<bool, Error> {
    path.try_exists().map_err(at("inspect", path))
}

/// Returns the paths in a directory. A missing one has none.
pub(crate) fn entries(directory: &Path) -> Result<Vec<PathBuf>, Error> {
    let listing = match fs::read_dir(directory) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(Vec::new());
        }
        listing => listing.map_err(at("list", directory))?,
    };
    listing.map(|entry| entry.map(|it| it.path()).map_err(at("list", directory))).collect()
}

/// Logs a failed listing and returns an empty one, for a caller that cannot report the failure.
pub(crate) fn or_warn<T>(listing: Result<Vec<T>, Error>) -> Vec<T> {
    listing.unwrap_or_else(|error| {
        tracing::warn!("{}", isopod_base::chain(&error));
        Vec::new()
    })
}

pub(crate) fn remove_tree(path: &Path) -> Result<(), Error> {
    ignore_missing(fs::remove_dir_all(path)).map_err(at("remove", path))
}

/// Creates a volume that anyone may write, unless it exists. With `fs_group`, new files in it
/// belong to that group.
pub fn create_volume(path: &Path, medium: Medium, fs_group: Option<u32>) -> Result<(), Error> {
    const SETGID: u32 = 0o2000;
    const STICKY: u32 = 0o1000;

    let mode = if fs_group.is_some() { 0o777 | SETGID } else { 0o777 };
    if !exists(path)? {
        // A pod may change the mode later, so it is set only once, before the volume appears.
        let new = path.with_added_extension("new~");
        fs::create_dir_all(&new)
            .and_then(|()| std::os::unix::fs::chown(&new, None, fs_group))
            .and_then(|()| fs::set_permissions(&new, Permissions::from_mode(mode)))
            .and_then(|()| fs::rename(&new, path))
            .map_err(at("create", path))?;
    }
    match medium {
        Medium::Memory { size_bytes } if !mounts::is_mount_point(path) => {
            let mode = mode | STICKY;
            let gid = fs_group.unwrap_or(0);
            mounts::mount_tmpfs(path, &format!("size={size_bytes},mode={mode:o},gid={gid}"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_deleted_while_the_mounts_cannot_be_looked_for() {
        let root = tempfile::tempdir().unwrap();
        let pod = PodDirectory::new(root.path(), "uid");
        let volume = pod.volume("empty-dir", "data");
        fs::create_dir_all(&volume).unwrap();
        let unreadable = pod.path().join("volume-subpaths");
        std::os::unix::fs::symlink(&unreadable, &unreadable).unwrap();

        assert!(pod.remove_volumes().is_err());
        assert!(volume.exists());
    }

    #[test]
    fn nothing_is_deleted_while_the_mount_points_cannot_be_listed() {
        let root = tempfile::tempdir().unwrap();
        let pod = PodDirectory::new(root.path(), "uid");
        let volume = pod.volume("empty-dir", "data");
        fs::create_dir_all(&volume).unwrap();
        let unreadable = pod.path().join("volumes/kubernetes.io~nfs");
        std::os::unix::fs::symlink(&unreadable, &unreadable).unwrap();

        assert!(pod.remove_volumes().is_err());
        assert!(volume.exists());
    }
}
