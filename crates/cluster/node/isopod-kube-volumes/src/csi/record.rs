//! `vol_data.json`, the record from which a CSI volume is unpublished after a restart.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use isopod_base::{Digest, files};
use serde::{Deserialize, Serialize};

use crate::{Error, PodDirectory, at};

const FILE: &str = "vol_data.json";
/// An empty file beside the record of a raw block volume.
const BLOCK_MARK: &str = "block-v1";
/// An empty file beside the record, while no `NodePublishVolume` can have had an effect.
const UNPUBLISHED_MARK: &str = "unpublished-v1";
/// The folder below the agent's root in which drivers stage volumes, and publish block devices.
const PLUGIN_FOLDER: &str = "plugins/kubernetes.io/csi";

/// A volume that is, or is about to be, published for a pod. The format is the kubelet's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    /// The driver's name.
    pub driver_name: String,
    /// The driver's ID of the volume.
    pub volume_handle: String,
    /// `Persistent` or `Ephemeral`.
    pub volume_lifecycle_mode: String,
    /// The volume's directory in the pod's.
    #[serde(skip)]
    pub directory: PathBuf,
}

impl Record {
    /// Reads the records of a pod.
    pub fn list(pod: &PodDirectory) -> Result<Vec<Self>, Error> {
        let directories = crate::directory::entries(&pod.volume("csi", ""))?;
        directories.into_iter().filter_map(|directory| Self::read(directory).transpose()).collect()
    }

    fn read(directory: PathBuf) -> Result<Option<Self>, Error> {
        let path = directory.join(FILE);
        let bytes = match fs::read(&path) {
            // The directory is created before its record, and removed after it.
            Err(it) if matches!(it.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                return Ok(None);
            }
            bytes => bytes.map_err(at("read", &path))?,
        };

        match serde_json::from_slice(&bytes) {
            Ok(record) => Ok(Some(Self { directory, ..record })),
            // No retry repairs a damaged record, so an error would block the node's other volumes.
            Err(error) => {
                tracing::warn!(%error, "{} is damaged", path.display());
                Ok(None)
            }
        }
    }

    /// Writes the record durably. This comes before the first call to the driver.
    pub fn write(&self) -> Result<(), Error> {
        fs::create_dir_all(&self.directory).map_err(at("create", &self.directory))?;
        let bytes = serde_json::to_vec(self).map_err(at("encode", &self.directory))?;
        Ok(files::replace(&self.directory.join(FILE), &bytes, 0o600)?)
    }

    /// Writes the record of a volume that is not published yet, unless the pod has one already.
    pub fn create(&self, is_block: bool) -> Result<(), Error> {
        if crate::directory::exists(&self.directory.join(FILE))? {
            return Ok(());
        }

        fs::create_dir_all(&self.directory).map_err(at("create", &self.directory))?;
        if is_block {
            files::replace(&self.directory.join(BLOCK_MARK), b"", 0o600)?;
        }
        self.mark_unpublished()?;
        self.write()
    }

    /// Returns whether the volume must be unpublished before the record goes. If the mark cannot be
    /// inspected, the answer is yes, which is safe because `NodeUnpublishVolume` is idempotent.
    pub fn may_be_published(&self) -> bool {
        !self.directory.join(UNPUBLISHED_MARK).exists()
    }

    /// Notes durably that `NodePublishVolume` is about to be called.
    pub fn mark_published(&self) -> Result<(), Error> {
        let mark = self.directory.join(UNPUBLISHED_MARK);
        // A mark that stayed by mistake would keep the volume from ever being unpublished.
        if !crate::directory::exists(&mark)? {
            return Ok(());
        }
        fs::remove_file(&mark).map_err(at("remove", &mark))?;
        Ok(files::sync_directory(&self.directory)?)
    }

    /// Notes that nothing is published.
    pub fn mark_unpublished(&self) -> Result<(), Error> {
        Ok(files::replace(&self.directory.join(UNPUBLISHED_MARK), b"", 0o600)?)
    }

    /// Removes the target, unless the driver has left files or a mount there.
    pub fn remove_target(&self) -> Result<(), Error> {
        let target = self.target();
        let removed = match fs::symlink_metadata(&target) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Ok(metadata) if !metadata.is_dir() && self.is_block() => fs::remove_file(&target),
            _ => fs::remove_dir(&target),
        };
        removed.map_err(at("remove", &target))
    }

    /// Deletes the record, unless the driver has left files or a mount at the target.
    pub fn remove(&self) -> Result<(), Error> {
        self.remove_target()?;
        if self.is_block()
            && let Some(shared) = self.target().parent()
        {
            // This fails while another pod has the device.
            fs::remove_dir(shared).ok();
        }

        // The record goes before its marks: if a crash left it without `BLOCK_MARK`, it would name
        // the wrong paths. If this removal fails, `remove_tree` tries again and reports the error.
        fs::remove_file(self.directory.join(FILE)).ok();
        crate::directory::remove_tree(&self.directory)
    }

    /// Returns whether this is a raw block volume. If the mark cannot be inspected, the volume counts
    /// as a file system, whose target lies in the same inaccessible directory.
    fn is_block(&self) -> bool {
        crate::directory::exists(&self.directory.join(BLOCK_MARK)).unwrap_or_else(|error| {
            tracing::warn!("{}", isopod_base::chain(&error));
            false
        })
    }

    /// Returns the kubelet's folder for a step, `staging` or `publish`, of a raw block volume.
    fn block_folder(&self, root: &Path, step: &str) -> PathBuf {
        let volume = self.directory.file_name().unwrap_or_default();
        root.join(PLUGIN_FOLDER).join("volumeDevices").join(step).join(volume)
    }

    /// Returns whether it is a PersistentVolume, not an inline volume.
    pub fn is_persistent(&self) -> bool {
        self.volume_lifecycle_mode != "Ephemeral"
    }

    /// Returns the path at which the driver publishes the volume.
    pub fn target(&self) -> PathBuf {
        // The directory is ROOT/pods/UID/volumes/PLUGIN/NAME.
        if self.is_block()
            && let Some(uid) = self.directory.ancestors().nth(3).and_then(Path::file_name)
            && let Some(root) = self.directory.ancestors().nth(5)
        {
            return self.block_folder(root, "publish").join(uid);
        }
        self.directory.join("mount")
    }

    /// Returns the path at which the driver stages the volume, once for all pods.
    pub fn staging(&self, root: &Path) -> PathBuf {
        if self.is_block() {
            return self.block_folder(root, "staging");
        }
        let handle = Digest::sha256(self.volume_handle.as_bytes());
        root.join(PLUGIN_FOLDER).join(format!("{}/{}/globalmount", self.driver_name, handle.hex()))
    }

    /// Returns the volume's name in a Node's `volumesInUse`.
    pub fn unique_name(&self) -> String {
        format!("kubernetes.io/csi/{}^{}", self.driver_name, self.volume_handle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_io_error_does_not_look_like_a_pod_without_volumes() {
        let root = tempfile::tempdir().unwrap();
        let pod = PodDirectory::new(root.path(), "uid");
        assert_eq!(Record::list(&pod).unwrap(), []);

        let directory = pod.volume("csi", "data");
        fs::create_dir_all(&directory).unwrap();
        assert_eq!(Record::list(&pod).unwrap(), []);

        std::os::unix::fs::symlink(FILE, directory.join(FILE)).unwrap();
        assert!(Record::list(&pod).is_err());
    }

    #[test]
    fn a_volume_is_not_marked_as_published_while_its_mark_cannot_be_inspected() {
        let directory = tempfile::tempdir().unwrap();
        let mark = directory.path().join(UNPUBLISHED_MARK);
        std::os::unix::fs::symlink(&mark, &mark).unwrap();
        let record = Record {
            driver_name: "driver".into(),
            volume_handle: "handle".into(),
            volume_lifecycle_mode: "Persistent".into(),
            directory: directory.path().to_owned(),
        };

        assert!(record.mark_published().is_err());
    }
}
