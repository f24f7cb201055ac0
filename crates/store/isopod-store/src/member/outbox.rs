//! Routes a replica's effects to the network, the applier and the callers that wait.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use raft::eraftpb::{Entry, Message, MessageType, Snapshot};

use super::events::{self, Direction};
use super::pending::Pending;
use super::snapshots::Snapshots;
use crate::applier::Task;
use crate::checkpoint;
use crate::config::StoreConfig;
use crate::driver::Role;
use crate::durability::Durability;
use crate::error::StoreError;
use crate::log::LogError;
use crate::membership::Membership;
use crate::replica::{Committed, Outbox};
use crate::shared::Shared;
use crate::wire::{self, PeerMessage};

/// The pause before the log is tried again on a full disk.
const RETRY: Duration = Duration::from_millis(100);

pub(super) struct MemberOutbox<'a> {
    pub(super) config: &'a StoreConfig,
    pub(super) shared: &'a Arc<Shared>,
    pub(super) applier: &'a SyncSender<Task>,
    pub(super) pending: &'a mut Pending,
    pub(super) snapshots: &'a mut Snapshots,
}

impl MemberOutbox<'_> {
    /// The queue is bounded: consensus waits for a state that lags. A state that is gone means
    /// that the store stops, which the loop notices by itself.
    fn apply(&self, task: Task) {
        let _ = self.applier.send(task);
    }
}

impl Outbox for MemberOutbox<'_> {
    fn send(&mut self, message: Message) {
        if message.get_msg_type() == MessageType::MsgSnapshot {
            self.snapshots.send(&message, self.shared.network.as_ref());
        } else {
            events::log_vote(self.shared, &message, Direction::Sent);
            self.shared.network.send(message.to, wire::encode_raft(&message));
        }
    }

    fn commit(&mut self, committed: Committed) {
        if let Committed::Change(change) = &committed {
            match &change.outcome {
                Ok(()) => tracing::debug!(
                index = change.entry.index,
                members = ?Vec::from_iter(change.membership.members.values().map(|member| {
                format!("{:x}({}) at {}", member.id, member.name, member.peer_urls.join(","))
                })),
                "the membership has changed"
                ),
                Err(error) => tracing::debug!(%error, "a change of the membership was refused"),
            }
            // At once, for consensus speaks to a new member right away.
            self.shared.network.members(&change.membership);
        }

        let waiting = self.pending.committed(committed.entry());
        self.apply(Task::Commit(committed, waiting));
    }

    fn read(&mut self, number: u64, index: u64) {
        let replies = self.pending.answered(number);
        if !replies.is_empty() {
            self.apply(Task::Read(index, replies));
        }
    }

    fn role(&mut self, role: Role, sole_voter: bool) {
        if self.pending.changed_role(role, sole_voter) {
            // Before anything else, or the leader might begin to send it all data.
            if self.config.witness && role.leader != 0 && !role.leading {
                self.shared.network.send(role.leader, PeerMessage::Witness.encode());
            }

            events::log_role(self.shared, role, sole_voter);
            let epoch = self.shared.begin_role(role);
            self.apply(Task::Role { role, sole_voter, epoch });
        }
    }

    fn install(&mut self, snapshot: &Snapshot) -> Result<Arc<Membership>, LogError> {
        let index = snapshot.get_metadata().index;
        let received = self.snapshots.take_received(index);
        let received = received.expect("consensus was told of a state that is on the disk");
        tracing::info!(peer = %format_args!("{:x}", received.from), index, "installing a snapshot");

        let disk = self.config.disk.as_ref();
        let dir = &self.config.data_dir;
        checkpoint::put_in_force(disk, dir, &received.path, index)
            .map_err(|error| LogError::Checkpoint(Box::new(error)))?;

        let membership = Arc::new(received.metadata.membership.clone());
        self.shared.network.members(&membership);
        self.apply(Task::Install(received));
        Ok(membership)
    }

    fn durability(&self, entry: &Entry) -> Durability {
        self.pending.durability(entry)
    }

    fn out_of_space(&mut self, error: &LogError) -> bool {
        if !self.shared.disk_full.load(Ordering::Relaxed) {
            tracing::warn!("cannot append to the write-ahead log: {}", isopod_base::chain(error));
        }
        self.shared.set_disk_full(true);

        // A proposal may still take effect, so its caller gets a timeout and not a refusal.
        self.pending.refuse_all(&StoreError::Timeout);
        !self.shared.stopping.load(Ordering::Relaxed) && self.shared.clock.pause(RETRY)
    }
}
