//! Decides when an idle log gets the empty frame that proves its last one complete.
//!
//! The next append proves it just as well. Under a steady trickle, such as the renewals of Leases,
//! a seal after each would double the writes to the disk. So prompt seals have a budget.

use std::time::Duration;

/// The number of prompt seals in a row, and the time in which one more is earned.
const BURST: u32 = 30;
const REFILL: Duration = Duration::from_secs(120);
/// The idle time after which a log is sealed regardless. Nodes renew their Leases sooner.
const IDLE_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(super) struct Sealing {
    /// The log's last frame, and the tick at which that was first seen.
    sequence: u64,
    since: Duration,
    /// The time at which the budget is full again.
    refilled: Duration,
}

impl Sealing {
    /// Takes a tick, and reports whether a log that ends with this frame is to be sealed.
    pub(super) fn is_due(&mut self, sequence: u64, now: Duration) -> bool {
        if sequence != self.sequence {
            self.sequence = sequence;
            self.since = now;
            return false;
        }
        self.refilled < now + REFILL * BURST || now >= self.since + IDLE_MAX
    }

    /// Notes the log's last frame after a seal, which has written nothing if there was one already.
    pub(super) fn note_seal(&mut self, sequence: u64, now: Duration) {
        if sequence != self.sequence && now < self.since + IDLE_MAX {
            self.refilled = self.refilled.max(now) + REFILL;
        }
        self.sequence = sequence;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trickle_is_seldom_sealed_but_its_end_always() {
        let mut sealing = Sealing::default();
        let mut sequence = 0;
        let mut sealed = 0;
        let mut times_s = Vec::new();
        for now_s in 0..3700 {
            let now = Duration::from_secs(now_s);
            sequence += u64::from(now_s % 10 == 0 && now_s <= 3650);
            if sealing.is_due(sequence, now) && sequence != sealed {
                sequence += 1;
                sealed = sequence;
                sealing.note_seal(sequence, now);
                times_s.push(now_s);
            }
        }

        assert_eq!(times_s[..2], [1, 11]);
        assert!(times_s.len() < 65, "{times_s:?}");
        assert_eq!(times_s.last(), Some(&3665));
    }
}
