//! The files in which resources and allocations outlive the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use isopod_base::files::{self, FileError};
use isopod_kube_volumes::PodDirectory;
use serde::{Deserialize, Serialize};

use super::{ContainerEdits, Error};

/// Holds an empty file for each resource. `~`, which no resource's name has, stands for `/`.
const RESOURCES: &str = "device-resources-v1";

/// The devices of one resource that one container holds.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Allocation {
    pub(super) container: String,
    pub(super) resource: String,
    pub(super) ids: BTreeSet<String>,
    /// The boot in which the plugin answered. A device may have another path in the next.
    pub(super) boot_id: String,
    pub(super) needs_pre_start: bool,
    pub(super) edits: ContainerEdits,
}

fn path(root: &Path, uid: &str) -> PathBuf {
    PodDirectory::new(root, uid).path().join("devices-v1.json")
}

pub(super) fn read(root: &Path, uid: &str) -> Result<Vec<Allocation>, Error> {
    let path = path(root, uid);
    match fs::read(&path) {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(|_| Error::Unreadable(path)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(FileError::at("read", &path)(error).into()),
    }
}

/// Returns the allocations of all pods, by UID.
pub(super) fn read_all(root: &Path) -> BTreeMap<String, Vec<Allocation>> {
    let mut all = BTreeMap::new();
    for uid in PodDirectory::list(root) {
        match read(root, &uid) {
            Ok(allocations) if allocations.is_empty() => {}
            Ok(allocations) => drop(all.insert(uid, allocations)),
            Err(error) => tracing::warn!("{}", crate::describe(&error)),
        }
    }
    all
}

pub(super) fn write(root: &Path, uid: &str, allocations: &[Allocation]) -> Result<(), FileError> {
    let directory = PodDirectory::new(root, uid);
    fs::create_dir_all(directory.path()).map_err(FileError::at("create", directory.path()))?;
    files::replace(&path(root, uid), &serde_json::to_vec(allocations).expect("plain data"), 0o600)
}

/// A file that stays is harmless: the next agent releases the pod's devices again.
pub(super) fn remove(root: &Path, uid: &str) {
    fs::remove_file(path(root, uid)).ok();
}

/// Returns the resources that plugins have offered on this node.
pub(super) fn resources(root: &Path) -> Vec<String> {
    let entries = fs::read_dir(root.join(RESOURCES)).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.map(|name| name.replace('~', "/")).filter(|name| is_extended_resource(name)).collect()
}

pub(super) fn add_resource(root: &Path, name: &str) -> Result<(), FileError> {
    let directory = root.join(RESOURCES);
    let file = directory.join(name.replace('/', "~"));
    fs::create_dir_all(&directory).map_err(FileError::at("create", &directory))?;
    fs::write(&file, "").map_err(FileError::at("create", &file))?;
    files::sync_directory(&directory)?;
    files::sync_directory(root)
}

pub(super) fn remove_resource(root: &Path, name: &str) {
    crate::remove_file(&root.join(RESOURCES).join(name.replace('/', "~")));
}

/// Returns whether a name is `DOMAIN/NAME` outside Kubernetes' own domain.
pub(super) fn is_extended_resource(name: &str) -> bool {
    name.contains('/')
        && !name.contains("kubernetes.io/")
        && !name.starts_with("requests.")
        && isopod_kube_schema::names::qualified_name(name).is_empty()
}
