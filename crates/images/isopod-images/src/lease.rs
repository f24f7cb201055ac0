//! Leases: named claims on content and snapshots that no image holds.
//!
//! The build cache has durable ones, which are written with a step's layer. What a running
//! operation holds is kept in memory alone: it ends with the process.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use isopod_base::times::Timestamp;
use isopod_base::{Digest, lock};
use isopod_journal::{Batch, Journal};
use serde::{Deserialize, Serialize};

use crate::error::ContentError;
use crate::records;

/// A claim on content and snapshots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The lease's purpose, for display.
    pub purpose: String,
    /// The creation time.
    pub created: Timestamp,
    /// Blobs held. What they refer to is held too.
    #[serde(default)]
    pub blobs: BTreeSet<Digest>,
    /// Snapshots held, with those below them.
    #[serde(default)]
    pub snapshots: BTreeSet<String>,
}

/// The leases of a store.
#[derive(Debug)]
pub struct Leases {
    journal: Arc<Journal>,
    volatile: Mutex<Volatile>,
}

#[derive(Debug, Default)]
struct Volatile {
    next: u64,
    held: BTreeMap<u64, Held>,
}

/// The objects that a running operation holds.
#[derive(Debug, Clone, Default)]
pub(crate) struct Held {
    pub(crate) blobs: BTreeSet<Digest>,
    pub(crate) snapshots: BTreeSet<String>,
}

impl Leases {
    pub(crate) fn new(journal: Arc<Journal>) -> Self {
        Self { journal, volatile: Mutex::default() }
    }

    /// Gives a lease up. Unknown ones are no error.
    pub fn release(&self, id: &str) -> Result<(), ContentError> {
        Ok(self.journal.commit(Batch::new().delete(format!("{}{id}", records::LEASE)))?)
    }

    /// Returns all leases, by name.
    pub fn list(&self) -> Result<Vec<(String, Lease)>, ContentError> {
        Ok(records::scan(&self.journal, records::LEASE)?)
    }

    /// Begins to hold things for a running operation.
    pub(crate) fn hold(self: &Arc<Self>) -> Hold {
        let mut volatile = self.lock();
        let id = volatile.next;
        volatile.next += 1;
        volatile.held.insert(id, Held::default());
        drop(volatile);
        Hold { leases: Arc::clone(self), id }
    }

    /// All that running operations hold.
    pub(crate) fn held(&self) -> Vec<Held> {
        self.lock().held.values().cloned().collect()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Volatile> {
        lock(&self.volatile)
    }
}

/// Protects one operation's objects from collection until it is dropped.
#[derive(Debug)]
pub(crate) struct Hold {
    leases: Arc<Leases>,
    id: u64,
}

impl Hold {
    pub(crate) fn blob(&self, digest: &Digest) {
        self.with(|held| {
            held.blobs.insert(digest.clone());
        });
    }

    pub(crate) fn snapshot(&self, key: &str) {
        self.with(|held| {
            held.snapshots.insert(key.to_owned());
        });
    }

    fn with(&self, change: impl FnOnce(&mut Held)) {
        if let Some(held) = self.leases.lock().held.get_mut(&self.id) {
            change(held);
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.leases.lock().held.remove(&self.id);
    }
}
