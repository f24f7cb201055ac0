//! The backend for any cluster that speaks etcd's v3 protocol.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use isopod_etcd_client::proto::etcdserverpb::{self as pb, compare, request_op, watch_request};
use isopod_etcd_client::proto::mvccpb::{KeyValue, event::EventType};
use isopod_etcd_client::{Client, Error, Options};
use isopod_mvcc::KeyRange;

use crate::{Backend, Batch, Entry, Result, Revision, StorageError, Transaction};

const PAGE_KEYS: i64 = 500;

/// A client of an etcd cluster.
pub struct Remote(Client);

impl Remote {
    /// Creates the client. The first call connects.
    pub async fn connect(options: Options) -> Result<Self> {
        Client::connect(options).await.map(Self).map_err(convert)
    }
}

impl Backend for Remote {
    fn revision(&self) -> BoxFuture<'_, Result<Revision>> {
        Box::pin(async {
            let request =
                pb::RangeRequest { key: "/".into(), count_only: true, ..Default::default() };
            let response = self.0.range(request).await.map_err(convert)?;
            Ok(response.header.unwrap_or_default().revision)
        })
    }

    fn get(&self, key: Bytes, revision: Revision) -> BoxFuture<'_, Result<Option<Entry>>> {
        Box::pin(async move {
            let request = pb::RangeRequest { key, revision, ..Default::default() };
            Ok(self.0.range(request).await.map_err(convert)?.kvs.pop().map(entry))
        })
    }

    fn range(&self, prefix: Bytes, revision: Revision) -> BoxFuture<'_, Result<Vec<Entry>>> {
        Box::pin(async move {
            let range_end = KeyRange::prefix(prefix.clone()).range_end();
            let mut request = pb::RangeRequest {
                key: prefix,
                range_end,
                revision,
                limit: PAGE_KEYS,
                ..Default::default()
            };
            let mut entries = Vec::new();
            loop {
                let page = self.0.range(request.clone()).await.map_err(convert)?;
                entries.extend(page.kvs.into_iter().map(entry));
                match entries.last() {
                    Some(last) if page.more => request.key = [&last.key[..], b"\0"].concat().into(),
                    _ => return Ok(entries),
                }
            }
        })
    }

    fn commit(&self, transaction: Transaction) -> BoxFuture<'_, Result<Revision>> {
        Box::pin(async move {
            let response = self.0.txn(request(transaction)).await.map_err(convert)?;
            let revision = response.header.unwrap_or_default().revision;
            response.succeeded.then_some(revision).ok_or(StorageError::Conflict)
        })
    }

    fn watch(
        &self,
        revision: Revision,
    ) -> BoxFuture<'_, Result<BoxStream<'static, Result<Batch>>>> {
        let create = watch_request::RequestUnion::CreateRequest(pb::WatchCreateRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision: revision + 1,
            ..Default::default()
        });
        let requests = stream::iter([pb::WatchRequest { request_union: Some(create) }]);
        Box::pin(async move {
            let responses =
                self.0.watch(requests.chain(stream::pending())).await.map_err(convert)?;
            let items = responses.map(|response| match response {
                Ok(response) => batches(&response),
                Err(status) => vec![Err(convert(status.into()))],
            });
            Ok(items.flat_map(stream::iter).boxed())
        })
    }

    fn compact(&self, revision: Revision) -> BoxFuture<'_, Result<()>> {
        let request = pb::CompactionRequest { revision, physical: false };
        Box::pin(async move { self.0.compact(request).await.map(drop).map_err(convert) })
    }
}

fn request(transaction: Transaction) -> pb::TxnRequest {
    let Transaction { key, expected, value, companion, unchanged } = transaction;
    let compare = |range: KeyRange, result: compare::CompareResult, revision| pb::Compare {
        result: result.into(),
        target: compare::CompareTarget::Mod.into(),
        range_end: range.range_end(),
        key: range.key,
        target_union: Some(compare::TargetUnion::ModRevision(revision)),
    };
    let put = |(key, value)| {
        request_op::Request::RequestPut(pb::PutRequest { key, value, ..Default::default() })
    };
    let mut request = pb::TxnRequest::default();
    let own = KeyRange::single(key.clone());
    request.compare.push(compare(own, compare::CompareResult::Equal, expected));
    request.compare.extend(unchanged.map(|(prefix, revision)| {
        compare(KeyRange::prefix(prefix), compare::CompareResult::Less, revision + 1)
    }));
    let operation = match value {
        Some(value) => put((key, value)),
        None => request_op::Request::RequestDeleteRange(pb::DeleteRangeRequest {
            key,
            ..Default::default()
        }),
    };
    let operations = [operation].into_iter().chain(companion.map(put));
    request.success.extend(operations.map(|request| pb::RequestOp { request: Some(request) }));
    request
}

fn batches(response: &pb::WatchResponse) -> Vec<Result<Batch>> {
    if response.compact_revision > 0 {
        return vec![Err(StorageError::Compacted)];
    }
    if response.canceled {
        return vec![Err(StorageError::Unavailable(response.cancel_reason.clone()))];
    }
    let events =
        response.events.iter().filter_map(|event| Some((event.r#type(), event.kv.as_ref()?)));
    let events: Vec<_> = events.collect();
    let change = |(kind, kv): &(EventType, &KeyValue)| {
        (kv.key.clone(), (*kind == EventType::Put).then(|| kv.value.clone()))
    };
    (events.chunk_by(|a, b| a.1.mod_revision == b.1.mod_revision))
        .map(|same| {
            Ok(Batch {
                revision: same[0].1.mod_revision,
                changes: same.iter().map(change).collect(),
            })
        })
        .collect()
}

fn entry(kv: KeyValue) -> Entry {
    Entry { key: kv.key, value: kv.value, revision: kv.mod_revision }
}

/// etcd tells these errors apart only by their text.
fn convert(error: Error) -> StorageError {
    match error.to_string() {
        text if text.contains("has been compacted") => StorageError::Compacted,
        text if text.contains("too large") || text.contains("larger than max") => {
            StorageError::TooLarge
        }
        _ => StorageError::unavailable(error),
    }
}
