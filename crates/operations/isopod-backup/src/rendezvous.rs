//! Keeps the machines of one backup or restore in step.
//!
//! The starter has a [`Barrier`], and each machine a [`Party`] to it. All pass the same meetings in
//! the same order. One that ends, or loses its connection, is no longer waited for.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_base::lock;
use isopod_base::units::go_duration;
use isopod_restic::Relay;
use serde::{Deserialize, Serialize};

/// A poll blocks the relay, which must also refresh the repository's lock. So it ends after this
/// time, and leaves a gap before the next.
const POLL_TIME: Duration = Duration::from_millis(500);
const POLL_GAP: Duration = Duration::from_millis(2);

pub(crate) struct Barrier {
    members: Mutex<Vec<Member>>,
    changed: Condvar,
}

#[derive(Default, Clone)]
struct Member {
    /// Its vote at each meeting that it has reached.
    votes: Vec<Vote>,
    has_left: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Vote {
    Proceed,
    Object,
}

/// The outcome of a meeting, which is the same for all.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Tally {
    pub(crate) has_objection: bool,
    pub(crate) has_absence: bool,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Ballot {
    meeting: usize,
    vote: Vote,
}

/// One machine's part in the meetings. Dropping it leaves them.
pub(crate) struct Party {
    link: Link,
    meeting_count: AtomicUsize,
}

enum Link {
    Local { barrier: Arc<Barrier>, index: usize },
    Relayed(Relay),
}

impl Vote {
    pub(crate) fn object_if(condition: bool) -> Self {
        if condition { Self::Object } else { Self::Proceed }
    }
}

impl Barrier {
    /// Returns the starter's party, and one for each other machine.
    pub(crate) fn parties(other_count: usize) -> (Party, Vec<Party>) {
        let members = Mutex::new(vec![Member::default(); other_count + 1]);
        let barrier = Arc::new(Self { members, changed: Condvar::new() });
        let party = |index| Party::new(Link::Local { barrier: barrier.clone(), index });
        (party(0), (1..=other_count).map(party).collect())
    }

    /// Notes a vote, and returns the tally if all others arrive soon.
    fn poll(&self, index: usize, Ballot { meeting, vote }: Ballot) -> Option<Tally> {
        let mut members = lock(&self.members);
        if members[index].votes.len() == meeting {
            members[index].votes.push(vote);
            self.changed.notify_all();
        }

        let is_awaited = |member: &Member| !member.has_left && member.votes.len() <= meeting;
        let waited =
            self.changed.wait_timeout_while(members, POLL_TIME, |all| all.iter().any(is_awaited));
        let (members, wait) = waited.unwrap_or_else(PoisonError::into_inner);

        let votes = Vec::from_iter(members.iter().map(|it| it.votes.get(meeting).copied()));
        (!wait.timed_out()).then(|| Tally {
            has_objection: votes.contains(&Some(Vote::Object)),
            has_absence: votes.contains(&None),
        })
    }
}

impl Party {
    fn new(link: Link) -> Self {
        Self { link, meeting_count: AtomicUsize::new(0) }
    }

    /// Returns the party of a machine that another has started.
    pub(crate) fn over(relay: Relay) -> Self {
        Self::new(Link::Relayed(relay))
    }

    /// Waits for all others, who may be reading or writing any amount of data.
    pub(crate) fn meet(&self, vote: Vote) -> Result<Tally> {
        self.meet_within(vote, Duration::MAX)
    }

    pub(crate) fn meet_within(&self, vote: Vote, limit: Duration) -> Result<Tally> {
        let ballot = Ballot { meeting: self.meeting_count.fetch_add(1, Ordering::Relaxed), vote };
        let began = Instant::now();
        loop {
            if let Some(tally) = self.poll(ballot).context("cannot reach the other machines")? {
                return Ok(tally);
            }
            ensure!(
                began.elapsed() < limit,
                "another machine was silent for {}",
                go_duration(limit)
            );
            std::thread::sleep(POLL_GAP);
        }
    }

    /// Answers a message of the machine that this party stands for on the starter.
    pub(crate) fn answer(&self, message: &str) -> io::Result<Vec<u8>> {
        Ok(serde_json::to_vec(&self.poll(serde_json::from_str(message)?)?)?)
    }

    pub(crate) fn leave(&self) {
        if let Link::Local { barrier, index } = &self.link {
            lock(&barrier.members)[*index].has_left = true;
            barrier.changed.notify_all();
        }
    }

    fn poll(&self, ballot: Ballot) -> io::Result<Option<Tally>> {
        match &self.link {
            Link::Local { barrier, index } => Ok(barrier.poll(*index, ballot)),
            Link::Relayed(relay) => {
                Ok(serde_json::from_slice(&relay.ask(serde_json::to_string(&ballot)?)?)?)
            }
        }
    }
}

impl Drop for Party {
    fn drop(&mut self) {
        self.leave();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_learn_of_an_objection_and_of_an_absence() -> Result<()> {
        let (own, mut others) = Barrier::parties(1);
        let other = others.remove(0);
        let other = std::thread::spawn(move || other.meet(Vote::Object));

        let objection = Tally { has_objection: true, has_absence: false };
        assert_eq!(own.meet(Vote::Proceed)?, objection);
        assert_eq!(own.meet(Vote::Proceed)?, Tally { has_objection: false, has_absence: true });
        assert_eq!(other.join().expect("no panic")?, objection);
        Ok(())
    }

    #[test]
    fn nobody_passes_before_all_have_arrived() -> Result<()> {
        let (own, others) = Barrier::parties(1);
        assert!(own.meet_within(Vote::Proceed, Duration::ZERO).is_err());
        assert_eq!(others[0].meet(Vote::Proceed)?, Tally::default());
        Ok(())
    }
}
