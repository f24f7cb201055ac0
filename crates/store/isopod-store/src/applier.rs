//! The thread that applies what is committed to the state, and answers whoever waits for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender};
use std::time::Duration;

use bytes::Bytes;
use isopod_mvcc::{Command, Outcome, Request, Snapshot};
use raft::eraftpb::{ConfState, Entry};

use crate::checkpoint::Metadata;
use crate::dates::Dates;
use crate::disk_worker::Job;
use crate::driver::Role;
use crate::error::StoreError;
use crate::incoming::Received;
use crate::member::Input;
use crate::network::Offer;
use crate::replica::{Change, Committed};
use crate::reply::Reply;
use crate::shared::Shared;
use crate::watches::News;
use crate::witness::Past;
use crate::{announcement, batch};

/// The result of applying a proposal.
#[derive(Debug, Clone)]
pub struct Applied {
    /// The state's answer.
    pub outcome: Outcome,
    /// Term of the entry.
    pub term: u64,
    /// Index of the entry.
    pub index: u64,
}

/// The caller that waits for an entry.
#[derive(Debug)]
pub(crate) enum Waiting {
    /// For the commands in it, in their order.
    Commands(Vec<Reply<Applied>>),
    /// For the change of the members.
    Change(Reply<()>),
}

/// Work for this thread.
pub(crate) enum Task {
    /// Apply this, and answer.
    Commit(Committed, Option<Waiting>),
    /// Answer once this index is applied.
    Read(u64, Vec<Reply<()>>),
    /// The role changed. `epoch` is the result of [`Shared::begin_role`].
    Role { role: Role, sole_voter: bool, epoch: u64 },
    /// Have a checkpoint written.
    Checkpoint,
    /// Have a witness's checkpoint written, as of the index and term of the last entry that the
    /// witness has dropped.
    WitnessCheckpoint((u64, u64)),
    /// Replace the state with a snapshot from another member.
    Install(Box<Received>),
    /// Take a snapshot for a member that lags behind the log.
    Offer,
}

/// The fields of the last [`Task::Role`].
#[derive(Clone, Copy)]
struct CurrentRole {
    role: Role,
    sole_voter: bool,
    epoch: u64,
}

/// Commands applied under one lock of the state.
const COMMANDS_PER_LOCK: usize = 64;
/// The records that one step of compaction examines.
const COMPACTION_STEP: usize = 64;
/// The pause between two steps. A lock that is taken again at once starves those who wait for it.
const COMPACTION_PAUSE: Duration = Duration::from_micros(500);
/// The size of a step doubles for each such period that a compaction has lasted, so that compaction
/// catches up with heavy writes.
const COMPACTION_PATIENCE: Duration = Duration::from_secs(10);
const COMPACTION_DOUBLINGS_MAX: u64 = 4;
/// The longest sleep of the thread.
const IDLE: Duration = Duration::from_secs(3600);

pub(crate) struct Applier {
    shared: Arc<Shared>,
    disk_worker: SyncSender<Job>,
    member: SyncSender<Input>,
    lease_extension: Duration,
    dates: Dates,
    conf_state: ConfState,
    /// The membership history, which a witness keeps in place of data. `None` on other members.
    past: Option<Past>,
    role: Option<CurrentRole>,
    /// Reads that wait for an index.
    reads: BTreeMap<u64, Vec<Reply<()>>>,
    /// The time at which the pending compaction began.
    compacting_since: Option<Duration>,
    /// The time at which compaction may resume.
    compacts_at: Duration,
    /// Whether a committed entry could not be decoded, so that the state lacks its commands.
    is_halted: bool,
}

impl Applier {
    pub(crate) fn new(
        shared: Arc<Shared>,
        disk_worker: SyncSender<Job>,
        member: SyncSender<Input>,
        lease_extension: Duration,
        history_bytes: u64,
        conf_state: ConfState,
        is_witness: bool,
    ) -> Self {
        let dates = Dates::new(Arc::clone(&shared.clock), history_bytes, &shared.read());
        let now = shared.clock.now();
        let past = || Past::new(0, conf_state.clone(), shared.membership());
        Self {
            past: is_witness.then(past),
            shared,
            disk_worker,
            member,
            lease_extension,
            dates,
            conf_state,
            role: None,
            reads: BTreeMap::new(),
            // An earlier run may have left a compaction unfinished.
            compacting_since: Some(now),
            compacts_at: Duration::ZERO,
            is_halted: false,
        }
    }

    /// Works until the other side hangs up.
    pub(crate) fn run(mut self, tasks: &Receiver<Task>) {
        loop {
            let wait = self.do_due_work();
            match tasks.recv_timeout(wait) {
                Ok(task) => self.carry_out(task),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Expires leases, records dates and compacts, as far as each is due. Returns the time until
    /// the next is.
    pub(crate) fn do_due_work(&mut self) -> Duration {
        let until_leases = self.shared.leases.next_due();
        if until_leases.is_some_and(|wait| wait.is_zero()) {
            self.propose_due();
        }

        let until_date = self.dates.next_due(&self.shared.leases);
        if until_date.is_some_and(|wait| wait.is_zero()) {
            let request = self.dates.request();
            self.propose(request);
        }

        let wait = until_leases.unwrap_or(IDLE).min(until_date.unwrap_or(IDLE));
        let Some(since) = self.compacting_since else { return wait };
        if self.compacts_at <= self.shared.clock.now() {
            self.compact(since);
            self.compacts_at = self.shared.clock.now() + COMPACTION_PAUSE;
        }
        wait.min(self.compacts_at.saturating_sub(self.shared.clock.now()))
    }

    fn compact(&mut self, since: Duration) {
        let lasted = self.shared.clock.now().saturating_sub(since);
        let doublings =
            (lasted.as_secs() / COMPACTION_PATIENCE.as_secs()).min(COMPACTION_DOUBLINGS_MAX);
        let mut state = self.shared.write();
        if state.compact_step(COMPACTION_STEP << doublings) {
            tracing::debug!(?lasted, "compaction has caught up");
            self.compacting_since = None;
        }
        self.shared.cache_from(&state);
    }

    pub(crate) fn carry_out(&mut self, task: Task) {
        // A state with a gap must not advance, be checkpointed or reach another member. A caller
        // whose reply is dropped here gets the store's failure.
        if self.is_halted {
            return;
        }

        match task {
            Task::Commit(Committed::Entry(entry), waiting) => self.apply_entry(&entry, waiting),
            Task::Commit(Committed::Change(change), waiting) => {
                self.change_members(*change, waiting)
            }
            Task::Read(index, replies) => {
                self.reads.entry(index).or_default().extend(replies);
                self.answer_reads();
            }
            Task::Role { role, sole_voter, epoch } => {
                self.change_role(CurrentRole { role, sole_voter, epoch });
            }
            Task::Checkpoint => {
                let (metadata, snapshot) = self.snapshot();
                // The disk worker is gone only when the store stops.
                let _ = self.disk_worker.send(Job::Checkpoint(Box::new((metadata, snapshot))));
            }
            Task::WitnessCheckpoint(applied) => {
                let Some(past) = &mut self.past else { return };
                let checkpoint = past.checkpoint(self.shared.member_id, applied);
                // As above.
                let _ = self.disk_worker.send(Job::Checkpoint(Box::new(checkpoint)));
            }
            Task::Install(received) => self.install(*received),
            // Data that may be corrupt must not spread.
            Task::Offer if !self.shared.trust.is_sound() => {}
            Task::Offer => {
                let (metadata, snapshot) = self.snapshot();
                // The consensus thread may be waiting for this one, so this must not block. It asks
                // again if the snapshot is dropped.
                let _ =
                    self.member.try_send(Input::Offered(Arc::new(Offer { metadata, snapshot })));
            }
        }
    }

    fn change_members(&mut self, change: Change, waiting: Option<Waiting>) {
        let Change { entry, outcome, conf_state, membership } = change;
        if let Some(past) = &mut self.past {
            past.push(entry.index, conf_state.clone(), Arc::clone(&membership));
        }

        self.conf_state = conf_state;
        self.shared.write().skip(entry.index, entry.term);
        self.shared.set_membership(membership);
        self.publish_applied(entry.index, entry.term);
        if let Some(Waiting::Change(reply)) = waiting {
            reply.send(outcome);
        }
    }

    fn change_role(&mut self, new: CurrentRole) {
        let keeps_leading = self.role.is_some_and(|old| {
            old.role.leading && new.role.leading && old.role.term == new.role.term
        });
        if !keeps_leading {
            self.shared.leases.demote();
        }

        self.role = Some(new);
        let (index, term) = self.shared.read().applied();
        self.publish_applied(index, term);
    }

    fn install(&mut self, received: Received) {
        let Received { metadata, state, .. } = received;
        self.shared.cache_from(&state);
        self.dates.update(&state, self.shared.date_step_bytes.load(Ordering::Relaxed));

        let old = {
            let mut current = self.shared.write();
            self.shared.replacements.fetch_add(1, Ordering::Relaxed);
            std::mem::replace(&mut *current, state)
        };
        // Freeing the old state is slow, so it happens outside the lock.
        drop(old);

        self.conf_state = metadata.conf_state;
        let membership = Arc::new(metadata.membership);
        if let Some(past) = &mut self.past {
            *past = Past::new(metadata.applied.0, self.conf_state.clone(), Arc::clone(&membership));
        }
        self.shared.set_membership(membership);

        self.compacting_since = Some(self.shared.clock.now());
        self.shared.trust.replaced();
        self.shared.watches.tell(News::Replaced);
        self.publish_applied(metadata.applied.0, metadata.applied.1);
    }

    fn is_witness(&self) -> bool {
        self.past.is_some()
    }

    /// Applies the commands of an entry, and answers their callers.
    fn apply_entry(&mut self, entry: &Entry, waiting: Option<Waiting>) {
        let mut replies = match waiting {
            Some(Waiting::Commands(replies)) => replies.into_iter(),
            _ => Vec::new().into_iter(),
        };

        // A witness applies no commands.
        let data = if self.is_witness() { Bytes::new() } else { entry.data.clone() };
        let mut commands = batch::commands(&data).peekable();
        if commands.peek().is_none() {
            self.shared.write().skip(entry.index, entry.term);
        }

        // The lock is released between groups of commands, so that a large entry starves no reader.
        let mut outcomes = Vec::with_capacity(replies.len().min(COMMANDS_PER_LOCK));
        while commands.peek().is_some() {
            let mut state = self.shared.write();
            for command in commands.by_ref().take(COMMANDS_PER_LOCK) {
                let command: Command = match command {
                    Ok(command) => command,
                    // Skipping the command would make this member diverge from the others.
                    Err(error) => {
                        drop(state);
                        self.halt(format!("entry {} cannot be read: {error}", entry.index));
                        return;
                    }
                };

                let outcome = state.apply(entry.index, entry.term, &command);
                self.observe(&command, &outcome);
                outcomes.push(outcome);
            }

            self.shared.cache_from(&state);
            self.dates.update(&state, self.shared.date_step_bytes.load(Ordering::Relaxed));
            if !state.is_cleaned() && self.compacting_since.is_none() {
                self.compacting_since = Some(self.shared.clock.now());
            }
            drop(state);

            // Callers and watchers are woken outside the lock.
            self.deliver(entry, &mut outcomes, &mut replies);
        }

        self.publish_applied(entry.index, entry.term);
    }

    /// Fails the store, and applies nothing from now on.
    fn halt(&mut self, reason: String) {
        self.shared.fail(StoreError::LogFailed(reason));
        self.is_halted = true;

        // Changes of the role are ignored from now on, so the lease timer must stop here. It would
        // otherwise revoke leases that the next leader has renewed.
        self.shared.leases.demote();
        // The indexes that these reads wait for will never be applied.
        self.reads.clear();
    }

    /// Shows an applied command to the lease timer, the counters and the subscriber of
    /// announcements. The state is still locked.
    fn observe(&self, command: &Command, outcome: &Outcome) {
        self.shared.leases.applied(command, outcome);
        self.shared.counters.applied(outcome);
        if let Some(payload) = announcement::decode(command)
            && let Some(subscriber) = self.shared.announcements.get()
        {
            subscriber(payload);
        }
    }

    /// Moves each outcome to the caller of its command, and then gives the events to the watchers.
    fn deliver(
        &self,
        entry: &Entry,
        outcomes: &mut Vec<Outcome>,
        replies: &mut impl Iterator<Item = Reply<Applied>>,
    ) {
        let changes: Vec<_> =
            outcomes.iter().filter_map(|outcome| outcome.events.clone()).collect();
        for outcome in outcomes.drain(..) {
            if let Some(reply) = replies.next() {
                reply.send(Ok(Applied { outcome, term: entry.term, index: entry.index }));
            }
        }
        if !changes.is_empty() && !self.shared.watches.is_empty() {
            self.shared.watches.tell(News::Changes(changes));
        }
    }

    /// Publishes the applied index, and answers the reads that waited for it.
    fn publish_applied(&mut self, index: u64, term: u64) {
        self.shared.applied.store(index, Ordering::Release);
        if let Some(CurrentRole { role, sole_voter, epoch }) = self.role {
            // Once an entry of the leader's term is applied, so are all commits of earlier terms.
            let has_caught_up = role.leader != 0 && term == role.term;
            if has_caught_up {
                if role.leading && sole_voter {
                    self.shared.mark_state_newest(epoch);
                }
                if role.leading && !self.is_witness() && !self.shared.leases.is_running() {
                    self.shared.leases.promote(self.shared.read().leases(), self.lease_extension);
                }
                self.shared.ready.send_if_modified(|ready| !std::mem::replace(ready, true));
            }
        }
        self.answer_reads();
    }

    /// Proposes the end of leases that ran out.
    fn propose_due(&self) {
        self.shared.leases.due().into_iter().for_each(|request| self.propose(request));
    }

    /// Proposes a request. If the queue is full, it becomes due again later.
    fn propose(&self, request: Request) {
        let command = Command::internal(request);
        let _ = self.member.try_send(Input::Propose(command, Reply::nobody()));
    }

    fn answer_reads(&mut self) {
        let applied = self.shared.applied.load(Ordering::Relaxed);
        while let Some(first) = self.reads.first_entry() {
            if *first.key() > applied {
                break;
            }
            first.remove().into_iter().for_each(|reply| reply.send(Ok(())));
        }
    }

    /// Takes a snapshot of the state, which costs only microseconds.
    fn snapshot(&self) -> (Metadata, Snapshot) {
        let snapshot = self.shared.read().snapshot();
        let metadata = Metadata {
            member_id: self.shared.member_id,
            applied: snapshot.applied(),
            conf_state: self.conf_state.clone(),
            membership: self.shared.membership().as_ref().clone(),
            witness: false,
        };
        (metadata, snapshot)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;

    use isopod_mvcc::State;
    use tokio::sync::oneshot;
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;
    use crate::clock::SystemClock;
    use crate::network::Alone;

    fn commit(index: u64, data: &'static [u8]) -> Task {
        let entry = Entry { index, term: 1, data: Bytes::from_static(data), ..Entry::default() };
        Task::Commit(Committed::Entry(entry), None)
    }

    #[test]
    fn an_entry_that_cannot_be_decoded_halts_the_applier() {
        let (news, _news) = sync_channel(1);
        let (disk_worker, jobs) = sync_channel(1);
        let (member, _inputs) = sync_channel(1);
        let clock = Arc::new(SystemClock::default());
        let shared =
            Arc::new(Shared::new(1, State::new(), Arc::default(), news, Arc::new(Alone), clock));
        let mut applier = Applier::new(
            Arc::clone(&shared),
            disk_worker,
            member,
            Duration::ZERO,
            0,
            ConfState::default(),
            false,
        );

        let role = Role { leader: 1, leading: true, term: 1 };
        applier.carry_out(Task::Role { role, sole_voter: false, epoch: 1 });
        applier.carry_out(commit(1, &[]));
        let (reply, mut read) = oneshot::channel();
        applier.carry_out(Task::Read(3, vec![Reply::Caller(reply)]));
        assert!(shared.leases.is_running());

        // Entry 2 holds a command of length 0.
        applier.carry_out(commit(2, &[0; 4]));
        applier.carry_out(commit(3, &[]));
        applier.carry_out(Task::Checkpoint);

        assert!(matches!(shared.failure(), Some(StoreError::LogFailed(_))));
        assert_eq!(shared.applied.load(Ordering::Relaxed), 1);
        assert!(jobs.try_recv().is_err(), "a checkpoint was requested");
        assert!(!shared.leases.is_running());
        assert_eq!(read.try_recv(), Err(TryRecvError::Closed));
    }
}
