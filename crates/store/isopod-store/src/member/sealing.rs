//! Decides when to seal an idle log. A seal is an empty frame, whose presence proves that the frame
//! before it was written completely.
//!
//! The next append proves that just as well. Under a steady trickle of writes, such as the renewals
//! of Leases, a seal after each write would double the writes to the disk. So prompt seals are
//! limited by a token bucket. Without a token, the seal waits for [`IDLE_MAX`].

use std::time::Duration;

/// The size of the bucket: the number of prompt seals in a row.
const BURST: u32 = 30;
/// The time in which the bucket gains one token.
const REFILL: Duration = Duration::from_secs(120);
/// The idle time after which a log is sealed regardless. Nodes renew their Leases sooner.
const IDLE_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(super) struct Sealing {
    /// The sequence number of the log's last frame.
    sequence: u64,
    /// The time of the tick that first saw the last append.
    since: Duration,
    /// The time at which the bucket is full again.
    full_at: Duration,
}

impl Sealing {
    /// Returns whether to seal a log that ends with the frame `sequence`. Call it at every tick.
    pub(super) fn is_due(&mut self, sequence: u64, now: Duration) -> bool {
        if sequence != self.sequence {
            self.sequence = sequence;
            self.since = now;
            return false;
        }
        let has_token = self.full_at < now + REFILL * BURST;
        has_token || self.is_overdue(now)
    }

    fn is_overdue(&self, now: Duration) -> bool {
        now >= self.since + IDLE_MAX
    }

    /// Records the log's last frame after an attempt to seal, and takes a token for a prompt seal.
    pub(super) fn note_seal(&mut self, sequence: u64, now: Duration) {
        // An attempt writes nothing if, for example, the log is sealed already.
        let has_written = sequence != self.sequence;
        if has_written && !self.is_overdue(now) {
            self.full_at = self.full_at.max(now) + REFILL;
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
