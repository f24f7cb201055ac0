//! Named volumes: directories that outlive containers.
//!
//! The directory is made before the record is committed and emptied after the record is gone;
//! a removal first moves it aside, so that a crash leaves either a whole volume or rubbish that
//! the next start of the engine clears away. A volume that begins with files is filled aside as
//! well, and moved to its place once it has a record.

use crate::engine::{blocking, make_directory};
use crate::error::{Error, ErrorKind, Result};
use crate::{
    CreateVolume, Engine, EventType, Filters, MountPoint, Pruned, Volume, VolumeUsage, volume_files,
};
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_journal::{Batch, Journal};
use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

const PREFIX: &str = "volume/";
/// The directory in which removed volumes await the deletion of their files.
const TRASH: &str = ".removed";
/// The staging directory in which new volumes are populated.
const STAGE: &str = ".new";

/// The volumes of an engine.
#[derive(Debug)]
pub(crate) struct Volumes {
    root: PathBuf,
    by_name: Mutex<BTreeMap<String, Volume>>,
    /// Whose turn it is to make or mount the volume of a name.
    turns: Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>,
    users: Mutex<BTreeSet<(String, String)>>,
}

impl Volumes {
    pub(crate) fn load(journal: &Journal, root: PathBuf) -> Result<Self> {
        let mut by_name = BTreeMap::new();
        for (key, bytes) in journal.scan(PREFIX) {
            let mut volume: Volume = serde_json::from_slice(&bytes).map_err(|source| {
                Error::internal(format_args!("the journal's record {key} is damaged"))
                    .because(source)
            })?;
            if !volume.is_of_plugin() {
                // The data root may have been moved since the record was written.
                volume.mountpoint = root.join(&volume.name).join("_data");
            }
            by_name.insert(volume.name.clone(), volume);
        }
        Ok(Self {
            root,
            by_name: Mutex::new(by_name),
            turns: Mutex::default(),
            users: Mutex::default(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Volume>> {
        lock(&self.by_name)
    }

    pub(crate) fn get(&self, name: &str) -> Option<Volume> {
        self.lock().get(name).cloned()
    }

    fn directory(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// For whom this engine keeps devices mounted: a volume's name, a user's id.
    pub(crate) fn users(&self) -> MutexGuard<'_, BTreeSet<(String, String)>> {
        lock(&self.users)
    }

    /// Returns the lock that serialises creating and mounting the volume of this name.
    pub(crate) fn turn(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = lock(&self.turns);
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(name).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(name.to_owned(), Arc::downgrade(&turn));
        turn
    }

    /// A volume that is still to be made.
    fn describe(&self, name: String, anonymous: bool, request: &CreateVolume) -> Volume {
        let mut labels = request.labels.clone();
        if anonymous {
            labels.insert("com.docker.volume.anonymous".to_owned(), String::new());
        }

        Volume {
            mountpoint: self.directory(&name).join("_data"),
            name,
            driver: "local".into(),
            created: Some(Timestamp::now()),
            labels,
            options: request.options.clone(),
            anonymous,
            scope: "local".into(),
            status: BTreeMap::new(),
        }
    }

    /// Adds the records of a container's own volumes to the batch with the container's.
    pub(crate) fn record(&self, names: &[String], mut batch: Batch) -> Batch {
        let volumes = self.lock();
        for volume in names.iter().filter_map(|name| volumes.get(name)) {
            batch = batch.put(key(&volume.name), to_bytes(volume));
        }
        batch
    }

    /// Moves a volume's directory to where nothing finds it, before its record goes.
    fn move_aside(&self, name: &str) -> Result<PathBuf> {
        let trash = self.root.join(TRASH);
        let moved = trash.join(name);
        make_directory(&trash, 0o700)?;
        match std::fs::rename(self.directory(name), &moved) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(Error::io(format_args!("remove volume {name}"))(error))
            }
            _ => Ok(moved),
        }
    }

    /// Clears away what crashes left: trash, and directories without a record that are empty.
    pub(crate) fn clean(&self) {
        let known = self.lock().clone();
        let aside = [STAGE, TRASH].map(|place| std::fs::read_dir(self.root.join(place)));
        for entry in aside.into_iter().flatten().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if known.contains_key(&name) && !self.directory(&name).exists() {
                let _ = std::fs::rename(entry.path(), self.directory(&name));
            } else {
                let _ = std::fs::remove_dir_all(entry.path());
            }
        }
        let is_shared = self.root.parent().and_then(crate::data_root::foreign_engine).is_some();
        for entry in std::fs::read_dir(&self.root).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if !is_shared && ![STAGE, TRASH].contains(&name.as_str()) && !known.contains_key(&name)
            {
                // Only what is empty: files of a user are never thrown away by guessing.
                let _ = std::fs::remove_dir(entry.path().join("_data"));
                let _ = std::fs::remove_dir(entry.path());
            }
        }
        let sized =
            |volume: &&Volume| !volume.is_of_plugin() && volume.options.contains_key("size");
        for volume in known.values().filter(sized) {
            if let Err(error) = volume_files::mount(volume) {
                tracing::error!(volume = %volume.name, error = %error.full_message(), "not mounted");
            }
            if let Err(error) = isopod_images::Disk::at(&volume.mountpoint).reserve() {
                tracing::warn!(volume = %volume.name, %error, "its space is not reserved");
            }
        }
    }
}

impl Volume {
    /// Whether it is a snapshot, which no container may write to.
    pub(crate) fn is_read_only(&self) -> bool {
        !self.is_of_plugin() && self.options.contains_key("readonly")
    }
}

impl Engine {
    /// Makes a volume; one of that name that exists already is returned as it is.
    pub async fn create_volume(&self, request: CreateVolume) -> Result<Volume> {
        let anonymous = request.name.is_empty();
        let name = if anonymous { isopod_base::id::full() } else { request.name.clone() };
        self.make_volume(name, anonymous, request).await
    }

    pub(crate) async fn make_volume(
        &self,
        name: String,
        anonymous: bool,
        request: CreateVolume,
    ) -> Result<Volume> {
        check(&name, &request)?;
        let turn = self.volumes.turn(&name);
        let _turn = turn.lock().await;
        if let Some(volume) = self.volumes.get(&name) {
            return existing(volume, &request);
        }
        if let Some(volume) = self.plugin_volume(&name, anonymous, &request).await? {
            self.commit(Batch::new().put(key(&volume.name), to_bytes(&volume))).await?;
            self.add_volume(&volume);
            return Ok(volume);
        }
        let volume = self.volumes.describe(name, anonymous, &request);
        if volume.options.contains_key("size") || volume.options.contains_key("from") {
            self.make_filled_volume(&volume).await?;
        } else {
            make_directories(&self.volumes.directory(&volume.name))?;
            self.commit(Batch::new().put(key(&volume.name), to_bytes(&volume))).await?;
        }
        self.add_volume(&volume);
        Ok(volume)
    }

    /// Makes and records a volume that has a size, or begins as a copy.
    async fn make_filled_volume(&self, volume: &Volume) -> Result<()> {
        let name = &volume.name;
        let staged = self.volumes.root.join(STAGE).join(name);
        let place = self.volumes.directory(name);
        if place.exists() {
            return Err(Error::conflict(format_args!(
                "create {name}: {} already exists but is not a volume: move it away",
                place.display()
            )));
        }
        let recorded = async {
            let root = self.fill_volume(volume, staged.clone()).await?;
            self.commit(Batch::new().put(key(name), to_bytes(volume))).await.map(|()| root)
        };
        let root = recorded.await.inspect_err(|_| _ = std::fs::remove_dir_all(&staged))?;
        std::fs::rename(&staged, &place).map_err(Error::io(format_args!("create {name}")))?;
        if volume.options.contains_key("size") {
            volume_files::attach(volume, root)
        } else {
            Ok(())
        }
    }

    /// Fills a volume durably; returns its root. Who may write to its original is frozen while
    /// that is read, so that the copy is of one moment.
    async fn fill_volume(&self, volume: &Volume, staged: PathBuf) -> Result<OwnedFd> {
        let original = volume.options.get("from").map(|name| self.original(name)).transpose()?;
        let writes = |point: &MountPoint| {
            point.writable && original.as_ref().is_some_and(|from| from.name == point.name)
        };
        let mut writers = self.containers.all();
        writers.retain(|container| container.look(|record| record.mounts.iter().any(writes)));
        make_directories(&staged)?;
        let new = volume.clone();
        let directory = staged.clone();
        let fill = move || volume_files::fill(&new, &directory, original.as_ref());
        let root = self.while_frozen(writers, fill).await?;
        let failed = Error::io(format!("create {}: sync to disk", volume.name));
        blocking(move || volume_files::sync(&root, &staged).map(|()| root).map_err(failed)).await
    }

    /// A volume to copy.
    fn original(&self, name: &str) -> Result<Volume> {
        let volume = self.volumes.get(name).ok_or_else(|| Error::no_volume(name))?;
        if volume.is_of_plugin() || volume.options.contains_key("device") {
            return Err(Error::invalid(format_args!(
                "volume {name} cannot be copied: it is backed by a plugin or a device; copy its \
                 files in a container"
            )));
        }
        Ok(volume)
    }

    /// A volume that a plugin makes, or has already.
    async fn plugin_volume(
        &self,
        name: &str,
        anonymous: bool,
        request: &CreateVolume,
    ) -> Result<Option<Volume>> {
        match request.driver.as_str() {
            "" if !anonymous && request.options.is_empty() => {
                let found = self.find_in_plugins(name).await;
                Ok(found.map(|volume| Volume { labels: request.labels.clone(), ..volume }))
            }
            "" | "local" => Ok(None),
            _ => {
                let volume = self.make_plugin_volume(name, request).await?;
                Ok(Some(Volume { anonymous, ..volume }))
            }
        }
    }

    /// Makes a volume that a container is to have for itself. Its record is committed with the
    /// container's, so that a crash leaves either both or none.
    pub(crate) fn make_anonymous_volume(&self, request: &CreateVolume) -> Result<Volume> {
        let volume = self.volumes.describe(isopod_base::id::full(), true, request);
        make_directories(&self.volumes.directory(&volume.name))?;
        self.add_volume(&volume);
        Ok(volume)
    }

    fn add_volume(&self, volume: &Volume) {
        let first = self.volumes.lock().insert(volume.name.clone(), volume.clone()).is_none();
        if first {
            self.volume_event("create", &volume.name, &volume.driver);
        }
    }

    /// One volume.
    pub async fn volume(&self, name: &str) -> Result<Volume> {
        match self.volumes.get(name) {
            Some(volume) if volume.is_of_plugin() => Ok(self.refresh_volume(volume).await),
            Some(volume) => Ok(volume),
            None => self.find_in_plugins(name).await.ok_or_else(|| Error::no_volume(name)),
        }
    }

    /// Volumes by the filters `name label dangling driver`, and what the user should know.
    pub async fn volumes(&self, filters: &Filters) -> Result<(Vec<Volume>, Vec<String>)> {
        check_filters(filters, &["name", "label", "dangling", "driver"])?;
        for value in filters.get("dangling").into_iter().flatten() {
            if !is_true(value) && !is_false(value) {
                return Err(Error::invalid(format_args!("invalid filter 'dangling=[{value}]'")));
            }
        }
        let names = filters.get("name").into_iter().flatten();
        let names: Vec<_> =
            names.map(|value| crate::pattern::read("name", value)).collect::<Result<_>>()?;
        let mut volumes = self.volumes.lock().clone();
        let (foreign, warnings) = self.volumes_of_plugins().await;
        for volume in foreign {
            volumes.entry(volume.name.clone()).or_insert(volume);
        }
        let listed = volumes
            .into_values()
            .filter(|volume| {
                filters.iter().all(|(key, values)| {
                    if key == "label" {
                        return values.iter().all(|value| has_label(&volume.labels, value));
                    }
                    values.iter().any(|value| match key.as_str() {
                        "name" => names.iter().any(|pattern| pattern.is_match(&volume.name)),
                        "driver" => volume.driver == *value,
                        _ => is_true(value) == self.volume_users(&volume.name).is_empty(),
                    })
                })
            })
            .collect();
        Ok((listed, warnings))
    }

    /// Removes a volume that no container has. With `force` one that does not exist is fine.
    pub async fn remove_volume(&self, name: &str, force: bool) -> Result<()> {
        let known = match self.volumes.get(name) {
            Some(volume) => Some(volume),
            None => self.find_in_plugins(name).await,
        };
        let Some(volume) = known else {
            return if force { Ok(()) } else { Err(Error::no_volume(name)) };
        };
        let users = self.volume_users(name);
        if !users.is_empty() {
            return Err(Error::conflict(format_args!(
                "remove {name}: volume is in use - [{}]",
                users.join(", ")
            )));
        }
        if force && volume.is_of_plugin() {
            // What its plugin cannot remove, or is not there to, is forgotten.
            if let Err(error) = self.remove_from_plugin(&volume).await {
                tracing::warn!(error = %error.full_message(), "the plugin failed to remove the volume; dropping its record");
            }
            self.commit(Batch::new().delete(key(name))).await?;
            self.volumes.lock().remove(name);
            self.volume_event("destroy", name, &volume.driver);
            return Ok(());
        }
        self.discard_volume(&volume).await
    }

    /// Removes volumes that no container has: anonymous ones, with the filter `all=true` also
    /// those with a name.
    pub async fn prune_volumes(&self, filters: &Filters) -> Result<Pruned> {
        check_filters(filters, &["label", "label!", "all"])?;
        let all = filters.get("all").is_some_and(|values| values.iter().any(|v| is_true(v)));
        let data_root = self.config.data_root.clone();
        let holds = blocking(move || Ok(crate::app_holds::AppHolds::read(&data_root))).await?;

        let mut pruned = Pruned::default();
        let volumes: Vec<_> = self.volumes.lock().values().cloned().collect();
        for volume in volumes {
            let wanted = (all || volume.anonymous)
                && !holds.has_volume(&volume.name)
                && !volume.is_of_plugin()
                && labels_match(&volume.labels, filters)
                && self.volume_users(&volume.name).is_empty();
            if !wanted {
                continue;
            }
            let size = size_of(volume.mountpoint.clone()).await?;
            self.discard_volume(&volume).await?;
            pruned.reclaimed_bytes += size;
            pruned.removed.push(volume.name);
        }
        let attributes =
            BTreeMap::from([("reclaimed".to_owned(), pruned.reclaimed_bytes.to_string())]);
        self.emit(EventType::Volume, "prune", "", attributes);
        Ok(pruned)
    }

    pub(crate) async fn volumes_usage(&self) -> Result<Vec<VolumeUsage>> {
        let volumes: Vec<_> = self.volumes.lock().values().cloned().collect();
        let mut usage = Vec::with_capacity(volumes.len());
        for volume in volumes.into_iter().filter(|volume| !volume.is_of_plugin()) {
            usage.push(VolumeUsage {
                size_bytes: size_of(volume.mountpoint.clone()).await?,
                references: self.volume_users(&volume.name).len(),
                volume,
            });
        }
        Ok(usage)
    }

    async fn discard_volume(&self, volume: &Volume) -> Result<()> {
        self.discard_volumes(vec![volume.name.clone()], Batch::new()).await
    }

    /// Removes volumes, and in the same commit what else is in the batch.
    pub(crate) async fn discard_volumes(&self, names: Vec<String>, mut batch: Batch) -> Result<()> {
        let mut moved = Vec::with_capacity(names.len());
        let mut drivers = Vec::with_capacity(names.len());
        for name in &names {
            let volume = match self.volumes.get(name) {
                Some(volume) => Some(volume),
                None => self.find_in_plugins(name).await,
            };
            drivers.push(volume.as_ref().map_or("local".to_owned(), |one| one.driver.clone()));
            batch = batch.delete(key(name));
            match volume {
                Some(volume) if volume.is_of_plugin() => {
                    self.remove_from_plugin(&volume).await?;
                    continue;
                }
                Some(volume) => {
                    self.forget_device(&volume).await;
                    volume_files::unmount_if_mounted(&volume);
                }
                None => {}
            }
            moved.push((name, self.volumes.move_aside(name)?));
        }
        if !names.is_empty() {
            crate::failpoint::reach("volume.moved");
        }
        if let Err(error) = self.commit(batch).await {
            for (name, moved) in moved {
                let _ = std::fs::rename(moved, self.volumes.directory(name));
            }
            return Err(error);
        }
        if names.is_empty() {
            return Ok(());
        }
        crate::failpoint::reach("volume.unrecorded");
        for name in &names {
            self.volumes.lock().remove(name);
        }
        let moved: Vec<PathBuf> = moved.into_iter().map(|(_, path)| path).collect();
        blocking(move || {
            for path in moved {
                match std::fs::remove_dir_all(&path) {
                    Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                        tracing::warn!(path = %path.display(), %error, "failed to delete a volume's files; retrying at the next start");
                    }
                    _ => {}
                }
            }
            Ok(())
        })
        .await?;
        for (name, driver) in names.iter().zip(&drivers) {
            self.volume_event("destroy", name, driver);
        }
        Ok(())
    }

    /// Returns the volumes that `rm -v` and `--rm` remove with a container: its anonymous ones
    /// that no other container has.
    pub(crate) fn own_volumes(&self, record: &crate::containers::Record) -> Vec<String> {
        let mut names = record.anonymous_volumes();
        names.retain(|name| self.volume_users(name).iter().all(|user| *user == record.id));
        names
    }

    /// Tells that a container's volumes are mounted, or no longer are.
    pub(crate) fn mount_events(&self, record: &crate::containers::Record, mounted: bool) {
        let action = if mounted { "mount" } else { "unmount" };
        for point in record.mounts.iter().filter(|point| !point.name.is_empty()) {
            let Some(volume) = self.volumes.get(&point.name) else { continue };
            let mut attributes = BTreeMap::from([
                ("driver".to_owned(), volume.driver),
                ("container".to_owned(), record.id.clone()),
            ]);
            if mounted {
                attributes.insert("destination".into(), point.destination.clone());
                attributes.insert("read/write".into(), point.writable.to_string());
                attributes.insert("propagation".into(), point.propagation.clone());
            }
            self.emit(EventType::Volume, action, &point.name, attributes);
        }
    }

    fn volume_event(&self, action: &str, name: &str, driver: &str) {
        let attributes = BTreeMap::from([("driver".to_owned(), driver.to_owned())]);
        self.emit(EventType::Volume, action, name, attributes);
    }
}

fn key(name: &str) -> String {
    format!("{PREFIX}{name}")
}

fn to_bytes(volume: &Volume) -> Vec<u8> {
    serde_json::to_vec(volume).expect("plain data")
}

fn check(name: &str, request: &CreateVolume) -> Result<()> {
    if !matches!(request.driver.as_str(), "" | "local") {
        // What names and options mean is the plugin's matter.
        return match name.contains('/') || name.len() > 255 {
            true => Err(Error::invalid(format_args!("create {name}: invalid volume name"))),
            false => Ok(()),
        };
    }
    let mut characters = name.chars();
    let valid = characters.next().is_some_and(|c| c.is_ascii_alphanumeric())
        && characters.clone().count() > 0
        && characters.all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
        && name.len() <= 255;
    if !valid {
        return Err(Error::invalid(format_args!(
            "create {name}: {name:?} includes invalid characters for a local volume name, only \"[a-zA-Z0-9][a-zA-Z0-9_.-]\" are allowed. If you intended to pass a host directory, use absolute path"
        )));
    }
    for key in request.options.keys() {
        if !matches!(key.as_str(), "type" | "device" | "o" | "size" | "from" | "readonly") {
            return Err(Error::invalid(format_args!("create {name}: invalid option: {key:?}")));
        }
    }
    if let Some(size) = request.options.get("size") {
        volume_files::parse_size(name, size)?;
        if request.options.contains_key("device") {
            return Err(Error::invalid(format_args!(
                "create {name}: the options size and device are mutually exclusive (for a tmpfs, use o=size=…)"
            )));
        }
    }
    if request.options.contains_key("from") && request.options.contains_key("device") {
        return Err(Error::invalid(format_args!(
            "create {name}: the options from and device are mutually exclusive"
        )));
    }
    if let Some(value) = request.options.get("readonly").filter(|value| *value != "true") {
        return Err(Error::invalid(format_args!(
            "create {name}: invalid value for option readonly: {value:?}: expected true"
        )));
    }
    if request.options.contains_key("o") && !request.options.contains_key("device") {
        return Err(Error::invalid(format_args!(
            "create {name}: missing required option: \"device\""
        )));
    }
    Ok(())
}

/// Makes the directory of a volume, which without its record is not one yet.
fn make_directories(directory: &Path) -> Result<()> {
    make_directory(directory, 0o701)?;
    make_directory(&directory.join("_data"), 0o755)?;
    crate::failpoint::reach("volume.made");
    Ok(())
}

/// A volume that exists serves a request unless it asks for something else.
fn existing(volume: Volume, request: &CreateVolume) -> Result<Volume> {
    if !request.driver.is_empty() && request.driver != volume.driver {
        return Err(Error::conflict(format_args!(
            "create {0}: found reference to volume '{0}' in driver '{1}': volume name must be unique",
            volume.name, volume.driver
        )));
    }
    if !request.options.is_empty() && request.options != volume.options {
        return Err(Error::new(
            ErrorKind::Conflict,
            format_args!("volume {} exists with other options", volume.name),
        ));
    }
    Ok(volume)
}

/// Bytes of the files below a directory.
async fn size_of(path: PathBuf) -> Result<u64> {
    blocking(move || Ok(tree_size(&path))).await
}

fn tree_size(path: &Path) -> u64 {
    let mut total = 0;
    let mut pending = vec![path.to_path_buf()];
    while let Some(directory) = pending.pop() {
        for entry in std::fs::read_dir(&directory).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => pending.push(entry.path()),
                Ok(metadata) => total += metadata.len(),
                Err(_) => {}
            }
        }
    }
    total
}

/// Whether labels fulfil the filters `label` and `label!`: they have all that the first names, and not
/// all that the second does.
pub(crate) fn labels_match(labels: &BTreeMap<String, String>, filters: &Filters) -> bool {
    let has_all = |key| {
        let values = filters.get(key).filter(|values| !values.is_empty())?;
        Some(values.iter().all(|value| has_label(labels, value)))
    };
    has_all("label").unwrap_or(true) && !has_all("label!").unwrap_or(false)
}

/// Whether a label filter (`key` or `key=value`) matches.
pub(crate) fn has_label(labels: &BTreeMap<String, String>, filter: &str) -> bool {
    match filter.split_once('=') {
        Some((key, value)) => labels.get(key).is_some_and(|v| v == value),
        None => labels.contains_key(filter),
    }
}

fn is_false(value: &str) -> bool {
    matches!(value, "0" | "false" | "False" | "FALSE" | "f" | "F")
}

pub(crate) fn is_true(value: &str) -> bool {
    matches!(value, "1" | "true" | "True" | "TRUE" | "t" | "T")
}

/// Refuses filters that a list does not have.
pub(crate) fn check_filters(filters: &Filters, known: &[&str]) -> Result<()> {
    match filters.keys().find(|key| !known.contains(&key.as_str())) {
        Some(key) => Err(Error::invalid(format_args!("invalid filter '{key}'"))),
        None => Ok(()),
    }
}
