//! Monotonic time as a number, so that threads can share it in atomics.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The lines that a [`Throttle`] admits in a second.
const LINES_PER_SECOND: u64 = 10;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Returns the milliseconds since the first call, plus one. Zero can so stand for "never".
pub(crate) fn now_ms() -> u64 {
    milliseconds(START.elapsed()) + 1
}

pub(crate) fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Keeps an outage under load from filling the log.
#[derive(Debug, Default)]
pub(crate) struct Throttle {
    second: AtomicU64,
    lines: AtomicU64,
    omitted: AtomicU64,
}

impl Throttle {
    /// If a line may be logged, returns the number that were omitted since the last.
    pub(crate) fn admit(&self, now_ms: u64) -> Option<u64> {
        let second = now_ms / 1000;
        if self.second.swap(second, Ordering::Relaxed) != second {
            self.lines.store(0, Ordering::Relaxed);
        }
        if self.lines.fetch_add(1, Ordering::Relaxed) < LINES_PER_SECOND {
            return Some(self.omitted.swap(0, Ordering::Relaxed));
        }
        self.omitted.fetch_add(1, Ordering::Relaxed);
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_lines_are_counted_in_the_next() {
        let throttle = Throttle::default();
        assert_eq!((0..25).filter_map(|_| throttle.admit(5000)).count(), 10);
        assert_eq!([6000, 6001].map(|now_ms| throttle.admit(now_ms)), [Some(15), Some(0)]);
    }
}
