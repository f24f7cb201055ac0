//! Creating volumes.

use super::{STAGE, VolumeService, files, key, to_bytes};
use crate::background::blocking;
use crate::directory::{make_directory, remove_tree};
use crate::error::{Error, ErrorKind, Result};
use crate::trace::traced;
use crate::{CreateVolume, MountPoint, Volume, journal};
use isopod_base::times::Timestamp;
use isopod_journal::Batch;
use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

impl VolumeService {
    /// Creates a volume. One of that name that already exists is returned as it is.
    pub async fn create_volume(&self, request: CreateVolume) -> Result<Volume> {
        let anonymous = request.name.is_empty();
        let name = if anonymous { isopod_base::id::full() } else { request.name.clone() };
        self.make_volume(name, anonymous, request).await
    }

    pub(crate) async fn make_volume(
        &self,
        name: String,
        anonymous: bool,
        mut request: CreateVolume,
    ) -> Result<Volume> {
        if !matches!(request.driver.as_str(), "" | "local") {
            request.driver = self.plugins.driver_name(&request.driver);
        }

        traced(super::span(&name), "create the volume", async {
            check(&name, &request)?;
            let name_lock = self.name_lock(&name);
            let _guard = name_lock.lock().await;

            if let Some(volume) = self.get(&name) {
                match existing(volume.clone(), &request) {
                    Err(_) if self.is_deleted_by_plugin(&volume).await => {
                        self.forget_volume(&volume).await?
                    }
                    outcome => return outcome,
                }
            }

            if let Some(volume) = self.plugin_volume(&name, anonymous, &request).await? {
                self.commit(&volume).await?;
                self.add_volume(&volume);
                return Ok(volume);
            }

            let volume = self.describe(name, anonymous, &request);
            check_device(&volume)?;
            if volume.options.contains_key("size") || volume.options.contains_key("from") {
                self.make_filled_volume(&volume).await?;
            } else {
                make_directories(&self.directory(&volume.name))?;
                self.commit(&volume).await?;
            }
            self.add_volume(&volume);
            Ok(volume)
        })
        .await
    }

    /// Makes and records a volume that has a size, or begins as a copy.
    async fn make_filled_volume(&self, volume: &Volume) -> Result<()> {
        let name = &volume.name;
        let staged = self.root.join(STAGE).join(name);
        let place = self.directory(name);
        if place.exists() {
            return Err(Error::conflict(format_args!(
                "create {name}: {} already exists but is not a volume: move it away",
                place.display()
            )));
        }

        let recorded = async {
            let root = self.fill_volume(volume, staged.clone()).await?;
            self.commit(volume).await.map(|()| root)
        };
        let root = recorded.await.inspect_err(|_| remove_tree(&staged))?;

        std::fs::rename(&staged, &place).map_err(Error::io(format_args!("create {name}")))?;
        if volume.options.contains_key("size") { files::attach(volume, root) } else { Ok(()) }
    }

    /// Populates a volume durably, and returns its root. Containers that can write to the original
    /// are frozen while it is read, so that the copy is consistent.
    async fn fill_volume(&self, volume: &Volume, staged: PathBuf) -> Result<OwnedFd> {
        let original = volume.options.get("from").map(|name| self.original(name)).transpose()?;
        let writes = |point: &MountPoint| {
            point.writable && original.as_ref().is_some_and(|from| from.name == point.name)
        };
        let mut writers = self.containers.all();
        writers.retain(|container| container.look(|record| record.mounts.iter().any(writes)));
        tracing::debug!(frozen_containers = writers.len(), "populating the volume");
        make_directories(&staged)?;
        let new = volume.clone();
        let directory = staged.clone();
        let fill = move || files::fill(&new, &directory, original.as_ref());
        let root = self.runtime.while_frozen(writers, fill).await?;

        let failed = Error::io(format!("create {}: sync to disk", volume.name));
        blocking(move || files::sync(&root, &staged).map(|()| root).map_err(failed)).await
    }

    /// A volume to copy.
    fn original(&self, name: &str) -> Result<Volume> {
        let volume = self.get(name).ok_or_else(|| Error::no_volume(name))?;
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
    pub(crate) fn make_anonymous_volume(
        &self,
        name: String,
        request: &CreateVolume,
    ) -> Result<Volume> {
        let volume = self.describe(name, true, request);
        make_directories(&self.directory(&volume.name))?;
        self.add_volume(&volume);
        Ok(volume)
    }

    /// Makes a volume's record durable.
    async fn commit(&self, volume: &Volume) -> Result<()> {
        journal::commit(&self.journal, Batch::new().put(key(&volume.name), to_bytes(volume))).await
    }

    fn add_volume(&self, volume: &Volume) {
        let first = self.lock().insert(volume.name.clone(), volume.clone()).is_none();
        if first {
            self.volume_event("create", &volume.name, &volume.driver);
        }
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
        files::parse_size(name, size)?;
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

/// Refuses a new volume with half of a device's description. A type alone would give a plain
/// directory in silence, and a device alone could never be mounted.
fn check_device(volume: &Volume) -> Result<()> {
    let missing = match (volume.options.get("type"), volume.options.get("device")) {
        (Some(_), None) => "device",
        (None, Some(_)) if volume.bound_directory().is_none() => "type",
        _ => return Ok(()),
    };
    Err(Error::invalid(format_args!(
        "create {}: missing required option: {missing:?}",
        volume.name
    )))
}

/// Makes the directory of a volume, which without its record is not one yet.
fn make_directories(directory: &Path) -> Result<()> {
    make_directory(directory, 0o701)?;
    make_directory(&directory.join("_data"), 0o755)?;
    crate::failpoint::reach("volume.made");
    Ok(())
}

/// Returns an existing volume, unless the request asks for another driver or other options.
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
