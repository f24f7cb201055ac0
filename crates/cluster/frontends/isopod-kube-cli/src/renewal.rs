//! The time at which certificates are replaced, by a wall clock that may jump.

use std::time::Duration;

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
}

impl Renewal {
    /// Returns the renewal of certificates that are issued now: after two thirds of their life.
    pub(crate) fn of_new_certificates(lifetime: Duration) -> Self {
        Self::in_seconds(lifetime.as_secs() as i64 * 2 / 3)
    }

    pub(crate) fn in_seconds(seconds: i64) -> Self {
        let planned_s = Timestamp::now().seconds();
        Self { planned_s, due_s: planned_s + seconds }
    }

    /// Sleeps until the time has come, or the clock has gone back. In that case the certificates
    /// are from the future, and nobody accepts them.
    pub(crate) async fn due(self) {
        loop {
            let now_s = Timestamp::now().seconds();
            if now_s >= self.due_s || now_s < self.planned_s - STEP_BACK_MAX_S {
                return;
            }
            let pause_s = (self.due_s - now_s).min(CLOCK_POLL_S);
            tokio::time::sleep(Duration::from_secs(pause_s.unsigned_abs())).await;
        }
    }
}
