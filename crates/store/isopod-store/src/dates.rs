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
    needs_date: bool,
    /// The time at which the dating is due.
    due_at: Option<Duration>,
}

impl Dates {
    pub(crate) fn new(clock: Arc<dyn Clock>, history_bytes: u64, state: &State) -> Self {
        Self { clock, history_bytes, needs_date: !state.is_dated(history_bytes), due_at: None }
    }

    /// Decides whether the changed state needs a date. A date can wait until `step_bytes` have been
    /// superseded, unless it brings a new budget or begins the history.
    pub(crate) fn update(&mut self, state: &State, step_bytes: u64) {
        let timeline = state.timeline();
        let can_wait = timeline.budget_bytes() == self.history_bytes
            && timeline.bounds().is_some()
            && timeline.undated_bytes() < step_bytes;
        self.needs_date = !can_wait && !state.is_dated(self.history_bytes);
    }

    /// Returns the time until [`Dates::request`] is due, or `None` if nothing needs a date or
    /// another member leads. The lease timer runs exactly while this member leads.
    pub(crate) fn next_due(&mut self, leases: &LeaseTimer) -> Option<Duration> {
        if !self.needs_date || !leases.is_running() {
            self.due_at = None;
            return None;
        }

        let now = self.clock.now();
        let since_full_second = Duration::from_nanos(self.clock.wall().subsec_nanos().into());
        let at = *self.due_at.get_or_insert(now + SECOND - since_full_second);
        Some(at.saturating_sub(now))
    }

    /// Returns the request to propose now. If it is not applied, it is due again a second later.
    pub(crate) fn request(&mut self) -> Request {
        self.due_at = Some(self.clock.now() + SECOND);
        // The timer uses the monotonic clock, so it may fire just before the wall clock reaches the
        // full second. Hence the rounding.
        let time_s = (self.clock.wall() + SECOND / 2).as_secs();
        Request::Date(DateRequest { time_s, history_bytes: self.history_bytes })
    }
}

#[cfg(test)]
mod tests {
    use isopod_mvcc::{Command, PutRequest};

    use super::*;
    use crate::clock::SystemClock;

    #[test]
    fn a_date_waits_for_its_step() {
        // The first date sets the budget. Each later write supersedes a little over 1,000 bytes.
        for (step_bytes, expected) in [(0, 21), (10_000, 3), (1 << 20, 1)] {
            let mut state = State::new();
            let mut dates = Dates::new(Arc::new(SystemClock::default()), 1 << 30, &state);
            let mut count = 0;
            for index in 1..=21 {
                let value = vec![0; 1000].into();
                let put = PutRequest { key: "key".into(), value, ..PutRequest::default() };
                state.apply(index, 1, &Command::internal(Request::Put(put)));

                dates.update(&state, step_bytes);
                if dates.needs_date {
                    state.apply(index, 1, &Command::internal(dates.request()));
                    count += 1;
                }
            }
            assert_eq!(count, expected, "with a step of {step_bytes}");
        }
    }
}
