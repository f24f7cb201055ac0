//! Containers: what is known of each, and how they are found.

mod archive;
mod attach;
mod changes;
mod commit;
mod create;
mod files;
mod health;
mod host_names;
mod inspect;
mod list;
mod log_options;
mod log_reader;
mod logs;
pub(crate) mod merge;
mod monitor;
mod mounts;
mod oom;
mod pause;
mod prune;
mod remove;
mod rename;
mod restart;
mod start;
mod stats;
mod stop;
mod top;
mod update;
mod wait;

pub(crate) use archive::{copy_up, running_root};
pub(crate) use log_options::Driver as LogDriver;
pub(crate) use monitor::{Replaced, recorded_exit, subscribe};
pub(crate) use restart::wants_restart;
pub use wait::ContainerWait;

use crate::error::{Error, Result};
use crate::networks::split_link;
use crate::supervision::Link;
use crate::volumes::Volumes;
use crate::{
    ContainerConfig, ContainerNetworks, ContainerState, EventType, HostConfig, MountKind,
    MountPoint, Status,
};
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_journal::Journal;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use tokio::sync::watch;

const PREFIX: &str = "container/";

/// A container's durable record, in the journal under `container/ID`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    pub(crate) id: String,
    pub(crate) name: String,
    #[serde(with = "crate::model::nanos")]
    pub(crate) created: Option<Timestamp>,
    pub(crate) config: ContainerConfig,
    pub(crate) host: HostConfig,
    pub(crate) image_id: String,
    pub(crate) mounts: Vec<MountPoint>,
    /// The volumes from `--volumes-from` that were anonymous in the other container.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) inherited_volumes: Vec<String>,
    pub(crate) networks: ContainerNetworks,
    pub(crate) state: ContainerState,
    /// Present if the container belongs to a pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pod: Option<Arc<crate::PodMember>>,
    /// Its networks in a swarm.
    #[serde(skip_serializing_if = "crate::Overlay::is_empty")]
    pub(crate) overlay: crate::Overlay,
    /// Text that the front end stored with the container. The engine does not read it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) memo: String,
}

impl Record {
    pub(crate) fn key(&self) -> String {
        format!("{PREFIX}{}", self.id)
    }

    /// Returns whether it runs a swarm task.
    pub(crate) fn is_task(&self) -> bool {
        self.pod.as_ref().is_some_and(|member| member.is_task)
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("plain data")
    }

    /// The program and its arguments: entry point, then command.
    pub(crate) fn command_line(&self) -> Vec<String> {
        let parts = [&self.config.entrypoint, &self.config.cmd];
        parts.into_iter().flatten().flatten().cloned().collect()
    }

    /// Returns the volumes that the container got without naming them.
    ///
    /// As in dockerd, the mount decides and not the volume: a generated name is a name too, once
    /// somebody has passed it to `-v`.
    pub(crate) fn anonymous_volumes(&self) -> Vec<String> {
        let is_anonymous = |mount: &&MountPoint| {
            mount.kind == MountKind::Volume
                && (mount.anonymous || self.inherited_volumes.contains(&mount.name))
        };
        self.mounts.iter().filter(is_anonymous).map(|mount| mount.name.clone()).collect()
    }

    /// Updates the paths of local volumes, since the data root may have been moved.
    fn relocate_volumes(&mut self, volumes: &Volumes) {
        for mount in self.mounts.iter_mut().filter(|mount| mount.kind == MountKind::Volume) {
            if let Some(volume) = volumes.get(&mount.name)
                && !volume.is_of_plugin()
                && !volume.options.contains_key("device")
            {
                mount.source = volume.mountpoint.to_string_lossy().into_owned();
            }
        }
    }

    /// Returns the containers that must be running before this one can start.
    pub(crate) fn dependencies(&self) -> Vec<String> {
        let host = &self.host;
        let mut names: Vec<&str> = host.links.iter().map(|link| split_link(link).0).collect();
        if let crate::NetworkMode::Container(name) = &host.network_mode {
            names.push(name);
        }
        if let crate::IpcMode::Container(name) = &host.ipc_mode {
            names.push(name);
        }
        if let crate::PidMode::Container(name) = &host.pid_mode {
            names.push(name);
        }
        names.into_iter().map(str::to_owned).collect()
    }

    pub(crate) fn stop_signal(&self) -> Result<i32> {
        if self.config.stop_signal.is_empty() {
            return Ok(15);
        }
        crate::signal::parse(&self.config.stop_signal)
    }
}

/// The life-cycle state that other tasks wait on.
#[derive(Clone, Debug, Default)]
pub(crate) struct Life {
    pub(crate) alive: bool,
    /// The number of times it has exited.
    pub(crate) exits: u64,
    pub(crate) exit_code: i32,
    pub(crate) removed: bool,
    pub(crate) remove_error: Option<String>,
}

/// A container.
#[derive(Debug)]
pub(crate) struct Container {
    pub(crate) id: String,
    record: Mutex<Record>,
    /// Held by whoever changes its state; everything else only reads.
    pub(crate) operation: tokio::sync::Mutex<()>,
    /// Held from sending a signal until its `kill` event, which must precede the `die` event.
    pub(crate) signalling: tokio::sync::Mutex<()>,
    pub(crate) life: watch::Sender<Life>,
    /// The way to its supervisor, while it runs.
    pub(crate) link: Mutex<Option<Arc<Link>>>,
    /// Each consumer of its output holds a receiver.
    pub(crate) audience: watch::Sender<()>,
    /// Clients that attached before the start.
    pub(crate) waiting: Mutex<Vec<crate::streams::Pending>>,
    pub(crate) health: Mutex<Option<health::Monitor>>,
    /// Whether every OOM kill of this run that the engine has heard of had its event.
    is_oom_reported: AtomicBool,
    /// Ends a wait for a restart.
    pub(crate) restart: Mutex<restart::Restarts>,
}

impl Container {
    pub(crate) fn new(record: Record) -> Arc<Self> {
        let life = Life {
            alive: record.state.status.is_alive(),
            exit_code: record.state.exit_code,
            ..Life::default()
        };
        Arc::new(Self {
            id: record.id.clone(),
            record: Mutex::new(record),
            operation: tokio::sync::Mutex::new(()),
            signalling: tokio::sync::Mutex::new(()),
            life: watch::channel(life).0,
            link: Mutex::new(None),
            audience: watch::Sender::new(()),
            waiting: Mutex::new(Vec::new()),
            health: Mutex::new(None),
            is_oom_reported: AtomicBool::new(false),
            restart: Mutex::new(restart::Restarts::default()),
        })
    }

    /// A copy of what is known now.
    pub(crate) fn record(&self) -> Record {
        self.lock().clone()
    }

    /// Looks at what is known now, without a copy of it.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&Record) -> T) -> T {
        look(&self.lock())
    }

    pub(crate) fn status(&self) -> Status {
        self.lock().state.status
    }

    pub(crate) fn name(&self) -> String {
        self.lock().name.clone()
    }

    /// Changes the record in memory and returns a copy to be committed.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Record)) -> Record {
        let mut record = self.lock();
        change(&mut record);
        record.clone()
    }

    /// Tells who waits whether the container is alive.
    pub(crate) fn set_alive(&self, alive: bool) {
        self.life.send_modify(|life| life.alive = alive);
    }

    pub(crate) fn link(&self) -> Option<Arc<Link>> {
        lock(&self.link).clone()
    }

    pub(crate) fn set_link(&self, link: Option<Arc<Link>>) {
        *lock(&self.link) = link;
    }

    /// The way to the supervisor of a container that must run.
    pub(crate) fn running_link(&self) -> Result<Arc<Link>> {
        if !self.status().is_alive() {
            return Err(Error::not_running(&self.id));
        }
        self.link().ok_or_else(|| {
            Error::new(
                crate::ErrorKind::Unavailable,
                format_args!(
                    "the supervisor of container {} is being replaced: try again",
                    self.id
                ),
            )
        })
    }

    fn lock(&self) -> MutexGuard<'_, Record> {
        lock(&self.record)
    }
}

/// All containers.
#[derive(Debug)]
pub(crate) struct Containers {
    index: RwLock<Index>,
}

#[derive(Debug, Default)]
struct Index {
    by_id: BTreeMap<String, Arc<Container>>,
    /// Names of containers, and of those that are being created (without an entry by id).
    by_name: HashMap<String, String>,
}

impl Containers {
    pub(crate) fn load(journal: &Journal, volumes: &Volumes) -> Result<Self> {
        let mut index = Index::default();
        for (key, bytes) in journal.scan(PREFIX) {
            let mut record: Record = serde_json::from_slice(&bytes).map_err(|source| {
                Error::internal(format_args!("the journal's record {key} is damaged"))
                    .because(source)
            })?;
            record.relocate_volumes(volumes);
            index.by_name.insert(record.name.clone(), record.id.clone());
            index.by_id.insert(record.id.clone(), Container::new(record));
        }
        Ok(Self { index: RwLock::new(index) })
    }

    /// Finds by id, by name (with or without the slash), or by the beginning of an id.
    pub(crate) fn find(&self, name: &str) -> Result<Arc<Container>> {
        if name.is_empty() {
            return Err(Error::invalid("No container name or ID supplied"));
        }
        let index = self.read();
        if let Some(container) = index.by_id.get(name) {
            return Ok(Arc::clone(container));
        }
        let plain = name.strip_prefix('/').unwrap_or(name);
        let named = |name: &str| index.by_name.get(name).and_then(|id| index.by_id.get(id));
        if let Some(container) = named(plain) {
            return Ok(Arc::clone(container));
        }
        // What a container calls another that it has a link to.
        if let Some((parent, alias)) = plain.split_once('/') {
            let links = named(parent).map(|parent| parent.look(|record| record.host.links.clone()));
            let mut links = links.iter().flatten().map(|link| split_link(link));
            let target = links.find(|(_, known)| *known == alias).map(|(id, _)| id);
            if let Some(container) = target.and_then(|id| index.by_id.get(id)) {
                return Ok(Arc::clone(container));
            }
        }
        let mut matches =
            index.by_id.range(name.to_owned()..).take_while(|(id, _)| id.starts_with(name));
        match (matches.next(), matches.next()) {
            (Some((_, container)), None) => Ok(Arc::clone(container)),
            (Some(_), Some(_)) => {
                Err(Error::invalid(format_args!("multiple IDs found with provided prefix: {name}")))
            }
            (None, _) => Err(Error::no_container(name)),
        }
    }

    pub(crate) fn all(&self) -> Vec<Arc<Container>> {
        self.read().by_id.values().cloned().collect()
    }

    /// Returns the containers that Docker's clients see: those outside pods, and swarm tasks.
    pub(crate) fn listed(&self) -> Vec<Arc<Container>> {
        let mut all = self.all();
        all.retain(|one| one.look(|record| record.pod.as_ref().is_none_or(|pod| pod.is_task)));
        all
    }

    /// Takes a name for a container to come. On failure: who has it.
    pub(crate) fn reserve_name(&self, name: &str, id: &str) -> Result<()> {
        let mut index = self.write();
        match index.by_name.get(name) {
            Some(owner) => Err(Error::conflict(format_args!(
                "Conflict. The container name \"/{name}\" is already in use by container \"{owner}\". You have to remove (or rename) that container to be able to reuse that name."
            ))),
            None => {
                index.by_name.insert(name.to_owned(), id.to_owned());
                Ok(())
            }
        }
    }

    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.read().by_name.contains_key(name)
    }

    pub(crate) fn release_name(&self, name: &str) {
        self.write().by_name.remove(name);
    }

    pub(crate) fn insert(&self, container: Arc<Container>) {
        self.write().by_id.insert(container.id.clone(), container);
    }

    /// Forgets a container and its name.
    pub(crate) fn remove(&self, container: &Container) {
        let name = container.name();
        let mut index = self.write();
        index.by_id.remove(&container.id);
        if index.by_name.get(&name).is_some_and(|id| *id == container.id) {
            index.by_name.remove(&name);
        }
    }

    fn read(&self) -> std::sync::RwLockReadGuard<'_, Index> {
        self.index.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> std::sync::RwLockWriteGuard<'_, Index> {
        self.index.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl crate::Engine {
    /// Tells of something that happened to a container, with its labels, image and name.
    pub(crate) fn container_event(
        &self,
        container: &Container,
        action: impl Into<String>,
        more: &[(&str, String)],
    ) {
        let record = container.lock();
        let action = action.into();
        if let Some(member) = &record.pod {
            self.emit_pod_event(&container.id, member, &action);
            if !member.is_task {
                return;
            }
        }
        let mut attributes = record.config.labels.clone();
        attributes.insert("name".into(), record.name.clone());
        attributes.insert("image".into(), record.config.image.clone());
        drop(record);
        attributes.extend(more.iter().map(|(key, value)| ((*key).to_owned(), value.clone())));
        self.emit(EventType::Container, action, &container.id, attributes);
    }

    /// Ids of the containers that have a volume.
    pub(crate) fn volume_users(&self, volume: &str) -> Vec<String> {
        let has = |container: &Arc<Container>| {
            container.lock().mounts.iter().any(|mount| mount.name == volume)
        };
        self.containers.all().iter().filter(|c| has(c)).map(|c| c.id.clone()).collect()
    }
}
