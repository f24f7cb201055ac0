//! The thread of consensus: gathers what came in, steps Raft, writes the log, hands on what is
//! committed. While it waits for the disk the next batch gathers.

mod comparison;
mod outbox;
mod peers;
mod pending;
mod questions;
mod snapshots;
mod witness;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender};
use std::time::Duration;

use isopod_mvcc::Command;

use crate::applier::{Applied, Task};
use crate::checkpoint::CheckpointError;
use crate::config::StoreConfig;
use crate::error::StoreError;
use crate::incoming::Received;
use crate::keeper::Job;
use crate::log::Log;
use crate::membership::MemberChange;
use crate::network::Offer;
use crate::replica::Replica;
use crate::reply::Reply;
use crate::shared::Shared;
use crate::wire::{Answer, Found, PeerMessage, Question};
use comparison::Comparison;
use outbox::MemberOutbox;
use pending::Pending;
use questions::Questions;
use snapshots::Snapshots;

/// An event that a member handles.
pub(crate) enum Input {
    /// Somebody proposes.
    Propose(Command, Reply<Applied>),
    /// This member says something about itself to all.
    Change(MemberChange, Reply<()>),
    /// Somebody asks what only the leader can answer.
    Ask(Question, Reply<Answer>),
    /// Another member says something.
    Receive(u64, PeerMessage),
    /// A message to another member could not be delivered.
    Unreachable(u64),
    /// Another member's state is on this one's disk.
    Install(Box<Received>),
    /// The state that was asked for, for a member that needs all of it.
    Offered(Arc<Offer>),
    /// The state was delivered to a member, or not.
    SnapshotSent(u64, bool),
    /// The others say that this member was removed.
    Removed,
    /// Somebody wants to read the newest state.
    Read(Reply<()>),
    /// The hash of a span, with the member that asked for it and the request's number.
    Hashed(u64, u64, Found),
    /// Leadership shall go to this member.
    Transfer(u64, Reply<()>),
    /// Somebody else shall lead, if this member does.
    StepAside(Reply<()>),
    /// The log's next segment is laid out, or could not be.
    SpareDone(bool),
    /// A checkpoint is durable, or could not be written.
    CheckpointDone(Result<(), CheckpointError>),
    /// The store stops.
    Stop,
}

/// Inputs that wait, at most; whoever comes then is told that there are too many.
pub(crate) const QUEUE: usize = 16 << 10;
/// Inputs taken at once.
const ROUND: usize = 4 << 10;
/// Most bytes of proposals that go into one append.
const GATHERED_BYTES: usize = 1 << 20;
/// Room in the log that proposals leave to Raft's own needs.
const RESERVED_BYTES: u64 = 256 << 10;
/// Until a checkpoint or a segment that could not be written is tried again.
const RETRY: Duration = Duration::from_secs(2);

pub(crate) struct MemberLoop {
    pub(crate) config: StoreConfig,
    pub(crate) shared: Arc<Shared>,
    pub(crate) replica: Replica,
    pub(crate) applier: SyncSender<Task>,
    pub(crate) keeper: SyncSender<Job>,
    pending: Pending,
    questions: Questions,
    snapshots: Snapshots,
    comparison: Comparison,
    /// The time of the last contact with each of the other members.
    heard: BTreeMap<u64, Duration>,
    /// On a witness, the last entry that all other voters are known to have.
    held: u64,
    /// The time at which this member learned of its removal.
    removed: Option<Duration>,
    /// Whether a leader has shown that this member's log was once longer.
    is_rolled_back: bool,
    spare: Errand,
    checkpoint: Errand,
    /// Bytes of the log when the last checkpoint was done.
    log_bytes_at_checkpoint: u64,
    sequence_at_tick: u64,
}

impl MemberLoop {
    pub(crate) fn new(
        config: StoreConfig,
        shared: Arc<Shared>,
        replica: Replica,
        applier: SyncSender<Task>,
        keeper: SyncSender<Job>,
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
            keeper,
            pending,
            questions: Questions::default(),
            snapshots: Snapshots::default(),
            comparison: Comparison::default(),
            heard: BTreeMap::new(),
            removed: None,
            is_rolled_back: false,
            spare: Errand::default(),
            checkpoint: Errand::default(),
            log_bytes_at_checkpoint: 0,
            sequence_at_tick: 0,
        }
    }

    /// Works until told to stop, or until the log fails.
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

    /// Takes an input and what else waits, and does what follows from it. False when told to stop.
    pub(crate) fn round(
        &mut self,
        first: Input,
        inputs: &Receiver<Input>,
    ) -> Result<bool, StoreError> {
        let mut next = Some(first);
        for _ in 0..ROUND {
            let Some(input) = next else { break };
            if matches!(input, Input::Stop) {
                let log = &mut self.replica.log;
                let _ = log.settle().and_then(|()| log.seal());
                return Ok(false);
            }
            self.take(input);
            if self.pending.gathered_bytes() > GATHERED_BYTES {
                break;
            }
            next = inputs.try_recv().ok();
        }
        if self.is_rolled_back {
            return Err(StoreError::RolledBack);
        }
        self.ask_leader();
        self.pending.step(&mut self.replica.driver);
        self.advance()?;
        self.keep_house();
        Ok(true)
    }

    /// After the end of the work: says why, to all who wait.
    pub(crate) fn end(&mut self, outcome: Result<(), StoreError>, inputs: &Receiver<Input>) {
        if let Err(error) = outcome {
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
                if self.has_room() {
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
                match driver.successor().filter(|_| driver.role().leading) {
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
            Input::Removed => self.removed = Some(Duration::ZERO),
            Input::SpareDone(laid_out) => self.spare.returned(laid_out, self.shared.clock.now()),
            Input::CheckpointDone(Ok(())) => {
                self.checkpoint.returned(true, self.shared.clock.now());
                self.log_bytes_at_checkpoint = self.replica.log.used_bytes();
            }
            Input::CheckpointDone(Err(_)) => {
                self.checkpoint.returned(false, self.shared.clock.now());
            }
            Input::Stop => {}
        }
    }

    /// Whether what is gathered and a request more fit into the log for certain. Nothing may come
    /// to Raft that then cannot be written.
    fn has_room(&mut self) -> bool {
        let needed = self.pending.gathered_bytes() as u64
            + self.config.max_request_bytes as u64
            + Log::needed_bytes(&[])
            + RESERVED_BYTES;
        let log = &self.replica.log;
        let now = self.shared.clock.now();
        // When writers outrun the keeper they wait here for the next segment.
        let room = log.room_bytes() >= needed
            || (!self.spare.failed_lately(now) && log.segments().prepare_spare().is_ok());
        if !room && !self.spare.failed_lately(now) {
            self.spare.returned(false, now);
        }
        self.shared.disk_full.store(!room, Ordering::Relaxed);
        room
    }

    /// A heartbeat's time has passed.
    pub(crate) fn tick(&mut self) -> Result<(), StoreError> {
        let now = self.now();
        self.replica.driver.tick();
        self.ask_leader();
        self.shared.drop_old_part();
        self.pending.tick(now, &mut self.replica.driver);
        let pending = &self.pending;
        let since = now.saturating_sub(self.config.request_timeout());
        self.questions.tick(since, |since| pending.too_late(since));
        match self.config.witness {
            true => self.bear_witness(),
            false => self.compare()?,
        }
        self.replica.pay_sync().map_err(|error| log_failed(&error))?;
        self.keep_house();
        if self.replica.log.sequence() == self.sequence_at_tick {
            match self.replica.log.seal() {
                Err(error) if !error.is_no_space() => return Err(log_failed(&error)),
                _ => {}
            }
        }
        self.sequence_at_tick = self.replica.log.sequence();
        self.advance()?;
        // One that is removed stays for a moment, so that the others hear of it.
        match self.removed {
            Some(removed) if now.saturating_sub(removed) >= self.config.election => {
                Err(StoreError::Removed)
            }
            _ => Ok(()),
        }
    }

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
        if self.config.witness {
            self.forget_as_witness();
        } else {
            let alone = self.replica.membership.members.len() == 1;
            let kept = if alone { 0 } else { self.snapshots.kept_bytes() };
            self.replica.driver.forget(kept);
        }
        let membership = &self.replica.membership;
        if self.removed.is_none() && membership.removed.contains(&self.shared.member_id) {
            self.removed = Some(self.shared.clock.now());
        }
        Ok(())
    }

    /// Asks the keeper for what is lacking.
    fn keep_house(&mut self) {
        let now = self.shared.clock.now();
        self.snapshots.keep_house(now, &mut self.replica.driver, &self.applier);
        let log = &self.replica.log;
        let (_, committed) = self.replica.driver.indexes();
        self.shared.committed.store(committed, Ordering::Relaxed);
        self.shared.log_bytes.store(log.used_bytes(), Ordering::Relaxed);
        self.shared.unsynced_bytes.store(log.unsynced_bytes(), Ordering::Relaxed);
        if log.segments().spare_bytes() == 0
            && self.spare.is_due(now)
            && self.keeper.try_send(Job::Spare).is_ok()
        {
            self.spare.went();
        }
        let grown = log.used_bytes().saturating_sub(self.log_bytes_at_checkpoint);
        if grown >= self.config.checkpoint_bytes
            && self.checkpoint.is_due(now)
            && let Some(task) = self.checkpoint_task()
            && self.applier.try_send(task).is_ok()
        {
            self.checkpoint.went();
        }
    }

    fn checkpoint_task(&self) -> Option<Task> {
        match self.config.witness {
            true => Some(Task::WitnessCheckpoint(self.replica.driver.forgotten())),
            // What may be wrong is not to be on the disk too.
            false => self.shared.trust.is_sound().then_some(Task::Checkpoint),
        }
    }
}

/// Work of another thread that is asked for once at a time, and again some time after it failed.
#[derive(Debug, Default)]
struct Errand {
    under_way: bool,
    failed: Option<Duration>,
}

impl Errand {
    fn is_due(&self, now: Duration) -> bool {
        !self.under_way && !self.failed_lately(now)
    }

    fn failed_lately(&self, now: Duration) -> bool {
        self.failed.is_some_and(|failed| now.saturating_sub(failed) < RETRY)
    }

    fn went(&mut self) {
        self.under_way = true;
    }

    fn returned(&mut self, done: bool, now: Duration) {
        self.under_way = false;
        self.failed = (!done).then_some(now);
    }
}

fn log_failed(error: &crate::log::LogError) -> StoreError {
    StoreError::LogFailed(isopod_base::chain(error).to_string())
}

/// Tells whoever waits that nothing comes of it.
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
