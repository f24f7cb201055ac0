//! The consensus thread: batches its inputs, steps Raft, writes the log, and passes committed
//! entries to the applier. The next batch builds up while it waits for the disk.

mod comparison;
mod events;
mod outbox;
mod peers;
mod pending;
mod questions;
mod sealing;
mod snapshots;
mod tail;
mod witness;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender};
use std::time::Duration;

use isopod_base::chain;
use isopod_mvcc::Command;

use crate::applier::{Applied, Task};
use crate::checkpoint::CheckpointError;
use crate::config::StoreConfig;
use crate::disk_worker::Job;
use crate::error::StoreError;
use crate::incoming::Received;
use crate::log::Log;
use crate::membership::MemberChange;
use crate::network::Offer;
use crate::replica::Replica;
use crate::reply::Reply;
use crate::shared::Shared;
use crate::wire::{Answer, HashOutcome, PeerMessage, Question};
use comparison::Comparison;
use events::Silence;
use outbox::MemberOutbox;
use pending::Pending;
use questions::Questions;
use snapshots::Snapshots;

/// An event that a member handles.
pub(crate) enum Input {
    /// A proposal of a local caller.
    Propose(Command, Reply<Applied>),
    /// A change of this member's own entry, such as its name.
    Change(MemberChange, Reply<()>),
    /// A request that only the leader can answer.
    Ask(Question, Reply<Answer>),
    /// A message from another member.
    Receive(u64, PeerMessage),
    /// A message to another member could not be delivered.
    Unreachable(u64),
    /// A snapshot from another member has been written to the disk, and can be installed.
    Install(Box<Received>),
    /// The snapshot that was requested for a member that needs the whole state.
    Offered(Arc<Offer>),
    /// The member to which a snapshot was sent, and whether the snapshot was delivered.
    SnapshotSent(u64, bool),
    /// The others say that this member was removed.
    Removed,
    /// A linearizable read.
    Read(Reply<()>),
    /// A finished hash for the corruption check: the id of the member that asked, the number of its
    /// request, and the outcome.
    Hashed(u64, u64, HashOutcome),
    /// A request to transfer leadership to the member with the given id.
    Transfer(u64, Reply<()>),
    /// A request to transfer leadership to any other member.
    StepAside(Reply<()>),
    /// Whether the disk worker could preallocate the log's next segment, the spare.
    SpareDone(bool),
    /// A checkpoint is durable, or could not be written.
    CheckpointDone(Result<(), CheckpointError>),
    /// The store stops.
    Stop,
}

/// The most inputs that wait. Further callers get [`StoreError::TooManyRequests`].
pub(crate) const QUEUE: usize = 16 << 10;
/// The most inputs that one round handles.
const ROUND: usize = 4 << 10;
/// Most bytes of proposals that go into one append.
const GATHERED_BYTES: usize = 1 << 20;
/// Room in the log that proposals leave to Raft's own needs.
const RESERVED_BYTES: u64 = 256 << 10;
/// The pause before a checkpoint or a segment that could not be written is tried again.
const RETRY: Duration = Duration::from_secs(2);

pub(crate) struct MemberLoop {
    pub(crate) config: StoreConfig,
    pub(crate) shared: Arc<Shared>,
    pub(crate) replica: Replica,
    pub(crate) applier: SyncSender<Task>,
    pub(crate) disk_worker: SyncSender<Job>,
    pending: Pending,
    questions: Questions,
    snapshots: Snapshots,
    comparison: Comparison,
    silence: Silence,
    /// The time of the last contact with each of the other members.
    heard: BTreeMap<u64, Duration>,
    /// On a witness, the last entry that all other voters are known to have.
    held: u64,
    /// The time at which this member learned of its removal.
    removed: Option<Duration>,
    /// Whether a leader has shown that this member's log was once longer.
    is_rolled_back: bool,
    /// The preallocation of the log's next segment.
    spare: BackgroundJob,
    checkpoint: BackgroundJob,
    /// Bytes of the log when the last checkpoint was done.
    log_bytes_at_checkpoint: u64,
    sealing: sealing::Sealing,
}

impl MemberLoop {
    /// Creates the loop. `run` must differ each time that the member is opened.
    pub(crate) fn new(
        config: StoreConfig,
        shared: Arc<Shared>,
        replica: Replica,
        applier: SyncSender<Task>,
        disk_worker: SyncSender<Job>,
        run: u64,
    ) -> Self {
        let clock = Arc::clone(&shared.clock);
        let timeout = config.request_timeout();
        let patience = 2 * config.heartbeat;
        let pending = Pending::new(shared.member_id, clock, timeout, patience, run);

        Self {
            held: replica.driver.forgotten().0,
            config,
            shared,
            replica,
            applier,
            disk_worker,
            pending,
            questions: Questions::default(),
            snapshots: Snapshots::default(),
            comparison: Comparison::default(),
            silence: Silence::default(),
            heard: BTreeMap::new(),
            removed: None,
            is_rolled_back: false,
            spare: BackgroundJob::default(),
            checkpoint: BackgroundJob::default(),
            log_bytes_at_checkpoint: 0,
            sealing: sealing::Sealing::default(),
        }
    }

    /// Works until [`Input::Stop`], or until the log fails.
    pub(crate) fn run(mut self, inputs: &Receiver<Input>) {
        let outcome = self.work(inputs);
        self.end(outcome, inputs);
    }

    fn work(&mut self, inputs: &Receiver<Input>) -> Result<(), StoreError> {
        self.begin()?;
        let mut next_tick = self.now() + self.config.heartbeat;
        loop {
            let now = self.now();
            if now >= next_tick {
                next_tick = now + self.config.heartbeat;
                self.tick()?;
            }

            match inputs.recv_timeout(next_tick.saturating_sub(self.now())) {
                Ok(input) => {
                    if !self.round(input, inputs)? {
                        return Ok(());
                    }
                }
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
    }

    fn now(&self) -> Duration {
        self.shared.clock.now()
    }

    /// Does the work that precedes the first input.
    pub(crate) fn begin(&mut self) -> Result<(), StoreError> {
        self.shared.network.members(&self.replica.membership);
        if self.replica.driver.sole_voter() {
            self.replica.driver.campaign();
        } else if self.config.pre_vote && !self.config.witness {
            self.replica.driver.hurry();
        }
        self.advance()
    }

    /// Handles an input and those that wait behind it as one batch. Returns false at
    /// [`Input::Stop`].
    pub(crate) fn round(
        &mut self,
        first: Input,
        inputs: &Receiver<Input>,
    ) -> Result<bool, StoreError> {
        for input in std::iter::once(first).chain(inputs.try_iter()).take(ROUND) {
            if matches!(input, Input::Stop) {
                let log = &mut self.replica.log;
                if let Err(error) = log.settle().and_then(|()| log.seal()) {
                    // The next start treats the log as after a crash.
                    tracing::warn!("cannot close the write-ahead log: {}", chain(&error));
                }
                return Ok(false);
            }

            self.take(input);
            if self.pending.gathered_bytes() > GATHERED_BYTES {
                break;
            }
        }
        if self.is_rolled_back {
            return Err(StoreError::RolledBack);
        }

        self.ask_leader();
        self.pending.step(&mut self.replica.driver);
        self.advance()?;
        self.maintain();
        Ok(true)
    }

    /// Records why the member has ended, and refuses all callers that wait.
    pub(crate) fn end(&mut self, outcome: Result<(), StoreError>, inputs: &Receiver<Input>) {
        if let Err(error) = outcome {
            tracing::warn!("the store's member has ended: {error}");
            self.shared.fail(error);
        }

        let error = self.shared.failure().unwrap_or(StoreError::Stopped);
        self.shared.fail(error.clone());

        self.pending.refuse_all(&error);
        self.questions.refuse_all(&error);
        while let Ok(input) = inputs.try_recv() {
            refuse(input, &error);
        }
    }

    fn take(&mut self, input: Input) {
        match input {
            Input::Propose(command, reply) => {
                if self.make_room() {
                    let durability = self.config.durability.of(&command.request);
                    let most_bytes = self.config.max_request_bytes;
                    self.pending.gather(&command, durability, reply, most_bytes);
                } else {
                    reply.send(Err(StoreError::DiskFull));
                }
            }
            Input::Change(change, reply) => self.pending.change(&change, reply),
            Input::Read(reply) => self.pending.read(reply),
            Input::Transfer(to, reply) => {
                self.pending.transfer(to, reply, &mut self.replica.driver);
            }
            Input::StepAside(reply) => {
                let driver = &mut self.replica.driver;
                let successor = if driver.role().leading { driver.successor() } else { None };
                match successor {
                    Some(id) => self.pending.transfer(id, reply, driver),
                    None => reply.send(Ok(())),
                }
            }
            Input::Ask(question, reply) => {
                let number = self.pending.number();
                let now = self.now();
                self.questions.add(number, question, reply, now);
            }
            Input::Receive(from, message) => self.receive(from, message),
            Input::Unreachable(id) => self.replica.driver.unreachable(id),
            Input::Install(received) => {
                let driver = &mut self.replica.driver;
                self.snapshots.receive(received, self.shared.member_id, driver);
            }
            Input::Offered(offer) => {
                let number = self.pending.number();
                let now = self.now();
                let Replica { driver, membership, .. } = &mut self.replica;
                self.snapshots.offered(offer, number, now, driver, membership, &self.applier);
            }
            Input::SnapshotSent(id, delivered) => {
                self.snapshots.sent();
                self.replica.driver.snapshot_sent(id, delivered);
            }
            Input::Hashed(asker, number, found) => self.hashed(asker, number, found),
            // The others know already, so the grace period in `tick` counts as over.
            Input::Removed => self.removed = Some(Duration::ZERO),
            Input::SpareDone(laid_out) => self.spare.finish(laid_out, self.shared.clock.now()),
            Input::CheckpointDone(Ok(())) => {
                self.checkpoint.finish(true, self.shared.clock.now());
                self.log_bytes_at_checkpoint = self.replica.log.used_bytes();
            }
            // The disk worker has logged the error.
            Input::CheckpointDone(Err(_)) => {
                self.checkpoint.finish(false, self.shared.clock.now());
            }
            Input::Stop => {}
        }
    }

    /// Returns whether the gathered proposals and one more request are sure to fit into the log, and
    /// records the answer as `disk_full`. The next segment is prepared if that is necessary.
    ///
    /// This comes before a proposal, since Raft cannot take back an entry that cannot be written.
    fn make_room(&mut self) -> bool {
        let needed = self.pending.gathered_bytes() as u64
            + self.config.max_request_bytes as u64
            + Log::needed_bytes(&[])
            + RESERVED_BYTES;
        let has_room = self.replica.log.room_bytes() >= needed || self.prepare_spare_now();
        self.shared.set_disk_full(!has_room);
        has_room
    }

    /// Prepares the log's next segment on this thread, so that writers who outrun the disk worker
    /// wait for it. Returns whether the segment is there. After a failure, it waits for [`RETRY`].
    fn prepare_spare_now(&mut self) -> bool {
        let now = self.now();
        if self.spare.failed_lately(now) {
            return false;
        }

        let prepared = self.replica.log.segments().prepare_spare();
        if let Err(error) = &prepared {
            log_no_segment(error);
            self.spare.finish(false, now);
        }
        prepared.is_ok()
    }

    /// Does the work of one heartbeat interval.
    pub(crate) fn tick(&mut self) -> Result<(), StoreError> {
        let now = self.now();
        self.replica.driver.tick();
        self.report_silent_peers(now);
        self.ask_leader();

        // Expires a partly received snapshot, and the requests that have timed out.
        self.shared.drop_old_part();
        self.pending.tick(now, &mut self.replica.driver);
        let pending = &self.pending;
        let cutoff = now.saturating_sub(self.config.request_timeout());
        self.questions.tick(cutoff, |asked_at| pending.too_late(asked_at));

        if self.config.witness {
            self.bear_witness();
        } else {
            self.compare()?;
        }

        // Makes the syncs that were deferred until the next heartbeat.
        self.replica.pay_sync().map_err(|error| log_failed(&error))?;
        self.maintain();

        self.seal_if_due(now)?;
        self.advance()?;

        // A removed member runs for one more election timeout, so that the others learn of it.
        match self.removed {
            Some(removed) if now.saturating_sub(removed) >= self.config.election => {
                Err(StoreError::Removed)
            }
            _ => Ok(()),
        }
    }

    /// Seals an idle log: see [`sealing`].
    fn seal_if_due(&mut self, now: Duration) -> Result<(), StoreError> {
        if !self.sealing.is_due(self.replica.log.sequence(), now) {
            return Ok(());
        }

        // A seal can wait while the disk is full.
        if let Err(error) = self.replica.log.seal()
            && !error.is_no_space()
        {
            return Err(log_failed(&error));
        }
        self.sealing.note_seal(self.replica.log.sequence(), now);
        Ok(())
    }

    /// Carries out Raft's pending effects: writes the log, sends messages, and feeds the applier.
    fn advance(&mut self) -> Result<(), StoreError> {
        let mut outbox = MemberOutbox {
            config: &self.config,
            shared: &self.shared,
            applier: &self.applier,
            pending: &mut self.pending,
            snapshots: &mut self.snapshots,
        };
        self.replica.advance(&mut outbox).map_err(|error| log_failed(&error))?;
        self.snapshots.drop_refused();

        // Drops the entries that no other member will need from memory.
        if self.config.witness {
            self.forget_as_witness();
        } else {
            self.trim_tail();
        }

        let membership = &self.replica.membership;
        if self.removed.is_none() && membership.removed.contains(&self.shared.member_id) {
            self.removed = Some(self.shared.clock.now());
        }
        Ok(())
    }

    /// Publishes the log's metrics, and starts the background jobs that are due.
    fn maintain(&mut self) {
        let now = self.shared.clock.now();
        self.snapshots.maintain(now, &mut self.replica.driver, &self.applier);

        let log = &self.replica.log;
        let (_, committed) = self.replica.driver.indexes();
        self.shared.committed.store(committed, Ordering::Relaxed);
        self.shared.log_bytes.store(log.used_bytes(), Ordering::Relaxed);
        self.shared.unsynced_bytes.store(log.unsynced_bytes(), Ordering::Relaxed);

        if log.segments().spare_bytes() == 0
            && self.spare.is_due(now)
            && self.disk_worker.try_send(Job::Spare).is_ok()
        {
            self.spare.start();
        }

        let grown = log.used_bytes().saturating_sub(self.log_bytes_at_checkpoint);
        if grown >= self.config.checkpoint_bytes
            && self.checkpoint.is_due(now)
            && let Some(task) = self.checkpoint_task()
            && self.applier.try_send(task).is_ok()
        {
            self.checkpoint.start();
        }
    }

    fn checkpoint_task(&self) -> Option<Task> {
        match self.config.witness {
            true => Some(Task::WitnessCheckpoint(self.replica.driver.forgotten())),
            // Data that may be corrupt must not replace the last checkpoint.
            false => self.shared.trust.is_sound().then_some(Task::Checkpoint),
        }
    }
}

/// A job of another thread, of which one runs at a time. After a failure it waits for [`RETRY`].
#[derive(Debug, Default)]
struct BackgroundJob {
    under_way: bool,
    failed: Option<Duration>,
}

impl BackgroundJob {
    fn is_due(&self, now: Duration) -> bool {
        !self.under_way && !self.failed_lately(now)
    }

    fn failed_lately(&self, now: Duration) -> bool {
        self.failed.is_some_and(|failed| now.saturating_sub(failed) < RETRY)
    }

    fn start(&mut self) {
        self.under_way = true;
    }

    fn finish(&mut self, done: bool, now: Duration) {
        self.under_way = false;
        self.failed = (!done).then_some(now);
    }
}

fn log_failed(error: &crate::log::LogError) -> StoreError {
    StoreError::LogFailed(chain(error).to_string())
}

pub(crate) fn log_no_segment(error: &std::io::Error) {
    tracing::warn!("cannot prepare the next segment of the write-ahead log: {}", chain(error));
}

/// Sends an error to the caller that waits for an input, if it has one.
fn refuse(input: Input, error: &StoreError) {
    match input {
        Input::Propose(_, reply) => reply.send(Err(error.clone())),
        Input::Ask(_, reply) => reply.send(Err(error.clone())),
        Input::Change(_, reply)
        | Input::Read(reply)
        | Input::Transfer(_, reply)
        | Input::StepAside(reply) => reply.send(Err(error.clone())),
        _ => {}
    }
}
