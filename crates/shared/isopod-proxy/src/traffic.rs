//! The counts of a route's responses, which their reader takes and so resets.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The upper bounds of the classes of latency. The last class has the slower responses too.
pub const LATENCY_BOUNDS_MS: [u64; 23] = [
    1, 2, 3, 5, 7, 10, 15, 25, 40, 60, 100, 150, 250, 400, 600, 1000, 1500, 2500, 4000, 6000,
    10_000, 30_000, 60_000,
];
/// The errors, and then the responses in each class.
pub(crate) const NUMBERS: usize = 1 + LATENCY_BOUNDS_MS.len();

/// Some responses of a route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// The number of failures. The maintenance page is none.
    pub errors: u64,
    /// The number of responses in each class of [`LATENCY_BOUNDS_MS`], by the time until their head.
    pub latencies: [u64; LATENCY_BOUNDS_MS.len()],
}

#[derive(Default)]
pub(crate) struct Counters([AtomicU64; NUMBERS]);

impl Counters {
    pub(crate) fn count(&self, has_failed: bool, latency: Duration) {
        let class = LATENCY_BOUNDS_MS.partition_point(|&ms| Duration::from_millis(ms) < latency);
        self.0[1 + class.min(LATENCY_BOUNDS_MS.len() - 1)].fetch_add(1, Ordering::Relaxed);
        if has_failed {
            self.0[0].fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn take(&self) -> [u64; NUMBERS] {
        self.0.each_ref().map(|counter| counter.swap(0, Ordering::Relaxed))
    }
}

impl Traffic {
    /// Adds what [`Counters::take`] has returned.
    pub(crate) fn add(&mut self, [errors, latencies @ ..]: [u64; NUMBERS]) {
        self.errors = self.errors.saturating_add(errors);
        for (sum, count) in self.latencies.iter_mut().zip(latencies) {
            *sum = sum.saturating_add(count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_response_is_taken_once_in_its_class() {
        let counters = Counters::default();
        for (has_failed, ms) in [(false, 1), (false, 4), (true, 5), (true, 999_999)] {
            counters.count(has_failed, Duration::from_millis(ms));
        }
        let mut traffic = Traffic::default();
        traffic.add(counters.take());
        traffic.add(counters.take());
        assert_eq!(traffic.errors, 2);
        assert_eq!([0, 3, 22].map(|class| traffic.latencies[class]), [1, 2, 1]);
    }
}
