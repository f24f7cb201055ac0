//! One member's consensus together with its log: carries the driver's effects out in their order.
//!
//! Synchronous, and the same under threads as in a simulation: what leaves goes through
//! [`Outbox`], what is durable through the log's [`crate::disk::Disk`].

use std::sync::Arc;

use raft::eraftpb::{ConfState, Entry, HardState, Message, Snapshot};

use crate::batch::BatchId;
use crate::driver::{Driver, Role};
use crate::durability::Durability;
use crate::error::StoreError;
use crate::log::{Log, LogError};
use crate::membership::{MemberChange, Membership};

/// A committed item for the state machine.
#[derive(Debug)]
pub enum Committed {
    /// Commands.
    Entry(Entry),
    /// A change of the cluster, already made in Raft.
    Change(Box<Change>),
}

/// A committed change of the cluster.
#[derive(Debug)]
pub struct Change {
    /// The entry.
    pub entry: Entry,
    /// Whether it was made, and if not, why.
    pub outcome: Result<(), StoreError>,
    /// Raft's configuration from here on.
    pub conf_state: ConfState,
    /// The members from here on.
    pub membership: Arc<Membership>,
}

impl Committed {
    /// The entry that is committed.
    #[must_use]
    pub fn entry(&self) -> &Entry {
        match self {
            Self::Entry(entry) => entry,
            Self::Change(change) => &change.entry,
        }
    }
}

/// The sink for effects.
pub trait Outbox {
    /// To another member.
    fn send(&mut self, message: Message);
    /// To the state, in order.
    fn commit(&mut self, committed: Committed);
    /// A read's number, and the index from which on the state may answer it.
    fn read(&mut self, number: u64, index: u64);
    /// The role changed.
    fn role(&mut self, role: Role, sole_voter: bool);
    /// A received snapshot comes into force: its checkpoint must be durable when this returns, and
    /// the state is replaced before anything that is committed later. The members as of then.
    fn install(&mut self, snapshot: &Snapshot) -> Result<Arc<Membership>, LogError>;
    /// The durability that an entry requires, as far as its proposer decides.
    fn durability(&self, entry: &Entry) -> Durability;
    /// The log has no space: `true` to try again, after some time; the replica stops otherwise.
    fn out_of_space(&mut self, error: &LogError) -> bool;
}

/// A member's consensus and log.
#[derive(Debug)]
pub struct Replica {
    /// Consensus.
    pub driver: Driver,
    /// The log.
    pub log: Log,
    /// The members as of the last entry that was handed on.
    pub membership: Arc<Membership>,
    /// A hard state whose only news is the commit: it goes along with the next append.
    unwritten: Option<HardState>,
    /// Whether the log has entries that are to be synced soon.
    owes_sync: bool,
}

impl Replica {
    /// Puts them together; the members are those of the checkpoint.
    #[must_use]
    pub fn new(mut driver: Driver, log: Log, membership: Arc<Membership>) -> Self {
        driver.set_witness(membership.witness());
        Self { driver, log, membership, unwritten: None, owes_sync: false }
    }

    /// Carries out all there is to do. An error is the log's, and the end of this member until it
    /// is started again.
    pub fn advance(&mut self, out: &mut impl Outbox) -> Result<(), LogError> {
        while let Some(mut effects) = self.driver.effects() {
            self.secure_changes(&effects.committed, out)?;
            if let Some(role) = effects.role.take() {
                out.role(role, self.driver.sole_voter());
            }
            // These messages promise nothing about the disk, so they travel while it works.
            effects.messages.drain(..).for_each(|message| out.send(message));
            let persist = effects.persist.take();
            self.hand_over(effects.committed, out);

            if let Some(persist) = persist {
                if let Some(snapshot) = &persist.snapshot {
                    self.install(persist.hard_state.clone(), snapshot, out)?;
                }
                if persist.hard_state.is_some() {
                    self.unwritten = persist.hard_state;
                }
                if persist.must_sync && (persist.snapshot.is_none() || !persist.entries.is_empty())
                {
                    self.append(&persist.entries, out)?;
                }

                // Votes and acknowledgements leave only now that their subject is durable.
                persist.messages.into_iter().for_each(|message| out.send(message));
                let after = self.driver.persisted();
                self.secure_changes(&after.committed, out)?;
                if let Some(snapshot) = &persist.snapshot {
                    self.driver.handed_over(snapshot.get_metadata().index);
                }
                if let Some(role) = after.role {
                    out.role(role, self.driver.sole_voter());
                }
                after.messages.into_iter().for_each(|message| out.send(message));
                self.hand_over(after.committed, out);
            }

            for (number, index) in effects.reads {
                out.read(number, index);
            }
        }
        Ok(())
    }

    /// Installs a snapshot: the checkpoint first, then the log. A crash in between is repaired when
    /// the log is opened.
    fn install(
        &mut self,
        hard_state: Option<HardState>,
        snapshot: &Snapshot,
        out: &mut impl Outbox,
    ) -> Result<(), LogError> {
        self.membership = out.install(snapshot)?;
        self.driver.set_witness(self.membership.witness());
        let metadata = snapshot.get_metadata();
        let hard_state = hard_state
            .or_else(|| self.unwritten.clone())
            .unwrap_or_else(|| self.log.hard_state().clone());

        loop {
            match self.log.restart(&hard_state, metadata.index, metadata.term) {
                Err(error) if error.is_no_space() && out.out_of_space(&error) => {}
                outcome => return outcome,
            }
        }
    }

    fn append(&mut self, entries: &[Entry], out: &mut impl Outbox) -> Result<(), LogError> {
        let durability = self.durability(entries, out);
        loop {
            let appended = match durability {
                Durability::Fsync => self.log.append(self.unwritten.as_ref(), entries),
                _ => self.log.append_unsynced(self.unwritten.as_ref(), entries),
            };
            match appended {
                Err(error) if error.is_no_space() && out.out_of_space(&error) => {}
                Err(error) => return Err(error),
                Ok(()) => {
                    self.unwritten = None;
                    self.owes_sync |= durability == Durability::Batched;
                    return Ok(());
                }
            }
        }
    }

    /// Returns the durability that entries require. Raft relies on a member's term, vote and
    /// acknowledged entries, so only a sole member may lose entries.
    fn durability(&self, entries: &[Entry], out: &impl Outbox) -> Durability {
        let written = self.log.hard_state();
        let promises = self
            .unwritten
            .as_ref()
            .is_some_and(|state| (state.term, state.vote) != (written.term, written.vote));

        let is_alone = self.driver.sole_voter() && self.membership.members.len() == 1;
        if promises || !is_alone {
            return Durability::Fsync;
        }
        entries.iter().map(|entry| out.durability(entry)).max().unwrap_or_default()
    }

    /// Syncs what was to be synced soon. To be called every heartbeat.
    pub fn pay_sync(&mut self) -> Result<(), LogError> {
        match std::mem::take(&mut self.owes_sync) {
            true => self.log.sync(),
            false => Ok(()),
        }
    }

    /// Makes the log durable before a membership change. A member that joins relies on it, and one
    /// that leaves may be the last that knows of the decision.
    fn secure_changes(
        &mut self,
        committed: &[Entry],
        out: &mut impl Outbox,
    ) -> Result<(), LogError> {
        let is_change = |entry: &&Entry| {
            BatchId::split(&entry.context).is_some_and(|(_, change)| !change.is_empty())
        };
        let Some(last) = committed.iter().rfind(is_change) else { return Ok(()) };

        let state = self.unwritten.get_or_insert_with(|| self.log.hard_state().clone());
        state.commit = state.commit.max(last.index);
        self.append(&[], out)?;
        self.log.settle()
    }

    fn hand_over(&mut self, committed: Vec<Entry>, out: &mut impl Outbox) {
        let Some(last) = committed.last().map(|entry| entry.index) else { return };
        for entry in committed {
            let change = BatchId::split(&entry.context).map(|(_, change)| change);
            out.commit(match change.filter(|change| !change.is_empty()) {
                Some(change) => self.change(entry, MemberChange::decode(&change)),
                None => Committed::Entry(entry),
            });
        }

        self.driver.handed_over(last);
        let role = self.driver.role();
        out.role(role, self.driver.sole_voter());
    }

    fn change(&mut self, entry: Entry, change: Option<MemberChange>) -> Committed {
        // What does not read back was written by another version: nobody here can make it.
        let outcome = change.ok_or(StoreError::Unhealthy).and_then(|change| self.make(&change));
        let conf_state = self.driver.conf_state();
        let membership = Arc::clone(&self.membership);
        Committed::Change(Box::new(Change { entry, outcome, conf_state, membership }))
    }

    fn make(&mut self, change: &MemberChange) -> Result<(), StoreError> {
        self.membership.check(change)?;
        if let Some(conf_change) = change.conf_change() {
            // Raft refuses a change that would leave nobody; every member refuses it alike.
            self.driver.change(&conf_change).map_err(|_| StoreError::Unhealthy)?;
        }
        Arc::make_mut(&mut self.membership).apply(change);
        self.driver.set_witness(self.membership.witness());
        Ok(())
    }
}
