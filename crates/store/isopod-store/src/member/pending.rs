//! The member's unanswered proposals and reads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use isopod_mvcc::Command;
use raft::eraftpb::Entry;

use crate::applier::{Applied, Waiting};
use crate::batch::{self, BatchId};
use crate::clock::Clock;
use crate::driver::{Driver, Role};
use crate::durability::Durability;
use crate::error::StoreError;
use crate::membership::MemberChange;
use crate::reply::Reply;

/// Bytes of commands that go into one entry.
const ENTRY_BYTES: usize = 256 << 10;

/// Proposals and reads under way. Numbers grow with time, so the first is the oldest.
pub(super) struct Pending {
    member_id: u64,
    clock: Arc<dyn Clock>,
    timeout: Duration,
    /// The timeout after which a read is requested again.
    patience: Duration,
    next_number: u64,
    /// Commands for the next entry.
    gathered: Vec<u8>,
    gathered_replies: Vec<Reply<Applied>>,
    /// The strictest durability among them.
    gathered_durability: Durability,
    /// Entries that wait for a leader who takes them.
    unproposed: Vec<(u64, Unproposed)>,
    proposed: BTreeMap<u64, Proposed>,
    /// Proposals that a leader did not take: they are due again with the next tick.
    returned: Vec<u64>,
    new_reads: Vec<Reply<()>>,
    reads: BTreeMap<u64, Read>,
    transfer: Option<(u64, Duration, Reply<()>)>,
    role: Option<(Role, bool)>,
    /// The time a leader was last lost.
    leader_lost: Option<Duration>,
}

#[derive(Clone)]
enum Unproposed {
    Commands(Bytes),
    /// A change of the members.
    Change {
        change: Bytes,
        /// Whether it changes who votes or learns.
        in_raft: bool,
    },
}

struct Proposed {
    since: Duration,
    /// Kept for the case that a leader did not take it.
    entry: Unproposed,
    durability: Durability,
    waiting: Waiting,
}

struct Read {
    since: Duration,
    asked: Duration,
    replies: Vec<Reply<()>>,
}

impl Pending {
    /// `run` is a random number: an entry or an answer of an earlier run of this member must not
    /// be taken for one of this run.
    pub(super) fn new(
        member_id: u64,
        clock: Arc<dyn Clock>,
        timeout: Duration,
        patience: Duration,
        run: u64,
    ) -> Self {
        Self {
            member_id,
            clock,
            timeout,
            patience,
            next_number: run >> 1,
            gathered: Vec::new(),
            gathered_replies: Vec::new(),
            gathered_durability: Durability::Memory,
            unproposed: Vec::new(),
            proposed: BTreeMap::new(),
            returned: Vec::new(),
            new_reads: Vec::new(),
            reads: BTreeMap::new(),
            transfer: None,
            role: None,
            leader_lost: None,
        }
    }

    /// Bytes of proposals that are not in the log yet.
    pub(super) fn gathered_bytes(&self) -> usize {
        let waiting = self.unproposed.iter().map(|(_, entry)| match entry {
            Unproposed::Commands(data) => data.len(),
            Unproposed::Change { change, .. } => change.len(),
        });
        self.gathered.len() + waiting.sum::<usize>()
    }

    /// Takes a command for the next entry.
    pub(super) fn gather(
        &mut self,
        command: &Command,
        durability: Durability,
        reply: Reply<Applied>,
        most_bytes: usize,
    ) {
        let before = self.gathered.len();
        batch::push(&mut self.gathered, command);
        if self.gathered.len() - before > most_bytes {
            self.gathered.truncate(before);
            reply.send(Err(StoreError::RequestTooLarge));
            return;
        }

        self.gathered_replies.push(reply);
        self.gathered_durability = self.gathered_durability.max(durability);
        if self.gathered.len() >= ENTRY_BYTES {
            self.close_entry();
        }
    }

    fn close_entry(&mut self) {
        if self.gathered_replies.is_empty() {
            return;
        }
        let data = std::mem::take(&mut self.gathered).into();
        let replies = std::mem::take(&mut self.gathered_replies);
        let durability = std::mem::replace(&mut self.gathered_durability, Durability::Memory);
        self.queue(Unproposed::Commands(data), durability, Waiting::Commands(replies));
    }

    pub(super) fn change(&mut self, change: &MemberChange, reply: Reply<()>) {
        self.close_entry();
        let in_raft = change.conf_change().is_some();
        let change = change.encode().into();
        let entry = Unproposed::Change { change, in_raft };
        self.queue(entry, Durability::Fsync, Waiting::Change(reply));
    }

    fn queue(&mut self, entry: Unproposed, durability: Durability, waiting: Waiting) {
        let number = self.number();
        self.unproposed.push((number, entry.clone()));
        let since = self.clock.now();
        self.proposed.insert(number, Proposed { since, entry, durability, waiting });
    }

    pub(super) fn read(&mut self, reply: Reply<()>) {
        self.new_reads.push(reply);
    }

    pub(super) fn transfer(&mut self, to: u64, reply: Reply<()>, driver: &mut Driver) {
        if !driver.role().leading {
            reply.send(Err(StoreError::NotLeader));
        } else if driver.role().leader == to {
            reply.send(Ok(()));
        } else if !driver.may_lead(to) {
            reply.send(Err(StoreError::BadLeaderTransferee));
        } else {
            driver.transfer(to);
            self.transfer = Some((to, self.clock.now(), reply));
        }
    }

    /// Gives what was gathered to the driver: all commands as few entries, all reads as one.
    pub(super) fn step(&mut self, driver: &mut Driver) {
        // In a cluster every entry is synced, so commands without `Fsync` share one entry until the
        // next tick or the next command with it.
        let is_alone = self.role.is_none_or(|(_, sole_voter)| sole_voter);
        if is_alone || self.gathered_durability == Durability::Fsync {
            self.close_entry();
        }

        // Once one entry is refused, the later ones wait too, so that their order holds.
        let mut kept = Vec::new();
        for (batch, entry) in std::mem::take(&mut self.unproposed) {
            if !kept.is_empty() || !self.propose(batch, &entry, driver) {
                kept.push((batch, entry));
            }
        }
        self.unproposed = kept;

        if !self.new_reads.is_empty() {
            let number = self.number();
            let replies = std::mem::take(&mut self.new_reads);
            let now = self.clock.now();
            self.reads.insert(number, Read { since: now, asked: now, replies });
            driver.read(number);
        }
    }

    /// Returns false if no leader takes the entry now.
    fn propose(&self, batch: u64, entry: &Unproposed, driver: &mut Driver) -> bool {
        let mut context = BatchId { proposer: self.member_id, batch }.encode();
        match entry {
            Unproposed::Commands(data) => driver.propose(context.into(), data.clone()).is_ok(),
            Unproposed::Change { change, in_raft } => {
                context.extend_from_slice(change);
                match in_raft {
                    // Raft makes one change after the other, and drops what comes meanwhile.
                    true => !driver.is_changing() && driver.propose_change(context.into()).is_ok(),
                    false => driver.propose(context.into(), Bytes::new()).is_ok(),
                }
            }
        }
    }

    /// Returns the durability that an entry requires. Only its proposer knows, so others sync it.
    pub(super) fn durability(&self, entry: &Entry) -> Durability {
        let id = BatchId::split(&entry.context).map(|(id, _)| id);
        let own = id.filter(|id| id.proposer == self.member_id);
        let proposed = own.and_then(|id| self.proposed.get(&id.batch));
        proposed.map_or(Durability::Fsync, |proposed| proposed.durability)
    }

    /// Records that a leader has dropped a proposal.
    pub(super) fn not_taken(&mut self, batch: u64) {
        if !self.returned.contains(&batch) {
            self.returned.push(batch);
        }
    }

    /// Returns the caller that waits for an entry, if this member proposed it.
    pub(super) fn committed(&mut self, entry: &Entry) -> Option<Waiting> {
        let (id, _) = BatchId::split(&entry.context)?;
        if id.proposer != self.member_id {
            return None;
        }
        self.proposed.remove(&id.batch).map(|proposed| proposed.waiting)
    }

    /// Returns the callers of a read and of all earlier ones: an index that is recent enough for a
    /// later read serves an earlier one too.
    pub(super) fn answered(&mut self, number: u64) -> Vec<Reply<()>> {
        if !self.reads.contains_key(&number) {
            // Answered already, or asked by an earlier run.
            return Vec::new();
        }
        let later = self.reads.split_off(&(number + 1));
        let answered = std::mem::replace(&mut self.reads, later);
        answered.into_values().flat_map(|read| read.replies).collect()
    }

    /// Records the role, and returns whether it has changed.
    pub(super) fn changed_role(&mut self, role: Role, sole_voter: bool) -> bool {
        let before = self.role.replace((role, sole_voter));
        if before == self.role {
            return false;
        }

        if before.is_some_and(|(before, _)| before.leader != 0 && before.leader != role.leader) {
            self.leader_lost = Some(self.clock.now());
        }
        if let Some((_, _, reply)) = self.transfer.take_if(|(to, ..)| *to == role.leader) {
            reply.send(Ok(()));
        }
        true
    }

    /// Asks again for what a lost message may have swallowed, and gives up what took too long.
    pub(super) fn tick(&mut self, now: Duration, driver: &mut Driver) {
        let is_late = |since: Duration| now.saturating_sub(since) >= self.timeout;
        while let Some(first) = self.proposed.first_entry() {
            if !is_late(first.get().since) {
                break;
            }
            let (number, proposed) = first.remove_entry();
            self.unproposed.retain(|(each, _)| *each != number);
            self.log_timeout("a write");
            refuse(proposed.waiting, &self.too_late(proposed.since));
        }

        for batch in std::mem::take(&mut self.returned) {
            if let Some(proposed) = self.proposed.get(&batch) {
                self.unproposed.push((batch, proposed.entry.clone()));
            }
        }

        for (number, read) in &mut self.reads {
            if now.saturating_sub(read.asked) >= self.patience {
                read.asked = now;
                driver.read(*number);
            }
        }
        while let Some(first) = self.reads.first_entry() {
            if !is_late(first.get().since) {
                break;
            }
            let read = first.remove();
            self.log_timeout("a linearizable read");
            let error = self.too_late(read.since);
            read.replies.into_iter().for_each(|reply| reply.send(Err(error.clone())));
        }

        if let Some((_, _, reply)) = self.transfer.take_if(|(_, at, _)| is_late(*at)) {
            self.log_timeout("a transfer of leadership");
            reply.send(Err(StoreError::Timeout));
        }
        self.close_entry();
        self.step(driver);
    }

    fn log_timeout(&self, request: &str) {
        let role = self.role.map(|(role, _)| role);
        let cause = match role {
            Some(Role { leading: true, .. }) => "no quorum has confirmed it to this leader",
            Some(Role { leader: 1.., .. }) => "the leader has not answered",
            _ => "there is no leader",
        };
        tracing::debug!(term = role.map(|role| role.term), "{request} has timed out: {cause}");
    }

    /// The timeout error for a request made at `since`.
    pub(super) fn too_late(&self, since: Duration) -> StoreError {
        match self.leader_lost {
            Some(lost) if lost >= since => StoreError::TimeoutLeaderFail,
            _ => StoreError::Timeout,
        }
    }

    pub(super) fn refuse_all(&mut self, error: &StoreError) {
        self.close_entry();
        self.unproposed.clear();
        for proposed in std::mem::take(&mut self.proposed).into_values() {
            refuse(proposed.waiting, error);
        }

        let reads = std::mem::take(&mut self.reads).into_values().flat_map(|read| read.replies);
        let transfer = self.transfer.take().map(|(_, _, reply)| reply);
        for reply in reads.chain(std::mem::take(&mut self.new_reads)).chain(transfer) {
            reply.send(Err(error.clone()));
        }
    }

    pub(super) fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }
}

fn refuse(waiting: Waiting, error: &StoreError) {
    match waiting {
        Waiting::Commands(replies) => {
            replies.into_iter().for_each(|reply| reply.send(Err(error.clone())));
        }
        Waiting::Change(reply) => reply.send(Err(error.clone())),
    }
}
