//! Replaces a local file or tree with a snapshot's, only once the new one is on disk.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown};
use std::path::{Path, PathBuf};

use isopod_archive::{is_mount_point, list};
use isopod_base::Digest;
use rustic_core::repofile::Node;
use rustix::fs::{CWD, RenameFlags, renameat, renameat_with, syncfs};
use rustix::io::Errno;

use super::extract::{Extraction, set_attributes};
use crate::{Error, Reader, Result, local};

const STAGE_PREFIX: &str = ".isopod-restore-";
const PREVIOUS_PREFIX: &str = "isopod-before-restore-";

/// A tree of a snapshot that is on disk beside its target. Dropping it deletes it.
pub struct Stage {
    target: PathBuf,
    /// The location of the staged tree, or `None` once [`Stage::install`] has begun.
    path: Option<PathBuf>,
    /// Whether the target is a mount point, which cannot be renamed. The stage is then inside it.
    is_mounted: bool,
    node: Node,
    damaged: Vec<PathBuf>,
    warnings: BTreeSet<String>,
}

impl Reader<'_> {
    /// Makes `target` equal to the snapshot's `path`, and deletes what it held. Returns warnings.
    /// If any file is damaged, nothing is changed; [`Reader::stage`] can restore the rest.
    ///
    /// The disk needs room for both. After a crash `target` is the old or the new tree, unless it
    /// is a mount point or its file system cannot exchange two names. Another call completes it.
    pub fn restore(&self, path: &Path, target: &Path) -> Result<Vec<String>> {
        let mut stage = self.stage(path, target)?;
        if let Some(first) = stage.damaged.first() {
            return Err(Error::Damaged(path.join(first)));
        }

        stage.install(false)?;
        remove_stage(target)?;
        Ok(stage.warnings().map(str::to_owned).collect())
    }

    /// Writes the snapshot's `path` beside `target`, which stays as it is and may be in use.
    /// Damaged files are left out. If `path` itself is damaged, it fails with [`Error::Damaged`].
    pub fn stage(&self, path: &Path, target: &Path) -> Result<Stage> {
        let node = self.node(path)?;
        target
            .parent()
            .map_or(Ok(()), fs::create_dir_all)
            .map_err(Error::file("create", target))?;

        let is_mounted = node.is_dir() && is_mount_point(CWD, target);
        let name = stage_name(target);
        let place = if is_mounted { target.join(&name) } else { target.with_file_name(&name) };
        remove(&place).map_err(Error::file("remove", &place))?;
        let mut stage = Stage {
            target: target.to_owned(),
            path: Some(place.clone()),
            is_mounted,
            node,
            damaged: Vec::new(),
            warnings: BTreeSet::new(),
        };

        let (parent, c_name) = local::open_parent(&place).map_err(Error::file("create", &place))?;
        let parent_path = place.parent().unwrap_or(&place);
        let extraction = Extraction::run(self, parent.as_fd(), parent_path, &c_name, &stage.node)?;
        syncfs(&parent).map_err(Error::file("sync", &place))?;

        // Files are damaged if they could not be extracted, or if an earlier repair has lost them.
        let unextracted = extraction.damaged.iter().filter_map(|it| it.strip_prefix(&name).ok());
        let losses = self.losses()?;
        let lost = losses.iter().filter_map(|it| it.strip_prefix(path).ok());
        stage.damaged = unextracted.chain(lost).map(Path::to_owned).collect();
        stage.warnings = extraction.warnings;

        let is_root_damaged = stage.damaged.iter().any(|it| it.as_os_str().is_empty());
        if is_root_damaged {
            return Err(Error::Damaged(path.to_owned()));
        }
        Ok(stage)
    }
}

impl Stage {
    /// Returns the location of the staged tree, until it is installed.
    pub fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    /// Returns the files that are left out and the directories that are left empty, relative to
    /// the target.
    pub fn damaged(&self) -> &[PathBuf] {
        &self.damaged
    }

    /// Returns messages about attributes that could not be set.
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        self.warnings.iter().map(String::as_str)
    }

    /// Returns whether the target holds anything but directories and stages.
    pub fn would_replace_files(&self) -> Result<bool> {
        has_files(&self.target).map_err(Error::file("read", &self.target))
    }

    /// Gives the tree those of the target's entries that the backup has left out on purpose. They are
    /// hard links, so the previous tree stays whole. Nothing may write to the target meanwhile.
    pub fn keep_excluded(&self, is_excluded: impl Fn(&Path) -> bool) -> Result<()> {
        let Some(place) = &self.path else { return Ok(()) };
        let keep = || -> io::Result<()> {
            let mut pending = vec![PathBuf::new()];
            while let Some(directory) = pending.pop() {
                let (old, new) = (self.target.join(&directory), place.join(&directory));
                // A link in either tree may lead anywhere.
                if !is_directory(&old)? || !is_directory(&new)? {
                    continue;
                }
                for entry in fs::read_dir(&old)? {
                    let name = entry?.file_name();
                    if is_stage(&name) {
                        continue;
                    }
                    // The filter may look at other files, and so have decided otherwise for the backup.
                    let is_saved = new.join(&name).symlink_metadata().is_ok();
                    match !is_saved && is_excluded(&directory.join(&name)) {
                        true => link_tree(&old.join(&name), &new.join(&name))?,
                        false => pending.push(directory.join(name)),
                    }
                }
            }
            Ok(syncfs(fs::File::open(place.parent().unwrap_or(place))?)?)
        };
        keep().map_err(Error::file("keep the excluded files of", &self.target))
    }

    /// Puts the tree in its target's place, and returns where the previous one is now, if anywhere.
    ///
    /// With `keeps_previous`, that place is permanent. Otherwise [`remove_stage`] frees it.
    pub fn install(&mut self, keeps_previous: bool) -> Result<Option<PathBuf>> {
        let Some(place) = self.path.take() else { return Ok(None) };
        let target = &self.target;
        let (parent, name) = local::open_parent(target).map_err(Error::file("replace", target))?;

        let previous = if self.is_mounted {
            let previous = keeps_previous.then(|| target.join(previous_name()));
            move_contents(&place, target, previous.as_deref())
                .map_err(Error::file("replace", target))?;
            set_attributes(parent.as_fd(), &name, target, &self.node, &mut self.warnings)?;
            previous
        } else {
            let had_previous = exchange(&place, target).map_err(Error::file("replace", target))?;
            if !had_previous {
                None
            } else if keeps_previous {
                Some(keep_previous(&place)?)
            } else {
                Some(place)
            }
        };

        let changed = if self.is_mounted { fs::File::open(target) } else { Ok(parent.into()) };
        changed.and_then(|it| sync_directory(&it)).map_err(Error::file("sync", target))?;
        Ok(previous)
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        // A full disk must get its space back. If this fails, the next restore removes the stage.
        if let Some(path) = &self.path {
            remove(path).ok();
        }
    }
}

fn is_directory(path: &Path) -> io::Result<bool> {
    // With a slash at its end, a path would follow a link.
    match path.components().as_path().symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        metadata => Ok(metadata?.is_dir()),
    }
}

/// Repeats a file or a tree with hard links. A mount point becomes an empty directory.
fn link_tree(from: &Path, to: &Path) -> io::Result<()> {
    let mut pending = vec![(from.to_owned(), to.to_owned())];
    while let Some((from, to)) = pending.pop() {
        let metadata = from.symlink_metadata()?;
        if !metadata.is_dir() {
            match fs::hard_link(&from, &to) {
                // Some network file systems have no hard links.
                Err(error) if metadata.is_file() && error.kind() != ErrorKind::AlreadyExists => {
                    fs::copy(from, &to)?;
                    chown(&to, Some(metadata.uid()), Some(metadata.gid()))?;
                }
                linked => linked?,
            }
            continue;
        }

        DirBuilder::new().mode(0o700).create(&to)?;
        chown(&to, Some(metadata.uid()), Some(metadata.gid()))?;
        fs::set_permissions(&to, metadata.permissions())?;
        if !is_mount_point(CWD, &from) {
            for entry in fs::read_dir(&from)? {
                let name = entry?.file_name();
                pending.push((from.join(&name), to.join(name)));
            }
        }
    }
    Ok(())
}

fn has_files(root: &Path) -> io::Result<bool> {
    let mut pending = vec![root.to_owned()];
    while let Some(path) = pending.pop() {
        let metadata = match path.symlink_metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            metadata => metadata?,
        };
        if !metadata.is_dir() {
            return Ok(true);
        }
        for entry in fs::read_dir(&path)? {
            let entry = entry?;
            if !is_stage(&entry.file_name()) {
                pending.push(entry.path());
            }
        }
    }
    Ok(false)
}

/// Gives the previous tree of a [`Stage::install`] a name that no later restore deletes.
pub fn keep_previous(previous: &Path) -> Result<PathBuf> {
    let kept = previous.with_file_name(previous_name());
    fs::rename(previous, &kept).map_err(Error::file("rename", previous))?;
    Ok(kept)
}

/// Returns the place of a target's stage, which after the exchange has the previous tree.
#[must_use]
pub fn stage_of(target: &Path) -> PathBuf {
    let name = stage_name(target);
    // A stage that is missed because `target` cannot be examined only takes space until the next restore.
    let is_mounted = is_mount_point(CWD, target) && target.is_dir();
    if is_mounted { target.join(name) } else { target.with_file_name(name) }
}

/// Deletes what a restore has left beside a target, if anything.
pub fn remove_stage(target: &Path) -> Result<()> {
    let stage = stage_of(target);
    remove(&stage).map_err(Error::file("remove", &stage))
}

/// Returns whether a name is that of an interrupted restore's remains.
pub(super) fn is_stage(name: &OsStr) -> bool {
    name.as_bytes().starts_with(STAGE_PREFIX.as_bytes())
}

/// The name is the same each time, so that the remains of an interrupted run are found.
fn stage_name(target: &Path) -> String {
    let digest = Digest::sha256(target.file_name().unwrap_or_default().as_bytes());
    format!("{STAGE_PREFIX}{}", digest.short())
}

/// Syncs a directory, or its whole file system: some network file systems cannot sync one directory.
fn sync_directory(directory: &fs::File) -> io::Result<()> {
    Ok(directory.sync_all().or_else(|_| syncfs(directory))?)
}

fn previous_name() -> String {
    format!("{PREVIOUS_PREFIX}{}", &isopod_base::id::full()[..8])
}

/// Swaps two entries of one directory, atomically where possible. Returns whether the target existed.
fn exchange(stage: &Path, target: &Path) -> io::Result<bool> {
    match renameat_with(CWD, stage, CWD, target, RenameFlags::EXCHANGE) {
        Ok(()) => return Ok(true),
        // NFS, for one, cannot exchange, and overlayfs cannot rename a lower layer's directory.
        Err(Errno::NOENT | Errno::INVAL | Errno::NOSYS | Errno::XDEV) => {}
        Err(error) => return Err(error.into()),
    }

    // A target that is wrongly taken for missing would be overwritten, and not kept.
    let exists = match fs::symlink_metadata(target) {
        Ok(_) => true,
        Err(error) if error.kind() == ErrorKind::NotFound => false,
        Err(error) => return Err(error),
    };
    let aside = target.with_file_name(previous_name());
    if exists {
        move_tree(target, &aside)?;
    }
    fs::rename(stage, target)?;
    if exists {
        fs::rename(aside, stage)?;
    }
    Ok(exists)
}

/// Renames a file or a tree. A directory that overlayfs cannot rename is moved entry by entry.
fn move_tree(from: &Path, to: &Path) -> io::Result<()> {
    let error = match fs::rename(from, to) {
        Err(error) if error.kind() == ErrorKind::CrossesDevices => error,
        renamed => return renamed,
    };
    let metadata = fs::symlink_metadata(from)?;
    if !metadata.is_dir() || is_mount_point(CWD, from) {
        return Err(error);
    }

    DirBuilder::new().mode(0o700).create(to)?;
    for entry in fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()? {
        move_tree(&entry.path(), &to.join(entry.file_name()))?;
    }
    chown(to, Some(metadata.uid()), Some(metadata.gid()))?;
    fs::set_permissions(to, metadata.permissions())?;
    fs::remove_dir(from)
}

/// Replaces the entries of a mount point with those of the stage inside it. The old entries move to
/// `previous`, or are deleted. The previous trees that earlier restores have kept stay where they are.
fn move_contents(stage: &Path, target: &Path, previous: Option<&Path>) -> io::Result<()> {
    let (mount, stage_name) = local::open_parent(stage)?;
    let staged = local::open_directory(mount.as_fd(), &stage_name)?;

    let new_names = list(&staged)?;
    let mut old_names = list(&mount)?;
    // A kept tree is replaced only if the snapshot has an entry of the same name. That happens if
    // the backup was taken after the tree was kept.
    old_names.retain(|name| {
        !name.to_bytes().starts_with(PREVIOUS_PREFIX.as_bytes()) || new_names.contains(name)
    });
    if let Some(previous) = previous {
        DirBuilder::new().mode(0o700).create(previous)?;
    }
    for name in old_names.iter().filter(|name| **name != stage_name).map(|it| local::os_str(it)) {
        match previous {
            Some(previous) => move_tree(&target.join(name), &previous.join(name))?,
            None => remove(&target.join(name))?,
        }
    }

    for name in new_names {
        renameat(&staged, &name, &mount, &name)?;
    }
    fs::remove_dir(stage)
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
