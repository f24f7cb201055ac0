//! Decides which mounts hold an application's data. It does no IO.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use isopod_compose::{Node, Project};
use isopod_compose_executor::is_copy;
use isopod_docker_types::MountPoint;

use crate::moving::machines::agent::Entry;
use crate::moving::record::EngineData;

/// Everything below these belongs to the machine.
const SYSTEM_TREES: [&str; 15] = [
    "/bin",
    "/boot",
    "/dev",
    "/lib",
    "/lib64",
    "/proc",
    "/run",
    "/sbin",
    "/sys",
    "/usr/bin",
    "/usr/lib",
    "/usr/share",
    "/var/lib/docker",
    "/var/lib/isopod",
    "/var/run",
];
/// These belong to the machine, and a directory in them may be an application's.
const SYSTEM_DIRECTORIES: [&str; 9] =
    ["/", "/etc", "/home", "/root", "/tmp", "/usr", "/var", "/var/lib", "/var/log"];

/// The source of a mount on the target.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Copied(EngineData),
    /// It is read-only, and `up` sends it if the client has it.
    FromProject,
    /// The target's own path is mounted.
    Stays,
    /// It has no content that outlives a container.
    Empty,
}

/// Decides what becomes of a mount. `data` are the locations of the project's relative paths, and
/// `paths` the sources of bind mounts that exist.
pub(super) fn fate(
    project: &Project,
    data: &[PathBuf],
    mount: &MountPoint,
    paths: &BTreeMap<PathBuf, Entry>,
) -> Result<Fate> {
    match mount.kind.as_str() {
        "volume" if is_copy(&mount.name) => Ok(Fate::FromProject),
        "volume" => {
            let is_external = |volume: &Node| {
                volume.get("external").is_some()
                    && volume.get("name").and_then(Node::as_str) == Some(&mount.name)
            };
            ensure!(
                !project.volumes.values().any(is_external),
                "{} is an external volume, which cannot be moved",
                mount.name
            );
            Ok(Fate::Copied(EngineData::Volume(mount.name.clone())))
        }
        "bind" => {
            let source = Path::new(&mount.source);
            let own = data.iter().find(|it| source.starts_with(it)).unwrap_or(&project.directory);
            fate_of_path(source, paths.get(source), mount.rw, own)
        }
        _ => Ok(Fate::Empty),
    }
}

fn fate_of_path(
    path: &Path,
    entry: Option<&Entry>,
    is_writable: bool,
    project_directory: &Path,
) -> Result<Fate> {
    let Some(entry) = entry else { return Ok(Fate::Empty) };
    let is_in_project = path.starts_with(project_directory);
    let is_system = |path: &Path| {
        SYSTEM_DIRECTORIES.iter().any(|it| path == Path::new(it))
            || !is_in_project && SYSTEM_TREES.iter().any(|tree| path.starts_with(tree))
    };

    // Compose files often mount /etc/timezone and its like without `:ro`.
    let is_setting = entry.is_file && path.parent() == Some(Path::new("/etc"));

    if is_setting || is_system(path) || is_system(&entry.resolved) {
        Ok(Fate::Stays)
    } else if !is_writable {
        Ok(if is_in_project { Fate::FromProject } else { Fate::Stays })
    } else if entry.is_directory {
        Ok(Fate::Copied(EngineData::Directory(path.to_owned())))
    } else if entry.is_file {
        bail!(
            "{} is a single file that a service can write to, and cannot be moved: mount it with \
             :ro, or mount its directory",
            path.display()
        )
    } else {
        Ok(Fate::Stays)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_moves_and_the_machines_own_files_stay() {
        for (path, resolved, kind, is_writable, expected) in [
            ("/srv/shop/data", "", 'd', true, "Copied"),
            ("/srv/shop", "", 'd', true, "Copied"),
            ("/var/lib/postgresql", "", 'd', true, "Copied"),
            ("/etc/letsencrypt", "", 'd', true, "Copied"),
            ("/srv/shop/static", "", 'd', false, "FromProject"),
            ("/srv/shop2/static", "", 'd', false, "Stays"),
            ("/etc/localtime", "/usr/share/zoneinfo/UTC", 'f', true, "Stays"),
            ("/etc/timezone", "", 'f', true, "Stays"),
            ("/var/run/docker.sock", "/run/isopod.sock", 's', true, "Stays"),
            ("/srv/shop/app.sock", "", 's', true, "Stays"),
            ("/srv/shop/root", "/", 'd', true, "Stays"),
            ("/var/log/", "", 'd', true, "Stays"),
            ("/var/lib/isopod/volumes", "", 'd', true, "Stays"),
            ("/srv/shop/db.sqlite", "", 'f', true, "single file"),
        ] {
            let entry = Entry {
                resolved: if resolved.is_empty() { path } else { resolved }.into(),
                is_directory: kind == 'd',
                is_file: kind == 'f',
                is_empty: false,
                inode: 1,
            };
            let fate = fate_of_path(path.as_ref(), Some(&entry), is_writable, "/srv/shop".as_ref());
            assert!(format!("{fate:?}").contains(expected), "{path}: {fate:?}");
        }
    }
}
