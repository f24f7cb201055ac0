//! The memory that a server spends on versions that are no longer current.
//!
//! | holder | serves | small cluster | from 64 MiB of objects |
//! | --- | --- | --- | --- |
//! | the store's history | `isopod cluster history` | 24 MiB | 24 MiB |
//! | the cache's events, of all resources | watches and paged lists | 16 MiB | 64 MiB |
//! | the store's uncompacted versions | watches across a restart | 8 MiB | 32 MiB |
//! | the tail of Raft's log | members that lag | 16 MiB | 64 MiB |
//! | the budget | | 64 MiB | 184 MiB |
//!
//! A client or member that lags behind the events, the uncompacted versions or the log must fetch
//! all objects again. That cost grows with the objects' size, so these three shares grow with it
//! too.

use std::collections::VecDeque;

use crate::Revision;

const TOTAL_BYTES_MIN: usize = 64 << 20;
const TOTAL_BYTES_MAX: usize = 184 << 20;
/// This share is fixed, because all members must cut the history at the same revision.
pub(crate) const HISTORY_BYTES: usize = TOTAL_BYTES_MIN * 3 / 8;
/// The writes between two early compactions. They stay in memory on top of the budget.
const COMPACTION_STEP_BYTES: usize = 2 << 20;

/// The shares that depend on the cluster's size.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    pub(crate) event_bytes: usize,
    pub(crate) uncompacted_bytes: usize,
    pub(crate) tail_bytes: usize,
}

impl Budget {
    /// Returns the budget of a cluster whose current objects have this size.
    pub(crate) fn of(object_bytes: usize) -> Self {
        // Beside the history, the events and the log each want the objects' size and the
        // uncompacted versions half of it. That makes five halves, which are divided 2:1:2 within
        // the limits.
        let wanted = HISTORY_BYTES + object_bytes.div_ceil(2) * 5;
        let fifth = (wanted.clamp(TOTAL_BYTES_MIN, TOTAL_BYTES_MAX) - HISTORY_BYTES) / 5;
        Self { event_bytes: 2 * fifth, uncompacted_bytes: fifth, tail_bytes: 2 * fifth }
    }
}

/// The sizes of the recently superseded versions, summed in steps of [`COMPACTION_STEP_BYTES`].
#[derive(Debug, Default)]
pub(crate) struct Superseded {
    /// The revision to compact to: the end of the newest step that lies wholly outside the budget.
    pub(crate) compaction_target: Revision,
    /// The size of all versions that were superseded since the start.
    total_bytes: usize,
    /// The last revision of each step, with the total at that revision.
    steps: VecDeque<(Revision, usize)>,
}

impl Superseded {
    /// Counts what a revision has superseded.
    pub(crate) fn add(&mut self, revision: Revision, bytes: usize, budget: Budget) {
        self.total_bytes += bytes;
        let step_start = self.steps.back().map_or(0, |(_, total)| *total);
        if self.total_bytes - step_start >= COMPACTION_STEP_BYTES {
            self.steps.push_back((revision, self.total_bytes));
        }

        let excess_bytes = self.total_bytes.saturating_sub(budget.uncompacted_bytes);
        let expired = self.steps.partition_point(|(_, total)| *total <= excess_bytes);
        if let Some((revision, _)) = self.steps.drain(..expired).next_back() {
            self.compaction_target = revision;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_add_up_to_the_budget() {
        for (objects_mib, total_mib) in [(0, 64), (16, 64), (32, 104), (64, 184), (600, 184)] {
            let Budget { event_bytes, uncompacted_bytes, tail_bytes } =
                Budget::of(objects_mib << 20);
            assert_eq!(
                HISTORY_BYTES + event_bytes + uncompacted_bytes + tail_bytes,
                total_mib << 20
            );
        }
    }
}
