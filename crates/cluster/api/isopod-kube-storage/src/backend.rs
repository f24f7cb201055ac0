//! The part of etcd's data model that the API server needs.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;

use crate::{Result, Revision};

/// A key with its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision that last wrote it.
    pub revision: Revision,
}

/// The changes of one revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// The revision.
    pub revision: Revision,
    /// Each key with its new value, or `None` if it was deleted.
    pub changes: Vec<(Bytes, Option<Bytes>)>,
}

/// A compare-and-swap of one key.
#[derive(Debug, Clone, Default)]
pub struct Transaction {
    /// The key.
    pub key: Bytes,
    /// The revision that must have last written the key; 0 if it must not exist.
    pub expected: Revision,
    /// The new value, or `None` to delete the key.
    pub value: Option<Bytes>,
    /// Another key and value, written in the same revision.
    pub companion: Option<(Bytes, Bytes)>,
    /// A prefix, none of whose keys may have been written after the revision.
    pub unchanged: Option<(Bytes, Revision)>,
}

/// A revisioned key-value store. `tests/storage/conformance.rs` is its specification.
pub trait Backend: Send + Sync + 'static {
    /// Returns a revision that includes every write acknowledged before the call.
    fn revision(&self) -> BoxFuture<'_, Result<Revision>>;

    /// Returns a key as of a revision, from retained history if the store keeps any.
    fn get(&self, key: Bytes, revision: Revision) -> BoxFuture<'_, Result<Option<Entry>>>;

    /// Returns the keys with a prefix as of a revision, in order. It reads in pages, so that
    /// writes go on meanwhile.
    fn range(&self, prefix: Bytes, revision: Revision) -> BoxFuture<'_, Result<Vec<Entry>>>;

    /// Commits a transaction durably and returns its revision, or fails with `Conflict`.
    fn commit(&self, transaction: Transaction) -> BoxFuture<'_, Result<Revision>>;

    /// Streams every revision after `revision`, of all keys. An error ends the stream's validity.
    fn watch(&self, revision: Revision)
    -> BoxFuture<'_, Result<BoxStream<'static, Result<Batch>>>>;

    /// Discards the versions that were superseded before a revision.
    fn compact(&self, revision: Revision) -> BoxFuture<'_, Result<()>>;

    /// Returns whether the values of [`Self::range`] are memory that the backend keeps anyway.
    fn shares_memory(&self) -> bool {
        false
    }

    /// Limits the entries that a backend in this process keeps for members that lag.
    fn limit_log(&self, _bytes: usize) {}
}
