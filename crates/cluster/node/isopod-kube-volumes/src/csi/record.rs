//! `vol_data.json`, the record from which a CSI volume is unpublished after a restart.

use std::fs;
use std::path::{Path, PathBuf};

use isopod_base::Digest;
use serde::{Deserialize, Serialize};

use crate::{Error, PodDirectory, at};

const FILE: &str = "vol_data.json";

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
    pub fn list(pod: &PodDirectory) -> Vec<Self> {
        let entries = fs::read_dir(pod.volume("csi", "")).into_iter().flatten().flatten();
        let read = |directory: PathBuf| {
            let record = serde_json::from_slice(&fs::read(directory.join(FILE)).ok()?).ok()?;
            Some(Self { directory, ..record })
        };
        entries.filter_map(|entry| read(entry.path())).collect()
    }

    /// Writes the record durably. This comes before the first call to the driver.
    pub fn write(&self) -> Result<(), Error> {
        fs::create_dir_all(&self.directory).map_err(at("create", &self.directory))?;
        let bytes = serde_json::to_vec(self).map_err(at("encode", &self.directory))?;
        Ok(isopod_base::files::replace(&self.directory.join(FILE), &bytes, 0o600)?)
    }

    /// Deletes the record, unless the driver has left files or a mount at the target.
    pub fn remove(&self) -> Result<(), Error> {
        let target = self.target();
        if target.exists() {
            fs::remove_dir(&target).map_err(at("remove", &target))?;
        }
        crate::directory::remove_tree(&self.directory)
    }

    /// Returns whether it is a PersistentVolume, not an inline volume.
    pub fn is_persistent(&self) -> bool {
        self.volume_lifecycle_mode != "Ephemeral"
    }

    /// Returns the path at which the driver publishes the volume.
    pub fn target(&self) -> PathBuf {
        self.directory.join("mount")
    }

    /// Returns the path at which the driver stages the volume, once for all pods.
    pub fn staging(&self, root: &Path) -> PathBuf {
        let handle = Digest::sha256(self.volume_handle.as_bytes());
        root.join(format!(
            "plugins/kubernetes.io/csi/{}/{}/globalmount",
            self.driver_name,
            handle.hex()
        ))
    }

    /// Returns the volume's name in a Node's `volumesInUse`.
    pub fn unique_name(&self) -> String {
        format!("kubernetes.io/csi/{}^{}", self.driver_name, self.volume_handle)
    }
}
