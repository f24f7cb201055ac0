//! The stored form of the master's state: one versioned JSON record for each thing.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use isopod_base::Digest;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Batch;
use crate::error::{Checked, FieldError};
use crate::tasks::TaskKey;

const VERSION: u32 = 1;
/// A record must fit a Secret of 1 MiB, with room for the statuses that the master adds.
const RECORD_BYTES_MAX: usize = 900 << 10;

/// A record that cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// A newer release wrote it.
    #[error("it has version {0}, and this release reads only version {VERSION}; upgrade isopod")]
    Version(u32),
    /// It is damaged.
    #[error("it is damaged")]
    Damaged(#[source] serde_json::Error),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum RecordId {
    Policy,
    Agent(String),
    Framework(String),
    Workload(String),
    Task(TaskKey),
}

#[derive(Serialize, Deserialize)]
struct Record<I, T> {
    version: u32,
    id: I,
    state: T,
}

impl RecordId {
    fn name(&self) -> String {
        let (kind, identity) = match self {
            Self::Policy => return "policy".into(),
            Self::Agent(name) => ("agent", name.clone()),
            Self::Framework(id) => ("framework", id.clone()),
            Self::Workload(name) => ("workload", name.clone()),
            Self::Task(key) => ("task", format!("{}/{}", key.framework, key.task)),
        };
        format!("{kind}-{}", &Digest::sha256(identity.as_bytes()).hex()[..32])
    }

    /// Adds the record to a batch, or its removal if there is no state.
    pub(crate) fn write(&self, state: Option<&impl Serialize>, batch: &mut Batch) {
        let Some(state) = state else {
            return batch.deletes.push(self.name());
        };
        let record = Record { version: VERSION, id: self, state };
        batch.puts.push((self.name(), serde_json::to_vec(&record).expect("keys are strings")));
    }

    /// Reads a record of this version, and returns its ID and its state.
    pub(crate) fn read(bytes: &[u8]) -> Result<(Self, Value), RecordError> {
        // The version comes first, since a newer record may have an ID of a new kind.
        let Record::<Value, Value> { version, id, state } =
            serde_json::from_slice(bytes).map_err(RecordError::Damaged)?;
        if version != VERSION {
            return Err(RecordError::Version(version));
        }
        Ok((Self::deserialize(id).map_err(RecordError::Damaged)?, state))
    }
}

/// Refuses state that would be too large to store. `field` names it in the error.
pub(crate) fn check_size(field: &str, state: &impl Serialize) -> Checked<()> {
    match serde_json::to_vec(state).map_or(usize::MAX, |bytes| bytes.len()) {
        0..=RECORD_BYTES_MAX => Ok(()),
        size => Err(FieldError::new(
            field,
            format!("{size} bytes exceed the limit of {RECORD_BYTES_MAX}"),
        )),
    }
}

/// A map that knows which of its rows have changed since they were stored.
///
/// It reads as a `BTreeMap`. Each way to change it says whether the change is stored.
#[derive(Debug)]
pub(crate) struct Table<K, V> {
    rows: BTreeMap<K, V>,
    unsaved: BTreeSet<K>,
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self { rows: BTreeMap::new(), unsaved: BTreeSet::new() }
    }
}

impl<K, V> Deref for Table<K, V> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl<K: Ord + Clone, V> Table<K, V> {
    /// Adds or replaces a row, and stores it with the next batch.
    pub(crate) fn insert(&mut self, key: K, row: V) {
        self.unsaved.insert(key.clone());
        self.rows.insert(key, row);
    }

    /// Removes a row, and its record with the next batch.
    pub(crate) fn remove<Q>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        let (key, row) = self.rows.remove_entry(key)?;
        self.unsaved.insert(key);
        Some(row)
    }

    /// Returns a row that exists, and stores it with the next batch.
    pub(crate) fn edit<Q>(&mut self, key: &Q) -> &mut V
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized,
    {
        self.unsaved.insert(key.to_owned());
        self.rows.get_mut(key).expect("the caller has the row")
    }

    /// Returns the rows for a change that is not stored: a restored row, or a transient field.
    pub(crate) fn unstored(&mut self) -> &mut BTreeMap<K, V> {
        &mut self.rows
    }

    /// Returns each changed key with its row, or with `None` if that was removed.
    pub(crate) fn take_changes(&mut self) -> impl Iterator<Item = (K, Option<&V>)> {
        let unsaved = std::mem::take(&mut self.unsaved);
        let rows = &self.rows;
        unsaved.into_iter().map(move |key| {
            let row = rows.get(&key);
            (key, row)
        })
    }
}
