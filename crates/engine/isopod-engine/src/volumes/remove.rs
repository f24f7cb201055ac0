//! Removing volumes, and what a crash has left of them.

use super::list::size_of;
use super::{STAGE, TRASH, VolumeService, files, key};
use crate::background::blocking;
use crate::container_store::Record;
use crate::directory::{make_directory, remove_tree};
use crate::error::{Error, Result};
use crate::filters::{check_filters, is_true, labels_match};
use crate::trace::traced;
use crate::{EventType, Filters, Pruned, Volume, journal};
use isopod_base::files::ignore_missing;
use isopod_journal::Batch;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use tokio::sync::OwnedMutexGuard;

impl VolumeService {
    /// Removes a volume that no container uses. With `force`, a missing volume is no error.
    pub(crate) async fn remove_volume(&self, name: &str, force: bool) -> Result<()> {
        let _removal = self.removal_locks.get(name).lock_owned().await;
        let Some(volume) = self.find_here_or_in_plugins(name).await else {
            return if force { Ok(()) } else { Err(Error::no_volume(name)) };
        };

        let users = self.containers.volume_users(name);
        if !users.is_empty() {
            tracing::debug!(volume = %name, ?users, "refused to remove a volume that is in use");
            return Err(Error::conflict(format_args!(
                "remove {name}: volume is in use - [{}]",
                users.join(", ")
            )));
        }

        if force && volume.is_of_plugin() {
            // The record goes even if the plugin fails or is missing.
            if let Err(error) = self.remove_from_plugin(&volume).await {
                tracing::warn!(volume = %name, error = %error.full_message(), "the plugin failed to remove the volume; dropping its record");
            }
            return self.forget_volume(&volume).await;
        }
        traced(super::span(name), "remove the volume", self.discard_volume(&volume)).await
    }

    async fn find_here_or_in_plugins(&self, name: &str) -> Option<Volume> {
        match self.get(name) {
            Some(volume) => Some(volume),
            None => self.find_in_plugins(name).await,
        }
    }

    /// Deletes the record of a plugin's volume.
    pub(super) async fn forget_volume(&self, volume: &Volume) -> Result<()> {
        journal::commit(&self.journal, Batch::new().delete(key(&volume.name))).await?;
        self.lock().remove(&volume.name);
        self.volume_event("destroy", &volume.name, &volume.driver);
        Ok(())
    }

    /// Removes volumes that no container has: anonymous ones, with the filter `all=true` also
    /// those with a name.
    pub(crate) async fn prune_volumes(&self, filters: &Filters) -> Result<Pruned> {
        check_filters(filters, &["label", "label!", "all"])?;
        let all = filters.get("all").is_some_and(|values| values.iter().any(|v| is_true(v)));
        let data_root = self.config.data_root.clone();
        let holds = blocking(move || Ok(crate::app_holds::AppHolds::read(&data_root))).await?;

        let mut pruned = Pruned::default();
        let volumes: Vec<_> = self.lock().values().cloned().collect();
        for volume in volumes {
            let wanted = (all || volume.anonymous)
                && !holds.has_volume(&volume.name)
                && !volume.is_of_plugin()
                && labels_match(&volume.labels, filters)
                && self.containers.volume_users(&volume.name).is_empty();
            if !wanted {
                continue;
            }
            let size = size_of(volume.mountpoint.clone()).await?;

            // It may have got a user, or been removed, while it was measured.
            let _removal = self.removal_locks.get(&volume.name).lock_owned().await;
            if self.get(&volume.name).is_none()
                || !self.containers.volume_users(&volume.name).is_empty()
            {
                continue;
            }
            self.discard_volume(&volume).await?;
            pruned.reclaimed_bytes += size;
            pruned.removed.push(volume.name);
        }

        let attributes =
            BTreeMap::from([("reclaimed".to_owned(), pruned.reclaimed_bytes.to_string())]);
        self.events.emit(EventType::Volume, "prune", "", attributes);
        Ok(pruned)
    }

    async fn discard_volume(&self, volume: &Volume) -> Result<()> {
        self.discard_volumes(vec![volume.name.clone()], Batch::new()).await
    }

    /// Removes volumes. Their records are deleted in one commit with the changes in `batch`.
    pub(crate) async fn discard_volumes(&self, names: Vec<String>, mut batch: Batch) -> Result<()> {
        // Move the files aside first, so that a failure of any later step can be undone.
        let mut moved = Vec::with_capacity(names.len());
        let mut drivers = Vec::with_capacity(names.len());
        let committed = async {
            for name in &names {
                let volume = self.find_here_or_in_plugins(name).await;
                drivers.push(volume.as_ref().map_or("local".to_owned(), |one| one.driver.clone()));
                batch = batch.delete(key(name));
                match volume {
                    Some(volume) if volume.is_of_plugin() => {
                        self.remove_from_plugin(&volume).await?;
                        continue;
                    }
                    Some(volume) => {
                        self.forget_device(&volume).await;
                        files::unmount_if_mounted(&volume);
                    }
                    None => {}
                }
                moved.push((name, self.move_aside(name)?));
            }
            if !names.is_empty() {
                crate::failpoint::reach("volume.moved");
            }
            journal::commit(&self.journal, batch).await
        };

        if let Err(error) = committed.await {
            for (name, moved) in moved {
                self.move_into_place(&moved, name);
            }
            return Err(error);
        }

        if names.is_empty() {
            return Ok(());
        }
        crate::failpoint::reach("volume.unrecorded");

        // On a full disk a directory may not have been moved aside. Its name stays locked until its
        // files are deleted, or a new volume of that name would lose its files too.
        let mut name_guards = Vec::new();
        for (name, _) in moved.iter().filter(|(name, path)| *path == self.directory(name)) {
            name_guards.push(self.name_lock(name).lock_owned().await);
        }
        for name in &names {
            self.lock().remove(name);
        }

        let moved: Vec<PathBuf> = moved.into_iter().map(|(_, path)| path).collect();
        delete_files(moved).await?;

        for (name, driver) in names.iter().zip(&drivers) {
            self.volume_event("destroy", name, driver);
        }
        Ok(())
    }

    /// Returns the volumes that `rm -v` and `--rm` remove with a container: its anonymous ones
    /// that no other container has. Nothing can claim them until the returned guards are dropped.
    pub(crate) async fn lock_own_volumes(
        &self,
        record: &Record,
    ) -> (Vec<String>, Vec<OwnedMutexGuard<()>>) {
        let mut names = Vec::new();
        let mut guards = Vec::new();
        // Each lock is taken once, and in the order of the names, so that removals cannot deadlock.
        for name in BTreeSet::from_iter(record.anonymous_volumes()) {
            let guard = self.removal_locks.get(&name).lock_owned().await;
            if self.containers.volume_users(&name).iter().all(|user| *user == record.id) {
                names.push(name);
                guards.push(guard);
            }
        }
        (names, guards)
    }

    /// Moves a volume's directory to where nothing finds it, before its record goes. Returns its
    /// path, which is the old one if a full disk has no room for the move.
    fn move_aside(&self, name: &str) -> Result<PathBuf> {
        let trash = self.root.join(TRASH);
        let moved = trash.join(name);
        let renamed = make_directory(&trash, 0o700).and_then(|()| {
            match std::fs::rename(self.directory(name), &moved) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
                renamed => renamed.map_err(Error::io(format_args!("remove volume {name}"))),
            }
        });

        match renamed {
            Ok(()) => Ok(moved),
            Err(error) if isopod_images::is_disk_full(&error) => Ok(self.directory(name)),
            Err(error) => Err(error),
        }
    }

    /// Moves the directory of a volume that has a record to its place. After a failure, the
    /// engine's next start tries again.
    fn move_into_place(&self, from: &Path, name: &str) {
        if let Err(error) = std::fs::rename(from, self.directory(name)) {
            tracing::warn!(volume = %name, %error, "failed to restore the volume's directory");
        }
    }

    /// Clears away what crashes left, and mounts the volumes that have a size.
    pub(crate) fn clean(&self) {
        let known = self.lock().clone();
        self.restore_or_delete_moved(&known);
        self.remove_empty_unrecorded(&known);

        let is_sized =
            |volume: &&Volume| !volume.is_of_plugin() && volume.options.contains_key("size");
        for volume in known.values().filter(is_sized) {
            if let Err(error) = files::mount(volume) {
                tracing::error!(volume = %volume.name, error = %error.full_message(), "failed to mount the volume's disk");
            }
            if let Err(error) = isopod_images::Disk::at(&volume.mountpoint).reserve() {
                tracing::warn!(volume = %volume.name, %error, "failed to reserve the volume's space");
            }
        }
    }

    /// Empties the staging area and the trash. A volume that has a record, but no directory, is moved
    /// into place.
    fn restore_or_delete_moved(&self, known: &BTreeMap<String, Volume>) {
        let aside = [STAGE, TRASH].map(|place| entries_in(&self.root.join(place)));
        for entry in aside.into_iter().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            // If `exists` fails, the move is tried. That is safe: a rename replaces no directory
            // that has files.
            if known.contains_key(&name) && !self.directory(&name).exists() {
                self.move_into_place(&entry.path(), &name);
            } else {
                remove_tree(&entry.path());
            }
        }
    }

    /// Removes the empty directories that have no record, unless another engine shares the data root.
    fn remove_empty_unrecorded(&self, known: &BTreeMap<String, Volume>) {
        if self.root.parent().and_then(crate::data_root::foreign_engine).is_some() {
            return;
        }

        for entry in entries_in(&self.root) {
            let name = entry.file_name().to_string_lossy().into_owned();
            if ![STAGE, TRASH].contains(&name.as_str()) && !known.contains_key(&name) {
                // These fail unless the directory is empty, so no user's files are lost by a guess.
                let _ = std::fs::remove_dir(entry.path().join("_data"));
                let _ = std::fs::remove_dir(entry.path());
            }
        }
    }
}

/// Lists a directory for the cleanup at the engine's start. A failure is only logged: the entries
/// stay as they are, and the next start tries again.
fn entries_in(directory: &Path) -> Vec<std::fs::DirEntry> {
    let listed: std::io::Result<Vec<_>> = std::fs::read_dir(directory).and_then(Iterator::collect);
    listed.unwrap_or_else(|error| {
        if error.kind() != std::io::ErrorKind::NotFound {
            tracing::warn!(path = %directory.display(), %error, "failed to list a directory of volumes");
        }
        Vec::new()
    })
}

/// Deletes the directories of volumes whose records are gone.
async fn delete_files(directories: Vec<PathBuf>) -> Result<()> {
    blocking(move || {
        for path in directories {
            if let Err(error) = ignore_missing(std::fs::remove_dir_all(&path)) {
                tracing::warn!(path = %path.display(), %error, "failed to delete a volume's files; retrying at the next start");
            }
        }
        Ok(())
    })
    .await
}
