//! Joins a backend and the cache: writes go to the backend, and a task copies them to the cache.

use std::collections::BTreeMap;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use isopod_base::times::Timestamp;
use serde_json::Value;
use tokio::task::{JoinHandle, JoinSet};

use crate::cache::Cache;
use crate::history::{self, History};
use crate::object::{Owner, PREFIX, payload};
use crate::record::{Record, unreadable};
use crate::sharing::Sharing;
use crate::{
    Backend, EncryptionKey, Key, Object, Page, Range, Result, Revision, StorageError, Transaction,
    Watch,
};

/// The revisions that are replayed at start, so that watches resume across a restart.
const REPLAY_REVISIONS: Revision = 16_384;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(500);
pub(crate) const ENCRYPTED_COLLECTION: &str = "secrets";

/// The conditions and the author of a write.
#[derive(Debug, Clone, Copy)]
pub struct Write<'a> {
    /// The object.
    pub key: &'a Key,
    /// The revision that the object must have; 0 if it must not exist.
    pub expected: Revision,
    /// The user, for the history.
    pub user: &'a str,
    /// A revision after which no object of the collection may have been written. It makes an
    /// allocation that was computed from the whole collection atomic.
    pub collection_unchanged_since: Option<Revision>,
}

impl<'a> Write<'a> {
    /// Returns a write whose only condition is the object's revision.
    pub fn new(key: &'a Key, expected: Revision, user: &'a str) -> Self {
        Self { key, expected, user, collection_unchanged_since: None }
    }
}

/// The objects of a cluster. Reads come from the cache, which holds every write that this value
/// has acknowledged. Call [`Self::sync`] first to see those of other servers too.
pub struct Storage {
    pub(crate) mirror: Arc<Mirror>,
    follower: JoinHandle<()>,
}

pub(crate) struct Mirror {
    pub(crate) backend: Box<dyn Backend>,
    pub(crate) keys: RwLock<Arc<[EncryptionKey]>>,
    pub(crate) cache: Arc<Cache>,
    sharing: Sharing,
}

impl Storage {
    /// Loads the cache and starts to follow the backend. With a key, Secrets are encrypted.
    /// A server holds several during a rotation.
    pub async fn open(backend: Box<dyn Backend>, keys: Vec<EncryptionKey>) -> Result<Self> {
        let keys = RwLock::new(keys.into());
        let sharing = Sharing::default();
        let mirror = Arc::new(Mirror { backend, keys, cache: Arc::default(), sharing });

        // The first load fails on unreadable data, which the follower would only log. The second
        // goes back in time, so that the follower replays recent events for the watches that
        // resume.
        let current = mirror.load(0).await?;
        match mirror.load(REPLAY_REVISIONS).await {
            // Earlier revisions may need a key that a rotation has deleted.
            Ok(_) | Err(StorageError::Unreadable { .. }) => {}
            Err(error) => return Err(error),
        }
        let storage = Self { follower: tokio::spawn(Arc::clone(&mirror).run()), mirror };
        storage.wait_for(current).await?;
        Ok(storage)
    }

    /// Returns the backend, for keys that are not objects and for snapshots.
    pub fn backend(&self) -> &dyn Backend {
        self.mirror.backend.as_ref()
    }

    /// Returns the cache's revision.
    pub fn revision(&self) -> Revision {
        *self.mirror.cache.revision.borrow()
    }

    /// Waits until the cache has every write that any server acknowledged before the call.
    pub async fn sync(&self) -> Result<()> {
        let cached = self.revision();
        let current = self.mirror.backend.revision().await?;
        if current < cached {
            let cause = "its revision went back, as after a restore; restart this server";
            return Err(StorageError::Unavailable(cause.into()));
        }
        self.wait_for(current).await
    }

    /// Waits, for a limited time, until the cache has reached a revision.
    pub async fn wait_for(&self, revision: Revision) -> Result<()> {
        if self.revision() >= revision {
            return Ok(());
        }
        let mut current = self.mirror.cache.revision.subscribe();
        match tokio::time::timeout(CATCH_UP_TIMEOUT, current.wait_for(|now| *now >= revision)).await
        {
            Ok(Ok(_)) => Ok(()),
            _ => Err(StorageError::Unavailable(format!(
                "the watch cache did not reach revision {revision}"
            ))),
        }
    }

    /// Returns an object.
    pub fn get(&self, key: &Key) -> Option<Arc<Object>> {
        self.mirror.cache.get(key)
    }

    /// Returns a consistent snapshot of a range. Only an older revision can fail.
    pub fn list(&self, range: Range<'_>) -> Result<Page> {
        self.list_first(range, usize::MAX).map(|(page, _)| page)
    }

    /// Like [`Self::list`] for the first `limit` objects. Also returns the number of the others.
    pub fn list_first(&self, range: Range<'_>, limit: usize) -> Result<(Page, usize)> {
        self.mirror.cache.list(range, limit)
    }

    /// Returns the current objects of a collection in a namespace, or in all if that is empty.
    pub fn all(&self, collection: &str, namespace: &str) -> Vec<Arc<Object>> {
        let page = self.list(Range { collection, namespace, ..Range::default() });
        // Only a list of an older revision can fail, and this one reads the newest.
        page.map(|page| page.objects).unwrap_or_default()
    }

    /// Returns the number of objects in each collection.
    pub fn counts(&self) -> BTreeMap<String, usize> {
        self.mirror.cache.counts()
    }

    /// Watches a collection's changes after a revision.
    pub fn watch(&self, collection: &str, revision: Revision) -> Watch {
        self.mirror.cache.watch(collection, revision)
    }

    /// Creates or replaces an object durably.
    pub async fn put(&self, write: Write<'_>, object: &Value) -> Result<Arc<Object>> {
        let record = record(write.user, payload(object).into());
        let revision = if write.key.collection == ENCRYPTED_COLLECTION {
            self.put_encrypted(write, &record).await?
        } else {
            self.commit(transaction(write, Some(record.encode(&write.key.encode(), None)))).await?
        };
        let cached = self.get(write.key).filter(|cached| cached.revision == revision);
        Ok(cached.unwrap_or_else(|| Arc::new(Object::detached(&write.key.path, revision, object))))
    }

    /// Writes a Secret with the active key, and starts again if a key rotation advances meanwhile.
    async fn put_encrypted(&self, write: Write<'_>, record: &Record) -> Result<Revision> {
        loop {
            let used = self.write_key()?;
            let value = record.encode(&write.key.encode(), used.as_ref().map(|used| &used.key));
            let mut transaction = transaction(write, Some(value));
            let Some(used) = used else { return self.commit(transaction).await };
            // The rotation's record must not change before the commit. The slot for that condition
            // is free, since no caller sets `collection_unchanged_since` for Secrets.
            transaction.unchanged.get_or_insert_with(|| used.condition());

            match self.commit(transaction).await {
                Err(StorageError::Conflict) => self.sync().await?,
                outcome => return outcome,
            }
            // The conflict is the caller's unless a rotation has moved on.
            let revision = self.key_rotation()?.map_or(0, |(_, revision)| revision);
            if revision == used.record_revision {
                return Err(StorageError::Conflict);
            }
        }
    }

    /// Deletes an object durably and returns the deletion's revision.
    pub async fn delete(&self, write: Write<'_>) -> Result<Revision> {
        let key = write.key.encode();
        let log = history::deletion_log(&key);
        let entry = record(write.user, key).encode(&log, None);
        self.commit(Transaction { companion: Some((log, entry)), ..transaction(write, None) }).await
    }

    async fn commit(&self, transaction: Transaction) -> Result<Revision> {
        let revision = self.mirror.backend.commit(transaction).await?;
        self.wait_for(revision).await?;
        Ok(revision)
    }

    /// Discards the events and versions up to a revision.
    pub async fn compact(&self, revision: Revision) -> Result<()> {
        self.mirror.cache.compact(revision);
        match self.mirror.backend.compact(revision).await {
            Err(StorageError::Compacted) => Ok(()),
            result => result,
        }
    }

    /// Returns the revision to which the backend must be compacted for its superseded versions to
    /// fit the server's memory budget. It is 0 while they fit.
    pub fn compaction_target(&self) -> Revision {
        self.mirror.cache.compaction_target()
    }

    /// Gives the backend's log its present share of that budget.
    pub fn limit_log(&self) {
        self.backend().limit_log(self.mirror.cache.budget().tail_bytes);
    }

    /// Returns up to `limit` versions of an object, the newest first.
    pub async fn history(&self, key: &Key, limit: usize) -> Result<History> {
        history::read(&self.mirror, key, limit).await
    }
}

impl Drop for Storage {
    fn drop(&mut self) {
        self.follower.abort();
    }
}

fn transaction(write: Write<'_>, value: Option<Bytes>) -> Transaction {
    let prefix = || Bytes::from(format!("{PREFIX}{}/", write.key.collection));
    let unchanged = write.collection_unchanged_since.map(|revision| (prefix(), revision));
    Transaction {
        key: write.key.encode(),
        expected: write.expected,
        value,
        companion: None,
        unchanged,
    }
}

fn record(user: &str, payload: Bytes) -> Record {
    Record { time_s: Timestamp::now().seconds(), user: user.to_owned(), payload }
}

impl Mirror {
    /// Decodes a value. Unless `owner` is the store, the object gets a copy, because a value may
    /// be a slice of a large message.
    fn decode(
        &self,
        key: &[u8],
        path: &str,
        revision: Revision,
        value: &Bytes,
        owner: Owner,
    ) -> Result<Object> {
        let Record { time_s, mut payload, .. } = Record::decode(key, value, &self.keys())?;
        if owner != Owner::Store {
            payload = Bytes::copy_from_slice(&payload);
        }
        Object::new(path, revision, time_s, payload, owner)
            .ok_or_else(|| unreadable(key, "the object has no metadata"))
    }

    /// Loads a snapshot from up to `back` revisions ago, and returns the current revision.
    async fn load(&self, mut back: Revision) -> Result<Revision> {
        loop {
            let current = self.backend.revision().await?;
            let revision = (current - back).max(1);
            let entries = match self.backend.range(PREFIX.into(), revision).await {
                Err(StorageError::Compacted) => {
                    // The oldest revision that is left is unknown, so try a more recent one.
                    back = (current - revision) * 3 / 4;
                    continue;
                }
                entries => entries?,
            };
            let owner = if self.backend.shares_memory() { Owner::Store } else { Owner::Object };
            let mut objects = Vec::with_capacity(entries.len());
            for entry in entries {
                let Some(key) = Key::decode(&entry.key) else { continue };
                let object =
                    self.decode(&entry.key, &key.path, entry.revision, &entry.value, owner)?;
                objects.push((key, object));
            }
            self.cache.load(revision, objects);
            return Ok(current);
        }
    }

    async fn run(self: Arc<Self>) {
        // A task of its own, so that a sweep does not delay the changes that writers wait for.
        let mut sweeps = JoinSet::new();
        if self.backend.shares_memory() {
            let mirror = Arc::clone(&self);
            sweeps.spawn(async move {
                mirror.sharing.run(mirror.backend.as_ref(), &mirror.cache).await;
            });
        }
        self.follow().await;
    }

    /// Copies changes for ever. If the next change is compacted or unreadable, it loads the current
    /// state instead.
    async fn follow(&self) {
        loop {
            let mut result = self.copy_changes().await;
            if let Err(error @ (StorageError::Compacted | StorageError::Unreadable { .. })) =
                &result
            {
                tracing::debug!(%error, "reloading the watch cache");
                result = self.load(0).await.map(drop);
            }
            if let Err(error) = result {
                tracing::warn!(%error, "the watch cache lost the datastore; retrying");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    async fn copy_changes(&self) -> Result<()> {
        let revision = *self.cache.revision.borrow();
        let mut batches = self.backend.watch(revision).await?;
        while let Some(batch) = batches.next().await.transpose()? {
            let mut changes = Vec::new();
            for (bytes, value) in &batch.changes {
                let Some(key) = Key::decode(bytes) else { continue };
                self.sharing.count(value.as_ref().map_or(0, Bytes::len));
                let object = value.as_ref().map(|value| {
                    self.decode(bytes, &key.path, batch.revision, value, Owner::Object)
                });
                changes.push((key, object.transpose()?));
            }
            self.cache.apply(batch.revision, changes);
        }
        Err(StorageError::Unavailable("the watch ended".into()))
    }
}
