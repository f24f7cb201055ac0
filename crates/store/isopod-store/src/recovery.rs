//! Recovery with loss: after a cluster has lost its quorum for good, and after a sole member may
//! have lost writes that did not wait for the disk.
//!
//! Every log entry is treated as committed: an acknowledged entry may be on disk before its commit
//! index is.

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

/// Applies this member's whole log, and writes a checkpoint in which it is the only voter.
///
/// Entries that only the other members had are lost. Those members are marked as removed, so one that
/// comes back is refused and stops, and cannot bring back the old history.
pub(crate) fn force_new_cluster(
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

    metadata.conf_state = single_voter(own_id);
    checkpoint::write(disk.as_ref(), dir, &metadata, &state.snapshot())?;
    Ok((metadata, state))
}

/// Advances the revision of a sole member whose log may have lost its unsynced end, so that no
/// revision that a client has seen is used again, and writes a checkpoint.
///
/// Returns false, and changes nothing, if there are other members.
pub(crate) fn skip_lost_revisions(
    config: &StoreConfig,
    metadata: &mut Metadata,
    state: &mut State,
    entries: &mut Vec<Entry>,
) -> Result<bool, OpenError> {
    let mut membership = metadata.membership.clone();
    entries.iter().for_each(|entry| apply_membership_change(&mut membership, entry));
    if membership.members.len() > 1 {
        // The log has been synced on every write since before the second member was added.
        return Ok(false);
    }

    replay(config, entries, metadata, state)?;
    entries.clear();
    metadata.conf_state = single_voter(metadata.member_id);

    // At most one segment is lost, and each revision takes at least a byte of it. No real segment is
    // too large for the conversion.
    state.leap(Revision::try_from(config.log.segment_bytes).unwrap_or(Revision::from(u32::MAX)));
    checkpoint::write(config.disk.as_ref(), &config.data_dir, metadata, &state.snapshot())?;
    Ok(true)
}

fn single_voter(id: u64) -> ConfState {
    ConfState { voters: vec![id], ..ConfState::default() }
}

/// Applies the log entries that follow the checkpoint.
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

        apply_membership_change(&mut metadata.membership, entry);
        metadata.applied = (entry.index, entry.term);
    }
    Ok(())
}

/// Applies an entry's membership change, if it has a valid one.
fn apply_membership_change(membership: &mut Membership, entry: &Entry) {
    let change = BatchId::split(&entry.context).map(|(_, change)| change);
    if let Some(change) = change.and_then(|change| MemberChange::decode(&change))
        && membership.check(&change).is_ok()
    {
        membership.apply(&change);
    }
}
