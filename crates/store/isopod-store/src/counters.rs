//! Counts of what a member has applied and seen since it was opened, for metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use isopod_mvcc::{OperationResponse, Outcome, Response};

/// A member's counts at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Put operations, in transactions too.
    pub puts: u64,
    /// Delete operations, in transactions too; an ended lease counts one for each of its keys.
    pub deletes: u64,
    /// Leases that were granted.
    pub leases_granted: u64,
    /// Leases that were revoked or expired.
    pub leases_revoked: u64,
    /// Times that a leader other than the last one became known.
    pub leader_changes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    puts: AtomicU64,
    deletes: AtomicU64,
    leases_granted: AtomicU64,
    leases_revoked: AtomicU64,
    leader_changes: AtomicU64,
}

impl Counters {
    pub(crate) fn applied(&self, outcome: &Outcome) {
        match &outcome.result {
            Ok(Response::Put(_)) => increment(&self.puts),
            Ok(Response::Delete(_)) => increment(&self.deletes),
            Ok(Response::Txn(txn)) => self.operations(&txn.responses),
            Ok(Response::LeaseGrant(_)) => increment(&self.leases_granted),
            Ok(Response::LeaseRevoke) => {
                increment(&self.leases_revoked);
                let keys = outcome.events.as_ref().map_or(0, |batch| batch.events.len());
                self.deletes.fetch_add(keys as u64, Ordering::Relaxed);
            }
            _ => {}
        }
    }

    fn operations(&self, responses: &[OperationResponse]) {
        for response in responses {
            match response {
                OperationResponse::Put(_) => increment(&self.puts),
                OperationResponse::Delete(_) => increment(&self.deletes),
                OperationResponse::Txn(txn) => self.operations(&txn.responses),
                OperationResponse::Range(_) => {}
            }
        }
    }

    pub(crate) fn leader_changed(&self) {
        increment(&self.leader_changes);
    }

    pub(crate) fn read(&self) -> Counts {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Counts {
            puts: read(&self.puts),
            deletes: read(&self.deletes),
            leases_granted: read(&self.leases_granted),
            leases_revoked: read(&self.leases_revoked),
            leader_changes: read(&self.leader_changes),
        }
    }
}

fn increment(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}
