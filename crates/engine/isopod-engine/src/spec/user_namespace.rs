//! The user namespace that a pod's container joins.
//!
//! Files keep their unshifted owners on disk. The container sees its root and all its bind mounts
//! through idmapped mounts.

use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};

use isopod_oci::runtime::{IdMapping, NamespaceKind, Spec};
use isopod_sys::mount_attr::{MountAttr, mount_setattr};
use rustix::fs::CWD;
use rustix::mount::OpenTreeFlags;
use serde::{Deserialize, Serialize};

use crate::container_store::Record;
use crate::error::{Error, Result};

/// The ID ranges of a pod's user namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdMappings {
    /// The ranges of users.
    pub uids: Vec<IdMapping>,
    /// The ranges of groups.
    pub gids: Vec<IdMapping>,
}

impl IdMappings {
    /// Stores the mappings beside a pinned namespace. The kernel shows them only through a process.
    pub fn store_beside(&self, pin: &Path) -> std::io::Result<()> {
        std::fs::write(mappings_file(pin), serde_json::to_vec(self)?)
    }

    fn load_beside(pin: &Path) -> std::io::Result<Self> {
        Ok(serde_json::from_slice(&std::fs::read(mappings_file(pin))?)?)
    }
}

fn mappings_file(pin: &Path) -> PathBuf {
    pin.with_extension("json")
}

/// An open user namespace of a pod.
pub(crate) struct PodUserNamespace {
    file: File,
    mappings: IdMappings,
}

impl PodUserNamespace {
    /// Opens the namespace that a container joins, if there is one.
    pub(crate) fn of(record: &Record) -> Result<Option<Self>> {
        let mut joined = record.pod.iter().flat_map(|member| &member.namespaces);
        let user = joined.find(|namespace| namespace.kind == NamespaceKind::User);
        let Some(pin) = user.and_then(|namespace| namespace.path.as_deref()) else {
            return Ok(None);
        };

        let failed = || Error::io(format!("open the user namespace {pin}"));
        let file = File::open(pin).map_err(failed())?;
        let mappings = IdMappings::load_beside(Path::new(pin)).map_err(failed())?;
        Ok(Some(Self { file, mappings }))
    }

    /// Adds the mappings to a configuration, and makes its bind mounts idmapped.
    ///
    /// The `prepared` mounts, by destination, are read-only images. They keep their owners.
    pub(crate) fn apply(&self, spec: &mut Spec, prepared: &[String]) -> Result<()> {
        for mount in &mut spec.mounts {
            let is_bind = mount.kind.as_deref() == Some("bind");
            let Some(source) = mount.source.as_deref().filter(|_| is_bind) else { continue };
            if !prepared.contains(&mount.destination) {
                self.check_file_system(source, &mount.destination)?;
                mount.options.push("idmap".to_owned());
            }
        }

        // The supervisor gives the standard streams to the mapped user.
        let linux = spec.linux.get_or_insert_default();
        linux.uid_mappings.clone_from(&self.mappings.uids);
        linux.gid_mappings.clone_from(&self.mappings.gids);
        Ok(())
    }

    /// Tries an idmapped mount, because the kernel's only word for a failure is `EINVAL`.
    fn check_file_system(&self, source: &str, destination: &str) -> Result<()> {
        let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
        let tree = rustix::mount::open_tree(CWD, source, flags).map_err(std::io::Error::from);
        let tree = tree.map_err(Error::io(format_args!("open {source}")))?;

        let unchanged = MountAttr::default();
        mount_setattr(tree.as_fd(), c"", false, &unchanged, Some(self.as_fd())).map_err(|error| {
            Error::invalid(format_args!(
                "cannot mount {source} at {destination} in a user namespace: its file system has \
                 no idmapped mounts ({error}); move the volume, or remove hostUsers: false"
            ))
        })
    }
}

impl AsFd for PodUserNamespace {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}
