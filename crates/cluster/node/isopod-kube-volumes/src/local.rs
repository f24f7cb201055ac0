//! The bind mounts of `local` volumes in their pods' directories.
//!
//! Backup tools find a pod's claim there. A bind mount also outlives the agent, so it records that
//! the pod has the volume, and that its `fsGroup` has been dealt with.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::mount::MountPropagationFlags;

use crate::{Error, PodDirectory, at, mounts};

pub(crate) const PLUGIN: &str = "local-volume";

/// The directory of a `local` PersistentVolume.
#[derive(Debug, Clone)]
pub struct LocalVolume {
    name: String,
    path: PathBuf,
    /// The device and inode, by which two PersistentVolumes of one directory are the same.
    identity: (u64, u64),
}

impl LocalVolume {
    /// Inspects the directory `path` of the PersistentVolume `name`.
    pub fn open(name: &str, path: &Path) -> Result<Self, Error> {
        let metadata = fs::metadata(path).map_err(at("inspect", path))?;
        let identity = (metadata.dev(), metadata.ino());
        Ok(Self { name: name.to_owned(), path: path.to_owned(), identity })
    }

    /// Returns a name that only this directory has on the node.
    pub fn unique_name(&self) -> String {
        let (device, inode) = self.identity;
        format!("kubernetes.io/{PLUGIN}/{device}:{inode}")
    }

    /// Returns whether a pod has the directory mounted, through any PersistentVolume.
    pub fn is_mounted_by_any(&self, root: &Path) -> bool {
        let pods = PodDirectory::list(root).into_iter().map(|uid| PodDirectory::new(root, &uid));
        let folders = pods.flat_map(|pod| fs::read_dir(pod.volume(PLUGIN, "")));
        folders.flatten().flatten().any(|entry| self.is_at(&entry.path()))
    }

    /// Returns whether a pod has this volume mounted.
    pub fn is_mounted_by(&self, pod: &PodDirectory) -> bool {
        self.is_at(&pod.volume(PLUGIN, &self.name))
    }

    /// Mounts the volume in a pod's directory.
    pub fn mount(&self, pod: &PodDirectory) -> Result<(), Error> {
        let target = pod.volume(PLUGIN, &self.name);
        // A restore may have replaced the directory that an earlier mount shows.
        mounts::unmount(&target)?;
        fs::create_dir_all(&target).map_err(at("create", &target))?;

        rustix::mount::mount_bind(&self.path, &target)
            // Unmounting the bind must not propagate to mounts inside the volume.
            .and_then(|()| rustix::mount::mount_change(&target, MountPropagationFlags::DOWNSTREAM))
            // That leaves it private if the volume's disk is, but Velero mounts it with propagation.
            .and_then(|()| rustix::mount::mount_change(&target, MountPropagationFlags::SHARED))
            .map_err(at("bind a local volume at", &target))
    }

    fn is_at(&self, target: &Path) -> bool {
        fs::metadata(target).is_ok_and(|found| (found.dev(), found.ino()) == self.identity)
    }
}
