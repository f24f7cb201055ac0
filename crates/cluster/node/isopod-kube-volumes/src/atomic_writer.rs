//! The content of ConfigMap, Secret, downward API and projected volumes, replaced atomically.
//!
//! ```text
//! key -> ..data/key      ..data -> ..VERSION      ..VERSION/key
//! ```
//!
//! Programs that reload their configuration watch for the rename of `..data`. Containers mount
//! these volumes read-only, so nobody else changes the tree.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::{Component, Path, PathBuf};

use isopod_base::times::Timestamp;

use crate::{Error, at};

const DATA: &str = "..data";

/// One file of a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    /// The content.
    pub bytes: Vec<u8>,
    /// The permission bits.
    pub mode: u32,
    /// The owner, if not root.
    pub user: Option<u32>,
}

/// The files of a volume by relative path.
pub type Payload = BTreeMap<PathBuf, File>;

/// Makes `payload` the content of `volume`, and returns whether that changed it. With `fs_group`,
/// the files belong to that group and are readable by it.
pub fn write_payload(
    volume: &Path,
    payload: &Payload,
    fs_group: Option<u32>,
) -> Result<bool, Error> {
    let mut visible = BTreeSet::new();
    for path in payload.keys() {
        let parts: Vec<_> = path.components().filter(|part| *part != Component::CurDir).collect();
        let is_inside = parts.iter().all(|part| matches!(part, Component::Normal(_)));
        let first = parts.first().map(|part| part.as_os_str());
        let first = first.filter(|name| is_inside && !name.as_encoded_bytes().starts_with(b".."));
        visible.insert(first.ok_or_else(|| Error::Escapes(path.clone()))?);
    }
    let changed = !holds(&volume.join(DATA), payload);
    if changed {
        publish(volume, payload, fs_group).map_err(at("write", volume))?;
    }
    // This also completes a write that was interrupted.
    link_and_prune(volume, &visible).map_err(at("update", volume))?;
    Ok(changed)
}

/// Creates the directory or file at `path` in a volume, on which another volume is mounted.
pub fn create_mount_point(volume: &Path, path: &Path, is_directory: bool) -> Result<(), Error> {
    let is_inside = path.components().all(|part| matches!(part, Component::Normal(_)));
    if !is_inside || path.as_os_str().as_encoded_bytes().starts_with(b"..") {
        return Err(Error::Escapes(path.to_owned()));
    }

    let target = volume.join(path);
    if target.exists() {
        return Ok(());
    }
    let created = match target.parent().filter(|_| !is_directory) {
        Some(parent) => fs::create_dir_all(parent).and_then(|()| fs::write(&target, "")),
        None => fs::create_dir_all(&target),
    };
    created.map_err(at("create the mount point", &target))
}

fn holds(data: &Path, payload: &Payload) -> bool {
    count_files(data).ok() == Some(payload.len())
        && payload
            .iter()
            .all(|(path, file)| fs::read(data.join(path)).is_ok_and(|old| old == file.bytes))
}

fn count_files(directory: &Path) -> io::Result<usize> {
    let count = |entry: fs::DirEntry| {
        if entry.file_type()?.is_dir() { count_files(&entry.path()) } else { Ok(1) }
    };
    fs::read_dir(directory)?.map(|entry| count(entry?)).sum()
}

fn publish(volume: &Path, payload: &Payload, fs_group: Option<u32>) -> io::Result<()> {
    let name = format!(
        "..{}",
        Timestamp::now().rfc3339_nanos().replace(['-', 'T', ':'], "_").replace('Z', "")
    );
    let version = volume.join(&name);
    let (directory_mode, group_bits) =
        if fs_group.is_some() { (0o2755, 0o440) } else { (0o755, 0) };
    let own = |path: &Path, user, mode| {
        chown(path, user, fs_group)?;
        fs::set_permissions(path, Permissions::from_mode(mode))
    };
    let parents = payload.keys().flat_map(|path| path.ancestors().skip(1));
    for directory in parents.chain([Path::new("")]).collect::<BTreeSet<_>>() {
        fs::create_dir_all(version.join(directory))?;
        own(&version.join(directory), None, directory_mode)?;
    }
    for (path, file) in payload {
        fs::write(version.join(path), &file.bytes)?;
        own(&version.join(path), file.user, file.mode | group_bits)?;
    }
    let link = volume.join("..data_tmp");
    // A crash may have left one. If it stays, the next line fails.
    fs::remove_file(&link).ok();
    symlink(name, &link)?;
    fs::rename(link, volume.join(DATA))
}

fn link_and_prune(volume: &Path, visible: &BTreeSet<&OsStr>) -> io::Result<()> {
    for name in visible.iter().filter(|name| volume.join(name).symlink_metadata().is_err()) {
        symlink(Path::new(DATA).join(name), volume.join(name))?;
    }
    let current = fs::read_link(volume.join(DATA))?;
    for entry in fs::read_dir(volume)? {
        let entry = entry?;
        let name = entry.file_name();
        let kind = entry.file_type()?;
        // Other entries are mount points for nested volumes.
        if kind.is_symlink() && name != DATA && !visible.contains(&*name) {
            fs::remove_file(entry.path())?;
        } else if kind.is_dir() && name.as_encoded_bytes().starts_with(b"..") && name != current {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(volume: &Path, files: &[(&str, &str)]) -> Result<bool, Error> {
        let file = |text: &str| File { bytes: text.into(), mode: 0o644, user: None };
        write_payload(
            volume,
            &files.iter().map(|(path, text)| (path.into(), file(text))).collect(),
            None,
        )
    }

    #[test]
    fn mount_points_stay_inside_and_survive_an_update() {
        let directory = tempfile::tempdir().unwrap();
        let volume = directory.path();
        write(volume, &[("a", "1")]).unwrap();
        for (path, is_directory) in [("tls/deep", true), ("etc/key", false), ("a", false)] {
            create_mount_point(volume, path.as_ref(), is_directory).unwrap();
        }
        assert_eq!(fs::read(volume.join("a")).unwrap(), b"1");

        write(volume, &[("a", "2")]).unwrap();
        assert!(volume.join("tls/deep").is_dir() && volume.join("etc/key").is_file());
        for path in ["../x", "/x", "b/../../x", "..data/x"] {
            let outcome = create_mount_point(volume, path.as_ref(), true);
            assert!(matches!(outcome, Err(Error::Escapes(_))), "{path}");
        }
    }

    #[test]
    fn an_update_replaces_all_files_and_leaves_no_old_version() {
        let directory = tempfile::tempdir().unwrap();
        let volume = directory.path();
        assert!(write(volume, &[("a", "1"), ("b/c", "2")]).unwrap());
        assert!(!write(volume, &[("a", "1"), ("b/c", "2")]).unwrap());
        assert!(write(volume, &[("b/c", "2")]).unwrap());
        assert!(write(volume, &[("b/c", "3")]).unwrap());
        assert_eq!(fs::read(volume.join("b/c")).unwrap(), b"3");
        assert_eq!(fs::read_dir(volume).unwrap().count(), 3);
        for path in ["../x", "/x", "b/../../x", "..data", "", "."] {
            assert!(matches!(write(volume, &[(path, "")]), Err(Error::Escapes(_))), "{path}");
        }
    }
}
