//! Bounds the clients' connections. At the limit, those that have been idle the longest make room,
//! so that keeping connections open cannot lock new visitors out.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use tokio::sync::Notify;

use crate::clock::now_ms;
use crate::health::{Limit, LimitHits, RouteState};
use crate::interim::Outbox;
use crate::lock;

/// An idle connection takes about 30 KiB.
const CONNECTIONS_MAX: usize = 20_000;
/// The descriptors that are left for listeners, runtimes and idle connections to backends.
const SPARE_DESCRIPTORS: usize = 512;
/// A connection that is younger may be in its handshake.
const EVICTABLE_AFTER: Duration = Duration::from_secs(1);
/// Connections are evicted in batches of this fraction, since finding them takes a full scan.
const BATCH_DIVISOR: usize = 16;
const RESCAN_INTERVAL: Duration = Duration::from_millis(250);

/// The open connections of all ports that serve routes.
pub(crate) struct Admissions {
    open: Mutex<Open>,
    limit: AtomicUsize,
    freed: Notify,
}

#[derive(Default)]
struct Open {
    last_id: u64,
    by_id: BTreeMap<u64, Arc<Activity>>,
}

/// A connection's place. Dropping it makes room.
pub(crate) struct Admission {
    admissions: Arc<Admissions>,
    id: u64,
}

/// The use of one connection.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    open_requests: AtomicUsize,
    last_use_ms: AtomicU64,
    is_evicted: AtomicBool,
    eviction: Notify,
    pub(crate) is_http2: AtomicBool,
    /// Whether the client of an HTTP/1 connection may still be sending a body.
    pub(crate) has_unread_body: AtomicBool,
    pub(crate) outbox: Outbox,
}

/// A request from its head to the end of its response, or a tunnel.
pub(crate) struct OpenRequest {
    activity: Arc<Activity>,
    route: Option<Arc<RouteState>>,
}

/// Returns the limit that fits this process's descriptors.
pub(crate) fn own_limit() -> usize {
    limit_for(getrlimit(Resource::Nofile).current)
}

/// Returns the limit of a worker process that this one starts. The worker raises its limit of
/// descriptors to the hard one, and once it is confined it may not ask for that.
pub(crate) fn worker_limit() -> usize {
    limit_for(getrlimit(Resource::Nofile).maximum)
}

/// Each client may need a second descriptor for its backend.
fn limit_for(descriptors: Option<u64>) -> usize {
    let descriptors =
        descriptors.and_then(|count| usize::try_from(count).ok()).unwrap_or(usize::MAX);
    (descriptors.saturating_sub(SPARE_DESCRIPTORS) / 2).clamp(BATCH_DIVISOR, CONNECTIONS_MAX)
}

impl Default for Admissions {
    fn default() -> Self {
        Self { open: Mutex::default(), limit: CONNECTIONS_MAX.into(), freed: Notify::new() }
    }
}

impl Admissions {
    pub(crate) fn set_limit(&self, limit: usize) {
        self.limit.store(limit, Ordering::Relaxed);
    }

    /// Waits until there is room for a connection.
    pub(crate) async fn admit(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        hits: &LimitHits,
    ) -> Admission {
        loop {
            let freed = self.freed.notified();
            let limit = self.limit.load(Ordering::Relaxed);
            if let Some(id) = lock(&self.open).enter(activity, limit) {
                return Admission { admissions: Arc::clone(self), id };
            }
            hits.record(Limit::Connections, limit);
            // The next scan comes when a place is free, or when more connections may be idle.
            tokio::time::timeout(RESCAN_INTERVAL, freed).await.ok();
        }
    }
}

impl Open {
    /// Adds a connection, or else begins to make room.
    fn enter(&mut self, activity: &Arc<Activity>, limit: usize) -> Option<u64> {
        if self.by_id.len() < limit {
            self.last_id += 1;
            self.by_id.insert(self.last_id, Arc::clone(activity));
            return Some(self.last_id);
        }

        // Those that were evicted earlier and have not closed yet are among the oldest.
        let now_ms = now_ms();
        let mut idle =
            Vec::from_iter(self.by_id.values().map(|open| (open.idle_time(now_ms), open)));
        idle.retain(|(time, _)| *time >= EVICTABLE_AFTER);
        idle.sort_unstable_by_key(|(time, _)| std::cmp::Reverse(*time));
        for (_, activity) in idle.into_iter().take(limit.div_ceil(BATCH_DIVISOR)) {
            activity.is_evicted.store(true, Ordering::Relaxed);
            activity.eviction.notify_one();
        }
        None
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        lock(&self.admissions.open).by_id.remove(&self.id);
        self.admissions.freed.notify_waiters();
    }
}

impl Activity {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { last_use_ms: now_ms().into(), ..Self::default() })
    }

    /// Returns the time since the last request ended, or zero while one is open.
    pub(crate) fn idle_time(&self, now_ms: u64) -> Duration {
        if self.open_requests.load(Ordering::Relaxed) > 0 {
            return Duration::ZERO;
        }
        Duration::from_millis(now_ms.saturating_sub(self.last_use_ms.load(Ordering::Relaxed)))
    }

    /// Waits until the connection has been idle for a time.
    pub(crate) async fn idle_for(&self, time: Duration) {
        while let Some(rest) =
            time.checked_sub(self.idle_time(now_ms())).filter(|rest| !rest.is_zero())
        {
            tokio::time::sleep(rest).await;
        }
    }

    /// Waits until the connection has to make room for another.
    pub(crate) async fn evicted(&self) {
        if !self.is_evicted.load(Ordering::Relaxed) {
            self.eviction.notified().await;
        }
    }
}

impl OpenRequest {
    pub(crate) fn new(activity: &Arc<Activity>) -> Self {
        activity.open_requests.fetch_add(1, Ordering::Relaxed);
        Self { activity: Arc::clone(activity), route: None }
    }

    /// Counts it for a route too, and returns the number of the route's open requests.
    pub(crate) fn join(&mut self, route: &Arc<RouteState>) -> usize {
        self.route = Some(Arc::clone(route));
        route.open_requests.fetch_add(1, Ordering::Relaxed) + 1
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.activity.last_use_ms.store(now_ms(), Ordering::Relaxed);
        self.activity.open_requests.fetch_sub(1, Ordering::Relaxed);
        if let Some(route) = &self.route {
            route.open_requests.fetch_sub(1, Ordering::Relaxed);
        }
    }
}
