//! The tail of the log: the applied entries that stay in memory for members that lag.
//!
//! A member that needs an older entry gets a snapshot.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::MemberLoop;
use crate::driver::Driver;

/// Every member keeps this much, since it may have to lead a member that is a little behind.
const RESERVE_BYTES: u64 = 4 << 20;
/// The most that the leader keeps for a live member.
const LAGGING_BYTES: u64 = 64 << 20;
/// The most that is kept while a snapshot is being sent. Its receiver then needs all later entries.
const SENDING_BYTES: u64 = 1 << 30;
/// A member counts as live for this long after its last message, which outlasts its restart.
const LIVE_PERIOD: Duration = Duration::from_secs(60);

impl MemberLoop {
    /// Drops the entries that no other member will need.
    pub(super) fn trim_tail(&mut self) {
        let driver = &mut self.replica.driver;
        if self.replica.membership.members.len() == 1 {
            return driver.forget(0);
        }
        if self.snapshots.is_sending() {
            return driver.forget(SENDING_BYTES);
        }

        let now = self.shared.clock.now();
        let live = self.heard.iter().filter(|(_, time)| now.saturating_sub(**time) < LIVE_PERIOD);
        let limit_bytes = self.shared.tail_limit_bytes.load(Ordering::Relaxed);
        trim(driver, live.map(|(id, _)| *id), limit_bytes);
    }
}

/// Trims the tail to the slowest of the live members. Only the leader knows their progress.
fn trim(driver: &mut Driver, live: impl Iterator<Item = u64>, limit_bytes: u64) {
    let slowest = if driver.role().leading {
        live.filter_map(|id| driver.progress(id)).map(|(matched, _)| matched).min()
    } else {
        None
    };

    driver.forget_to_keeping(slowest.unwrap_or(u64::MAX), RESERVE_BYTES);
    driver.forget(LAGGING_BYTES.min(limit_bytes));
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft::eraftpb::ConfState;

    use super::*;
    use crate::driver::{DriverOptions, Recovery};

    fn driver(id: u64) -> Driver {
        let options =
            DriverOptions { id, election_ticks: 10, pre_vote: false, seed: id, last_resort: false };
        let conf_state = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
        Driver::new(&options, Recovery { conf_state, ..Recovery::default() }).unwrap()
    }

    /// Runs the members until they are idle. Messages to any other member are lost.
    fn exchange(drivers: &mut [Driver]) {
        loop {
            let mut messages = Vec::new();
            for driver in drivers.iter_mut() {
                while let Some(mut effects) = driver.effects() {
                    messages.extend(effects.messages);
                    messages.extend(effects.persist.unwrap().messages);
                    let later = driver.persisted();
                    messages.extend(later.messages);
                    effects.committed.extend(later.committed);
                    driver.handed_over(effects.committed.last().map_or(0, |entry| entry.index));
                }
            }
            if messages.is_empty() {
                return;
            }
            for message in messages {
                if let Some(driver) = drivers.get_mut(message.to as usize - 1) {
                    driver.receive(message);
                }
            }
        }
    }

    /// Writes entries of just under 1 MiB.
    fn write(drivers: &mut [Driver], count: usize) {
        let data = Bytes::from(vec![0; (1 << 20) - 1000]);
        for _ in 0..count {
            drivers[0].propose(Bytes::new(), data.clone()).unwrap();
            exchange(drivers);
        }
    }

    fn entries_after_trim(driver: &mut Driver, live: &[u64]) -> u64 {
        trim(driver, live.iter().copied(), u64::MAX);
        driver.indexes().0 - driver.forgotten().0
    }

    #[test]
    fn the_tail_reaches_back_to_the_slowest_live_member() {
        let mut drivers = [1, 2, 3].map(driver);
        drivers[0].campaign();
        exchange(&mut drivers);

        write(&mut drivers, 10);
        assert_eq!(entries_after_trim(&mut drivers[0], &[2, 3]), 4, "nobody lags");
        assert_eq!(entries_after_trim(&mut drivers[1], &[1]), 4, "a follower");

        write(&mut drivers[..2], 20);
        assert_eq!(entries_after_trim(&mut drivers[0], &[2, 3]), 20, "the third lags");
        write(&mut drivers[..2], 50);
        assert_eq!(entries_after_trim(&mut drivers[0], &[2, 3]), 64, "it lags too far");
        trim(&mut drivers[0], [2, 3].into_iter(), 16 << 20);
        assert_eq!(entries_after_trim(&mut drivers[0], &[2, 3]), 16, "a lower limit");
        assert_eq!(entries_after_trim(&mut drivers[0], &[2]), 4, "it is down");
    }
}
