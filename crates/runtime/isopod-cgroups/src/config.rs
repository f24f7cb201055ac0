//! A container's cgroup settings and paths.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use isopod_oci::runtime::LinuxResources;

use crate::error::{Error, Result};
use crate::hierarchy::{Hierarchy, Mode};
use crate::systemd::Unit;

/// The cgroup driver: cgroupfs or systemd.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Driver {
    /// The directories are created directly.
    #[default]
    Cgroupfs,
    /// systemd is asked for a transient unit.
    Systemd,
}

/// The settings for a new container's cgroups.
#[derive(Debug, Clone, Copy)]
pub struct Config<'a> {
    /// The container's ID.
    pub id: &'a str,
    /// `linux.cgroupsPath`, or `None` or empty for a default derived from `id`.
    ///
    /// For [`Driver::Cgroupfs`], an absolute path starts at the mount's root, and a relative one at
    /// this process's cgroup. For [`Driver::Systemd`] it is `slice:prefix:name`.
    pub path: Option<&'a str>,
    /// `linux.resources`.
    pub resources: &'a LinuxResources,
    /// The driver that creates the groups.
    pub driver: Driver,
    /// Whether to tolerate permission errors, as long as no limit is requested.
    pub rootless: bool,
    /// The host user to whom a version 2 group is delegated, for a container with a user
    /// namespace, a cgroup namespace and a writable cgroup mount.
    pub owner: Option<u32>,
    /// Additional properties of the systemd unit, from the annotations `org.systemd.property.NAME`.
    /// The values are in GVariant's text format.
    pub properties: &'a [(String, String)],
}

/// The paths of a container's cgroups, stored to find them again.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Paths {
    /// The machine's cgroup mode when they were created.
    pub mode: Mode,
    /// Directory by controller; `""` is the version 2 tree.
    pub groups: BTreeMap<String, PathBuf>,
    /// The systemd unit that they belong to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<Unit>,
    /// Whether to tolerate permission errors.
    #[serde(default)]
    pub rootless: bool,
}

impl Paths {
    /// Returns the directory of a controller's cgroup. On cgroup v2, all controllers share one.
    pub fn of(&self, controller: &str) -> Option<&Path> {
        match self.mode {
            Mode::V2 => self.groups.get(""),
            Mode::V1 | Mode::Hybrid => self.groups.get(controller),
        }
        .map(PathBuf::as_path)
    }

    /// Computes the directories of a new container's cgroups.
    pub(crate) fn plan(hierarchy: &Hierarchy, config: &Config<'_>) -> Result<Self> {
        let given = config.path.unwrap_or("");
        if given.contains('\0') {
            return Err(Error::InvalidPath { path: given.to_owned(), reason: "contains NUL" });
        }

        let (unit, path) = match config.driver {
            Driver::Systemd => {
                let unit = Unit::parse(given, config.id, config.rootless)?;
                let path = unit.group_path(config.rootless)?;
                (Some(unit), path)
            }
            Driver::Cgroupfs if given.is_empty() => (None, PathBuf::from(config.id)),
            Driver::Cgroupfs => (None, PathBuf::from(given)),
        };

        let mut groups = BTreeMap::new();
        for mount in hierarchy.v1_mounts() {
            for controller in &mount.controllers {
                groups.insert(controller.clone(), mount.directory(&path));
            }
        }
        if let Some(v2) = hierarchy.v2().filter(|_| needs_v2(hierarchy, config.resources)) {
            groups.insert(String::new(), v2.directory(&path));
        }
        let planned = Self { mode: hierarchy.mode(), groups, unit, rootless: config.rootless };

        // Limiting, freezing or deleting the root would affect the whole host.
        if planned.groups.values().any(|dir| is_a_mountpoint(hierarchy, dir)) {
            return Err(Error::InvalidPath {
                path: given.to_owned(),
                reason: "names the root of the control groups",
            });
        }
        Ok(planned)
    }
}

/// Returns whether the container gets a v2 cgroup. In hybrid mode it does only for a controller
/// that has no v1 hierarchy, because the directory would otherwise cost time for nothing.
fn needs_v2(hierarchy: &Hierarchy, resources: &LinuxResources) -> bool {
    let only_there = |controller| hierarchy.v1_mount(controller).is_none();
    match hierarchy.mode() {
        Mode::V1 => false,
        Mode::V2 => true,
        Mode::Hybrid => {
            (!resources.hugepage_limits.is_empty() && only_there("hugetlb"))
                || (!resources.rdma.is_empty() && only_there("rdma"))
        }
    }
}

fn is_a_mountpoint(hierarchy: &Hierarchy, directory: &Path) -> bool {
    hierarchy.v1_mounts().iter().any(|mount| mount.mountpoint == directory)
        || hierarchy.v2().is_some_and(|mount| mount.mountpoint == directory)
}
