//! Reads mount tables, to find out who uses a directory.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use isopod_base::path::from_mount_table;

use crate::directories;
use crate::output::warn;

/// A line of `/proc/PID/mountinfo`.
struct Mount {
    device: Vec<u8>,
    /// The directory of the file system that is mounted.
    root: PathBuf,
    point: PathBuf,
    /// The writable layer, if it is an overlay.
    upper: Option<PathBuf>,
}

/// Returns a mount point below `path`, whose files a replacement of `path` would delete.
pub(crate) fn mount_below(path: &Path) -> Option<PathBuf> {
    let mut points = own_table().into_iter().map(|mount| mount.point);
    points.find(|point| point.starts_with(path) && point != path)
}

/// Returns the writable layer of the overlay that is mounted on `point`.
pub(crate) fn upper_directory(point: &Path) -> Option<PathBuf> {
    own_table().into_iter().rfind(|mount| mount.point == point)?.upper
}

/// Returns a process of each mount namespace that has `path`, or a part of it, mounted elsewhere.
fn users_of(path: &Path) -> Vec<PathBuf> {
    let own = own_table();
    let mut namespaces = BTreeSet::new();
    namespaces.extend(std::fs::read_link("/proc/self/ns/mnt"));

    // The entries that are no processes have no mount table, and are dropped below.
    let mut processes = directories::list(Path::new("/proc")).unwrap_or_else(|error| {
        warn(format!("cannot tell which processes use {}: /proc: {error}", path.display()));
        Vec::new()
    });
    processes.retain(|process| {
        // The namespace of a rootless container is hidden from us, but its mount table is not.
        let is_seen =
            std::fs::read_link(process.join("ns/mnt")).is_ok_and(|it| !namespaces.insert(it));
        !is_seen && is_mounted_elsewhere(path, &own, &table(process))
    });
    processes
}

/// Names a process that has `path` mounted, with its container if it has one.
pub(crate) fn describe_user(path: &Path) -> Option<String> {
    let process = users_of(path).into_iter().next()?;
    let pid = process.file_name()?.to_string_lossy();
    Some(match container_of(&process) {
        Some(id) => format!("process {pid} of container {}", &id[..12]),
        None => format!("process {pid}"),
    })
}

/// Returns the IDs of the containers that have `path` mounted. The engine lists no pod's.
pub(crate) fn containers_using(path: &Path) -> BTreeSet<String> {
    users_of(path).iter().filter_map(|process| container_of(process)).collect()
}

/// Returns the ID of a process's container, after which its cgroup is named. A process that has
/// ended meanwhile has none.
fn container_of(process: &Path) -> Option<String> {
    let groups = std::fs::read_to_string(process.join("cgroup")).ok()?;
    let mut words = groups.split(|character: char| !character.is_ascii_hexdigit());
    words.rfind(|word| word.len() == 64).map(str::to_owned)
}

/// Returns whether the table `other` mounts `path`, or a part of it, in a way that `own` does not.
fn is_mounted_elsewhere(path: &Path, own: &[Mount], other: &[Mount]) -> bool {
    // Of mounts on the same point, the last one is visible.
    let holders = own.iter().filter(|mount| path.starts_with(&mount.point));
    let Some(holder) = holders.max_by_key(|mount| mount.point.components().count()) else {
        return false;
    };
    let inside = holder.root.join(path.strip_prefix(&holder.point).unwrap_or(path));

    // A service with a private mount namespace has copies of the host's mounts, and uses none.
    let is_copy = |mount: &Mount| {
        own.iter().any(|it| {
            (&it.device, &it.root, &it.point) == (&mount.device, &mount.root, &mount.point)
        })
    };
    other
        .iter()
        .any(|it| it.device == holder.device && it.root.starts_with(&inside) && !is_copy(it))
}

/// Returns the mounts of this process. Without them the checks of this module find nothing, which is
/// worth a warning, but must not prevent a restore in a rescue system.
fn own_table() -> Vec<Mount> {
    match std::fs::read("/proc/self/mountinfo") {
        Ok(text) => parse(&text),
        Err(error) => {
            warn(format!("cannot check for mounts: /proc/self/mountinfo: {error}"));
            Vec::new()
        }
    }
}

/// Returns the mounts of a process. One that has ended, or that cannot be inspected, has none.
fn table(process: &Path) -> Vec<Mount> {
    parse(&std::fs::read(process.join("mountinfo")).unwrap_or_default())
}

fn parse(text: &[u8]) -> Vec<Mount> {
    let mount = |line: &[u8]| {
        let mut fields = line.split(|byte| *byte == b' ').skip(2);
        let device = fields.next()?.to_vec();
        let root = from_mount_table(fields.next()?);
        let point = from_mount_table(fields.next()?);

        let mut options = fields.last().unwrap_or_default().split(|byte| *byte == b',');
        let upper =
            options.find_map(|option| option.strip_prefix(b"upperdir=")).map(from_mount_table);
        Some(Mount { device, root, point, upper })
    };
    text.split(|byte| *byte == b'\n').filter_map(mount).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_upper_directory_of_an_overlay() {
        let table = parse(b"5 1 0:9 / /etc rw - overlay overlay rw,lowerdir=/etc,upperdir=/var/a\\040b,workdir=/w");
        assert_eq!(table[0].upper.as_deref(), Some(Path::new("/var/a b")));
    }

    #[test]
    fn a_mount_point_is_not_below_itself() {
        let points = own_table().into_iter().map(|mount| mount.point);
        let deepest = points.filter(|point| point.starts_with("/proc")).max().expect("/proc");

        assert_eq!(mount_below(&deepest), None);
        assert!(mount_below(deepest.parent().expect("a parent")).is_some());
    }

    #[test]
    fn uses_of_a_directory() {
        let host = "1 0 8:1 / / rw\n2 1 8:2 /@var /var rw\n3 2 7:0 / /var/sized rw\n";
        for (path, other, expected) in [
            ("/var/my vol", "9 8 8:2 /@var/my\\040vol /data rw", true),
            ("/var/vol", "9 8 8:2 /@var/vol/sub /data rw", true),
            ("/var/vol", "9 8 8:2 /@var/volume /data rw", false),
            ("/var/vol", "9 8 8:1 /@var/vol /data rw", false),
            ("/var/sized", "9 8 7:0 / /data rw", true),
            ("/var/sized", host, false),
        ] {
            let [own, table] = [host, other].map(|text| parse(text.as_bytes()));
            assert_eq!(
                is_mounted_elsewhere(path.as_ref(), &own, &table),
                expected,
                "{path} {other}"
            );
        }
    }
}
