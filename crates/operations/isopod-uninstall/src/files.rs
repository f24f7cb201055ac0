//! Measures and deletes trees without following a symbolic link or entering a mount.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use isopod_base::files::{FileError, ignore_missing, list};

/// Like [`list`], for a search in places that may vanish or belong to others, such as `/proc`. An
/// unreadable directory is empty, so no refusal and no question may depend on this.
pub(crate) fn entries(directory: &Path) -> Vec<PathBuf> {
    list(directory).unwrap_or_default()
}

/// Makes a path absolute, and resolves the links in as much of it as exists.
pub(crate) fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    path.canonicalize().unwrap_or_else(|_| match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) => resolve(parent).join(name),
        _ => path.clone(),
    })
}

/// Returns the space that the readable part of a tree takes.
pub(crate) fn size_bytes(tree: &Path, mount_points: &[PathBuf]) -> u64 {
    let mut pending = vec![tree.to_owned()];
    let mut linked = HashSet::new();
    let mut total = 0;

    while let Some(path) = pending.pop() {
        if mount_points.contains(&path) {
            continue;
        }
        let Ok(file) = path.symlink_metadata() else { continue };
        if file.is_dir() {
            pending.extend(entries(&path));
        }
        if file.is_dir() || file.nlink() == 1 || linked.insert(file.ino()) {
            total += file.blocks() * 512;
        }
    }
    total
}

/// Deletes a file or a tree, except for the mount points in it and the directories that lead to
/// them. The path must be free of links, as those of the mount table are.
pub(crate) fn remove(path: &Path, mount_points: &[PathBuf]) -> Result<(), FileError> {
    if mount_points.iter().any(|point| point == path) {
        return Ok(());
    }
    if mount_points.iter().any(|point| point.starts_with(path)) {
        return list(path)?.iter().try_for_each(|entry| remove(entry, mount_points));
    }

    // `remove_dir_all` unlinks a symbolic link, and does not follow one that appears meanwhile.
    let removed = path.symlink_metadata().and_then(|file| match file.is_dir() {
        true => fs::remove_dir_all(path),
        false => fs::remove_file(path),
    });
    ignore_missing(removed).map_err(FileError::at("delete", path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_mounts_lead_nowhere() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        for file in ["home/photo", "data/a/gone", "data/a/nfs/kept", "data/b/gone"] {
            fs::create_dir_all(path(file).parent().unwrap()).unwrap();
            fs::write(path(file), [1; 8192]).unwrap();
        }
        for link in ["data/link", "data/a/link", "data/b/link"] {
            std::os::unix::fs::symlink(path("home"), path(link)).unwrap();
        }
        let mount_points = [path("data/a/nfs"), "/".into()];
        assert_eq!(size_bytes(&path("data/a/nfs"), &mount_points), 0);

        remove(&path("data"), &mount_points).unwrap();
        remove(&path("missing"), &mount_points).unwrap();

        assert_eq!(entries(&path("data")), [path("data/a")]);
        assert_eq!(entries(&path("data/a")), [path("data/a/nfs")]);
        assert!(path("data/a/nfs/kept").exists() && path("home/photo").exists());
    }
}
