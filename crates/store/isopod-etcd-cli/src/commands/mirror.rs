//! A copy of keys in another cluster, kept up to date.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use isopod_etcd_client::proto::etcdserverpb::request_op::Request;
use isopod_etcd_client::proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use isopod_etcd_client::proto::mvccpb::event::EventType;
use isopod_etcd_client::{Client, Options};

use super::pages::Pages;
use super::watch::{Events, reason};
use super::{NO_END, prefix_end};
use crate::context::Context;
use crate::failure::{ERROR, Failure};
use crate::output::write;
use crate::word::to_bytes;

/// The interval between reports of the number of copied keys.
const REPORT: Duration = Duration::from_secs(30);

/// The source and destination of keys.
struct Mirror<'a> {
    context: &'a Context,
    from: Client,
    to: Client,
    prefix: &'a str,
    new_prefix: &'a str,
    copied: Arc<AtomicU64>,
}

pub(crate) async fn make_mirror(context: &Context) -> Result<(), Failure> {
    let [destination] = context.exactly("make-mirror takes one destination argument")?;
    let flags = &context.flags;
    let (prefix, new_prefix) = (flags.text("prefix"), flags.text("dest-prefix"));
    let new_prefix = match (flags.is_on("no-dest-prefix"), new_prefix) {
        (true, "") => "",
        (true, _) => {
            return Err(Failure::arguments(
                "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
            ));
        }
        (false, "") => prefix,
        (false, new_prefix) => new_prefix,
    };
    let options = Options {
        tls: context.tls("dest-", "dest-insecure-transport")?,
        user: context.user("dest-user", "dest-password", "Destination Password: ")?,
        ..context.options_for(vec![destination.to_owned()])
    };
    let to = context.connect(options).await?;
    let from = context.client().await?;
    let copied = Arc::new(AtomicU64::new(0));
    tokio::spawn(report(copied.clone()));
    let mirror = Mirror { context, from, to, prefix, new_prefix, copied };
    // What was there before a revision that is given is there already.
    let revision = match flags.number("rev") {
        ..=1 => mirror.copy_all().await?,
        revision => revision - 1,
    };
    mirror.follow(revision).await
}

async fn report(copied: Arc<AtomicU64>) {
    loop {
        tokio::time::sleep(REPORT).await;
        // Whoever does not read it does not want it.
        write(format!("{}\n", copied.load(Ordering::Relaxed)).as_bytes()).ok();
    }
}

impl Mirror<'_> {
    /// The range of keys that are copied.
    fn range(&self) -> (Bytes, Bytes) {
        match self.prefix {
            "" => (NO_END, NO_END),
            prefix => (to_bytes(prefix), prefix_end(prefix)),
        }
    }

    fn renamed(&self, key: &Bytes) -> Bytes {
        let rest = key.strip_prefix(&*to_bytes(self.prefix)).unwrap_or(key);
        [&to_bytes(self.new_prefix), rest].concat().into()
    }

    /// Copies the keys as they are at one revision, which it returns.
    async fn copy_all(&self) -> Result<i64, Failure> {
        let (key, range_end) = self.range();
        let request = RangeRequest { key, range_end, ..RangeRequest::default() };
        let mut pages = Pages::new(self.context, &self.from, request);
        while let Some(kv) = pages.next().await? {
            let key = self.renamed(&kv.key);
            let put = PutRequest { key, value: kv.value, ..PutRequest::default() };
            self.context.call(|| self.to.put(put.clone())).await?;
            self.copied.fetch_add(1, Ordering::Relaxed);
        }
        Ok(pages.revision())
    }

    /// Repeats what happens after a revision, in transactions as it happened; in several if one
    /// would be too large for the other cluster.
    async fn follow(&self, revision: i64) -> Result<(), Failure> {
        let (key, range_end) = self.range();
        let start_revision = revision + 1;
        let request =
            WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() };
        let mut events = Events::new(self.from.clone(), request);
        let most = usize::try_from(self.context.flags.number("max-txn-ops")).unwrap_or(0).max(1);
        loop {
            let answer = events.next().await?;
            if answer.canceled {
                return Err(Failure::new(ERROR, reason(&answer)));
            }
            let changes = answer.events.iter().filter_map(|event| {
                let kv = event.kv.as_ref()?;
                Some((kv.mod_revision, event.r#type(), kv))
            });
            let changes: Vec<_> = changes.collect();
            let revisions = changes.chunk_by(|one, other| one.0 == other.0);
            for changes in revisions.flat_map(|changes| changes.chunks(most)) {
                let success = changes.iter().map(|(_, kind, kv)| {
                    let key = self.renamed(&kv.key);
                    let request = match kind {
                        EventType::Put => Request::RequestPut(PutRequest {
                            key,
                            value: kv.value.clone(),
                            ..PutRequest::default()
                        }),
                        EventType::Delete => Request::RequestDeleteRange(DeleteRangeRequest {
                            key,
                            ..DeleteRangeRequest::default()
                        }),
                    };
                    RequestOp { request: Some(request) }
                });
                let txn = TxnRequest { success: success.collect(), ..TxnRequest::default() };
                self.context.call(|| self.to.txn(txn.clone())).await?;
                self.copied.fetch_add(changes.len() as u64, Ordering::Relaxed);
            }
        }
    }
}
