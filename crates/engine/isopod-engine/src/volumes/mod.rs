//! Named volumes: directories that outlive containers.
//!
//! The directory is made before the record is committed and emptied after the record is gone;
//! a removal first moves it aside, so that a crash leaves either a whole volume or rubbish that
//! the next start of the engine clears away. A volume that begins with files is filled aside as
//! well, and moved to its place once it has a record.

mod create;
mod files;
mod list;
mod mounts;
mod plugin;
mod remove;

pub(crate) use files::mount as mount_disk;
pub(crate) use mounts::HeldVolumes;

use crate::container_store::{ContainerStore, Record, VolumeClaims};
use crate::error::{Error, Result};
use crate::events::EventService;
use crate::plugins::Plugins;
use crate::runtime::RuntimeService;
use crate::{Config, EventType, Volume};
use isopod_base::lock;
use isopod_journal::{Batch, Journal};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use tracing::Span;

const PREFIX: &str = "volume/";
/// The directory in which removed volumes await the deletion of their files.
const TRASH: &str = ".removed";
/// The staging directory in which new volumes are populated.
const STAGE: &str = ".new";

/// Creates, mounts and removes volumes, both local ones and those of plugins.
#[derive(Debug)]
pub struct VolumeService {
    config: Arc<Config>,
    journal: Arc<Journal>,
    events: Arc<EventService>,
    containers: Arc<ContainerStore>,
    runtime: Arc<RuntimeService>,
    plugins: Arc<Plugins>,

    root: PathBuf,
    by_name: Mutex<BTreeMap<String, Volume>>,
    /// The locks that serialise creating and mounting the volume of each name.
    name_locks: NameLocks,
    /// The locks that are held from the check that a volume is unused until it is gone. A removal
    /// may take the volume's lock in `name_locks` too.
    removal_locks: NameLocks,
    users: Mutex<BTreeSet<(String, String)>>,
}

/// A lock for each name, which exists while somebody refers to it.
#[derive(Debug, Default)]
struct NameLocks(Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>);

impl NameLocks {
    fn get(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = lock(&self.0);
        locks.retain(|_, name_lock| name_lock.strong_count() > 0);
        let name_lock = locks.get(name).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(name.to_owned(), Arc::downgrade(&name_lock));
        name_lock
    }
}

impl VolumeService {
    pub(crate) fn new(
        config: &Arc<Config>,
        journal: &Arc<Journal>,
        events: &Arc<EventService>,
        containers: &Arc<ContainerStore>,
        runtime: &Arc<RuntimeService>,
        plugins: &Arc<Plugins>,
        by_name: BTreeMap<String, Volume>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            journal: Arc::clone(journal),
            events: Arc::clone(events),
            containers: Arc::clone(containers),
            runtime: Arc::clone(runtime),
            plugins: Arc::clone(plugins),
            root: config.data_root.join("volumes"),
            by_name: Mutex::new(by_name),
            name_locks: NameLocks::default(),
            removal_locks: NameLocks::default(),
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

    /// Returns the mounted devices' users, as pairs of a volume's name and a user's ID.
    fn users(&self) -> MutexGuard<'_, BTreeSet<(String, String)>> {
        lock(&self.users)
    }

    /// Returns the lock that serialises creating and mounting the volume of this name.
    fn name_lock(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        self.name_locks.get(name)
    }

    /// Protects a volume, which need not exist yet, from removal while a container is created. A
    /// removal that has begun ends first.
    pub(crate) async fn claim(&self, claims: &VolumeClaims<'_>, name: &str) {
        let _removal = self.removal_locks.get(name).lock_owned().await;
        claims.add(name);
    }

    /// Adds the records of a container's own volumes to the batch with the container's.
    pub(crate) fn record(&self, names: &[String], mut batch: Batch) -> Batch {
        let volumes = self.lock();
        for volume in names.iter().filter_map(|name| volumes.get(name)) {
            batch = batch.put(key(&volume.name), to_bytes(volume));
        }
        batch
    }

    /// Reports that a container's volumes have been mounted or unmounted.
    pub(crate) fn mount_events(&self, record: &Record, mounted: bool) {
        let action = if mounted { "mount" } else { "unmount" };
        for point in record.mounts.iter().filter(|point| !point.name.is_empty()) {
            let Some(volume) = self.get(&point.name) else { continue };
            let mut attributes = BTreeMap::from([
                ("driver".to_owned(), volume.driver),
                ("container".to_owned(), record.id.clone()),
            ]);
            if mounted {
                attributes.insert("destination".into(), point.destination.clone());
                attributes.insert("read/write".into(), point.writable.to_string());
                attributes.insert("propagation".into(), point.propagation.clone());
            }
            self.events.emit(EventType::Volume, action, &point.name, attributes);
        }
    }

    fn volume_event(&self, action: &str, name: &str, driver: &str) {
        let attributes = BTreeMap::from([("driver".to_owned(), driver.to_owned())]);
        self.events.emit(EventType::Volume, action, name, attributes);
    }

    /// Returns the names of the recorded volumes of a driver.
    pub(crate) fn names_of_driver(&self, driver: &str) -> Vec<String> {
        let volumes = self.lock();
        volumes.values().filter(|it| it.driver == driver).map(|it| it.name.clone()).collect()
    }
}

impl Volume {
    /// Whether it is a snapshot, which no container may write to.
    pub(crate) fn is_read_only(&self) -> bool {
        !self.is_of_plugin() && self.options.contains_key("readonly")
    }
}

/// Reads the volumes' records, by name.
pub(crate) fn load(journal: &Journal, config: &Config) -> Result<BTreeMap<String, Volume>> {
    let root = config.data_root.join("volumes");
    let mut by_name = BTreeMap::new();
    for (key, bytes) in journal.scan(PREFIX) {
        let mut volume: Volume = serde_json::from_slice(&bytes).map_err(|source| {
            Error::internal(format_args!("the journal's record {key} is damaged")).because(source)
        })?;
        if !volume.is_of_plugin() {
            // The data root may have been moved since the record was written.
            volume.mountpoint = root.join(&volume.name).join("_data");
        }
        by_name.insert(volume.name.clone(), volume);
    }
    Ok(by_name)
}

fn key(name: &str) -> String {
    format!("{PREFIX}{name}")
}

fn to_bytes(volume: &Volume) -> Vec<u8> {
    serde_json::to_vec(volume).expect("plain data")
}

/// Returns the span for an operation on a volume.
fn span(name: &str) -> Span {
    tracing::info_span!("volume", volume = %name)
}
