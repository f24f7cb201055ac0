//! The interface to the transport that carries a member's messages.

use std::fmt::{self, Debug};
use std::sync::Arc;

use bytes::Bytes;
use isopod_mvcc::Snapshot;

use crate::checkpoint::Metadata;
use crate::membership::Membership;
use crate::witness::without_data;

/// Carries messages to other members; what comes from them goes to [`crate::Store::receive`].
///
/// Messages to a member may be lost, but arrive in order and at most once: a proposal that came
/// twice would be carried out twice. None of the calls waits.
pub trait Network: Debug + Send + Sync {
    /// Receives the membership, at the start and after each change.
    fn members(&self, membership: &Arc<Membership>);

    /// Sends a message, or drops it.
    fn send(&self, to: u64, message: Bytes);

    /// Sends a snapshot to a member that lacks too much of the log. The outcome must be reported to
    /// [`crate::Store::snapshot_sent`].
    fn send_snapshot(&self, to: u64, snapshot: Outgoing);
}

/// The network of a member without others.
#[derive(Debug, Clone, Copy, Default)]
pub struct Alone;

impl Network for Alone {
    fn members(&self, _membership: &Arc<Membership>) {}
    fn send(&self, _to: u64, _message: Bytes) {}
    fn send_snapshot(&self, _to: u64, _snapshot: Outgoing) {}
}

/// Tells one state from another of the same sender. The same one has the same blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateId {
    /// The sender's term.
    pub term: u64,
    /// Another one for each state in all of the sender's runs.
    pub number: u64,
}

/// The state at one moment, on its way to another member. It keeps that moment's memory.
#[derive(Clone)]
pub struct Outgoing {
    pub(crate) id: StateId,
    pub(crate) offer: Arc<Offer>,
}

/// A state that can be sent to whoever needs it.
pub(crate) struct Offer {
    pub(crate) metadata: Metadata,
    pub(crate) snapshot: Snapshot,
}

impl Offer {
    /// The same for a witness.
    pub(crate) fn without_data(&self) -> Self {
        let snapshot = without_data(self.metadata.applied).snapshot();
        Self { metadata: self.metadata.clone(), snapshot }
    }
}

impl Outgoing {
    /// The bytes to be sent, in blocks: [`crate::Incoming`] takes them in the same order.
    pub fn blocks(&self) -> impl Iterator<Item = Bytes> {
        let mut head = self.id.term.to_le_bytes().to_vec();
        head.extend_from_slice(&self.offer.metadata.encode());
        std::iter::once(head.into()).chain(self.offer.snapshot.chunks())
    }

    /// Returns the id by which a receiver recognises a transfer that it has begun.
    #[must_use]
    pub fn id(&self) -> StateId {
        self.id
    }

    /// The last entry of the log that it includes.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.offer.metadata.applied.0
    }
}

impl Debug for Outgoing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outgoing").field("index", &self.index()).finish_non_exhaustive()
    }
}
