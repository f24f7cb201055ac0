//! The files stage: accounts, then directories, files and links, then units.

use std::collections::HashSet;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use isopod_base::files::FileError;
use isopod_ignition_config::{Config, Node};

use crate::fetch::Fetcher;
use crate::passwd::Accounts;
use crate::root::{Root, create_directory, create_parents, set_mode, set_owner};
use crate::{Result, refuse, units};

/// The size of the largest file that is appended to, or compared, on a running system.
const MAX_BUFFERED_BYTES: u64 = 1 << 30;

/// The treatment of files and links that exist and have no `overwrite`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Existing {
    /// They are errors, as on Ignition's first boot.
    Refuse,
    /// They are replaced, and nothing is appended twice, so that the stage can be repeated.
    /// Directories are never deleted.
    Converge,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Directory,
    File,
    Link,
}

/// Runs the files stage.
pub fn write_files(
    config: &Config,
    root: &Root,
    fetcher: &Fetcher,
    existing: Existing,
) -> Result<()> {
    let accounts = Accounts::provision(root, &config.passwd)?;
    let storage = &config.storage;
    let lists = [
        (Kind::Directory, &storage.directories),
        (Kind::File, &storage.files),
        (Kind::Link, &storage.links),
    ];
    let mut nodes = Vec::new();
    let mut places = HashSet::new();
    for (kind, list) in lists {
        for node in list {
            let place = root.join(&node.path)?;
            if !places.insert(place.clone()) {
                return Err(refuse(&node.path, "another entry leads to this place through a link"));
            }
            nodes.push((node.hard, place.iter().count(), kind, node));
        }
    }
    // Parents come before their children, and hard links after their targets.
    nodes.sort_by_key(|&(hard, depth, ..)| (hard, depth));
    for (_, _, kind, node) in nodes {
        tracing::info!("writing {}", node.path);
        // An earlier link may have changed where the path leads.
        let place = root.join(&node.path)?;
        if place == root.join("/")? && (node.overwrite || kind != Kind::Directory) {
            return Err(refuse(&node.path, "the root directory cannot be replaced"));
        }
        let owner = (accounts.uid(&node.user)?, accounts.gid(&node.group)?);
        make_room(node, kind, &place, existing)?;
        create_parents(&place)?;
        match kind {
            Kind::Directory if place.is_dir() => {}
            Kind::Directory => create_directory(&place, 0o755)?,
            Kind::File => write_file(node, &place, fetcher, existing)?,
            Kind::Link => write_link(node, &place, root, existing)?,
        }
        if !node.hard {
            // Changing the owner clears setuid bits, so the mode comes second.
            set_owner(&place, owner.0, owner.1)?;
            node.mode.map_or(Ok(()), |mode| set_mode(&place, mode as u32))?;
        }
    }
    units::write(&config.systemd.units, root)?;
    let top = root.join("/")?;
    let synced = File::open(&top).and_then(|top| Ok(rustix::fs::syncfs(top)?));
    Ok(synced.map_err(FileError::at("sync", &top))?)
}

/// Deletes what is in the way of a node, if that is allowed.
fn make_room(node: &Node, kind: Kind, place: &Path, existing: Existing) -> Result<()> {
    let Ok(found) = fs::symlink_metadata(place) else { return Ok(()) };
    let converges = existing == Existing::Converge;
    let removed = match kind {
        Kind::Directory if found.is_dir() && (converges || !node.overwrite) => Ok(()),
        Kind::File if found.is_file() && (converges || node.overwrite) => Ok(()),
        Kind::File if found.is_file() && node.contents.source.is_none() => Ok(()),
        Kind::Link if !found.is_dir() && !node.overwrite => Ok(()),
        _ if found.is_dir() && converges => return Err(refuse(&node.path, "a directory is there")),
        _ if found.is_dir() && node.overwrite => fs::remove_dir_all(place),
        _ if node.overwrite => fs::remove_file(place),
        _ => return Err(refuse(&node.path, "it exists already: set overwrite to replace it")),
    };
    Ok(removed.map_err(FileError::at("remove", place))?)
}

/// Returns the bytes that a file has once [`Existing::Converge`] has written it.
pub fn desired_contents(node: &Node, place: &Path, fetcher: &Fetcher) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let keeps = node.contents.source.is_none();
    if keeps && place.is_file() {
        bytes = fs::read(place).map_err(FileError::at("read", place))?;
    }
    fetcher.copy(&node.contents, &mut bytes, MAX_BUFFERED_BYTES)?;
    let old_length = bytes.len();
    for resource in &node.append {
        let mut fragment = Vec::new();
        fetcher.copy(resource, &mut fragment, MAX_BUFFERED_BYTES)?;
        let mut windows = bytes[..old_length].windows(fragment.len().max(1));
        if !(keeps && windows.any(|window| window == fragment)) {
            bytes.extend(fragment);
        }
    }
    Ok(bytes)
}

/// Writes beside the file and renames, so that a failed download changes nothing.
fn write_file(node: &Node, place: &Path, fetcher: &Fetcher, existing: Existing) -> Result<()> {
    let kept = fs::metadata(place).ok().filter(|_| node.contents.source.is_none());
    if kept.is_some() && node.append.is_empty() {
        return Ok(());
    }
    let failed = || FileError::at("write", place);
    let directory = place.parent().unwrap_or(place);
    let mut file = tempfile::NamedTempFile::new_in(directory).map_err(failed())?;
    if kept.is_some() && existing == Existing::Converge {
        fs::write(file.path(), desired_contents(node, place, fetcher)?).map_err(failed())?;
    } else {
        if kept.is_some() {
            File::open(place)
                .and_then(|mut old| std::io::copy(&mut old, &mut file))
                .map_err(failed())?;
        }
        for resource in [&node.contents].into_iter().chain(&node.append) {
            fetcher.copy(resource, &mut file, u64::MAX)?;
        }
    }
    if let Some(kept) = &kept {
        set_owner(file.path(), Some(kept.uid()), Some(kept.gid()))?;
    }
    let mode = node.mode.map(|mode| mode as u32 & 0o777).or(kept.map(|kept| kept.mode()));
    set_mode(file.path(), mode.unwrap_or(0o644))?;
    file.as_file().sync_all().map_err(failed())?;
    file.persist(place).map_err(|failure| failed()(failure.error))?;
    Ok(())
}

fn write_link(node: &Node, place: &Path, root: &Root, existing: Existing) -> Result<()> {
    let target = node.target.as_deref().unwrap_or_default();
    let original = if node.hard { Some(root.join(target)?) } else { None };
    let identity =
        |path: &Path| fs::symlink_metadata(path).ok().map(|file| (file.dev(), file.ino()));
    if identity(place).is_some() {
        let is_right = match &original {
            Some(original) => identity(original) == identity(place),
            None => fs::read_link(place).is_ok_and(|found| found == Path::new(target)),
        };
        if is_right {
            return Ok(());
        }
        if existing == Existing::Refuse {
            return Err(refuse(&node.path, "it exists already: set overwrite to replace it"));
        }
        fs::remove_file(place).map_err(FileError::at("remove", place))?;
    }
    let created = match original {
        Some(original) => fs::hard_link(original, place),
        None => std::os::unix::fs::symlink(target, place),
    };
    Ok(created.map_err(FileError::at("create the link", place))?)
}
