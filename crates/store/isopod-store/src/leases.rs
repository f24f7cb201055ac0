//! The leader's clock for leases. The applier keeps it current, and any thread may read it.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use isopod_base::lock;
use isopod_mvcc::{
    Command, LeaseClock, LeaseGrant, LeaseId, Leases, Outcome, Renewal, Request, Response,
};

use crate::clock::Clock;

/// A lease's granted and remaining TTL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseTimes {
    /// Its time to live in seconds, as granted.
    pub granted: i64,
    /// Seconds left; less than 0 once it has run out.
    pub remaining: i64,
}

/// The most leases that expire, or are checkpointed, at once.
const AT_ONCE: usize = 500;
/// The interval between checkpoints of long leases' remaining time.
const CHECKPOINTS: Duration = Duration::from_secs(300);

/// Runs while this member leads.
#[derive(Debug)]
pub(crate) struct LeaseTimer {
    time: Arc<dyn Clock>,
    clock: Mutex<Option<LeaseClock>>,
}

impl LeaseTimer {
    pub(crate) fn new(time: Arc<dyn Clock>) -> Self {
        Self { time, clock: Mutex::new(None) }
    }

    fn now(&self) -> Duration {
        self.time.now()
    }

    fn lock(&self) -> MutexGuard<'_, Option<LeaseClock>> {
        lock(&self.clock)
    }

    /// Starts the clock. Each lease gains `extend`, the time for which no leader could renew it.
    pub(crate) fn promote(&self, leases: &Leases, extend: Duration) {
        let clock = LeaseClock::promote(leases, self.now(), extend, Some(CHECKPOINTS));
        *self.lock() = Some(clock);
    }

    /// Stops the clock, since another member leads.
    pub(crate) fn demote(&self) {
        *self.lock() = None;
    }

    /// Whether this member's clock counts.
    pub(crate) fn is_running(&self) -> bool {
        self.lock().is_some()
    }

    /// Follows a grant or a revocation.
    pub(crate) fn applied(&self, command: &Command, outcome: &Outcome) {
        match (&command.request, &outcome.result) {
            (Request::LeaseGrant(LeaseGrant { id, ttl }), Ok(Response::LeaseGrant(_))) => {
                if let Some(clock) = self.lock().as_mut() {
                    clock.granted(*id, *ttl, self.now());
                }
            }
            // One that is not there any more is gone for the clock as well.
            (Request::LeaseRevoke(id), _) => {
                if let Some(clock) = self.lock().as_mut() {
                    clock.revoked(*id);
                }
            }
            _ => {}
        }
    }

    /// Keeps a lease alive. None if this member does not lead.
    pub(crate) fn renew(
        &self,
        leases: &Leases,
        id: LeaseId,
    ) -> Option<Result<Renewal, isopod_mvcc::Error>> {
        Some(self.lock().as_mut()?.renew(leases, id, self.now()))
    }

    /// The remaining TTL of a lease. None if this member does not lead.
    pub(crate) fn times(
        &self,
        leases: &Leases,
        id: LeaseId,
    ) -> Option<Result<LeaseTimes, isopod_mvcc::Error>> {
        let clock = self.lock();
        let clock = clock.as_ref()?;
        let times = leases.get(id).map(|lease| LeaseTimes {
            granted: lease.ttl,
            remaining: clock.remaining_ttl(id, self.now()).unwrap_or(lease.ttl),
        });
        Some(times.ok_or(isopod_mvcc::Error::LeaseNotFound(id)))
    }

    /// The time until the next deadline; none while there is none.
    pub(crate) fn next_due(&self) -> Option<Duration> {
        let due = self.lock().as_ref()?.next_due()?;
        Some(due.saturating_sub(self.now()))
    }

    /// Returns the requests to propose now.
    pub(crate) fn due(&self) -> Vec<Request> {
        let now = self.now();
        let mut clock = self.lock();
        let Some(clock) = clock.as_mut() else { return Vec::new() };

        let expired = clock.expired(now, AT_ONCE).into_iter().map(Request::LeaseRevoke);
        let mut due: Vec<Request> = expired.collect();
        let notes = clock.checkpoints(now, AT_ONCE);
        due.extend((!notes.is_empty()).then_some(Request::LeaseCheckpoint(notes)));
        due
    }
}
