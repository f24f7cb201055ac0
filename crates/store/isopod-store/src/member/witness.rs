//! A witness's work besides voting and logging, and the leader's work for it.
//!
//! A witness keeps each entry until every other member that votes has it. Where the others are lost
//! and one comes back that lacks the newest entries, only the witness can win an election: it leads
//! for as long as it takes to bring that one up to date, and hands leadership to it.

use super::MemberLoop;
use crate::trust::Trust;
use crate::wire::PeerMessage;

impl MemberLoop {
    /// Does a witness's work of one heartbeat interval.
    pub(super) fn bear_witness(&mut self) {
        let driver = &mut self.replica.driver;
        let role = driver.role();
        if role.leading {
            let held = driver.held_by_all_but(self.shared.member_id);
            driver.step_aside();
            self.note_held(held);
        } else if role.leader != 0 {
            self.shared.network.send(role.leader, PeerMessage::Witness.encode());
        }
    }

    /// Handles a witness's announcement, and as the leader reports which entries it may drop.
    pub(super) fn witness_asks(&mut self, from: u64) {
        self.snapshots.set_witness(from);
        let driver = &self.replica.driver;
        if driver.role().leading {
            let held = driver.held_by_all_but(from);
            self.shared.network.send(from, PeerMessage::Held(held).encode());
        }
    }

    /// All other voters have the entries up to this one. It is 0 while the leader has not heard of
    /// all of them in its term: what was known before is still true then.
    pub(super) fn note_held(&mut self, index: u64) {
        if index > 0 {
            self.held = index;
        }
    }

    /// Drops entries that every other member has, and others only where they take too much.
    pub(super) fn forget_as_witness(&mut self) {
        let driver = &mut self.replica.driver;
        driver.forget_to(self.held);
        driver.forget(self.config.witness_log_bytes);

        let lacks_entries = driver.forgotten().0 > self.held;
        self.shared.trust.set(Trust::Witness { lacks_entries });
    }
}
