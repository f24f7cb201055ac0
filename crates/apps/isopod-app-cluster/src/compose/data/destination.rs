//! The paths at which a server lets a project's directory arrive.
//!
//! The server, as root, renames whatever is at the destination. The path cannot be trusted: a user
//! who may edit a namespace can name any path, and the owner of a checkout can put links into it.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use isopod_app_service::is_data_path;

const SYSTEM_TREES: [&str; 18] = [
    "/bin",
    "/boot",
    "/etc",
    "/lib",
    "/lib64",
    "/sbin",
    "/usr/bin",
    "/usr/lib",
    "/usr/lib64",
    "/usr/libexec",
    "/usr/local/bin",
    "/usr/local/sbin",
    "/usr/sbin",
    "/usr/share",
    "/var/lib/docker",
    "/var/lib/isopod",
    "/var/lib/kubelet",
    "/var/spool",
];

/// Reports whether a path may hold a project's data: it neither lies in nor contains a directory of
/// the system, and is no home or top-level directory.
pub(super) fn may_hold_data(path: &Path) -> bool {
    let is_odd = |part: Component<'_>| part == Component::ParentDir || part.as_os_str() == ".ssh";
    let is_system =
        SYSTEM_TREES.iter().any(|tree| path.starts_with(tree) || Path::new(tree).starts_with(path));
    let is_top = path.parent().is_none_or(|it| it == Path::new("/") || it == Path::new("/home"));
    path.is_absolute()
        && !path.components().any(is_odd)
        && is_data_path(path)
        && !is_system
        && !is_top
}

/// Returns a link on the way to a path that another account than root has made.
pub(super) fn foreign_link(path: &Path) -> io::Result<Option<&Path>> {
    for part in path.ancestors() {
        match part.symlink_metadata() {
            Ok(found) if found.is_symlink() && found.uid() != 0 => return Ok(Some(part)),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(None)
}

/// Follows the links in the longest leading part of a path that can be resolved, and keeps the rest.
///
/// A part that cannot be examined is treated like a missing one. For a destination, callers first
/// run [`foreign_link`], which reports such a part.
pub(super) fn resolve(path: &Path) -> PathBuf {
    let through =
        |above: &Path| Some(above.canonicalize().ok()?.join(path.strip_prefix(above).ok()?));
    path.ancestors().find_map(through).unwrap_or_else(|| path.to_owned())
}

/// Reports whether a mount has data of a directory. A monitor's mount of `/` does not count.
pub(super) fn overlaps(directory: &Path, mounted: &Path) -> bool {
    let (directory, mounted) = (resolve(directory), resolve(mounted));
    mounted.starts_with(&directory) || directory.starts_with(&mounted) && may_hold_data(&mounted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machines_own_directories_hold_no_project_data() {
        for path in ["/srv/shop/data", "/home/me/data", "/var/lib/shop/data"] {
            assert!(may_hold_data(path.as_ref()), "{path}");
        }
        for path in [
            "/etc/isopod",
            "/root/.ssh",
            "/usr/lib64/security",
            "/var/lib/isopod",
            "/var/lib",
            "/home/me",
            "/srv/../etc",
            "/",
            "a/b",
        ] {
            assert!(!may_hold_data(path.as_ref()), "{path}");
        }
    }
}
