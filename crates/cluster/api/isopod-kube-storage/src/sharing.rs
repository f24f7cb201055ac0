//! Lets the cache hold the embedded store's bytes in place of copies.
//!
//! A new object starts as a copy, since the store's newest segment is still being written. Later,
//! compaction moves values out of half-empty segments, which the cache's slices would keep alive.
//! A sweep ends both kinds of waste: it points every object at its value's present place.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use crate::cache::Cache;
use crate::object::PREFIX;
use crate::record::Record;
use crate::{Backend, Key, Result};

/// A sweep is due when one in this many of the cache's bytes has been written. That bounds the
/// waste, and makes the cost of sweeps proportional to the writes.
const WRITTEN_SHARE: usize = 16;
const WRITTEN_BYTES_MIN: usize = 4 << 20;
/// Compaction goes on after a burst of writes has ended.
const PERIOD: Duration = Duration::from_secs(60);

/// The schedule of the sweeps.
#[derive(Default)]
pub(crate) struct Sharing {
    written_bytes: AtomicUsize,
    /// The size of all values at the last sweep.
    stored_bytes: AtomicUsize,
    due: Notify,
}

impl Sharing {
    /// Counts a value that the cache has copied.
    pub(crate) fn count(&self, bytes: usize) {
        let written = self.written_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let share = self.stored_bytes.load(Ordering::Relaxed) / WRITTEN_SHARE;
        if written >= share.max(WRITTEN_BYTES_MIN) {
            self.written_bytes.store(0, Ordering::Relaxed);
            self.due.notify_one();
        }
    }

    /// Sweeps for ever.
    pub(crate) async fn run(&self, backend: &dyn Backend, cache: &Cache) {
        loop {
            // A notification and the end of the period are both reasons to sweep.
            tokio::time::timeout(PERIOD, self.due.notified()).await.ok();
            match sweep(backend, cache).await {
                Ok(bytes) => self.stored_bytes.store(bytes, Ordering::Relaxed),
                Err(error) => tracing::debug!(%error, "the cache keeps its copies for now"),
            }
        }
    }
}

/// Points each current object at the backend's bytes, and returns their size.
async fn sweep(backend: &dyn Backend, cache: &Cache) -> Result<usize> {
    let revision = *cache.revision.borrow();
    let mut bytes = 0;
    for entry in backend.range(PREFIX.into(), revision).await? {
        bytes += entry.value.len();
        let object = Key::decode(&entry.key).and_then(|key| cache.get(&key));
        if let Some(object) = object.filter(|object| object.revision == entry.revision)
            && let Some(payload) = Record::plain_payload(&entry.value)
        {
            object.share(payload);
        }
        tokio::task::consume_budget().await;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Embedded, EncryptionKey, Object, Storage, Write};

    #[tokio::test]
    async fn only_current_plain_objects_hold_the_stores_bytes() -> anyhow::Result<()> {
        let directory = isopod_testkit::temp_dir("sharing")?;
        let backend = Box::new(Embedded::open(directory.path()).await?);
        let storage = Storage::open(backend, vec![EncryptionKey::new(&[1; 32])]).await?;
        let put = async |key: &Key, expected, data: &str| {
            let object = json!({"apiVersion": "v1", "kind": "Thing", "metadata": {}, "data": data});
            storage.put(Write::new(key, expected, "tester"), &object).await
        };
        let (thing, secret) = (Key::new("things", "a", "x"), Key::new("secrets", "a", "x"));
        let first = put(&thing, 0, "first").await?;
        let hidden = put(&secret, 0, "hidden").await?;
        // This value does not fit beside the others, so their segment is sealed.
        put(&Key::new("things", "a", "large"), 0, &"x".repeat(300_000)).await?;

        let stored = storage.backend().get(thing.encode(), first.revision).await?.unwrap().value;
        let is_shared =
            |object: &Object| stored.as_ptr_range().contains(&object.payload().as_ptr());
        assert!(!is_shared(&first));
        sweep(storage.backend(), &storage.mirror.cache).await?;
        assert!(is_shared(&first));
        assert_eq!(hidden.parse()["data"], "hidden");

        put(&thing, first.revision, "second").await?;
        assert!(!is_shared(&first));
        // A sweep that had found the object before the write comes too late.
        first.share(Record::plain_payload(&stored).unwrap());
        assert!(!is_shared(&first));
        assert_eq!(first.parse()["data"], "first");
        Ok(())
    }
}
