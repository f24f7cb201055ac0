//! The consensus of one member, without IO: inputs go in, effects come out.
//!
//! Wraps the `raft` crate. No clock (time is [`Driver::tick`]), no file, no socket, no thread, no
//! randomness but the seed. Its caller must carry effects out in the order that
//! [`Effects`] documents; everything else about Raft is in here.

mod memory;

use bytes::Bytes;
use raft::eraftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState, Message, MessageType,
    Snapshot,
};
use raft::{Config, RawNode, SnapshotStatus, StateRole};

pub use memory::Memory;

/// Settings of consensus, in ticks.
#[derive(Debug, Clone)]
pub struct DriverOptions {
    /// This member's id; not 0.
    pub id: u64,
    /// The least number of ticks without a leader before a member stands for election.
    pub election_ticks: usize,
    /// Whether a member first asks whether it could win.
    pub pre_vote: bool,
    /// The seed of the election timeouts.
    pub seed: u64,
    /// Whether this member stands for election only after the others have had their chance, as a
    /// witness does.
    pub last_resort: bool,
}

/// The state that a member recovers from its disk.
#[derive(Debug, Clone, Default)]
pub struct Recovery {
    /// Term, vote and commit.
    pub hard_state: HardState,
    /// The membership at the checkpoint.
    pub conf_state: ConfState,
    /// Index and term of the checkpoint's last entry.
    pub checkpoint: (u64, u64),
    /// The log's entries after the checkpoint.
    pub entries: Vec<Entry>,
}

/// The driver's output. The caller first sends `messages`, then makes `persist` durable and calls
/// [`Driver::persisted`]. It may handle the rest at any time, but must apply `committed` in order.
#[derive(Debug, Default)]
pub struct Effects {
    /// May be sent at once, in parallel with the disk's work.
    pub messages: Vec<Message>,
    /// If present, the caller must make it durable and then call [`Driver::persisted`].
    pub persist: Option<Persist>,
    /// Entries that will never change, for the state.
    pub committed: Vec<Entry>,
    /// Reads by number, and the index that must be applied before they see the state.
    pub reads: Vec<(u64, u64)>,
    /// Role, if it changed.
    pub role: Option<Role>,
}

/// The state that must be durable before anyone relies on it.
#[derive(Debug)]
pub struct Persist {
    /// The hard state, if it changed.
    pub hard_state: Option<HardState>,
    /// Entries that follow or replace those of the log.
    pub entries: Vec<Entry>,
    /// A snapshot that replaces state and log.
    pub snapshot: Option<Snapshot>,
    /// Whether there is anything that needs a sync: a mere change of `commit` does not.
    pub must_sync: bool,
    /// To be sent only once all that is durable.
    pub messages: Vec<Message>,
}

/// The leader, as this member knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Role {
    /// The leader's id; 0 while none is known.
    pub leader: u64,
    /// Whether this member is the leader.
    pub leading: bool,
    /// The term.
    pub term: u64,
}

/// No leader is known, or leadership is being handed over: the proposal was not taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("no leader takes proposals now")]
pub struct NotTaken;

/// One member's consensus.
pub struct Driver {
    node: RawNode<Memory>,
    id: u64,
    seed: u64,
    election_ticks: usize,
    /// The extra time that this member waits for a leader, compared with others.
    patience_ticks: usize,
    /// The member that holds no data: leadership is handed to others.
    witness: Option<u64>,
    unpersisted: Option<raft::Ready>,
    /// This leader's own removal, until it can step down.
    leaving: Option<ConfChange>,
    role: Option<Role>,
}

impl std::fmt::Debug for Driver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Driver").field("id", &self.id).field("role", &self.role).finish()
    }
}

/// Most bytes of entries in a message to a member.
const MESSAGE_BYTES: u64 = 1 << 20;
/// Most messages on their way to a member.
const INFLIGHT_MESSAGES: usize = 256;
/// Most bytes proposed and not committed.
const UNCOMMITTED_BYTES: u64 = 256 << 20;
/// Most bytes of committed entries handed out at once.
const COMMITTED_BYTES: u64 = 16 << 20;

impl Driver {
    /// Continues where the member stopped. Fails if `options` or `recovery` are inconsistent.
    pub fn new(options: &DriverOptions, recovery: Recovery) -> Result<Self, raft::Error> {
        // Without pre-vote, candidates that cannot win restart everyone's election timer, so a
        // member with a longer timeout would wait for ever.
        let is_patient = options.last_resort && options.pre_vote;
        let patience_ticks = if is_patient { options.election_ticks } else { 0 };
        let config = Config {
            id: options.id,
            election_tick: options.election_ticks,
            max_election_tick: 2 * options.election_ticks + patience_ticks,
            heartbeat_tick: 1,
            applied: recovery.checkpoint.0,
            max_size_per_msg: MESSAGE_BYTES,
            max_inflight_msgs: INFLIGHT_MESSAGES,
            check_quorum: true,
            pre_vote: options.pre_vote,
            max_uncommitted_size: UNCOMMITTED_BYTES,
            max_committed_size_per_ready: COMMITTED_BYTES,
            ..Config::default()
        };

        // The member logs elections itself, from the messages and roles that pass through it.
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let node = RawNode::new(&config, Memory::new(recovery), &logger)?;

        let mut driver = Self {
            node,
            id: options.id,
            seed: options.seed,
            election_ticks: options.election_ticks,
            patience_ticks,
            witness: None,
            unpersisted: None,
            leaving: None,
            role: None,
        };
        driver.set_election_timeout();
        Ok(driver)
    }

    /// Advances time by one heartbeat.
    pub fn tick(&mut self) {
        self.node.tick();
        self.set_election_timeout();

        // A follower requests a snapshot that covers its whole log, which may be longer than the
        // leader's. An idle leader would never reach that index, so it appends an empty entry.
        if self.node.store().take_beyond() && self.role().leading {
            // If the proposal is dropped, the follower repeats its request.
            let _ = self.propose(Bytes::new(), Bytes::new());
        }
    }

    /// Skips most of the election timeout, for a member that has just started. Use it only with
    /// pre-vote, which keeps the early election from disturbing a leader.
    pub fn hurry(&mut self) {
        for _ in 2..self.election_ticks {
            self.node.tick();
        }
    }

    /// Stands for election at once, without waiting for a leader to be missed.
    pub fn campaign(&mut self) {
        // This fails only for a member that may not lead, which then just waits for a leader.
        let _ = self.node.campaign();
        self.set_election_timeout();
    }

    /// Proposes an entry; `context` comes back with it once committed.
    pub fn propose(&mut self, context: Bytes, data: Bytes) -> Result<(), NotTaken> {
        self.propose_entry(Entry { context, data, ..Entry::default() })
    }

    /// Proposes a change of the cluster, which `context` describes and [`Driver::change`] makes
    /// once it is committed.
    pub fn propose_change(&mut self, context: Bytes) -> Result<(), NotTaken> {
        let entry_type = EntryType::EntryConfChange;
        self.propose_entry(Entry { entry_type, context, ..Entry::default() })
    }

    fn propose_entry(&mut self, entry: Entry) -> Result<(), NotTaken> {
        let mut message = Message { from: self.id, ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        message.set_entries(vec![entry].into());
        self.node.raft.step(message).map_err(|_| NotTaken)
    }

    /// Makes a committed change of the cluster.
    pub fn change(&mut self, change: &ConfChange) -> Result<ConfState, raft::Error> {
        // A member that joins must find itself in the snapshot that it is sent.
        self.node.mut_store().withdraw_snapshot();

        let mut without_member = self.conf_state();
        without_member.voters.retain(|id| *id != change.node_id);
        let is_removal = change.get_change_type() == ConfChangeType::RemoveNode;
        let leader_removes_itself = is_removal && change.node_id == self.id && self.role().leading;

        // A leader's own removal reaches the `raft` crate later, in `leave`. The removal of the
        // last voter is not deferred, so that the crate refuses it here.
        let conf_state = if leader_removes_itself && !without_member.voters.is_empty() {
            self.leaving = Some(change.clone());
            without_member
        } else {
            self.node.apply_conf_change(change)?
        };
        self.node.mut_store().set_conf_state(conf_state.clone());
        Ok(conf_state)
    }

    /// Steps down if this leader was removed. The `raft` crate supports neither a leader that is no
    /// member nor stepping down between effects. A last heartbeat gives the others its commit
    /// index.
    fn leave(&mut self) {
        let Some(change) = self.leaving.take() else { return };
        self.node.raft.ping();
        self.node.raft.become_follower(self.node.raft.term, raft::INVALID_ID);
        // A removal fails only if it leaves no voter, and `change` has ruled that out.
        let _ = self.node.apply_conf_change(&change);
        self.set_election_timeout();
    }

    /// Requests the read index for read `number`. The answer may never come.
    pub fn read(&mut self, number: u64) {
        self.node.read_index(read_context(self.id, number));
    }

    /// Asks the leader for a snapshot to replace this member's state. The member accepts no entries
    /// until it arrives. Without a leader nothing happens, and the caller must ask again.
    pub fn request_state(&mut self) {
        // It fails without a leader, and the caller repeats it.
        let _ = self.node.request_snapshot();
    }

    /// Steps Raft with another member's message. Returns false only if the message was a proposal
    /// and Raft has dropped it. Any other refused message is ignored, as if the network had lost it.
    pub fn receive(&mut self, message: Message) -> bool {
        let raft = &self.node.raft;
        // A requested snapshot replaces the log too. One that was taken before the request would
        // discard entries that this member has acknowledged.
        let is_stale_snapshot = raft.pending_request_snapshot != raft::INVALID_INDEX
            && message.get_msg_type() == MessageType::MsgSnapshot
            && message.get_snapshot().get_metadata().index < raft.raft_log.last_index();
        if is_stale_snapshot {
            return true;
        }

        let dropped = matches!(self.node.step(message), Err(raft::Error::ProposalDropped));
        self.set_election_timeout();
        !dropped
    }

    /// Whether a change of the cluster is under way, or may be: another one would be dropped.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        self.node.raft.has_pending_conf()
    }

    /// Begins a transfer of leadership to a member.
    pub fn transfer(&mut self, to: u64) {
        self.node.transfer_leader(to);
    }

    /// Returns the active voter with the longest log, which could lead in this one's place.
    pub fn successor(&self) -> Option<u64> {
        let progress = self.node.raft.prs();
        let able = progress
            .iter()
            .filter(|(id, peer)| **id != self.id && peer.recent_active && self.may_lead(**id));
        able.map(|(id, progress)| (progress.matched, *id)).max().map(|(_, id)| id)
    }

    /// Transfers leadership to [`Driver::successor`], unless a transfer is under way. Returns whether
    /// there is a successor.
    pub fn step_aside(&mut self) -> bool {
        let successor = self.successor();
        let is_transferring = self.node.raft.lead_transferee.is_some();
        if !is_transferring && let Some(id) = successor {
            self.transfer(id);
        }
        successor.is_some()
    }

    /// Reports that a message to a member could not be delivered.
    pub fn unreachable(&mut self, id: u64) {
        self.node.report_unreachable(id);
    }

    /// Reports whether a snapshot was delivered to a member.
    pub fn snapshot_sent(&mut self, id: u64, delivered: bool) {
        let status = if delivered { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.node.report_snapshot(id, status);
    }

    /// Returns the pending effects, if any. After effects with [`Effects::persist`], nothing else
    /// may be asked of the driver before [`Driver::persisted`].
    pub fn effects(&mut self) -> Option<Effects> {
        assert!(self.unpersisted.is_none(), "persisted() was not called");
        self.leave();
        if !self.node.has_ready() {
            return None;
        }

        let mut ready = self.node.ready();
        let mut effects = Effects {
            messages: ready.take_messages(),
            committed: ready.take_committed_entries(),
            reads: Vec::new(),
            role: self.changed_role(),
            persist: None,
        };
        for read in ready.take_read_states() {
            effects.reads.push((read_number(&read.request_ctx), read.index));
        }

        let snapshot = (!ready.snapshot().is_empty()).then(|| ready.snapshot().clone());
        let persist = Persist {
            hard_state: ready.hs().cloned(),
            entries: ready.take_entries(),
            snapshot,
            must_sync: ready.must_sync(),
            messages: ready.take_persisted_messages(),
        };

        // Raft reads these back from memory while the caller writes them to the disk.
        let store = self.node.mut_store();
        if let Some(state) = &persist.hard_state {
            store.set_hard_state(state.clone());
        }
        if let Some(snapshot) = &persist.snapshot {
            store.install(snapshot);
        }
        store.append(&persist.entries);

        effects.persist = Some(persist);
        self.unpersisted = Some(ready);
        Some(effects)
    }

    /// Reports that the effects' `persist` is durable. The effects that follow need nothing further
    /// on the disk.
    pub fn persisted(&mut self) -> Effects {
        let ready = self.unpersisted.take().expect("effects with something to persist came first");
        let mut light = self.node.advance_append(ready);
        if let Some(commit) = light.commit_index() {
            self.node.mut_store().set_commit(commit);
        }
        Effects {
            messages: light.take_messages(),
            committed: light.take_committed_entries(),
            role: self.changed_role(),
            ..Effects::default()
        }
    }

    /// Reports that the committed entries up to `index` were handed to the state, and their
    /// membership changes made.
    pub fn handed_over(&mut self, index: u64) {
        if index > self.node.raft.raft_log.applied {
            self.node.advance_apply_to(index);
        }
    }

    /// Drops the oldest applied entries from memory, until at most `keep_bytes` of entries remain.
    /// A member that lacks a dropped entry gets a snapshot.
    pub fn forget(&mut self, keep_bytes: u64) {
        let applied = self.node.raft.raft_log.applied;
        self.node.mut_store().forget(applied, keep_bytes);
    }

    /// Drops the applied entries up to `index` from memory.
    pub fn forget_to(&mut self, index: u64) {
        self.forget_to_keeping(index, 0);
    }

    /// Like [`Driver::forget_to`], but leaves up to `keep_bytes` of entries.
    pub(crate) fn forget_to_keeping(&mut self, index: u64, keep_bytes: u64) {
        let applied = self.node.raft.raft_log.applied;
        self.node.mut_store().forget(applied.min(index), keep_bytes);
    }

    /// Index and term of the last entry that was forgotten.
    #[must_use]
    pub fn forgotten(&self) -> (u64, u64) {
        self.node.store().base()
    }

    /// Offers a snapshot for members that lack forgotten entries. [`Driver::wants_snapshot`] says
    /// when Raft needs one.
    pub fn offer_snapshot(&mut self, index: u64, term: u64, conf_state: ConfState) {
        self.node.mut_store().offer_snapshot(index, term, conf_state);
    }

    /// Withdraws the snapshot that was offered.
    pub fn withdraw_snapshot(&mut self) {
        self.node.mut_store().withdraw_snapshot();
    }

    /// Whether a snapshot was asked for since the last call.
    pub fn wants_snapshot(&mut self) -> bool {
        self.node.store().take_wanted()
    }

    /// Role, term and leader.
    #[must_use]
    pub fn role(&self) -> Role {
        let raft = &self.node.raft;
        let leading = raft.state == StateRole::Leader;
        Role { leader: raft.leader_id, leading, term: raft.term }
    }

    /// Whether this member is the only one that votes.
    #[must_use]
    pub fn sole_voter(&self) -> bool {
        let voters = self.node.raft.prs().conf().voters();
        self.node.raft.prs().is_singleton() && voters.contains(self.id)
    }

    /// Whether leadership may be handed to the member: it votes and holds data.
    #[must_use]
    pub fn may_lead(&self, id: u64) -> bool {
        self.node.raft.prs().conf().voters().contains(id) && self.witness != Some(id)
    }

    /// Says which member holds no data.
    pub fn set_witness(&mut self, id: Option<u64>) {
        self.witness = id;
    }

    /// Returns the lowest match index of all voters but `id`, as the leader knows them in its term.
    #[must_use]
    pub fn held_by_all_but(&self, id: u64) -> u64 {
        let progress = self.node.raft.prs();
        let voters = progress.conf().voters();
        let others = progress.iter().filter(|(other, _)| **other != id && voters.contains(**other));
        others.map(|(_, progress)| progress.matched).min().unwrap_or(0)
    }

    /// Raft's configuration after the last [`Driver::change`].
    #[must_use]
    pub fn conf_state(&self) -> ConfState {
        self.node.store().conf_state()
    }

    /// Index of the last entry of the log, and of the last committed.
    #[must_use]
    pub fn indexes(&self) -> (u64, u64) {
        let log = &self.node.raft.raft_log;
        (log.last_index(), log.committed)
    }

    /// A member's progress, on the leader: the last entry that it has for certain, and whether it
    /// was recently active.
    #[must_use]
    pub fn progress(&self, id: u64) -> Option<(u64, bool)> {
        let progress = self.node.raft.prs().get(id)?;
        Some((progress.matched, progress.recent_active || id == self.id))
    }

    fn changed_role(&mut self) -> Option<Role> {
        let role = self.role();
        (self.role.replace(role) != Some(role)).then_some(role)
    }

    /// Replaces the election timeout that the `raft` crate drew from the machine's randomness by
    /// one that follows from the seed, so that a simulation repeats itself. The timeout differs
    /// for each term and state, so that two members do not split the vote for ever.
    fn set_election_timeout(&mut self) {
        let raft = &mut self.node.raft;
        // The finalizer of SplitMix64.
        let mut mixed = self.seed ^ ((raft.term << 2) | raft.state as u64);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);

        let ticks = self.election_ticks;
        let timeout = ticks + self.patience_ticks + (mixed >> 33) as usize % ticks;
        raft.set_randomized_election_timeout(timeout);
    }
}

/// Returns the context of a ReadIndex request: the member's id, and then the read's number.
fn read_context(id: u64, number: u64) -> Vec<u8> {
    [id.to_le_bytes(), number.to_le_bytes()].concat()
}

/// Returns the read's number in a [`read_context`]. A malformed context gives 0. No read has that
/// number, so the answer is ignored as if it had been lost.
fn read_number(context: &[u8]) -> u64 {
    let bytes = context.get(8..16).and_then(|bytes| bytes.try_into().ok());
    bytes.map_or(0, u64::from_le_bytes)
}
