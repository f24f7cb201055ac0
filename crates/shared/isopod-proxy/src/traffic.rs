//! The counts of a route's responses, which their reader takes and so resets.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

/// The upper bounds of the classes of latency. The last class has the slower responses too.
const LATENCY_BOUNDS_MS: [u64; 23] = [
    1, 2, 3, 5, 7, 10, 15, 25, 40, 60, 100, 150, 250, 400, 600, 1000, 1500, 2500, 4000, 6000,
    10_000, 30_000, 60_000,
];
/// The errors, the client errors, and then the responses in each class.
pub(crate) const NUMBERS: usize = FIRST_CLASS + LATENCY_BOUNDS_MS.len();
const FIRST_CLASS: usize = 2;

/// Some responses of a route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Traffic {
    /// The number of failures. The maintenance page is none.
    pub errors: u64,
    /// The number of responses to which the backend gave a status from 400 to 499.
    pub client_errors: u64,
    /// The number of responses in each class, by the time until their head.
    latencies: [u64; LATENCY_BOUNDS_MS.len()],
}

/// The end of a request.
#[derive(Clone, Copy)]
pub(crate) enum Outcome {
    Error,
    ClientError,
    Other,
}

#[derive(Default)]
pub(crate) struct Counters([AtomicU64; NUMBERS]);

/// A request that is counted when it is dropped. So one whose visitor gives up shows as a slow one, and
/// a site that hangs does not look like one without visitors.
pub(crate) struct Pending<'a> {
    counters: &'a Counters,
    began: Instant,
    pub(crate) outcome: Outcome,
}

impl Counters {
    pub(crate) fn begin(&self, began: Instant) -> Pending<'_> {
        Pending { counters: self, began, outcome: Outcome::Other }
    }

    fn count(&self, outcome: Outcome, latency: Duration) {
        let class = LATENCY_BOUNDS_MS.partition_point(|&ms| Duration::from_millis(ms) < latency);
        let add = |index: usize| _ = self.0[index].fetch_add(1, Ordering::Relaxed);
        add(FIRST_CLASS + class.min(LATENCY_BOUNDS_MS.len() - 1));
        match outcome {
            Outcome::Error => add(0),
            Outcome::ClientError => add(1),
            Outcome::Other => {}
        }
    }

    pub(crate) fn take(&self) -> [u64; NUMBERS] {
        self.0.each_ref().map(|counter| counter.swap(0, Ordering::Relaxed))
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.counters.count(self.outcome, self.began.elapsed());
    }
}

impl Traffic {
    /// Reads what [`Counters::take`] has returned.
    pub(crate) fn of([errors, client_errors, latencies @ ..]: [u64; NUMBERS]) -> Self {
        Self { errors, client_errors, latencies }
    }

    /// Adds other responses.
    pub fn add(&mut self, other: &Self) {
        *self = self.combine(other, u64::saturating_add);
    }

    /// Returns the responses that a total has gained. One that has shrunk has begun again.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let has_shrunk = self.latencies.iter().zip(earlier.latencies).any(|(new, old)| *new < old);
        if has_shrunk { *self } else { self.combine(earlier, u64::saturating_sub) }
    }

    /// Returns the upper bound in milliseconds and the number of each class that has responses.
    #[must_use]
    pub fn classes(&self) -> Vec<(u64, u64)> {
        LATENCY_BOUNDS_MS.into_iter().zip(self.latencies).filter(|(_, count)| *count > 0).collect()
    }

    fn combine(&self, other: &Self, operation: fn(u64, u64) -> u64) -> Self {
        Self {
            errors: operation(self.errors, other.errors),
            client_errors: operation(self.client_errors, other.client_errors),
            latencies: std::array::from_fn(|it| operation(self.latencies[it], other.latencies[it])),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_response_is_taken_once_in_its_class() {
        let counters = Counters::default();
        for (outcome, ms) in [
            (Outcome::Other, 1),
            (Outcome::ClientError, 4),
            (Outcome::Error, 5),
            (Outcome::Error, 999_999),
        ] {
            counters.count(outcome, Duration::from_millis(ms));
        }
        let mut traffic = Traffic::of(counters.take());
        traffic.add(&Traffic::of(counters.take()));
        assert_eq!((traffic.errors, traffic.client_errors), (2, 1));
        assert_eq!(traffic.classes(), [(1, 1), (5, 2), (60_000, 1)]);

        let mut total = traffic;
        total.add(&traffic);
        assert_eq!([total.since(&traffic), traffic.since(&total)], [traffic; 2]);
    }
}
