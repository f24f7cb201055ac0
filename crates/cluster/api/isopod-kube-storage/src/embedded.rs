//! The backend that runs isopod's store inside this process.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use isopod_mvcc::{
    Command, Compare, CompareResult, CompareTarget, DeleteRequest, EventBatch, EventKind, KeyRange,
    KeyValue, Operation, PutRequest, RangeRequest, Request, Response, TxnRequest, WatchRequest,
};
use isopod_store::{Store, StoreConfig, StoreError, WatchItem};

use crate::budget::HISTORY_BYTES;
use crate::{Backend, Batch, Entry, Result, Revision, StorageError, Transaction};

/// The bytes that are written between two of the store's date marks, each of which costs a synced
/// write. Every record holds its own time, so the marks only serve as places to cut the history.
const DATE_STEP_BYTES: u64 = 256 << 10;
/// More than etcd's 1.5 MiB, because JSON holds a Secret's 1 MiB as base64.
const REQUEST_BYTES: usize = 2 << 20;
const PAGE_KEYS: usize = 1000;
const PAGE_BYTES: usize = 4 << 20;
const WATCH_WINDOW: usize = 4096;
/// An election starts after one to two times this, which keeps a failover under 3 seconds.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(800);
const TERM_POLL: Duration = Duration::from_millis(200);

/// A member of the store, in this process.
#[derive(Debug, Clone)]
pub struct Embedded(Store);

impl Embedded {
    /// Returns the settings of a store that holds Kubernetes objects in `directory`.
    pub fn config(directory: &Path) -> StoreConfig {
        StoreConfig {
            history_bytes: HISTORY_BYTES as u64,
            max_request_bytes: REQUEST_BYTES,
            election: ELECTION_TIMEOUT,
            ..StoreConfig::new(directory)
        }
    }

    /// Opens the single-member store in `directory`, or creates it.
    pub async fn open(directory: &Path) -> Result<Self> {
        let store = Store::open(Self::config(directory)).map_err(StorageError::unavailable)?;
        store.wait_ready().await.map_err(convert)?;
        Ok(Self::new(store))
    }

    /// Uses a member that was opened with [`Self::config`].
    pub fn new(store: Store) -> Self {
        store.set_date_step(DATE_STEP_BYTES);
        Self(store)
    }

    async fn propose(&self, request: Request) -> Result<Response> {
        let term = self.0.term();
        let applied = tokio::select! {
            biased;
            applied = self.0.propose(Command::internal(request)) => applied,
            () = self.wait_for_next_leader(term) => Err(StoreError::TimeoutLeaderFail),
        };
        applied.map_err(convert)?.outcome.result.map_err(convert)
    }

    /// Pends until a leader of a later term has had time to commit what it inherited. A proposal
    /// that is still open then was lost with the old leader, and need not wait for its timeout.
    async fn wait_for_next_leader(&self, term: u64) {
        while self.0.term() == term || self.0.barrier().await.is_err() {
            tokio::time::sleep(TERM_POLL).await;
        }
        tokio::time::sleep(TERM_POLL).await;
    }
}

impl Backend for Embedded {
    fn revision(&self) -> BoxFuture<'_, Result<Revision>> {
        Box::pin(async {
            self.0.barrier().await.map_err(convert)?;
            Ok(self.0.with_state(|state| state.revision()))
        })
    }

    fn get(&self, key: Bytes, revision: Revision) -> BoxFuture<'_, Result<Option<Entry>>> {
        Box::pin(async move {
            let request = RangeRequest { revision, ..RangeRequest::new(KeyRange::single(key)) };
            let found = self.0.with_state(|state| state.range_of_history(&request));
            Ok(found.map_err(convert)?.kvs.pop().map(entry))
        })
    }

    fn range(&self, prefix: Bytes, revision: Revision) -> BoxFuture<'_, Result<Vec<Entry>>> {
        Box::pin(async move {
            let scan = self.0.with_state(|state| state.scan(KeyRange::prefix(prefix), revision));
            let mut scan = scan.map_err(convert)?;
            let mut entries = Vec::new();
            loop {
                let page = self.0.with_state(|s| s.scan_next(&mut scan, PAGE_KEYS, PAGE_BYTES));
                if page.is_empty() {
                    return Ok(entries);
                }
                entries.extend(page.into_iter().map(entry));
                tokio::task::yield_now().await;
            }
        })
    }

    fn commit(&self, transaction: Transaction) -> BoxFuture<'_, Result<Revision>> {
        Box::pin(async move {
            match self.propose(Request::Txn(txn_request(transaction))).await? {
                Response::Txn(response) if response.succeeded => Ok(response.revision),
                _ => Err(StorageError::Conflict),
            }
        })
    }

    fn watch(
        &self,
        revision: Revision,
    ) -> BoxFuture<'_, Result<BoxStream<'static, Result<Batch>>>> {
        let watcher = self.0.watcher(WATCH_WINDOW);
        let all = WatchRequest::new(KeyRange::all());
        watcher.create(&WatchRequest { start_revision: revision + 1, ..all });
        let batches = stream::unfold(watcher, |mut watcher| async move {
            loop {
                let item = match watcher.next().await {
                    WatchItem::Events { batch: events, .. } => Ok(batch(&events)),
                    WatchItem::Compacted { .. } => Err(StorageError::Compacted),
                    WatchItem::Progress { .. } => continue,
                };
                return Some((item, watcher));
            }
        });
        Box::pin(async move { Ok(batches.boxed()) })
    }

    fn compact(&self, revision: Revision) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.propose(Request::Compact(revision)).await.map(drop) })
    }

    fn limit_log(&self, bytes: usize) {
        self.0.set_tail_limit(bytes as u64);
    }

    fn shares_memory(&self) -> bool {
        true
    }
}

/// Translates a transaction into the form that etcd has for it.
fn txn_request(transaction: Transaction) -> TxnRequest {
    let Transaction { key, expected, value, companion, unchanged } = transaction;
    let compare = |range, result, revision| Compare {
        range,
        result,
        target: CompareTarget::ModRevision(revision),
    };
    let put = |(key, value)| Operation::Put(PutRequest { key, value, ..PutRequest::default() });
    let range = KeyRange::single(key.clone());

    let mut request = TxnRequest::default();
    request.compare.push(compare(range.clone(), CompareResult::Equal, expected));
    request.compare.extend(unchanged.map(|(prefix, revision)| {
        compare(KeyRange::prefix(prefix), CompareResult::Less, revision + 1)
    }));

    request.success.push(match value {
        Some(value) => put((key, value)),
        None => Operation::Delete(DeleteRequest { range, prev_kv: false }),
    });
    request.success.extend(companion.map(put));
    request
}

fn entry(kv: KeyValue) -> Entry {
    Entry { key: kv.key, value: kv.value, revision: kv.mod_revision }
}

fn batch(batch: &EventBatch) -> Batch {
    let changes = batch.events.iter().map(|event| {
        (event.kv.key.clone(), (event.kind == EventKind::Put).then(|| event.kv.value.clone()))
    });
    Batch { revision: batch.revision, changes: changes.collect() }
}

fn convert(error: impl Into<StoreError>) -> StorageError {
    match error.into() {
        StoreError::State(isopod_mvcc::Error::Compacted { .. }) => StorageError::Compacted,
        StoreError::RequestTooLarge => StorageError::TooLarge,
        other => StorageError::unavailable(other),
    }
}
