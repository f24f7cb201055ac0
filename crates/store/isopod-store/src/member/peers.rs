//! Handles other members' messages, and the leader's replies to them.

use std::time::Duration;

use raft::eraftpb::{Message, MessageType};

use super::events::{self, Direction};
use super::{Input, MemberLoop};
use crate::batch::BatchId;
use crate::error::StoreError;
use crate::membership::{Member, MemberChange};
use crate::reply::Reply;
use crate::wire::{Answer, PeerMessage, Question};

/// A learner is ready to vote when it has so much of the leader's log, in percent, as in etcd.
const READY_PERCENT: u64 = 90;

impl MemberLoop {
    pub(super) fn receive(&mut self, from: u64, message: PeerMessage) {
        self.heard.insert(from, self.shared.clock.now());
        match message {
            PeerMessage::Raft(message) => self.receive_raft(from, *message),
            PeerMessage::Question(number, question) => {
                let network = self.shared.network.clone();
                let reply = Reply::then(move |answer| {
                    network.send(from, PeerMessage::Answer(number, answer).encode());
                });
                self.answer(question, reply);
            }
            PeerMessage::Answer(number, answer) => self.questions.answered(number, answer),
            PeerMessage::NotTaken(batch) => self.pending.not_taken(batch),
            PeerMessage::HashWanted(number, span) => self.hash_wanted(from, number, span),
            PeerMessage::Hash(number, found) => self.hash_received(from, number, found),
            PeerMessage::Differs(difference) => self.differs(difference),
            PeerMessage::Witness => self.witness_asks(from),
            PeerMessage::Held(index) => self.note_held(index),
        }
    }

    fn receive_raft(&mut self, from: u64, message: Message) {
        // These are handed on by members that do not lead any more.
        let forwarded = matches!(
            message.get_msg_type(),
            MessageType::MsgPropose | MessageType::MsgReadIndex | MessageType::MsgTransferLeader
        );
        if message.to != self.shared.member_id || !forwarded && message.from != from {
            tracing::debug!(peer = %format_args!("{from:x}"), "dropped a misaddressed message");
            return;
        }
        events::log_vote(&self.shared, &message, Direction::Received);

        // A heartbeat commits no further than this member has acknowledged. The `raft` crate panics
        // if the log is shorter than that.
        let (last_index, _) = self.replica.driver.indexes();
        if message.get_msg_type() == MessageType::MsgHeartbeat && message.commit > last_index {
            tracing::warn!(
                last_index,
                acknowledged = message.commit,
                "this member's log is shorter than it has acknowledged to the leader"
            );
            self.is_rolled_back = true;
            return;
        }

        if message.get_msg_type() != MessageType::MsgPropose {
            self.replica.driver.receive(message);
            return;
        }

        // A forwarded proposal that is dropped goes back to its proposer, who need not wait for a
        // timeout.
        let ids = message.get_entries().iter().filter_map(|entry| BatchId::split(&entry.context));
        let ids: Vec<BatchId> = ids.map(|(id, _)| id).collect();
        let leading = self.replica.driver.role().leading;
        let has_room = !leading || self.make_room();
        let taken = has_room && self.replica.driver.receive(message);
        for id in ids.into_iter().filter(|_| !taken) {
            self.shared.network.send(id.proposer, PeerMessage::NotTaken(id.batch).encode());
        }
    }

    /// Sends questions to the leader, or answers them if that is this member.
    pub(super) fn ask_leader(&mut self) {
        let role = self.replica.driver.role();
        let now = self.shared.clock.now();
        let patience = 5 * self.config.heartbeat;
        // A leader's clock for leases runs once it has applied what came before it.
        let ready = self.shared.leases.is_running() && self.shared.trust.is_sound();

        let network = self.shared.network.as_ref();
        let own = self.questions.send(now, patience, role, ready, network);
        for (number, asked) in own {
            match self.steps_aside(&asked.question) {
                true => self.questions.put_back(number, asked),
                false => self.answer(asked.question, asked.reply),
            }
        }
    }

    /// Whether another member has to lead before this can be done: a leader does not remove itself.
    fn steps_aside(&mut self, question: &Question) -> bool {
        matches!(question, Question::Change(change)
            if *change == MemberChange::Remove(self.shared.member_id)
                && self.check_change(change).is_ok()
                && self.replica.driver.step_aside())
    }

    fn answer(&mut self, question: Question, reply: Reply<Answer>) {
        let leads = self.replica.driver.role().leading && self.shared.trust.is_sound();
        if !leads || self.steps_aside(&question) {
            return reply.send(Err(StoreError::NotLeader));
        }

        match question {
            Question::Change(change) => match self.check_change(&change) {
                Ok(()) => {
                    let done = |outcome: Result<(), StoreError>| {
                        reply.send(outcome.map(|()| Answer::default()));
                    };
                    self.pending.change(&change, Reply::then(done));
                }
                Err(error) => {
                    tracing::debug!(%error, "refusing a change of the membership");
                    reply.send(Err(error));
                }
            },
            Question::Renew(id) => {
                let renewed = self.shared.leases.renew(self.shared.read().leases(), id);
                let renewed = renewed.ok_or(StoreError::NotLeader);
                let renewal = match renewed.and_then(|renewal| renewal.map_err(StoreError::State)) {
                    Ok(renewal) => renewal,
                    Err(error) => return reply.send(Err(error)),
                };

                let answer = Answer { granted: renewal.ttl, remaining: renewal.ttl };
                let Some(checkpoint) = renewal.checkpoint else { return reply.send(Ok(answer)) };
                // The renewal is durable before it is promised, or the next leader would go by the
                // old remaining time.
                let note = isopod_mvcc::Request::LeaseCheckpoint(vec![checkpoint]);
                let noted =
                    Reply::then(move |noted: Result<_, _>| reply.send(noted.map(|_| answer)));
                self.take(Input::Propose(isopod_mvcc::Command::internal(note), noted));
            }
            Question::Times(id) => {
                let times = self.shared.leases.times(self.shared.read().leases(), id);
                reply.send(match times {
                    Some(Ok(times)) => {
                        Ok(Answer { granted: times.granted, remaining: times.remaining })
                    }
                    Some(Err(error)) => Err(error.into()),
                    None => Err(StoreError::NotLeader),
                });
            }
        }
    }

    /// Refuses changes that would endanger the quorum, as etcd does.
    fn check_change(&self, change: &MemberChange) -> Result<(), StoreError> {
        let membership = &self.replica.membership;
        let voters = || membership.members.values().filter(|member| !member.learner);
        let started = |member: &&Member| !member.name.is_empty();

        match change {
            MemberChange::Add(member) => {
                let count = voters().count() + 1;
                let started = voters().filter(started).count();
                // One may always be added to a single member.
                let enough = started == 1 && count == 2 || started > count / 2;
                if !member.learner && !enough {
                    return Err(StoreError::NotEnoughStarted);
                }

                // One that is down may be replaced: those that are up must be a majority even if the
                // new one never is.
                let up = voters().filter(|member| self.is_up(member.id)).count();
                if count > 2 && up < count / 2 + 1 {
                    return Err(StoreError::Unhealthy);
                }
            }
            MemberChange::Remove(id)
                if membership.members.get(id).is_some_and(|member| !member.learner) =>
            {
                let others = || voters().filter(|member| member.id != *id);
                let count = others().count();
                let started = others().filter(started).count();
                if count == 0 || started < count / 2 + 1 {
                    return Err(StoreError::NotEnoughStarted);
                }

                let up = others().filter(|member| self.is_up(member.id)).count();
                // One that is down takes nothing from the quorum.
                if self.is_up(*id) && up < count / 2 + 1 {
                    return Err(StoreError::Unhealthy);
                }
            }
            MemberChange::Promote(id) => {
                membership.check(change)?;
                let progress =
                    |id| self.replica.driver.progress(id).map_or(0, |(matched, _)| matched);
                if progress(*id) * 100 < progress(self.shared.member_id) * READY_PERCENT {
                    return Err(StoreError::LearnerNotReady);
                }
            }
            _ => {}
        }
        membership.check(change)
    }

    /// Returns whether the member was heard from within an election timeout.
    pub(super) fn is_up(&self, id: u64) -> bool {
        let now = self.shared.clock.now();
        let lately = |heard: &Duration| now.saturating_sub(*heard) < self.config.election;
        id == self.shared.member_id || self.heard.get(&id).is_some_and(lately)
    }
}
