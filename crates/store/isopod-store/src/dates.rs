//! Schedules the entries that date revisions. While history is kept, the leader proposes one at the
//! next full second after a change, so the log gains at most one small entry a second.

use std::sync::Arc;
use std::time::Duration;

use isopod_mvcc::{DateRequest, Request, State};

use crate::clock::Clock;
use crate::leases::LeaseTimer;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Dates {
    clock: Arc<dyn Clock>,
    /// The history budget that this member wants when it leads.
    history_bytes: u64,
    /// Whether there is something to date.
    wanted: bool,
    /// The time at which the dating is due.
    at: Option<Duration>,
}

impl Dates {
    pub(crate) fn new(clock: Arc<dyn Clock>, history_bytes: u64, state: &State) -> Self {
        Self { clock, history_bytes, wanted: !state.is_dated(history_bytes), at: None }
    }

    /// Looks at the state after a change.
    pub(crate) fn look_at(&mut self, state: &State) {
        self.wanted = !state.is_dated(self.history_bytes);
    }

    /// Returns the time until [`Dates::request`] is due, or `None` if nothing needs a date or
    /// another member leads. The lease timer runs exactly while this member leads.
    pub(crate) fn next_due(&mut self, leases: &LeaseTimer) -> Option<Duration> {
        if !self.wanted || !leases.is_running() {
            self.at = None;
            return None;
        }

        let now = self.clock.now();
        let since_full_second = Duration::from_nanos(self.clock.wall().subsec_nanos().into());
        let at = *self.at.get_or_insert(now + SECOND - since_full_second);
        Some(at.saturating_sub(now))
    }

    /// Returns the request to propose now. If it is not applied, it is due again a second later.
    pub(crate) fn request(&mut self) -> Request {
        self.at = Some(self.clock.now() + SECOND);
        // The two clocks need not agree on when exactly the second was full.
        let time_s = (self.clock.wall() + SECOND / 2).as_secs();
        Request::Date(DateRequest { time_s, history_bytes: self.history_bytes })
    }
}
