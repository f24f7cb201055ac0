//! How long something takes, counted so that monitoring can tell how often it took how long.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Upper bounds double from 1 ms on: those of etcd's figures about disks.
const BOUNDS: usize = 14;

/// Counts durations. For many threads.
#[derive(Debug, Default)]
pub(crate) struct Durations {
    /// By the first bound that is not below the duration; the last is for those beyond all.
    counts: [AtomicU64; BOUNDS + 1],
    nanos: AtomicU64,
}

/// A histogram's counts at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Histogram {
    /// Upper bounds, and how many durations were not above each. Those above all are missing.
    pub buckets: Vec<(Duration, u64)>,
    /// The number of observations.
    pub count: u64,
    /// The sum of their durations.
    pub sum: Duration,
}

fn bound(index: usize) -> Duration {
    Duration::from_millis(1 << index)
}

impl Durations {
    pub(crate) fn add(&self, duration: Duration) {
        let index = (0..BOUNDS).find(|index| duration <= bound(*index)).unwrap_or(BOUNDS);
        self.counts[index].fetch_add(1, Ordering::Relaxed);
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        self.nanos.fetch_add(nanos, Ordering::Relaxed);
    }

    pub(crate) fn histogram(&self) -> Histogram {
        let mut count = 0;
        let mut buckets = Vec::with_capacity(BOUNDS);
        for (index, each) in self.counts.iter().enumerate() {
            count += each.load(Ordering::Relaxed);
            if index < BOUNDS {
                buckets.push((bound(index), count));
            }
        }
        Histogram { buckets, count, sum: Duration::from_nanos(self.nanos.load(Ordering::Relaxed)) }
    }
}

#[test]
fn durations_are_in_the_first_bucket_that_holds_them_and_all_above() {
    let durations = Durations::default();
    for millis in [1, 2, 3, 10_000] {
        durations.add(Duration::from_millis(millis));
    }
    let histogram = durations.histogram();
    let counts: Vec<u64> = histogram.buckets.iter().map(|(_, count)| *count).collect();
    assert_eq!(counts, [1, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3]);
    assert_eq!(histogram.buckets[13].0, Duration::from_millis(8192));
    assert_eq!((histogram.count, histogram.sum), (4, Duration::from_millis(10_006)));
}
