//! The state that a member's threads share with the store's handles.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use isopod_mvcc::State;
use tokio::sync::watch;

use crate::announcement::Subscriber;
use crate::clock::Clock;
use crate::counters::Counters;
use crate::driver::Role;
use crate::error::StoreError;
use crate::incoming::Part;
use crate::leases::LeaseTimer;
use crate::membership::Membership;
use crate::network::Network;
use crate::trust::{Trust, Trusted};
use crate::watches::{News, Watches};

/// Stands for "authentication is on" in place of an auth revision, which never gets this high.
const AUTH_ENABLED: u64 = u64::MAX;

/// Returns the auth revision while authentication is off, and [`AUTH_ENABLED`] while it is on.
fn anonymous_auth_revision(state: &State) -> u64 {
    if state.auth().is_enabled() { AUTH_ENABLED } else { state.auth().revision() }
}

/// The store's state and the member's status. [`crate::Status`] documents the plain counters.
pub(crate) struct Shared {
    pub(crate) member_id: u64,
    state: RwLock<State>,
    membership: RwLock<Arc<Membership>>,
    pub(crate) term: AtomicU64,
    pub(crate) leader: AtomicU64,
    pub(crate) committed: AtomicU64,
    pub(crate) applied: AtomicU64,
    pub(crate) log_bytes: AtomicU64,
    /// Bytes of the log that are not durable yet.
    pub(crate) unsynced_bytes: AtomicU64,
    /// Bytes that keys, values and history take.
    pub(crate) state_bytes: AtomicU64,
    /// The bytes of versions that may be superseded without a new date.
    pub(crate) date_step_bytes: AtomicU64,
    /// The embedding program's limit for the tail of the log.
    pub(crate) tail_limit_bytes: AtomicU64,
    /// The auth revision while authentication is off, and [`AUTH_ENABLED`] while it is on.
    anonymous_auth_revision: AtomicU64,
    /// Counts changes of the role. Only the consensus thread writes it.
    role_epoch: AtomicU64,
    /// The last `role_epoch` in which this member led as the only voter and had applied an entry of
    /// its term. While the two are equal, the local state is the newest in the cluster.
    newest_state_epoch: AtomicU64,
    pub(crate) disk_full: AtomicBool,
    /// Whether this member's data can be relied on.
    pub(crate) trust: Trusted,
    /// The number of snapshots that have replaced `state`. It changes under the write lock of `state`.
    pub(crate) replacements: AtomicU64,
    /// Whether a snapshot is being received.
    pub(crate) receiving: AtomicBool,
    /// The part of a snapshot that arrived before its connection broke.
    pub(crate) part: Mutex<Option<Part>>,
    /// Whether the store is shutting down, so that its threads stop waiting for the disk.
    pub(crate) stopping: AtomicBool,
    failure: watch::Sender<Option<StoreError>>,
    /// Whether a leader has been known, with all entries of earlier terms applied.
    pub(crate) ready: watch::Sender<bool>,
    pub(crate) counters: Counters,
    pub(crate) announcements: OnceLock<Subscriber>,
    pub(crate) leases: LeaseTimer,
    pub(crate) watches: Watches,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Shared {
    pub(crate) fn new(
        member_id: u64,
        state: State,
        membership: Arc<Membership>,
        news: SyncSender<News>,
        network: Arc<dyn Network>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            member_id,
            applied: AtomicU64::new(state.applied().0),
            watches: Watches::new(&state, news),
            membership: RwLock::new(membership),
            term: AtomicU64::default(),
            leader: AtomicU64::default(),
            committed: AtomicU64::default(),
            log_bytes: AtomicU64::default(),
            unsynced_bytes: AtomicU64::default(),
            state_bytes: AtomicU64::new(state.size_bytes().0 as u64),
            date_step_bytes: AtomicU64::default(),
            tail_limit_bytes: AtomicU64::new(u64::MAX),
            anonymous_auth_revision: AtomicU64::new(anonymous_auth_revision(&state)),
            state: RwLock::new(state),
            role_epoch: AtomicU64::default(),
            // No role has had this epoch.
            newest_state_epoch: AtomicU64::new(u64::MAX),
            disk_full: AtomicBool::default(),
            trust: Trusted::new(Trust::Sound),
            replacements: AtomicU64::default(),
            receiving: AtomicBool::default(),
            part: Mutex::default(),
            stopping: AtomicBool::default(),
            failure: watch::Sender::default(),
            ready: watch::Sender::default(),
            counters: Counters::default(),
            announcements: OnceLock::new(),
            leases: LeaseTimer::new(Arc::clone(&clock)),
            network,
            clock,
        }
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Copies the values that every request needs out of the state, so that reading them takes no
    /// lock.
    pub(crate) fn cache_from(&self, state: &State) {
        self.state_bytes.store(state.size_bytes().0 as u64, Ordering::Relaxed);
        self.anonymous_auth_revision.store(anonymous_auth_revision(state), Ordering::Release);
    }

    /// Records whether the log has room, and logs a change.
    pub(crate) fn set_disk_full(&self, is_full: bool) {
        if self.disk_full.load(Ordering::Relaxed) == is_full {
            return;
        }
        self.disk_full.store(is_full, Ordering::Relaxed);
        match is_full {
            true => tracing::warn!("the write-ahead log has no room: refusing writes"),
            false => tracing::info!("the write-ahead log has room again"),
        }
    }

    /// Returns the auth revision while authentication is off.
    pub(crate) fn anonymous_auth_revision(&self) -> Option<u64> {
        let revision = self.anonymous_auth_revision.load(Ordering::Acquire);
        (revision != AUTH_ENABLED).then_some(revision)
    }

    pub(crate) fn membership(&self) -> Arc<Membership> {
        Arc::clone(&self.membership.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn set_membership(&self, membership: Arc<Membership>) {
        *self.membership.write().unwrap_or_else(PoisonError::into_inner) = membership;
    }

    /// Begins a new role, and returns the number of its epoch.
    pub(crate) fn begin_role(&self, role: Role) -> u64 {
        self.term.store(role.term, Ordering::Relaxed);
        if self.leader.swap(role.leader, Ordering::Relaxed) != role.leader && role.leader != 0 {
            self.counters.leader_changed();
        }
        self.role_epoch.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Records that the local state is the newest for as long as `epoch` lasts.
    pub(crate) fn mark_state_newest(&self, epoch: u64) {
        self.newest_state_epoch.store(epoch, Ordering::SeqCst);
    }

    /// Returns whether the local state is known to include every write acknowledged before this call.
    pub(crate) fn has_newest_state(&self) -> bool {
        self.newest_state_epoch.load(Ordering::SeqCst) == self.role_epoch.load(Ordering::SeqCst)
    }

    /// The reason that the member failed or stopped, if it did.
    pub(crate) fn failure(&self) -> Option<StoreError> {
        self.failure.borrow().clone()
    }

    /// Records the cause of a failure. The first one stays.
    pub(crate) fn fail(&self, error: StoreError) {
        self.failure.send_if_modified(|failure| {
            let first = failure.is_none();
            failure.get_or_insert(error);
            first
        });
    }

    /// Pends until the member fails or stops.
    pub(crate) async fn failed(&self) -> StoreError {
        let mut failure = self.failure.subscribe();
        // The sender is a field of `self`, so the channel cannot close.
        let failed = failure.wait_for(Option::is_some).await.ok().and_then(|error| error.clone());
        failed.unwrap_or(StoreError::Stopped)
    }
}
