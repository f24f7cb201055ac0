//! This member's requests to the leader, repeated until they are answered.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::driver::Role;
use crate::error::StoreError;
use crate::network::Network;
use crate::reply::Reply;
use crate::wire::{Answer, PeerMessage, Question};

/// Questions under way, by number.
#[derive(Default)]
pub(super) struct Questions {
    asked: BTreeMap<u64, Asked>,
}

pub(super) struct Asked {
    since: Duration,
    /// The time it was last sent; none if no leader has it.
    sent: Option<Duration>,
    /// Whether it was sent to one that does not lead any more: it is due again with the next tick.
    returned: bool,
    pub(super) question: Question,
    pub(super) reply: Reply<Answer>,
}

impl Questions {
    pub(super) fn add(
        &mut self,
        number: u64,
        question: Question,
        reply: Reply<Answer>,
        now: Duration,
    ) {
        let asked = Asked { since: now, sent: None, returned: false, question, reply };
        self.put_back(number, asked);
    }

    /// Keeps a question for the next leader.
    pub(super) fn put_back(&mut self, number: u64, asked: Asked) {
        self.asked.insert(number, asked);
    }

    /// Sends the questions that no leader has, and repeats those that have waited for `patience`.
    /// If this member leads and is `ready`, returns them for it to answer.
    pub(super) fn send(
        &mut self,
        now: Duration,
        patience: Duration,
        role: Role,
        ready: bool,
        network: &dyn Network,
    ) -> BTreeMap<u64, Asked> {
        if role.leading {
            return if ready { std::mem::take(&mut self.asked) } else { BTreeMap::new() };
        }

        for (number, asked) in &mut self.asked {
            let due = asked.sent.is_none_or(|sent| {
                asked.question.may_repeat() && now.saturating_sub(sent) >= patience
            });
            if due && role.leader != 0 {
                asked.sent = Some(now);
                let question = PeerMessage::Question(*number, asked.question.clone());
                network.send(role.leader, question.encode());
            }
        }
        BTreeMap::new()
    }

    pub(super) fn answered(&mut self, number: u64, answer: Result<Answer, StoreError>) {
        if answer == Err(StoreError::NotLeader) {
            // Nothing was done: the next leader is asked.
            if let Some(asked) = self.asked.get_mut(&number) {
                asked.returned = true;
            }
        } else if let Some(asked) = self.asked.remove(&number) {
            asked.reply.send(answer);
        }
    }

    /// A heartbeat's time has passed: asks again what was returned, and gives up what was asked
    /// before `since`.
    pub(super) fn tick(&mut self, since: Duration, error: impl Fn(Duration) -> StoreError) {
        for asked in self.asked.values_mut().filter(|asked| asked.returned) {
            (asked.sent, asked.returned) = (None, false);
        }

        while let Some(first) = self.asked.first_entry() {
            if first.get().since > since {
                break;
            }
            let asked = first.remove();
            asked.reply.send(Err(error(asked.since)));
        }
    }

    pub(super) fn refuse_all(&mut self, error: &StoreError) {
        let asked = std::mem::take(&mut self.asked).into_values();
        asked.for_each(|asked| asked.reply.send(Err(error.clone())));
    }
}
