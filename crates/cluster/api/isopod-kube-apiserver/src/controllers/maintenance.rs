//! Periodic work: restoring system objects, expiring Events and compacting the store.

use std::sync::Arc;
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_kube_storage::{Revision, Storage, StorageError, Write};

use super::SystemObjects;
use crate::Result;
use crate::objects::Objects;
use crate::shutdown::Shutdown;

const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(10);
/// The revisions that an early compaction keeps.
const KEPT_REVISIONS: Revision = 32_768;
/// The revisions between two early compactions. They stay in memory on top of those kept.
const COMPACTION_STEP: Revision = 4096;
/// The time that other servers' caches get to pass a revision before it is compacted for its size.
const COMPACTION_DELAY: Duration = Duration::from_secs(1);

/// Restores deleted system objects, deletes old Events, and reports servers that bypass a policy.
pub(crate) struct Maintenance {
    pub(crate) objects: Objects,
    pub(crate) system_objects: Arc<SystemObjects>,
    pub(crate) event_ttl: Duration,
}

/// Discards old revisions.
pub(crate) struct Compactor {
    pub(crate) storage: Arc<Storage>,
    /// Zero disables compaction.
    pub(crate) interval: Duration,
}

impl Maintenance {
    pub(crate) async fn run(self, shutdown: Shutdown) {
        let mut reported = Vec::new();
        while shutdown.pause(MAINTENANCE_INTERVAL).await {
            let bypasses = crate::skew::bypasses(&self.objects);
            for bypass in bypasses.iter().filter(|bypass| !reported.contains(*bypass)) {
                tracing::warn!("{bypass}");
            }
            reported = bypasses;

            if let Err(error) = self.system_objects.restore().await {
                tracing::warn!(%error, "cannot restore the system objects");
            }
            if let Err(error) = self.expire_events().await {
                tracing::warn!(%error, "cannot delete expired events");
            }
        }
    }

    async fn expire_events(&self) -> Result<()> {
        let oldest_s = Timestamp::now().seconds() - self.event_ttl.as_secs() as i64;
        let events = self.objects.registry.builtin("Event");
        let storage = &self.objects.storage;

        let mut expired = storage.all(&events.collection, "");
        expired.retain(|event| event.written_s < oldest_s);
        for event in &expired {
            let key = events.key(event.namespace(), event.name());
            match storage.delete(Write::new(&key, event.revision, "system:apiserver")).await {
                // A conflict means that the Event was written again, or deleted by another server.
                Ok(_) | Err(StorageError::Conflict) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

impl Compactor {
    pub(crate) async fn run(self, shutdown: Shutdown) {
        tokio::join!(
            self.compact(&shutdown),
            self.compact_early(&shutdown),
            self.keep_budget(&shutdown)
        );
    }

    /// Compacts to the revision of one interval ago, so that at least that much stays watchable.
    async fn compact(&self, shutdown: &Shutdown) {
        let interval = self.interval;
        let mut revision = self.storage.revision();
        while !interval.is_zero() && shutdown.pause(interval).await {
            let target = std::mem::replace(&mut revision, self.storage.revision());
            if let Err(error) = self.storage.compact(target).await {
                tracing::warn!(%error, "compaction failed");
            }
        }
    }

    /// Compacts the embedded store when its superseded versions outgrow the memory budget.
    ///
    /// An external store is left alone: its old versions take none of this server's memory, and
    /// they are its only history.
    async fn keep_budget(&self, shutdown: &Shutdown) {
        let backend = self.storage.backend();
        if self.interval.is_zero() || !backend.shares_memory() {
            return;
        }

        let mut compacted = 0;
        let mut target = 0;
        while shutdown.pause(COMPACTION_DELAY).await {
            if target > compacted {
                match backend.compact(target).await {
                    Ok(()) | Err(StorageError::Compacted) => compacted = target,
                    // `Self::compact` warns if the failure lasts until its next round.
                    Err(error) => tracing::debug!(%error, target, "compaction failed"),
                }
            }

            // The next round compacts to this target, once `COMPACTION_DELAY` has passed.
            target = self.storage.compaction_target();
            self.storage.limit_log();
        }
    }

    /// Compacts between the intervals, so that a burst of writes cannot fill the store with old
    /// versions. Watches are not affected, because the cache has its own window of events.
    async fn compact_early(&self, shutdown: &Shutdown) {
        let mut compacted = 0;
        while !self.interval.is_zero() && shutdown.pause(MAINTENANCE_INTERVAL).await {
            let target = self.storage.revision() - KEPT_REVISIONS;
            if target - compacted >= COMPACTION_STEP {
                match self.storage.backend().compact(target).await {
                    Ok(()) | Err(StorageError::Compacted) => compacted = target,
                    Err(error) => tracing::warn!(%error, "compaction failed"),
                }
            }
        }
    }
}
