//! The file system of a `local` volume whose path is a block device.
//!
//! Each pod mounts the device itself. The kernel shares one superblock among those mounts, and
//! releases the device with the last of them, so the agent counts no users.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use isopod_base::files::ignore_missing;

use crate::{Error, PodDirectory, at, local, mounts};

/// The folder of a pod's directory in which a device is mounted while it is prepared.
pub(crate) const STAGING: &str = "local-device";
const DEFAULT_TYPE: &str = "ext4";
/// Partition tables and the superblocks of all usual file systems lie within this many bytes.
const INSPECTED_BYTES: u64 = 8 << 20;

/// The block device of a `local` PersistentVolume.
#[derive(Debug, Clone)]
pub struct LocalDevice {
    name: String,
    path: PathBuf,
    /// The volume's `fsType`. Without one, any file system is mounted.
    kind: Option<String>,
}

impl LocalDevice {
    /// Describes the device `path` of the PersistentVolume `name`.
    pub fn new(name: &str, path: &Path, kind: Option<&str>) -> Self {
        let kind = kind.filter(|kind| !kind.is_empty()).map(str::to_owned);
        Self { name: name.to_owned(), path: path.to_owned(), kind }
    }

    /// Returns the place at which a pod has the file system, once it is set up.
    pub fn mount_point(&self, pod: &PodDirectory) -> PathBuf {
        pod.volume(local::PLUGIN, &self.name)
    }

    /// Makes a file system on the device if it begins with zeros only.
    ///
    /// The kubelet formats whatever `blkid` does not recognize, which includes a file system that has
    /// lost one block. Here such a device fails to mount, and keeps its data.
    pub fn format_if_blank(&self) -> Result<(), Error> {
        let mut start = Vec::new();
        File::open(&self.path)
            .and_then(|device| device.take(INSPECTED_BYTES).read_to_end(&mut start))
            .map_err(at("read", &self.path))?;
        if start.iter().any(|byte| *byte != 0) {
            return Ok(());
        }

        let kind = self.kind.as_deref().unwrap_or(DEFAULT_TYPE);
        make_file_system(kind, &self.path).map_err(at("format", &self.path))
    }

    /// Mounts the file system at a temporary place in a pod's directory, and returns that.
    pub fn stage(&self, pod: &PodDirectory, options: &[String]) -> Result<PathBuf, Error> {
        let target = pod.volume(STAGING, &self.name);
        let kind = self.kind.as_deref().unwrap_or("auto");
        let mounted =
            mounts::mount_with_helper(kind, &self.path.to_string_lossy(), &target, options);

        match mounted {
            Ok(()) => Ok(target),
            Err(Error::Helper(output)) => Err(Error::Helper(format!(
                "{output} Only a blank device is formatted: repair {}, or run mkfs on it",
                self.path.display()
            ))),
            Err(error) => Err(error),
        }
    }

    /// Removes the mount of [`Self::stage`]. Backup tools expect one folder of a volume's name.
    pub fn unstage(&self, pod: &PodDirectory) -> Result<(), Error> {
        let target = pod.volume(STAGING, &self.name);
        mounts::unmount(&target)?;
        ignore_missing(fs::remove_dir(&target)).map_err(at("remove", &target))
    }
}

fn make_file_system(kind: &str, device: &Path) -> io::Result<()> {
    // The type becomes part of a program's name.
    if !kind.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(io::Error::other(format!("{kind:?} is not a type of file system")));
    }

    let program = format!("mkfs.{kind}");
    let mut command = Command::new(&program);
    if matches!(kind, "ext2" | "ext3" | "ext4") {
        // As in the kubelet, no blocks are reserved for root.
        command.arg("-m0");
    }
    let output = command.arg(device).stdin(Stdio::null()).output();
    let output = output.map_err(|error| io::Error::other(format!("{program}: {error}")))?;

    let complaint = String::from_utf8_lossy(&output.stderr);
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(format!("{program}: {}", complaint.trim()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_blank_device_is_formatted() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("disk");
        // This type fails as soon as formatting is tried.
        let device = LocalDevice::new("v", &path, Some("../x"));

        let mut content = vec![0; 4 << 20];
        fs::write(&path, &content).unwrap();
        let error = isopod_base::chain(&device.format_if_blank().unwrap_err()).to_string();
        assert!(error.contains("not a type of file system"), "{error}");

        content[3 << 20] = 1;
        fs::write(&path, &content).unwrap();
        device.format_if_blank().unwrap();
    }
}
