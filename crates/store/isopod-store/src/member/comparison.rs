//! Compares this member's keys with those of the others. A member whose hash is not that of most
//! members is corrupt: it takes the leader's state in place of its own.
//!
//! A leader compares now and then; a member that starts may do so before it serves. Whoever compares
//! asks all for a hash of the same revisions, which each gives once it has them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use isopod_mvcc::{AlarmKind, AlarmMember, AlarmRequest, Command, Request, Revision};

use super::{Input, MemberLoop};
use crate::disk_worker::{Hashing, Job};
use crate::error::StoreError;
use crate::reply::Reply;
use crate::trust::{Difference, Trust};
use crate::wire::{HashOutcome, PeerMessage, Span};

/// The most requests for hashes that wait.
const WANTED: usize = 64;
/// Heartbeats until a member that cannot serve yet compares again; twice as many each time, up to
/// sixteen times.
const HEARTBEATS: u32 = 10;
/// Rounds in a row that only members could have decided that need the state of this one: after so
/// many it does not go on.
const HOPELESS_ROUNDS: u32 = 3;

#[derive(Default)]
pub(super) struct Comparison {
    /// The start time of the last round.
    begun: Option<Duration>,
    /// The number of rounds so far.
    rounds: u32,
    round: Option<Round>,
    wanted: Vec<HashRequest>,
    /// The last revision at which each member agreed with most.
    agreed: BTreeMap<u64, Revision>,
    /// The revision at which the members' data turned out to differ beyond repair.
    divided: Option<Revision>,
    /// Rounds in a row that nobody could decide, nor ever will.
    hopeless: u32,
}

/// A hash that a member wants of this one.
struct HashRequest {
    /// The member, and by which number it asked.
    asker: (u64, u64),
    span: Span,
    since: Duration,
}

/// The members' answers to one request for a hash.
#[derive(Debug, Clone)]
struct Round {
    number: u64,
    span: Span,
    /// The number of members.
    members: usize,
    answers: BTreeMap<u64, HashOutcome>,
    /// Members whose hash has been judged.
    judged: BTreeSet<u64>,
}

/// The conclusion from a round.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// Most members have this hash.
    Right(u32),
    /// All have answered, and no majority agrees.
    Divided,
    /// More answers may still decide it.
    Open,
}

impl HashOutcome {
    fn hash(&self) -> Option<u32> {
        match self {
            Self::Hash(hash) => Some(*hash),
            Self::Other | Self::Nothing | Self::Behind => None,
        }
    }
}

impl Round {
    fn verdict(&self) -> Verdict {
        let having = |what| self.answers.values().filter(|found| **found == what).count();
        // A member without data neither agrees nor differs.
        let members = self.members - having(HashOutcome::Nothing);
        let known: Vec<u32> = self.answers.values().filter_map(|found| found.hash()).collect();
        let count = |hash: u32| known.iter().filter(|known| **known == hash).count();

        // Members that are behind may wait for the state of one that first has to prove its own: two
        // that agree decide without them.
        let behind = having(HashOutcome::Behind);
        let is_right = |hash: u32| match count(hash) {
            agree @ (0 | 1) => 2 * agree > members,
            agree => 2 * agree > members - behind,
        };

        match known.iter().find(|hash| is_right(**hash)) {
            Some(right) => Verdict::Right(*right),
            None if members > 0 && known.len() == members => Verdict::Divided,
            None => Verdict::Open,
        }
    }

    /// Members that are behind, where hashes differ and only they could tell which is right.
    fn judges_behind(&self) -> Vec<u64> {
        let mut known = self.answers.values().filter_map(HashOutcome::hash);
        let first = known.next();
        let differ = known.any(|hash| Some(hash) != first);
        let have_all_answered = self.answers.len() == self.members
            && self.answers.values().all(|found| *found != HashOutcome::Other);
        let behind = self.answers.iter().filter(|(_, found)| **found == HashOutcome::Behind);
        if differ && have_all_answered { behind.map(|(id, _)| *id).collect() } else { Vec::new() }
    }

    /// Members whose hash is known and another than this member's.
    fn others_than(&self, own_id: u64) -> Vec<u64> {
        let own = self.answers.get(&own_id).and_then(HashOutcome::hash);
        let differs =
            |found: &HashOutcome| own.is_some() && found.hash().is_some() && found.hash() != own;
        self.answers.iter().filter(|(_, found)| differs(found)).map(|(id, _)| *id).collect()
    }
}

impl MemberLoop {
    /// Begins a round if one is due, and starts the hashes that were requested.
    pub(super) fn compare(&mut self) -> Result<(), StoreError> {
        let now = self.shared.clock.now();
        let interval = match self.shared.trust.get() {
            Trust::Corrupt(_) => {
                self.repair();
                None
            }
            // A big state takes its time, and a member that is not reached yet does not answer.
            Trust::Unproven => {
                Some(self.config.heartbeat * (HEARTBEATS << self.comparison.rounds.min(4)))
            }
            Trust::Sound if self.replica.driver.role().leading => {
                let patience = match &self.comparison.round {
                    Some(_) => self.config.request_timeout(),
                    None => Duration::ZERO,
                };
                self.config.compare_interval.map(|interval| interval.max(patience))
            }
            Trust::Sound | Trust::Witness { .. } => {
                self.comparison.round = None;
                None
            }
        };

        let begun = self.comparison.begun;
        let passed = |interval| begun.is_none_or(|begun| now.saturating_sub(begun) >= interval);
        if interval.is_some_and(passed) {
            if let Some(round) = self.comparison.round.take() {
                self.close(&round);
            }
            self.begin_round(now);
        }

        if !self.comparison.wanted.is_empty() {
            self.begin_hashes(now);
        }
        self.comparison.divided.map_or(Ok(()), |revision| Err(StoreError::Divided(revision)))
    }

    /// Has the leader's state sent, once no checkpoint of the wrong one is being written. A leader
    /// lets another one lead first.
    fn repair(&mut self) {
        let driver = &mut self.replica.driver;
        if driver.role().leading {
            driver.step_aside();
        } else if !self.checkpoint.under_way {
            driver.request_state();
        }
    }

    fn begin_round(&mut self, now: Duration) {
        let span = {
            let state = self.shared.read();
            Span { revision: state.revision(), compact_revision: state.retained_revision() }
        };
        let own_id = self.shared.member_id;
        let number = self.pending.number();
        let members = self.members_with_data();

        for id in members.iter().filter(|id| **id != own_id) {
            self.shared.network.send(*id, PeerMessage::HashWanted(number, span).encode());
        }

        self.comparison.begun = Some(now);
        tracing::debug!(revision = span.revision, "comparing the members' data");
        self.comparison.rounds += 1;
        self.comparison.round = Some(Round {
            number,
            span,
            members: members.len(),
            answers: BTreeMap::new(),
            judged: BTreeSet::new(),
        });
        self.hash_wanted(own_id, number, span);
    }

    fn members_with_data(&self) -> Vec<u64> {
        let members = self.replica.membership.members.values();
        members.filter(|member| !member.witness).map(|member| member.id).collect()
    }

    /// Queues a member's request for the hash of a span of this member's history.
    pub(super) fn hash_wanted(&mut self, asker: u64, number: u64, span: Span) {
        if self.config.witness {
            self.hashed(asker, number, HashOutcome::Nothing);
        } else if self.comparison.wanted.len() < WANTED {
            let since = self.shared.clock.now();
            self.comparison.wanted.push(HashRequest { asker: (asker, number), span, since });
        }
    }

    /// Starts the requested hashes whose revisions this member has.
    fn begin_hashes(&mut self, now: Duration) {
        let patience = self.config.request_timeout();
        for wanted in std::mem::take(&mut self.comparison.wanted) {
            let (asker, number) = wanted.asker;
            let state = self.shared.read();
            if now.saturating_sub(wanted.since) > patience {
                let behind = state.revision() < wanted.span.revision;
                drop(state);
                if behind {
                    self.hashed(asker, number, HashOutcome::Behind);
                }
                continue;
            }

            // This member has just joined.
            if state.applied().0 == 0 {
                drop(state);
                self.hashed(asker, number, HashOutcome::Nothing);
                continue;
            }
            if state.revision() < wanted.span.revision {
                self.comparison.wanted.push(wanted);
                continue;
            }

            let Span { revision, compact_revision } = wanted.span;
            let replacements = self.shared.replacements.load(std::sync::atomic::Ordering::Relaxed);
            let scan = state.hash_scan_after(revision, compact_revision);
            drop(state);
            match scan {
                Ok(scan) => {
                    let hashing = Hashing { asker: wanted.asker, scan, replacements };
                    if self.disk_worker.try_send(Job::Hash(Box::new(hashing))).is_err() {
                        self.comparison.wanted.push(wanted);
                    }
                }
                // What was compacted meanwhile cannot be compared: there will be another round.
                Err(_) => self.hashed(asker, number, HashOutcome::Other),
            }
        }
    }

    /// Sends the outcome of a hash to the member that requested it.
    pub(super) fn hashed(&mut self, asker: u64, number: u64, found: HashOutcome) {
        if asker == self.shared.member_id {
            self.hash_received(asker, number, found);
        } else {
            self.shared.network.send(asker, PeerMessage::Hash(number, found).encode());
        }
    }

    /// Records a member's answer, and judges the round as soon as a majority agrees.
    pub(super) fn hash_received(&mut self, from: u64, number: u64, found: HashOutcome) {
        let Some(round) = &mut self.comparison.round else { return };
        if round.number != number {
            return;
        }

        round.answers.insert(from, found);
        if let Verdict::Right(right) = round.verdict() {
            self.judge(right);
        }
        if let Some(round) =
            self.comparison.round.take_if(|round| round.answers.len() == round.members)
        {
            self.close(&round);
        }
    }

    /// Tells the members whose hash is not the right one.
    fn judge(&mut self, right: u32) {
        let Some(round) = &mut self.comparison.round else { return };
        let revision = round.span.revision;
        let judged = &mut round.judged;
        let new: Vec<(u64, bool)> = (round.answers.iter())
            .filter_map(|(id, found)| Some((*id, found.hash()? == right)))
            .filter(|(id, _)| judged.insert(*id))
            .collect();

        for (id, agrees) in new {
            if agrees {
                self.comparison.agreed.insert(id, revision);
                self.agrees(id);
            } else {
                let agreed_revision = self.comparison.agreed.get(&id).copied().unwrap_or(0);
                let difference = Difference { revision, agreed_revision };
                tracing::warn!(peer = %format_args!("{id:x}"), revision, "a member's data differs from the quorum's");
                if id == self.shared.member_id {
                    self.differs(difference);
                } else {
                    self.shared.network.send(id, PeerMessage::Differs(difference).encode());
                }
            }
        }
    }

    fn agrees(&mut self, id: u64) {
        if id == self.shared.member_id && self.shared.trust.get() == Trust::Unproven {
            self.shared.trust.set(Trust::Sound);
        }
        let alarm = AlarmMember { kind: AlarmKind::Corrupt, member: id };
        self.change_alarm(alarm, false);
    }

    /// Stops serving, since this member's data differs from the quorum's.
    pub(super) fn differs(&mut self, difference: Difference) {
        if !matches!(self.shared.trust.get(), Trust::Corrupt(_)) {
            self.shared.trust.set(Trust::Corrupt(difference));
            // What takes its place is looked at without delay.
            (self.comparison.begun, self.comparison.rounds) = (None, 0);
        }
    }

    /// Ends a round. Without a majority nobody knows which data is right: a member that has not
    /// served yet stops, and a leader raises the CORRUPT alarm about those that differ from it,
    /// which stops all writes.
    fn close(&mut self, round: &Round) {
        self.comparison.hopeless =
            if self.is_hopeless(round) { self.comparison.hopeless + 1 } else { 0 };

        match (round.verdict(), self.shared.trust.get()) {
            (Verdict::Open, Trust::Unproven) if self.is_uncontested(round) => {
                self.agrees(self.shared.member_id);
            }
            (Verdict::Open, Trust::Unproven) if self.comparison.hopeless >= HOPELESS_ROUNDS => {
                self.comparison.divided = Some(round.span.revision);
            }
            (Verdict::Right(_), _)
            | (_, Trust::Corrupt(_) | Trust::Witness { .. })
            | (Verdict::Open, Trust::Unproven) => {}
            (Verdict::Divided, Trust::Unproven) => {
                self.comparison.divided = Some(round.span.revision);
            }
            (Verdict::Divided | Verdict::Open, Trust::Sound) => {
                for member in round.others_than(self.shared.member_id) {
                    self.change_alarm(AlarmMember { kind: AlarmKind::Corrupt, member }, true);
                }
            }
        }
    }

    /// Whether all that could decide wait for this leader's state, of which nobody gets any before
    /// it is decided.
    fn is_hopeless(&self, round: &Round) -> bool {
        let driver = &self.replica.driver;
        let needs_state =
            |id| driver.progress(id).is_some_and(|(has, _)| has < driver.forgotten().0);
        let judges = round.judges_behind();
        driver.role().leading && !judges.is_empty() && judges.into_iter().all(needs_state)
    }

    /// Whether a witness makes up the majority: half of the members with data agree with this one,
    /// and the rest is down. To wait for them would take the use from the witness.
    fn is_uncontested(&self, round: &Round) -> bool {
        let hash = |id: &u64| round.answers.get(id).and_then(HashOutcome::hash);
        let own = hash(&self.shared.member_id);
        let (agree, others): (Vec<u64>, Vec<u64>) =
            self.members_with_data().into_iter().partition(|id| own.is_some() && hash(id) == own);
        self.replica.membership.witness().is_some()
            && self.replica.driver.role().leader != 0
            && 2 * agree.len() >= round.members
            && !others.into_iter().any(|id| self.is_up(id))
    }

    /// Raises or lowers an alarm, if that is for this member to do and changes anything.
    fn change_alarm(&mut self, alarm: AlarmMember, raise: bool) {
        let is_raised = self.shared.read().alarms().any(|raised| raised == alarm);
        let in_charge = self.replica.driver.role().leading && self.shared.trust.is_sound();
        if is_raised != raise && in_charge {
            let change = match raise {
                true => AlarmRequest::Activate(alarm),
                false => AlarmRequest::Deactivate(alarm),
            };
            let command = Command::internal(Request::Alarm(change));
            self.take(Input::Propose(command, Reply::nobody()));
        }
    }
}

#[cfg(test)]
mod tests {
    use HashOutcome::{Behind, Hash, Nothing, Other};

    use super::*;

    #[test]
    fn most_members_are_right() {
        let round = |members, answers: &[HashOutcome]| Round {
            number: 1,
            span: Span { revision: 5, compact_revision: -1 },
            members,
            answers: (1..).zip(answers.iter().copied()).collect(),
            judged: BTreeSet::new(),
        };
        for (members, answers, expected) in [
            (1, &[Hash(7)][..], Verdict::Right(7)),
            (2, &[Hash(7)], Verdict::Open),
            (2, &[Hash(7), Hash(7)], Verdict::Right(7)),
            (2, &[Hash(7), Hash(8)], Verdict::Divided),
            (3, &[Hash(8), Hash(7)], Verdict::Open),
            (3, &[Hash(8), Hash(7), Other], Verdict::Open),
            (3, &[Hash(8), Hash(7), Hash(7)], Verdict::Right(7)),
            (3, &[Hash(8), Hash(7), Hash(9)], Verdict::Divided),
            (4, &[Hash(8), Hash(7), Hash(7)], Verdict::Open),
            (4, &[Hash(8), Hash(7), Hash(7), Nothing], Verdict::Right(7)),
            (4, &[Hash(8), Hash(7), Hash(7), Behind], Verdict::Right(7)),
            (3, &[Hash(8), Hash(7), Behind], Verdict::Open),
            (2, &[Hash(7), Behind], Verdict::Open),
        ] {
            assert_eq!(round(members, answers).verdict(), expected, "{members} {answers:?}");
        }
        for (answers, expected) in [
            (&[Hash(8), Hash(7), Behind][..], &[3][..]),
            (&[Hash(8), Hash(7)], &[]),
            (&[Hash(8), Hash(7), Other], &[]),
            (&[Hash(7), Hash(7), Behind], &[]),
        ] {
            assert_eq!(round(3, answers).judges_behind(), expected, "{answers:?}");
        }
        assert_eq!(round(3, &[Hash(8), Hash(7), Other]).others_than(1), [2]);
        assert_eq!(round(3, &[Other, Hash(7), Hash(8)]).others_than(1), [0; 0]);
    }
}
