//! The store as its users see it.

use std::fmt;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{SyncSender, TrySendError};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use bytes::Bytes;
use isopod_base::lock;
use isopod_mvcc::{
    Actor, AlarmKind, AlarmMember, AlarmRequest, Command, LeaseId, Request, Snapshot, State,
};
use tokio::sync::{oneshot, watch};

use crate::applier::Applied;
use crate::config::StoreConfig;
use crate::durability::DurabilityRules;
use crate::durations::Histogram;
use crate::error::{OpenError, StoreError};
use crate::incoming::Incoming;
use crate::leases::LeaseTimes;
use crate::log::Timings;
use crate::member::Input;
use crate::membership::{Member, MemberChange, Membership, member_id};
use crate::network::StateId;
use crate::reply::Reply;
use crate::shared::Shared;
use crate::stepped::Stepped;
use crate::trust::Trust;
use crate::watches::{News, Watcher};
use crate::wire::{PeerMessage, Question};

/// A member of the store, in this process. Cheap to clone; the member stops when the last clone
/// is dropped.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) config: StoreConfig,
    pub(crate) shared: Arc<Shared>,
    pub(crate) inputs: SyncSender<Input>,
    pub(crate) threads: Mutex<Vec<JoinHandle<()>>>,
    pub(crate) timings: Arc<Timings>,
    pub(crate) has_leapt: bool,
    /// Held as long as the data folder is in use.
    pub(crate) _lock: Box<dyn Send + Sync>,
}

/// A member's status at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The cluster.
    pub cluster_id: u64,
    /// This member.
    pub member_id: u64,
    /// The leader; 0 while none is known.
    pub leader: u64,
    /// Raft's term.
    pub term: u64,
    /// The last entry that is committed, as far as this member knows.
    pub committed: u64,
    /// The last entry that is in the state.
    pub applied: u64,
    /// Bytes of the log on the disk.
    pub log_bytes: u64,
    /// Bytes of it that are not durable yet, as [`StoreConfig::durability`] allows.
    pub unsynced_bytes: u64,
    /// Whether this member was opened after a power failure that may have lost unsynced writes. Its
    /// revision has then jumped ahead, past the revisions of the lost writes.
    pub has_leapt: bool,
    /// Whether this member is a learner, which does not vote.
    pub learner: bool,
    /// Whether this member votes and logs but holds no data.
    pub witness: bool,
    /// Bytes that keys, values and their history take: what the quota bounds.
    pub state_bytes: u64,
    /// Whether the disk is full.
    pub disk_full: bool,
    /// The cause of this member's failure, if any.
    pub failure: Option<StoreError>,
}

/// The disk latencies so far.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskDurations {
    /// For syncs of the log.
    pub syncs: Histogram,
    /// Until a batch of changes was in the log and synced.
    pub appends: Histogram,
}

/// Bytes that are no message of a member of this version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not a message between members")]
pub struct NotAMessage;

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("data_dir", &self.inner.config.data_dir).finish()
    }
}

impl Store {
    /// Opens the member in the data directory and recovers its state, or creates a member there.
    /// It needs no asynchronous runtime.
    pub fn open(config: StoreConfig) -> Result<Self, OpenError> {
        crate::open::open(config, None)
    }

    /// Opens a member whose write-ahead log is in a directory of its own. The data directory
    /// records it, so that [`Self::open`] finds it too from then on.
    pub fn open_with_log_dir(config: StoreConfig, log_dir: &Path) -> Result<Self, OpenError> {
        crate::open::open(config, Some(log_dir))
    }

    /// Opens a member without threads, which works only when [`Stepped`] is called. `run` must
    /// differ each time that a member is opened.
    pub fn open_stepped(config: StoreConfig, run: u64) -> Result<(Self, Stepped), OpenError> {
        crate::open::open_stepped(config, run)
    }

    pub(crate) fn new(inner: Inner) -> Self {
        Self { inner: Arc::new(inner) }
    }

    /// Has a command replicated and applied: it is durable once this returns, unless
    /// [`StoreConfig::durability`] says otherwise of its keys. On
    /// [`StoreError::Timeout`] and [`StoreError::TimeoutLeaderFail`] it may still take effect.
    pub async fn propose(&self, command: Command) -> Result<Applied, StoreError> {
        self.check_trust()?;
        if command.request.takes_space() && self.is_over_quota() {
            self.raise_no_space().await?;
            return Err(isopod_mvcc::Error::NoSpace.into());
        }
        self.ask(|reply| Input::Propose(command, reply)).await
    }

    /// Sends bytes through the log to the subscriber of every member, and returns the entry's
    /// index. A member that restarts, or catches up by a snapshot, may miss them or see them again.
    pub async fn announce(&self, payload: bytes::Bytes) -> Result<u64, StoreError> {
        Ok(self.propose(crate::announcement::encode(payload)).await?.index)
    }

    /// Sets the receiver of [`Self::announce`]; only the first call counts. It runs while the state
    /// is locked, so it must not block or use the store.
    pub fn on_announcement(&self, subscriber: impl Fn(&[u8]) + Send + Sync + 'static) {
        let _ = self.inner.shared.announcements.set(Box::new(subscriber));
    }

    /// Returns what this member has counted since it was opened.
    #[must_use]
    pub fn counts(&self) -> crate::Counts {
        self.inner.shared.counters.read()
    }

    fn is_over_quota(&self) -> bool {
        let quota = self.inner.config.quota_bytes;
        quota > 0 && self.inner.shared.state_bytes.load(Ordering::Relaxed) >= quota
    }

    /// Raises the NOSPACE alarm, unless it is active. Every member then refuses requests that take
    /// space.
    async fn raise_no_space(&self) -> Result<(), StoreError> {
        let alarm = AlarmMember { kind: AlarmKind::NoSpace, member: self.member_id() };
        if self.with_state(|state| state.alarms().any(|raised| raised == alarm)) {
            return Ok(());
        }
        tracing::warn!(
            used_bytes = self.inner.shared.state_bytes.load(Ordering::Relaxed),
            quota_bytes = self.inner.config.quota_bytes,
            "the quota is used up: raising the NOSPACE alarm, which refuses writes"
        );
        let request = Request::Alarm(AlarmRequest::Activate(alarm));
        self.ask(|reply| Input::Propose(Command::internal(request), reply)).await.map(drop)
    }

    /// Waits until the local state includes every write that was acknowledged before the call. A
    /// read that follows is linearizable. On the only voter, this costs nothing.
    pub async fn barrier(&self) -> Result<(), StoreError> {
        self.check_trust()?;
        self.catch_up().await
    }

    /// Like [`Self::barrier`], without [`Self::check_trust`]. So it also works on a witness, which
    /// has no data but knows the membership.
    pub async fn catch_up(&self) -> Result<(), StoreError> {
        if self.inner.shared.has_newest_state() {
            return self.inner.shared.failure().map_or(Ok(()), Err);
        }
        self.ask(Input::Read).await
    }

    /// Returns the anonymous actor while authentication is off, and `None` while it is on. Unlike a
    /// read of the state, this never waits.
    #[must_use]
    pub fn anybody(&self) -> Option<Actor> {
        let auth_revision = self.inner.shared.anonymous_auth_revision()?;
        Some(Actor { user: String::new(), auth_revision })
    }

    /// Fails if this member must not serve data: its data is corrupt or still unchecked, or it is a
    /// witness.
    pub fn check_trust(&self) -> Result<(), StoreError> {
        match self.inner.shared.trust.is_sound() {
            true => Ok(()),
            false if self.inner.config.witness => Err(StoreError::Witness),
            false => Err(StoreError::Untrusted),
        }
    }

    /// Watches whether this member's data is trusted.
    #[must_use]
    pub fn trust(&self) -> watch::Receiver<Trust> {
        self.inner.shared.trust.subscribe()
    }

    /// Reads this member's state. Writes wait meanwhile, so `look` must be short.
    pub fn with_state<R>(&self, look: impl FnOnce(&State) -> R) -> R {
        look(&self.inner.shared.read())
    }

    /// Dates the history only once for each `bytes` of superseded versions, not after each change.
    ///
    /// A date, which maps a time to a revision, is a synced write of its own. A program that never
    /// reads the history by time needs dates only as points at which to cut the history.
    pub fn set_date_step(&self, bytes: u64) {
        self.inner.shared.date_step_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Lowers the size of the entries that this member, as the leader, keeps for one that lags.
    pub fn set_tail_limit(&self, bytes: u64) {
        self.inner.shared.tail_limit_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The whole state at this moment, to be read without holding anybody up.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        self.inner.shared.read().snapshot()
    }

    /// Returns this member's status.
    #[must_use]
    pub fn status(&self) -> Status {
        let shared = &self.inner.shared;
        let membership = shared.membership();
        let own = membership.members.get(&shared.member_id);
        Status {
            cluster_id: membership.cluster_id,
            member_id: shared.member_id,
            leader: shared.leader.load(Ordering::Relaxed),
            term: shared.term.load(Ordering::Relaxed),
            committed: shared.committed.load(Ordering::Relaxed),
            applied: shared.applied.load(Ordering::Relaxed),
            log_bytes: shared.log_bytes.load(Ordering::Relaxed),
            has_leapt: self.inner.has_leapt,
            unsynced_bytes: shared.unsynced_bytes.load(Ordering::Relaxed),
            state_bytes: shared.state_bytes.load(Ordering::Relaxed),
            learner: own.is_some_and(|member| member.learner),
            witness: self.inner.config.witness,
            disk_full: shared.disk_full.load(Ordering::Relaxed),
            failure: shared.failure(),
        }
    }

    /// The disk latencies since the member was opened.
    #[must_use]
    pub fn disk_durations(&self) -> DiskDurations {
        let Timings { syncs, appends } = self.inner.timings.as_ref();
        DiskDurations { syncs: syncs.histogram(), appends: appends.histogram() }
    }

    /// The rules for keys that need not wait for the disk.
    #[must_use]
    pub fn durability(&self) -> &DurabilityRules {
        &self.inner.config.durability
    }

    /// This member's id.
    #[must_use]
    pub fn member_id(&self) -> u64 {
        self.inner.shared.member_id
    }

    /// Raft's term, as this member knows it.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.inner.shared.term.load(Ordering::Relaxed)
    }

    /// The cluster and its members.
    #[must_use]
    pub fn membership(&self) -> Arc<Membership> {
        self.inner.shared.membership()
    }

    /// The members by id.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.membership().members.values().cloned().collect()
    }

    /// Adds a voter or a learner with these peer URLs. `salt` tells its id from those of earlier
    /// members with the same URLs; etcd uses the time in seconds.
    pub async fn member_add(
        &self,
        peer_urls: Vec<String>,
        learner: bool,
        salt: u64,
    ) -> Result<Member, StoreError> {
        let id = member_id(&peer_urls, "", Some(salt));
        let member = Member { id, peer_urls, learner, ..Member::default() };
        self.change(MemberChange::Add(member.clone())).await?;
        Ok(member)
    }

    /// Lets a learner vote.
    pub async fn member_promote(&self, id: u64) -> Result<(), StoreError> {
        self.change(MemberChange::Promote(id)).await
    }

    /// Has a member leave for good.
    pub async fn member_remove(&self, id: u64) -> Result<(), StoreError> {
        self.change(MemberChange::Remove(id)).await
    }

    /// Changes where the other members reach a member.
    pub async fn member_update(&self, id: u64, peer_urls: Vec<String>) -> Result<(), StoreError> {
        self.change(MemberChange::Move { id, peer_urls }).await
    }

    /// Has the leader make a change. Once this returns, it is known here too.
    async fn change(&self, change: MemberChange) -> Result<(), StoreError> {
        let leaves = change == MemberChange::Remove(self.member_id());
        self.ask(|reply| Input::Ask(Question::Change(change.clone()), reply)).await?;
        // A linearizable read waits until the change is applied here. A member that has removed
        // itself would get no answer. The read is also skipped if the change is applied already,
        // since its quorum may need the member that was just added and is not running yet.
        if leaves || self.membership().shows(&change) {
            Ok(())
        } else {
            self.ask(Input::Read).await
        }
    }

    /// Publishes this member's name and client URLs, unless the membership already has them.
    pub async fn publish(&self) -> Result<(), StoreError> {
        let change = self.inner.config.introduction(self.member_id());
        if self.membership().shows(&change) {
            return Ok(());
        }

        let published = self.ask(|reply| Input::Change(change, reply)).await;
        if let Err(error @ (StoreError::TooManyWitnesses | StoreError::RoleIsFixed)) = &published {
            // The cluster refuses this member's role. A retry cannot help, so the member fails.
            self.inner.shared.fail(error.clone());
        }
        published
    }

    /// Takes a message that another member gave to its [`crate::Network`]. One that cannot be decoded
    /// is refused. If the queue is full, it is dropped, as the network might have done.
    pub fn receive(&self, from: u64, message: &Bytes) -> Result<(), NotAMessage> {
        let message = PeerMessage::decode(message).ok_or(NotAMessage)?;
        let _ = self.inner.inputs.try_send(Input::Receive(from, message));
        Ok(())
    }

    /// Begins or resumes receiving a snapshot from a member. Returns `None` while another snapshot
    /// is being received.
    #[must_use]
    pub fn receive_snapshot(&self, from: u64, id: StateId) -> Option<Incoming> {
        let StoreConfig { disk, data_dir, .. } = &self.inner.config;
        let shared = Arc::clone(&self.inner.shared);
        let disk = Arc::clone(disk);
        Incoming::begin(from, id, shared, disk, data_dir, self.inner.inputs.clone())
    }

    /// Reports whether a snapshot was delivered to a member. Blocks while the input queue is full.
    pub fn snapshot_sent(&self, to: u64, delivered: bool) {
        // This fails only once the member has stopped.
        let _ = self.inner.inputs.send(Input::SnapshotSent(to, delivered));
    }

    /// Says that messages to a member were lost.
    pub fn unreachable(&self, id: u64) {
        // If the queue is full, the next failed attempt reports it again.
        let _ = self.inner.inputs.try_send(Input::Unreachable(id));
    }

    /// Reports that the cluster has removed this member, which then stops.
    pub fn removed(&self) {
        // If the queue is full, this report is lost. The link to each other member makes its own.
        let _ = self.inner.inputs.try_send(Input::Removed);
    }

    /// Returns a set of watches with one reader, for which about `window` events are buffered.
    #[must_use]
    pub fn watcher(&self, window: usize) -> Watcher {
        Watcher::new(Arc::clone(&self.inner.shared), window)
    }

    /// Renews a lease, and returns its TTL in seconds.
    pub async fn lease_keep_alive(&self, id: LeaseId) -> Result<i64, StoreError> {
        let renewed = {
            let state = self.inner.shared.read();
            self.inner.shared.leases.renew(state.leases(), id)
        };
        // Only the leader runs the lease timer. Any other member gets `None`, and asks the leader.
        let Some(renewed) = renewed else {
            return Ok(self.ask(|reply| Input::Ask(Question::Renew(id), reply)).await?.granted);
        };

        let renewal = renewed?;
        if let Some(checkpoint) = renewal.checkpoint {
            let note = Request::LeaseCheckpoint(vec![checkpoint]);
            self.propose(Command::internal(note)).await?;
        }
        Ok(renewal.ttl)
    }

    /// The granted and remaining TTL of a lease.
    pub async fn lease_time_to_live(&self, id: LeaseId) -> Result<LeaseTimes, StoreError> {
        let times = {
            let state = self.inner.shared.read();
            self.inner.shared.leases.times(state.leases(), id)
        };
        if let Some(times) = times {
            return Ok(times?);
        }

        // The lease timer does not run here, so the leader is asked.
        let answer = self.ask(|reply| Input::Ask(Question::Times(id), reply)).await?;
        Ok(LeaseTimes { granted: answer.granted, remaining: answer.remaining })
    }

    /// Hands leadership to a member; only the leader can.
    pub async fn move_leader(&self, to: u64) -> Result<(), StoreError> {
        self.ask(|reply| Input::Transfer(to, reply)).await
    }

    /// Transfers leadership, if this member leads and another one can. Before a shutdown, this spares
    /// the cluster an election.
    pub async fn step_aside(&self) -> Result<(), StoreError> {
        self.ask(Input::StepAside).await
    }

    /// Returns once a leader is known and all entries of earlier terms are applied.
    pub async fn wait_ready(&self) -> Result<(), StoreError> {
        let mut ready = self.inner.shared.ready.subscribe();
        tokio::select! {
            _ = ready.wait_for(|ready| *ready) => Ok(()),
            error = self.failed() => Err(error),
        }
    }

    /// Pends until this member fails or stops, and says why.
    pub async fn failed(&self) -> StoreError {
        self.inner.shared.failed().await
    }

    /// Stops the member: refuses the waiting requests, closes the log, and joins the threads.
    pub fn shutdown(&self) {
        self.inner.stop();
    }

    async fn ask<T>(&self, input: impl FnOnce(Reply<T>) -> Input) -> Result<T, StoreError> {
        let (reply, answer) = oneshot::channel();
        self.inner.inputs.try_send(input(Reply::Caller(reply))).map_err(|error| match error {
            TrySendError::Full(_) => StoreError::TooManyRequests,
            TrySendError::Disconnected(_) => self.stopped(),
        })?;
        answer.await.map_err(|_| self.stopped())?
    }

    fn stopped(&self) -> StoreError {
        self.inner.shared.failure().unwrap_or(StoreError::Stopped)
    }
}

impl Inner {
    fn stop(&self) {
        self.shared.stopping.store(true, Ordering::Relaxed);
        let mut threads = lock(&self.threads);
        if threads.is_empty() {
            return;
        }

        // Failing to send means that the thread is gone already.
        let _ = self.inputs.send(Input::Stop);
        self.shared.watches.tell(News::Stop);

        // One of the store's own threads may drop the last handle, during a call into the network.
        // A thread cannot join itself.
        let own = std::thread::current().id();
        for thread in threads.drain(..).rev().filter(|thread| thread.thread().id() != own) {
            // An error means that the thread has panicked, which was printed at the time.
            let _ = thread.join();
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stop();
    }
}
