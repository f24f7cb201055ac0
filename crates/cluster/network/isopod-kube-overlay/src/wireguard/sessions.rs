//! Finds the peers that this node reaches directly, by the times of their handshakes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use isopod_kube_network::wireguard::PublicKey;

use super::device::{KEEPALIVE_S, State};

/// The age after which a working path has had another handshake: WireGuard's `REJECT_AFTER_TIME`,
/// the wait for the next keepalive, and one `REKEY_TIMEOUT`.
const LIFETIME_S: i64 = 180 + KEEPALIVE_S as i64 + 5;

/// Each peer's last handshake. The device reports it by the wall clock, which may jump, so only the
/// first observation relies on that clock.
#[derive(Debug, Default)]
pub(super) struct Sessions(Option<BTreeMap<PublicKey, Session>>);

#[derive(Clone, Copy, Debug)]
struct Session {
    handshake_s: i64,
    end: Instant,
}

impl Sessions {
    /// Returns the peers that have a session. `now_s` is the wall clock's time at `now`.
    pub(super) fn observe(
        &mut self,
        state: &State,
        now: Instant,
        now_s: i64,
    ) -> BTreeSet<PublicKey> {
        let mut sessions = BTreeMap::new();
        for (key, peer) in state.peers.iter().filter(|(_, peer)| peer.last_handshake_s != 0) {
            let handshake_s = peer.last_handshake_s;
            let age_s = if self.0.is_none() { now_s.saturating_sub(handshake_s) } else { 0 };
            let left = Duration::from_secs(LIFETIME_S.abs_diff(age_s.clamp(0, LIFETIME_S)));

            let known = self.0.as_ref().and_then(|earlier| earlier.get(key).copied());
            let known = known.filter(|session| session.handshake_s == handshake_s);
            sessions.insert(*key, known.unwrap_or(Session { handshake_s, end: now + left }));
        }

        let sessions = self.0.insert(sessions).iter();
        sessions.filter(|(_, session)| now < session.end).map(|(key, _)| *key).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wireguard::device::PeerState;

    /// Each step has the seconds since the start, the wall clock, the handshake and the verdict.
    fn check(steps: &[(u64, i64, i64, bool)]) {
        let start = Instant::now();
        let mut sessions = Sessions::default();
        for &(elapsed_s, now_s, last_handshake_s, expected) in steps {
            let peer = PeerState { last_handshake_s, ..PeerState::default() };
            let state = State { peers: [([1; 32], peer)].into(), ..State::default() };
            let live = sessions.observe(&state, start + Duration::from_secs(elapsed_s), now_s);
            assert_eq!(live.len() == 1, expected, "after {elapsed_s} s of {steps:?}");
        }
    }

    #[test]
    fn a_session_ends_without_a_handshake() {
        check(&[(0, 1000, 0, false), (1, 1001, 1001, true), (210, 1210, 1001, true)]);
        check(&[(0, 1000, 1000, true), (210, 1210, 1000, false), (300, 1300, 1299, true)]);
    }

    #[test]
    fn a_new_process_takes_over_the_sessions() {
        check(&[(0, 1000, 800, true), (10, 1010, 800, false)]);
        check(&[(0, 1000, 700, false)]);
    }

    #[test]
    fn a_jump_of_the_clock_neither_ends_nor_prolongs_a_session() {
        check(&[(0, 1000, 1000, true), (1, 9000, 1000, true), (211, 5, 1000, false)]);
    }
}
