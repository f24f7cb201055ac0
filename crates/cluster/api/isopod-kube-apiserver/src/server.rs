//! The server's state, its start, and its periodic work.

use std::sync::{Arc, RwLock};
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_kube_storage::{Revision, Storage, StorageError, Write};
use tokio::sync::{Mutex, watch};

use crate::access::Access;
use crate::aggregation::Extensions;
use crate::custom::Definitions;
use crate::event_limits::EventLimiter;
use crate::flow_control::FlowControl;
use crate::metrics::Metrics;
use crate::openapi::Documents;
use crate::registry::Registry;
use crate::{Config, Hardening, Result, Routes};

const BOOTSTRAP_ATTEMPTS: u32 = 5;
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(10);
/// The revisions that an early compaction keeps.
const KEPT_REVISIONS: Revision = 32_768;

/// An API server.
pub struct Server {
    pub(crate) config: Config,
    pub(crate) hardening: Hardening,
    pub(crate) event_limiter: EventLimiter,
    pub(crate) access: Access,
    pub(crate) storage: Arc<Storage>,
    pub(crate) registry: Registry,
    pub(crate) definitions: Definitions,
    pub(crate) documents: Documents,
    pub(crate) extensions: Extensions,
    pub(crate) programs: crate::policies::Programs,
    pub(crate) flow_control: FlowControl,
    pub(crate) metrics: Metrics,
    /// Held while a Service is allocated and stored, so that local writers do not conflict.
    pub(crate) allocation: Mutex<()>,
    pub(crate) stopping: watch::Sender<bool>,
    pub(crate) routes: RwLock<Vec<Arc<dyn Routes>>>,
    /// The URLs of all servers.
    pub(crate) urls: watch::Sender<Vec<String>>,
}

impl Server {
    /// Creates the objects that every cluster has, and starts the background tasks.
    pub async fn start(config: Config, storage: Storage) -> Result<Arc<Self>> {
        Self::start_hardened(config, Hardening::default(), storage).await
    }

    /// Like [`Self::start`], with stricter settings.
    pub async fn start_hardened(
        config: Config,
        hardening: Hardening,
        storage: Storage,
    ) -> Result<Arc<Self>> {
        let server = Arc::new(Self {
            event_limiter: EventLimiter::new(&hardening.event_limits),
            hardening,
            flow_control: FlowControl::new(config.seats_per_user),
            access: Access::new(&config)?,
            config,
            storage: Arc::new(storage),
            registry: Registry::new(),
            definitions: Definitions::default(),
            documents: Documents::default(),
            extensions: Extensions::default(),
            programs: Default::default(),
            metrics: Metrics::default(),
            allocation: Mutex::new(()),
            stopping: watch::Sender::new(false),
            routes: RwLock::default(),
            urls: watch::Sender::default(),
        });
        // Another server's failure can interrupt these steps, which are safe to repeat.
        let bootstrap = async || {
            server.bootstrap().await?;
            server.bootstrap_policy().await
        };
        let mut attempts = 1;
        while let Err(error) = bootstrap().await {
            if error.code != 500 || attempts == BOOTSTRAP_ATTEMPTS {
                return Err(error);
            }
            attempts += 1;
        }
        tokio::spawn(Arc::clone(&server).follow_roles());
        server.refresh_custom_resources();
        tokio::spawn(Arc::clone(&server).reconcile_definitions());
        tokio::spawn(Arc::clone(&server).follow_api_services());
        tokio::spawn(Arc::clone(&server).follow_services());
        tokio::spawn(Arc::clone(&server).follow_servers());
        tokio::spawn(Arc::clone(&server).maintain());
        tokio::spawn(Arc::clone(&server).compact());
        tokio::spawn(Arc::clone(&server).compact_early());
        Ok(server)
    }

    /// Returns the objects, for added routes. Writes to it pass neither admission nor validation.
    pub fn storage(&self) -> &Arc<Storage> {
        &self.storage
    }

    /// Pends until the server shuts down.
    pub async fn stopped(&self) {
        self.stopping.subscribe().wait_for(|stopping| *stopping).await.ok();
    }

    /// Sleeps, and returns whether the server still runs.
    pub(crate) async fn pause(&self, duration: Duration) -> bool {
        tokio::time::timeout(duration, self.stopped()).await.is_err()
    }

    async fn maintain(self: Arc<Self>) {
        while self.pause(MAINTENANCE_INTERVAL).await {
            if let Err(error) = self.restore_system_objects().await.and(self.expire_events().await)
            {
                tracing::warn!(%error, "periodic maintenance failed");
            }
        }
    }

    async fn expire_events(&self) -> Result<()> {
        let oldest_s = Timestamp::now().seconds() - self.config.event_ttl.as_secs() as i64;
        let events = self.registry.builtin("Event");
        for event in self
            .storage
            .all(&events.collection, "")
            .iter()
            .filter(|event| event.written_s < oldest_s)
        {
            let key = events.key(event.namespace(), event.name());
            match self.storage.delete(Write::new(&key, event.revision, "system:apiserver")).await {
                Ok(_) | Err(StorageError::Conflict) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Compacts to the revision of one interval ago, so that at least that much stays watchable.
    async fn compact(self: Arc<Self>) {
        let (interval, mut revision) = (self.config.compaction_interval, self.storage.revision());
        while !interval.is_zero() && self.pause(interval).await {
            let target = std::mem::replace(&mut revision, self.storage.revision());
            if let Err(error) = self.storage.compact(target).await {
                tracing::warn!(%error, "compaction failed");
            }
        }
    }

    /// Compacts between the intervals, so that a burst of writes cannot fill the store with old
    /// versions. Watches are not affected, because the cache has its own window of events.
    async fn compact_early(self: Arc<Self>) {
        let mut compacted = 0;
        while !self.config.compaction_interval.is_zero() && self.pause(MAINTENANCE_INTERVAL).await {
            let target = self.storage.revision() - KEPT_REVISIONS;
            if target - compacted >= KEPT_REVISIONS {
                match self.storage.backend().compact(target).await {
                    Ok(()) | Err(StorageError::Compacted) => compacted = target,
                    Err(error) => tracing::warn!(%error, "compaction failed"),
                }
            }
        }
    }
}
