//! The common beat on which Leases are renewed.
//!
//! Each write of an idle cluster is a renewal, and each sync of the store writes a page on every server.
//! Renewals that arrive together share one sync.

use std::time::Duration;

use isopod_base::times::Timestamp;

/// A beat that is nearer than this is the one for which a timer has just fired a little early.
const TOLERANCE: Duration = Duration::from_millis(50);

/// Returns the pause before the next renewal: until the clock shows a multiple of `interval`.
///
/// It is at most 50 ms longer than `interval`, whatever the clock shows or does meanwhile.
pub fn until_beat(interval: Duration) -> Duration {
    pause_at(Timestamp::default().elapsed_at(Timestamp::now()), interval)
}

fn pause_at(since_epoch: Duration, interval: Duration) -> Duration {
    let phase_ms = since_epoch.as_millis() % interval.as_millis();
    let pause = interval.saturating_sub(Duration::from_millis(phase_ms as u64));
    if pause < TOLERANCE { pause + interval } else { pause }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pause_ends_on_a_beat_and_is_neither_tiny_nor_long() {
        let interval = Duration::from_secs(2);
        for now in (0..6000).map(Duration::from_millis) {
            let pause = pause_at(now, interval);
            assert_eq!((now + pause).as_millis() % interval.as_millis(), 0, "at {now:?}");
            assert!((TOLERANCE..interval + TOLERANCE).contains(&pause), "{pause:?} at {now:?}");
        }
    }
}
