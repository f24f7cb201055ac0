//! The time at which certificates are replaced, by a wall clock that may jump.

use std::time::{Duration, Instant};

use isopod_base::times::Timestamp;

/// The wall clock is read again this often, because it can jump, and runs on during a suspend.
const CLOCK_POLL_S: i64 = 5;
/// Smaller steps back are ignored. Certificates are valid from an hour before they are issued.
const STEP_BACK_MAX_S: i64 = 300;

/// The span of the wall clock in which certificates need no renewal.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Renewal {
    planned_s: i64,
    due_s: i64,
    /// The time of the planning on the monotonic clock.
    planned: Instant,
}

impl Renewal {
    /// Returns the renewal of certificates that are issued now: after two thirds of their life.
    pub(crate) fn of_new_certificates(lifetime: Duration) -> Self {
        Self::in_seconds(lifetime.as_secs() as i64 * 2 / 3)
    }

    pub(crate) fn in_seconds(seconds: i64) -> Self {
        let planned_s = Timestamp::now().seconds();
        Self { planned_s, due_s: planned_s + seconds, planned: Instant::now() }
    }

    /// Sleeps until the time has come, or the clock has gone back. In that case the certificates
    /// are from the future, and nobody accepts them.
    pub(crate) async fn due(self) {
        loop {
            let now_s = Timestamp::now().seconds();
            let elapsed_s = self.planned.elapsed().as_secs() as i64;
            let Some(left_s) = self.seconds_left(now_s, elapsed_s) else { return };
            tokio::time::sleep(Duration::from_secs(left_s.min(CLOCK_POLL_S).unsigned_abs())).await;
        }
    }

    /// Returns `None` if the renewal is due, by the wall clock or by the time that has elapsed.
    fn seconds_left(self, now_s: i64, elapsed_s: i64) -> Option<i64> {
        let has_gone_back = now_s < self.planned_s - STEP_BACK_MAX_S;
        let left_s = self.due_s - now_s.max(self.planned_s + elapsed_s);
        (left_s > 0 && !has_gone_back).then_some(left_s)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_of_the_clock_may_hasten_a_renewal_but_never_delays_it() {
        let renewal = Renewal { planned_s: 1000, due_s: 1100, planned: Instant::now() };
        for (now_s, elapsed_s, expected) in [
            (1010, 10, Some(90)),
            (5000, 10, None),
            (900, 10, Some(90)),
            (990, 100, None),
            (600, 10, None),
        ] {
            assert_eq!(renewal.seconds_left(now_s, elapsed_s), expected, "{now_s} {elapsed_s}");
        }
    }
}
