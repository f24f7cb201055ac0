//! The state of a witness, which votes, logs and knows the members, but holds no data.
//!
//! Its log reaches back to what every other member has. Its checkpoint is where the log begins, so
//! it tells the members as of then, not as they are now.

use std::collections::VecDeque;
use std::sync::Arc;

use isopod_mvcc::{Snapshot, State};
use raft::eraftpb::ConfState;

use crate::checkpoint::Metadata;
use crate::membership::Membership;

/// A state that holds nothing, as of an entry.
pub(crate) fn without_data((index, term): (u64, u64)) -> State {
    let mut state = State::new();
    state.skip(index, term);
    state
}

/// The memberships since the log's first entry.
#[derive(Debug)]
pub(crate) struct Past {
    /// From which entry on, oldest first; never empty.
    views: VecDeque<(u64, ConfState, Arc<Membership>)>,
}

impl Past {
    /// Creates a history that begins at this entry.
    pub(crate) fn new(index: u64, conf_state: ConfState, membership: Arc<Membership>) -> Self {
        Self { views: VecDeque::from([(index, conf_state, membership)]) }
    }

    /// Notes a change.
    pub(crate) fn push(&mut self, index: u64, conf_state: ConfState, membership: Arc<Membership>) {
        self.views.push_back((index, conf_state, membership));
    }

    /// The checkpoint at an entry, before which nothing will be asked any more.
    pub(crate) fn checkpoint(
        &mut self,
        member_id: u64,
        applied: (u64, u64),
    ) -> (Metadata, Snapshot) {
        while self.views.get(1).is_some_and(|(index, ..)| *index <= applied.0) {
            self.views.pop_front();
        }
        let (_, conf_state, membership) = &self.views[0];
        let metadata = Metadata {
            member_id,
            applied,
            conf_state: conf_state.clone(),
            membership: membership.as_ref().clone(),
            witness: true,
        };
        (metadata, without_data(applied).snapshot())
    }
}

#[test]
fn a_checkpoint_tells_the_members_of_its_time() {
    let view = |id| {
        let membership = Membership { cluster_id: id, ..Membership::default() };
        (ConfState { voters: vec![id], ..ConfState::default() }, Arc::new(membership))
    };
    let ((first, founders), (second, later)) = (view(1), view(2));
    let mut past = Past::new(1, first, founders);
    past.push(5, second, later);
    for (index, expected) in [(1, 1), (4, 1), (5, 2), (9, 2)] {
        let (metadata, snapshot) = past.checkpoint(7, (index, 1));
        assert_eq!((metadata.conf_state.voters, metadata.applied), (vec![expected], (index, 1)));
        assert_eq!((metadata.membership.cluster_id, snapshot.applied()), (expected, (index, 1)));
    }
}
