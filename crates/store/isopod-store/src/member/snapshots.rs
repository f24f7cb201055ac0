//! Snapshots in transit: the one that is offered to members which lack too much of the log, and the
//! one that came from another member.

use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use raft::eraftpb::{Message, MessageType, Snapshot, SnapshotMetadata};

use crate::applier::Task;
use crate::driver::Driver;
use crate::incoming::Received;
use crate::membership::Membership;
use crate::network::{Network, Offer, Outgoing, StateId};

/// A snapshot pins the memory of its moment, so it is offered only for this long. A request to the
/// applier that has had no answer for this long is repeated.
const OFFER_TIMEOUT: Duration = Duration::from_secs(10);

/// The snapshot that can be sent.
struct CurrentOffer {
    offer: Arc<Offer>,
    /// Its [`StateId::number`].
    number: u64,
    taken_at: Duration,
}

#[derive(Default)]
pub(super) struct Snapshots {
    offer: Option<CurrentOffer>,
    /// The time at which a snapshot was requested from the applier, until it arrives.
    awaited: Option<Duration>,
    /// The number of snapshots that are being sent.
    sending: usize,
    /// Members to which nothing could be sent.
    failed: Vec<u64>,
    received: Option<Box<Received>>,
    /// The member that has declared itself a witness. Its snapshots carry no data.
    witness: Option<u64>,
}

impl Snapshots {
    /// Reports failed sends to Raft, withdraws an old offer, and asks for a snapshot if Raft needs one.
    pub(super) fn maintain(
        &mut self,
        now: Duration,
        driver: &mut Driver,
        applier: &SyncSender<Task>,
    ) {
        for id in std::mem::take(&mut self.failed) {
            driver.snapshot_sent(id, false);
        }

        if self.offer.as_ref().is_some_and(|it| now.saturating_sub(it.taken_at) > OFFER_TIMEOUT) {
            self.offer = None;
            driver.withdraw_snapshot();
        }

        let is_on_its_way =
            self.awaited.is_some_and(|since| now.saturating_sub(since) < OFFER_TIMEOUT);
        if driver.wants_snapshot() && !is_on_its_way {
            self.ask(now, applier);
        }
    }

    /// Asks the applier for a snapshot. If its queue is full, a later [`Self::maintain`] asks again.
    fn ask(&mut self, now: Duration, applier: &SyncSender<Task>) {
        self.awaited = applier.try_send(Task::Offer).is_ok().then_some(now);
    }

    /// Offers Raft the snapshot that the applier has taken.
    pub(super) fn offered(
        &mut self,
        offer: Arc<Offer>,
        number: u64,
        now: Duration,
        driver: &mut Driver,
        membership: &Membership,
        applier: &SyncSender<Task>,
    ) {
        let metadata = &offer.metadata;
        if metadata.membership != *membership {
            // A member that joined since would not find itself in it.
            return self.ask(now, applier);
        }

        self.awaited = None;
        let (index, term) = metadata.applied;
        tracing::debug!(index, term, "took a snapshot for a member that lags behind the log");
        driver.offer_snapshot(index, term, metadata.conf_state.clone());
        self.offer = Some(CurrentOffer { offer, number, taken_at: now });
    }

    pub(super) fn set_witness(&mut self, id: u64) {
        self.witness = Some(id);
    }

    /// Sends the offered state to the member that the message is for.
    pub(super) fn send(&mut self, message: &Message, network: &dyn Network) {
        let index = message.get_snapshot().get_metadata().index;
        match &self.offer {
            Some(CurrentOffer { offer, number, .. }) if offer.metadata.applied.0 == index => {
                self.sending += 1;
                let id = StateId { term: message.term, number: *number };
                let offer = match self.witness == Some(message.to) {
                    true => Arc::new(offer.without_data()),
                    false => Arc::clone(offer),
                };
                network.send_snapshot(message.to, Outgoing { id, offer });
            }
            _ => self.failed.push(message.to),
        }
    }

    pub(super) fn sent(&mut self) {
        self.sending = self.sending.saturating_sub(1);
    }

    pub(super) fn is_sending(&self) -> bool {
        self.sending > 0
    }

    /// Passes a received snapshot to Raft, as the `MsgSnapshot` that it stands for. Raft may refuse
    /// it.
    pub(super) fn receive(&mut self, received: Box<Received>, own_id: u64, driver: &mut Driver) {
        let (index, term) = received.metadata.applied;
        let mut metadata = SnapshotMetadata { index, term, ..SnapshotMetadata::default() };
        metadata.set_conf_state(received.metadata.conf_state.clone());
        let mut snapshot = Snapshot::default();
        snapshot.set_metadata(metadata);

        let mut message = Message { from: received.from, to: own_id, ..Message::default() };
        message.term = received.term;
        message.set_msg_type(MessageType::MsgSnapshot);
        message.set_snapshot(snapshot);

        self.received = Some(received);
        driver.receive(message);
    }

    pub(super) fn take_received(&mut self, index: u64) -> Option<Box<Received>> {
        self.received.take_if(|received| received.metadata.applied.0 == index)
    }

    /// Drops a state that consensus did not take.
    pub(super) fn drop_refused(&mut self) {
        if let Some(received) = self.received.take() {
            let (index, term) = received.metadata.applied;
            tracing::debug!(index, term, "Raft has no use for a received snapshot");
        }
    }
}
