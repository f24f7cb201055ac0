//! Logs a member's elections and the health of its peers. The driver does no IO, so its caller
//! reports what goes in and out of it.
//!
//! Every line about an election is in a span with its `term`, which is the same on all members.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft::eraftpb::{Message, MessageType};
use tracing::Span;

use super::MemberLoop;
use crate::driver::Role;
use crate::shared::Shared;

/// The peers that a leader has reported as silent.
#[derive(Default)]
pub(super) struct Silence {
    /// The time of the first tick as the leader. Followers do not hear each other before that.
    leading_since: Option<Duration>,
    reported: BTreeSet<u64>,
}

/// The direction of a message.
#[derive(Clone, Copy)]
pub(super) enum Direction {
    Sent,
    Received,
}

impl MemberLoop {
    /// Warns once about each peer that has not answered this leader for an election timeout. Its
    /// connection may still be open, as when its process or its disk hangs.
    pub(super) fn report_silent_peers(&mut self, now: Duration) {
        if !self.replica.driver.role().leading {
            self.silence = Silence::default();
            return;
        }
        let since = *self.silence.leading_since.get_or_insert(now);
        if now.saturating_sub(since) < self.config.election {
            return;
        }

        for &id in self.replica.membership.members.keys() {
            let peer = || name(&self.shared, id);
            if self.is_up(id) {
                if self.silence.reported.remove(&id) {
                    tracing::info!(peer = %peer(), "a member answers the leader again");
                }
            } else if self.silence.reported.insert(id) {
                let timeout = self.config.election;
                tracing::warn!(peer = %peer(), ?timeout, "a member does not answer the leader");
            }
        }
    }
}

/// Logs a new role. Call it before [`Shared::begin_role`], which forgets the old one.
pub(super) fn log_role(shared: &Shared, role: Role, sole_voter: bool) {
    let _election = election(shared, role.term).entered();
    let earlier_leader = shared.leader.load(Ordering::Relaxed);
    let is_same_term = shared.term.load(Ordering::Relaxed) == role.term;

    if sole_voter {
        tracing::debug!(leading = role.leading, "this member is the only voter");
    } else if role.leading {
        tracing::info!("this member leads");
    } else if role.leader != 0 {
        tracing::info!(leader = %name(shared, role.leader), "this member follows a leader");
    } else if earlier_leader == 0 {
        tracing::debug!("no leader is known");
    } else if !is_same_term {
        tracing::info!(leader = %name(shared, earlier_leader), "a new term ends the leader's");
    } else if earlier_leader == shared.member_id {
        tracing::warn!("this member steps down: it has lost its quorum, or was removed");
    } else {
        tracing::warn!(leader = %name(shared, earlier_leader), "the leader has gone silent");
    }
}

/// Logs a message if it belongs to an election. With `debug` off, this costs one comparison.
#[inline]
pub(super) fn log_vote(shared: &Shared, message: &Message, direction: Direction) {
    if tracing::enabled!(tracing::Level::DEBUG) {
        describe_vote(shared, message, direction);
    }
}

#[cold]
fn describe_vote(shared: &Shared, message: &Message, direction: Direction) {
    let subject = match (message.get_msg_type(), message.reject) {
        (MessageType::MsgRequestPreVote, _) => "a request for a pre-vote",
        (MessageType::MsgRequestVote, _) => "a request for a vote",
        (MessageType::MsgRequestPreVoteResponse, false) => "a pre-vote",
        (MessageType::MsgRequestVoteResponse, false) => "a vote",
        (MessageType::MsgRequestPreVoteResponse | MessageType::MsgRequestVoteResponse, true) => {
            "a refusal: the candidate's log or term is behind, or the vote is given"
        }
        (MessageType::MsgTimeoutNow, _) => "the leader's order to campaign at once",
        _ => return,
    };
    let (verb, peer) = match direction {
        Direction::Sent => ("sent", message.to),
        Direction::Received => ("received", message.from),
    };

    // Only a request names the end of the candidate's log.
    let last_index = (message.index > 0).then_some(message.index);
    let _election = election(shared, message.term).entered();
    tracing::debug!(peer = %name(shared, peer), last_index, "{verb} {subject}");
}

fn election(shared: &Shared, term: u64) -> Span {
    tracing::info_span!("election", term, member = %name(shared, shared.member_id))
}

/// Returns a member's id as `etcdctl member list` prints it, with its name if that is known.
fn name(shared: &Shared, id: u64) -> String {
    match shared.membership().members.get(&id).filter(|member| !member.name.is_empty()) {
        Some(member) => format!("{id:x}({})", member.name),
        None => format!("{id:x}"),
    }
}
