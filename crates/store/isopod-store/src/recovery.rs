//! Recovery with loss: after a cluster has lost its quorum for good, and after a sole member may
//! have lost writes that did not wait for the disk.
//!
//! Everything in the log counts as committed, for what was acknowledged may be there without
//! a note that it was.

use std::path::Path;
use std::sync::Arc;

use isopod_mvcc::{Revision, State};
use raft::eraftpb::{ConfState, Entry};

use crate::batch::{self, BatchId};
use crate::checkpoint::{self, Metadata};
use crate::config::StoreConfig;
use crate::error::OpenError;
use crate::log::Log;
use crate::membership::{MemberChange, Membership};

/// Makes a checkpoint of all that this member has, in which it is alone. The log goes on from it.
///
/// What only the others had is lost. They count as removed: should one of them come back, it is
/// refused and stops, and cannot bring back the old history.
pub(crate) fn go_on_alone(
    config: &StoreConfig,
    log_dir: &Path,
    mut metadata: Metadata,
    mut state: State,
) -> Result<(Metadata, State), OpenError> {
    let disk = &config.disk;
    let dir = &config.data_dir;
    let entries = Log::open(Arc::clone(disk), log_dir, config.log, metadata.applied)?.entries;
    replay(config, &entries, &mut metadata, &mut state)?;

    let own_id = metadata.member_id;
    let membership = &mut metadata.membership;
    let others: Vec<u64> = membership.members.keys().copied().filter(|id| *id != own_id).collect();
    others.into_iter().for_each(|id| membership.apply(&MemberChange::Remove(id)));
    membership.removed.remove(&own_id);
    if let Some(own) = membership.members.get_mut(&own_id) {
        own.learner = false;
    }

    metadata.conf_state = alone(own_id);
    checkpoint::write(disk.as_ref(), dir, &metadata, &state.snapshot())?;
    Ok((metadata, state))
}

/// Has the revisions of a sole member, whose log may lack its end, leap over those that clients may
/// have seen, and makes a checkpoint of that. False if nothing can be lost.
pub(crate) fn leap_over_lost(
    config: &StoreConfig,
    metadata: &mut Metadata,
    state: &mut State,
    entries: &mut Vec<Entry>,
) -> Result<bool, OpenError> {
    let mut membership = metadata.membership.clone();
    entries.iter().for_each(|entry| follow(&mut membership, entry));
    if membership.members.len() > 1 {
        // The log was durable before the first of the others came, and ever since.
        return Ok(false);
    }

    replay(config, entries, metadata, state)?;
    entries.clear();
    metadata.conf_state = alone(metadata.member_id);

    // All that was lost was in one segment, and every change takes some bytes there.
    state.leap(Revision::try_from(config.log.segment_bytes).unwrap_or(Revision::from(u32::MAX)));
    checkpoint::write(config.disk.as_ref(), &config.data_dir, metadata, &state.snapshot())?;
    Ok(true)
}

fn alone(id: u64) -> ConfState {
    ConfState { voters: vec![id], ..ConfState::default() }
}

/// Applies what the log has behind the checkpoint.
fn replay(
    config: &StoreConfig,
    entries: &[Entry],
    metadata: &mut Metadata,
    state: &mut State,
) -> Result<(), OpenError> {
    for entry in entries {
        state.skip(entry.index, entry.term);
        for command in batch::commands(&entry.data) {
            let command = command.map_err(|source| OpenError::Entry {
                dir: config.data_dir.clone(),
                index: entry.index,
                source,
            })?;
            state.apply(entry.index, entry.term, &command);
        }

        follow(&mut metadata.membership, entry);
        metadata.applied = (entry.index, entry.term);
    }
    Ok(())
}

/// Makes the change of the members that an entry holds, if it does.
fn follow(membership: &mut Membership, entry: &Entry) {
    let change = BatchId::split(&entry.context).map(|(_, change)| change);
    if let Some(change) = change.and_then(|change| MemberChange::decode(&change))
        && membership.check(&change).is_ok()
    {
        membership.apply(&change);
    }
}
