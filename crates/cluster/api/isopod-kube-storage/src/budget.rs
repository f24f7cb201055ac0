//! The memory that a server spends on versions that are no longer current.
//!
//! | holder | serves | small cluster | from 64 MiB of objects |
//! | --- | --- | --- | --- |
//! | the cache's events, of all resources | watches and paged lists | 16 MiB | 64 MiB |
//! | the store's uncompacted versions | watches across a restart | 8 MiB | 32 MiB |
//! | the store's history | `isopod cluster history` | 32 MiB | 32 MiB |
//!
//! A client that falls out of the first two lists again. That costs as much as the objects are
//! large, so those two grow with them.

use std::collections::VecDeque;

use crate::Revision;

pub(crate) const HISTORY_BYTES: u64 = 32 << 20;
const EVENT_BYTES_MIN: usize = 16 << 20;
const EVENT_BYTES_MAX: usize = 64 << 20;
/// The writes between two early compactions. They stay in memory on top of the budget.
const COMPACTION_STEP_BYTES: usize = 2 << 20;

/// The shares that depend on the cluster's size.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    pub(crate) event_bytes: usize,
    pub(crate) uncompacted_bytes: usize,
}

impl Budget {
    /// Returns the budget of a cluster whose current objects have this size.
    pub(crate) fn of(object_bytes: usize) -> Self {
        let event_bytes = object_bytes.clamp(EVENT_BYTES_MIN, EVENT_BYTES_MAX);
        Self { event_bytes, uncompacted_bytes: event_bytes / 2 }
    }
}

/// The sizes of the recently superseded versions, in steps.
#[derive(Debug, Default)]
pub(crate) struct Superseded {
    /// The newest step after which the versions fill the budget.
    pub(crate) compaction_target: Revision,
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
