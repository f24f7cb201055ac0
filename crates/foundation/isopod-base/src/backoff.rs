//! Growing waits between tries.

use std::time::Duration;

/// Exponential backoff: each wait doubles up to a ceiling.
#[derive(Debug, Clone)]
pub struct Backoff {
    first: Duration,
    ceiling: Duration,
    /// The number of waits so far.
    count: u32,
    /// The state of the jitter's generator, if there is jitter.
    seed: Option<u64>,
}

impl Backoff {
    /// Starts with `first`, and never waits longer than `ceiling`. Each wait is spread over the
    /// upper half of its length, by `seed`, so that many clients do not come back at once.
    #[must_use]
    pub fn new(first: Duration, ceiling: Duration, seed: u64) -> Self {
        Self { first, ceiling, count: 0, seed: Some(seed | 1) }
    }

    /// Waits exactly `first`, twice that, and so on up to `ceiling`.
    #[must_use]
    pub const fn without_jitter(first: Duration, ceiling: Duration) -> Self {
        Self { first, ceiling, count: 0, seed: None }
    }

    /// Returns `first` doubled `times` times, but at most `ceiling`, for callers that count their
    /// failures themselves.
    #[must_use]
    pub fn doubled(first: Duration, ceiling: Duration, times: u32) -> Duration {
        let mut wait = first;
        for _ in 0..times {
            if wait.is_zero() || wait >= ceiling {
                break;
            }
            wait = wait.saturating_mul(2);
        }
        wait.min(ceiling)
    }

    /// Returns the wait before the next try.
    pub fn next_wait(&mut self) -> Duration {
        let wait = Self::doubled(self.first, self.ceiling, self.count);
        self.count = self.count.saturating_add(1);
        let Some(seed) = &mut self.seed else { return wait };

        // xorshift64: quality does not matter here, dependence on the seed alone does.
        *seed ^= *seed << 13;
        *seed ^= *seed >> 7;
        *seed ^= *seed << 17;
        let half = wait / 2;
        let share = (*seed >> 40) as f64 / f64::from(1u32 << 24);
        half + half.mul_f64(share)
    }

    /// Starts again with the first wait, as after a success.
    pub fn reset(&mut self) {
        self.count = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_without_jitter_are_exact_and_never_overflow() {
        let first = Duration::from_secs(10);
        let ceiling = Duration::from_secs(50);
        let mut backoff = Backoff::without_jitter(first, ceiling);
        assert_eq!([(); 5].map(|()| backoff.next_wait().as_secs()), [10, 20, 40, 50, 50]);
        backoff.reset();
        assert_eq!(backoff.next_wait(), first);

        assert_eq!(Backoff::doubled(first, Duration::MAX, u32::MAX), Duration::MAX);
        assert_eq!(Backoff::doubled(Duration::ZERO, ceiling, u32::MAX), Duration::ZERO);
        assert_eq!(Backoff::doubled(ceiling, first, 0), first);
    }

    #[test]
    fn waits_grow_to_the_ceiling_and_stay_in_the_upper_half() {
        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1), 7);
        for nominal_ms in [100, 200, 400, 800, 1000, 1000] {
            let wait = backoff.next_wait().as_millis();
            assert!(wait >= nominal_ms / 2 && wait <= nominal_ms, "{wait} of {nominal_ms}");
        }
    }
}
