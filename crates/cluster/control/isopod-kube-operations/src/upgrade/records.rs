//! The server's side of an upgrade: the records of machines, and the binary in chunks.
//!
//! Records are objects in collections that no API resource can name. Chunks are plain keys, which
//! the watch cache leaves out.

use std::time::Duration;

use bytes::Bytes;
use isopod_base::Digest;
use isopod_kube_storage::{Key, Revision, Storage, StorageError, Transaction, Write};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::{Machine, Report, Step, Upgrade};

/// The size of a chunk, which is below etcd's limit for a request.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

const MACHINES: &str = "isopod_machines";
const UPGRADES: &str = "isopod_upgrades";
const LATEST: &str = "latest";
const CHUNKS_PREFIX: &str = "/isopod/binaries/";
/// A machine's request for its step is held this long, which is less than a request may take.
const POLL_TIME: Duration = Duration::from_secs(45);

type Result<T> = std::result::Result<T, StorageError>;

/// Returns whether a key of the store belongs to upgrades. Snapshots leave those out, so that a
/// restore never changes a machine's binary.
pub(crate) fn is_own_key(key: &[u8]) -> bool {
    let collection =
        key.strip_prefix(b"/isopod/objects/").and_then(|rest| rest.split(|b| *b == b'/').next());
    collection.is_some_and(|name| name == MACHINES.as_bytes() || name == UPGRADES.as_bytes())
}

/// The records, as one user reads and writes them.
pub(crate) struct Records<'a> {
    pub(crate) storage: &'a Storage,
    pub(crate) user: &'a str,
}

impl Records<'_> {
    pub(crate) fn upgrade(&self) -> Option<(Upgrade, Revision)> {
        self.get(UPGRADES, LATEST)
    }

    /// Writes the upgrade's record, if that has the expected revision, and returns the new one.
    pub(crate) async fn set_upgrade(
        &self,
        upgrade: &Upgrade,
        expected: Revision,
    ) -> Result<Revision> {
        self.put(UPGRADES, LATEST, upgrade, expected).await
    }

    pub(crate) fn machine(&self, name: &str) -> Option<(Machine, Revision)> {
        self.get(MACHINES, name)
    }

    pub(crate) fn machines(&self) -> Vec<Machine> {
        self.storage.all(MACHINES, "").iter().filter_map(|object| decode(object)).collect()
    }

    /// Assigns a step, and returns whether the machine has a record.
    pub(crate) async fn set_step(&self, name: &str, step: Step) -> Result<bool> {
        let Some((machine, revision)) = self.machine(name) else { return Ok(false) };
        self.put(MACHINES, name, &Machine { step: Some(step), ..machine }, revision).await?;
        Ok(true)
    }

    /// Stores a machine's report if it has changed.
    pub(crate) async fn set_report(&self, name: &str, report: Report) -> Result<()> {
        let (step, revision) = match self.machine(name) {
            Some((machine, _)) if machine.report == report => return Ok(()),
            Some((machine, revision)) => (machine.step, revision),
            None => (None, 0),
        };
        self.put(MACHINES, name, &Machine { name: name.into(), report, step }, revision)
            .await
            .map(drop)
    }

    /// Waits for a step of the active upgrade that the machine has not carried out.
    pub(crate) async fn await_step(&self, name: &str) -> Option<Step> {
        let mut changes = self.storage.watch(MACHINES, self.storage.revision());
        let deadline = tokio::time::Instant::now() + POLL_TIME;
        loop {
            if let Some(step) = self.pending_step(name) {
                return Some(step);
            }
            let is_own = |events: &[isopod_kube_storage::Event]| {
                events.iter().any(|it| it.object.name() == name)
            };
            while !is_own(&tokio::time::timeout_at(deadline, changes.next()).await.ok()?.ok()?) {}
        }
    }

    fn pending_step(&self, name: &str) -> Option<Step> {
        let ((machine, _), (upgrade, _)) = (self.machine(name)?, self.upgrade()?);
        let done = machine.report.outcome.map(|outcome| outcome.step);
        let is_pending =
            |step: &Step| step.upgrade == upgrade.id && done.as_ref() != Some(&step.id);
        machine.step.filter(|step| upgrade.phase.is_active() && is_pending(step))
    }

    pub(crate) async fn chunk(&self, digest: &Digest, index: u32) -> Result<Option<Bytes>> {
        let backend = self.storage.backend();
        let entry = backend.get(chunk_key(digest, index), backend.revision().await?).await?;
        Ok(entry.map(|entry| entry.value))
    }

    /// Stores a chunk, in place of any that an interrupted upload left.
    pub(crate) async fn set_chunk(&self, digest: &Digest, index: u32, value: Bytes) -> Result<()> {
        let backend = self.storage.backend();
        let key = chunk_key(digest, index);
        let old = backend.get(key.clone(), backend.revision().await?).await?;
        if old.as_ref().is_some_and(|old| old.value == value) {
            return Ok(());
        }
        let expected = old.map_or(0, |old| old.revision);
        let write = Transaction { key, expected, value: Some(value), ..Transaction::default() };
        backend.commit(write).await.map(drop)
    }

    pub(crate) async fn delete_chunks(&self) -> Result<()> {
        let backend = self.storage.backend();
        for entry in backend.range(CHUNKS_PREFIX.into(), backend.revision().await?).await? {
            let deletion =
                Transaction { key: entry.key, expected: entry.revision, ..Transaction::default() };
            backend.commit(deletion).await?;
        }
        Ok(())
    }

    fn get<T: DeserializeOwned>(&self, collection: &str, name: &str) -> Option<(T, Revision)> {
        let object = self.storage.get(&Key::new(collection, "", name))?;
        Some((decode(&object)?, object.revision))
    }

    async fn put(
        &self,
        collection: &str,
        name: &str,
        data: &impl Serialize,
        expected: Revision,
    ) -> Result<Revision> {
        let object = json!({"apiVersion": "isopod.io/v1", "kind": "Record", "metadata": {"name": name}, "data": data});
        let key = Key::new(collection, "", name);
        Ok(self.storage.put(Write::new(&key, expected, self.user), &object).await?.revision)
    }
}

fn decode<T: DeserializeOwned>(object: &isopod_kube_storage::Object) -> Option<T> {
    serde_json::from_value(object.parse()["data"].take()).ok()
}

fn chunk_key(digest: &Digest, index: u32) -> Bytes {
    format!("{CHUNKS_PREFIX}{}/{index:06}", digest.hex()).into()
}
