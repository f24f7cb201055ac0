//! The container store: every container's record, and the index by ID and name.
//!
//! It runs nothing. The other services find containers here, change their records, and report
//! their events.

mod container;
mod record;
mod revisions;

pub(crate) use container::{Container, HealthMonitor, Life, Restarts};
pub(crate) use record::{Record, running_root, split_link};

use self::revisions::{Delta, Revisions};
use crate::error::{Error, Result};
use crate::events::EventService;
use crate::{EventType, NetworkMode, Volume, journal};
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_journal::{Batch, Journal};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

/// All containers.
#[derive(Debug)]
pub(crate) struct ContainerStore {
    journal: Arc<Journal>,
    events: Arc<EventService>,

    index: RwLock<Index>,
    revisions: Mutex<Revisions>,
}

#[derive(Debug, Default)]
struct Index {
    by_id: BTreeMap<String, Arc<Container>>,
    /// The containers of managed plugins, by ID. No name or ID that a client sends finds them.
    plugins: BTreeMap<String, Arc<Container>>,
    /// Names of containers, and of those that are being created (without an entry by id).
    by_name: HashMap<String, String>,
    /// The volumes of the containers that are being created, by container ID.
    claimed_volumes: HashMap<String, Vec<String>>,
}

impl Index {
    fn insert(&mut self, container: Arc<Container>) {
        let map = if container.is_plugin() { &mut self.plugins } else { &mut self.by_id };
        map.insert(container.id.clone(), container);
    }
}

/// The volumes that a container uses before it has a record. Dropping this releases them.
pub(crate) struct VolumeClaims<'a> {
    store: &'a ContainerStore,
    container_id: &'a str,
}

impl VolumeClaims<'_> {
    /// Counts the container among a volume's users.
    pub(crate) fn add(&self, volume: &str) {
        let mut index = self.store.write();
        let volumes = index.claimed_volumes.entry(self.container_id.to_owned()).or_default();
        volumes.push(volume.to_owned());
    }
}

impl Drop for VolumeClaims<'_> {
    fn drop(&mut self) {
        self.store.write().claimed_volumes.remove(self.container_id);
    }
}

impl ContainerStore {
    pub(crate) fn load(
        journal: &Arc<Journal>,
        events: &Arc<EventService>,
        volumes: &BTreeMap<String, Volume>,
    ) -> Result<Arc<Self>> {
        let mut index = Index::default();
        let prefixes = [record::PREFIX, record::PLUGIN_PREFIX];
        for (key, bytes) in prefixes.into_iter().flat_map(|prefix| journal.scan(prefix)) {
            let mut record: Record = serde_json::from_slice(&bytes).map_err(|source| {
                Error::internal(format_args!("the journal's record {key} is damaged"))
                    .because(source)
            })?;
            record.relocate_volumes(volumes);
            index.by_name.insert(record.name.clone(), record.id.clone());
            index.insert(Container::new(record));
        }

        // No run has as many changes as nanoseconds, so two runs share no revision.
        let first_revision = u64::try_from(Timestamp::now().nanos()).unwrap_or(0).max(1);
        Ok(Arc::new(Self {
            journal: Arc::clone(journal),
            events: Arc::clone(events),
            index: RwLock::new(index),
            revisions: Mutex::new(Revisions::new(first_revision)),
        }))
    }

    /// Finds a container by its ID, its name (with or without the slash), or a unique prefix of its
    /// ID.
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
        let index = self.read();
        index.plugins.values().chain(index.by_id.values()).cloned().collect()
    }

    /// Returns the containers of managed plugins.
    pub(crate) fn plugins(&self) -> Vec<Arc<Container>> {
        self.read().plugins.values().cloned().collect()
    }

    /// Returns the containers that Docker's clients see: those outside pods, and swarm tasks.
    pub(crate) fn listed(&self) -> Vec<Arc<Container>> {
        self.listed_in(None)
    }

    /// Returns the [listed](Self::listed) containers, or only those of a compose project.
    pub(crate) fn listed_in(&self, project: Option<&str>) -> Vec<Arc<Container>> {
        let is_wanted =
            |one: &&Arc<Container>| project.is_none() || one.project.as_deref() == project;
        let mut all = Vec::from_iter(self.read().by_id.values().filter(is_wanted).cloned());
        all.retain(|one| one.look(|record| record.pod.as_ref().is_none_or(|pod| pod.is_task)));
        all
    }

    /// Returns the [listed](Self::listed) containers, and their changes after a revision.
    pub(crate) fn changes_since(&self, since: u64) -> (Vec<Arc<Container>>, Delta) {
        // The lock comes first, so that an older list is never noted after a newer one.
        let mut revisions = lock(&self.revisions);
        let listed = self.listed();
        let stamps = Vec::from_iter(listed.iter().map(|it| (it.id.as_str(), it.stamp())));
        let delta = revisions.observe(&stamps, since);
        (listed, delta)
    }

    /// Reserves a name for a container. The error names the container that has it.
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
        self.write().insert(container);
    }

    /// Forgets a container and its name.
    pub(crate) fn remove(&self, container: &Container) {
        let name = container.name();
        let mut index = self.write();
        index.by_id.remove(&container.id);
        index.plugins.remove(&container.id);
        if index.by_name.get(&name).is_some_and(|id| *id == container.id) {
            index.by_name.remove(&name);
        }
    }

    /// Reports a container's event, with its labels, image and name. Those of a pod's container
    /// reach Docker's clients only if it is a swarm task, and those of a plugin's never do.
    pub(crate) fn emit(
        &self,
        container: &Container,
        action: impl Into<String>,
        more: &[(&str, String)],
    ) {
        let action = action.into();
        // The action of an exec event ends with its command, which may hold a secret.
        let verb = action.split(':').next().unwrap_or_default();
        tracing::debug!(container = %container.id, action = %verb, "event");

        let record = container.lock();
        if record.plugin.is_some() {
            return;
        }
        if let Some(member) = &record.pod {
            self.events.emit_pod_event(&container.id, member, &action);
            if !member.is_task {
                return;
            }
        }

        let mut attributes = record.config.labels.clone();
        attributes.insert("name".into(), record.name.clone());
        attributes.insert("image".into(), record.config.image.clone());
        drop(record);
        attributes.extend(more.iter().map(|(key, value)| ((*key).to_owned(), value.clone())));
        self.events.emit(EventType::Container, action, &container.id, attributes);
    }

    /// Begins the claims of a new container. They must last until it has been inserted.
    pub(crate) fn volume_claims<'a>(&'a self, container_id: &'a str) -> VolumeClaims<'a> {
        VolumeClaims { store: self, container_id }
    }

    /// Returns the IDs of the containers that mount a volume, or are being created with it.
    pub(crate) fn volume_users(&self, volume: &str) -> Vec<String> {
        // The claims come first, so that a creation that ends meanwhile is found by its record.
        let mut users: BTreeSet<String> = (self.read().claimed_volumes.iter())
            .filter(|(_, volumes)| volumes.iter().any(|name| name == volume))
            .map(|(id, _)| id.clone())
            .collect();
        users.extend(self.recorded_volume_users(volume));
        users.into_iter().collect()
    }

    /// Returns the IDs of the existing containers that mount a volume, whether they run or not.
    pub(crate) fn recorded_volume_users(&self, volume: &str) -> Vec<String> {
        let has = |container: &Arc<Container>| {
            container.lock().mounts.iter().any(|mount| mount.name == volume)
        };
        self.all().iter().filter(|c| has(c)).map(|c| c.id.clone()).collect()
    }

    /// Makes a container's record durable.
    pub(crate) async fn commit(&self, record: &Record) -> Result<()> {
        journal::commit(&self.journal, Batch::new().put(record.key(), record.to_bytes())).await
    }

    /// Returns a container's host name: its own, that of its network's owner, the host's, or its
    /// short ID.
    pub(crate) fn hostname_of(&self, record: &Record) -> String {
        let owners = self.network_owners(record);
        let mut sharers = std::iter::once(record).chain(&owners);
        if let Some(named) = sharers.find(|sharer| !sharer.config.hostname.is_empty()) {
            return named.config.hostname.clone();
        }

        let record = owners.last().unwrap_or(record);
        let host_network = record.host.network_mode == NetworkMode::Host;
        if host_network || record.host.uts_mode == crate::UtsMode::Host {
            return rustix::system::uname().nodename().to_string_lossy().into_owned();
        }
        record.id[..12].to_owned()
    }

    /// Returns the container whose network a container joins, the one whose network that joins, and
    /// so on. A container may name one that is created later, so the chain can lead in a circle. It
    /// ends before the first container that is missing or repeated.
    pub(crate) fn network_owners(&self, record: &Record) -> Vec<Record> {
        let mut owners: Vec<Record> = Vec::new();
        while let NetworkMode::Container(name) = &owners.last().unwrap_or(record).host.network_mode
        {
            let Ok(owner) = self.find(name) else { break };
            if owner.id == record.id || owners.iter().any(|earlier| earlier.id == owner.id) {
                break;
            }
            owners.push(owner.record());
        }
        owners
    }

    fn read(&self) -> std::sync::RwLockReadGuard<'_, Index> {
        self.index.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> std::sync::RwLockWriteGuard<'_, Index> {
        self.index.write().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) fn check_name(name: &str) -> Result<()> {
    let mut characters = name.chars();
    let valid = characters.next().is_some_and(|c| c.is_ascii_alphanumeric())
        && name.len() >= 2
        && name.len() <= 255
        && characters.all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
    if valid {
        Ok(())
    } else {
        Err(Error::invalid(format_args!(
            "Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed"
        )))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_are_checked() {
        for name in ["ab", "a.b-c_d", "0x"] {
            assert!(super::check_name(name).is_ok(), "{name}");
        }
        for name in ["", "a", "-ab", "a b", "a/b", "é1"] {
            assert!(super::check_name(name).is_err(), "{name}");
        }
    }
}
