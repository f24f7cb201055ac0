//! Holds requests while a backend restarts, so that a restart costs visitors only a delay.
//!
//! A site that is simply down must say so at once. Requests therefore wait only for a short time
//! after a working route has become unreachable, and for the route's whole `hold` after the front
//! end has seen its backend being replaced.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::Route;
use crate::clock::{milliseconds, now_ms};
use crate::health::{Limit, LimitHits, RouteState};
use crate::table::ActiveRoute;

/// The wait for a sign of a restart.
const GRACE: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The requests that wait for one route.
const HELD_MAX: usize = 2048;

/// The recent changes of a route's backends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Restarts {
    /// The last time that it had an endpoint, as of this configuration.
    served_ms: Option<u64>,
    /// The last time that a backend began to take the place of a serving one.
    began_ms: Option<u64>,
}

/// A request that waits.
pub(crate) struct Hold {
    state: Arc<RouteState>,
    began_ms: u64,
}

impl Restarts {
    /// Returns the record after a route has changed from `old` to `new`.
    pub(crate) fn after(self, old: &Route, new: &Route, now_ms: u64) -> Self {
        let served_ms = if old.endpoints.is_empty() { self.served_ms } else { Some(now_ms) };
        let was_serving = served_ms
            .is_some_and(|served_ms| now_ms < served_ms.saturating_add(milliseconds(new.hold)));

        let has_successor = new.is_restarting && !old.is_restarting
            || new.is_restarting && new.endpoints.is_empty() && !old.endpoints.is_empty()
            || new.endpoints.iter().any(|endpoint| !old.endpoints.contains(endpoint));
        let began_ms = if was_serving && has_successor { Some(now_ms) } else { self.began_ms };
        Self { served_ms, began_ms }
    }

    /// Returns the time until which requests wait. `outage_ms` is the start of the outage.
    fn deadline_ms(self, hold: Duration, outage_ms: Option<u64>) -> u64 {
        let grace_ms = outage_ms.map(|since_ms| since_ms + milliseconds(GRACE.min(hold)));
        let restart_ms = self.began_ms.map(|began_ms| began_ms.saturating_add(milliseconds(hold)));
        grace_ms.max(restart_ms).unwrap_or(0)
    }
}

impl Hold {
    /// Waits until the next attempt, and returns whether there is one. `hold` starts as `None`.
    pub(crate) async fn wait(
        hold: &mut Option<Self>,
        active: &ActiveRoute,
        hits: &LimitHits,
    ) -> bool {
        let now_ms = now_ms();
        let time = active.route.hold;
        let deadline_ms = active.restarts.deadline_ms(time, active.state.mark_unreachable(now_ms));
        let began_ms = hold.as_ref().map_or(now_ms, |hold| hold.began_ms);
        if now_ms >= deadline_ms.min(began_ms.saturating_add(milliseconds(time))) {
            return false;
        }

        if hold.is_none() {
            tracing::debug!(
                route = active.route.name,
                "holding the request until a backend is back"
            );
            let others = active.state.held_requests.fetch_add(1, Ordering::Relaxed);
            *hold = Some(Self { state: Arc::clone(&active.state), began_ms });
            if others >= HELD_MAX {
                hits.record(Limit::HeldRequests, HELD_MAX);
                return false;
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
        true
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.state.held_requests.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PathMatch;

    /// A step is `SECOND:PORT`, where port 0 is no endpoint, and a `+` means that one is restarting.
    #[track_caller]
    fn check(steps: &str, outage_s: Option<u64>, expected_s: u64) {
        let mut restarts = Restarts::default();
        let mut old = None;
        for step in steps.split(' ') {
            let (second, port) = step.trim_end_matches('+').split_once(':').unwrap();
            let mut new = Route::new("", "", PathMatch::Fallback);
            new.is_restarting = step.ends_with('+');
            new.endpoints.extend(
                (port != "0")
                    .then(|| format!("[::1]:{port}").parse::<std::net::SocketAddr>().unwrap()),
            );
            if let Some(old) = &old {
                restarts = restarts.after(old, &new, second.parse::<u64>().unwrap() * 1000);
            }
            old = Some(new);
        }
        let deadline_ms = restarts.deadline_ms(old.unwrap().hold, outage_s.map(|it| it * 1000));
        assert_eq!(deadline_ms, expected_s * 1000, "{steps}");
    }

    #[test]
    fn requests_wait_long_only_for_a_successor() {
        check("0:0+ 1:1", None, 0);
        check("0:0+ 1:1", Some(100), 103);
        check("0:1 100:0", Some(100), 103);
        check("0:1 100:1+", Some(101), 130);
        check("0:1 100:1+ 110:0+", Some(101), 140);
        check("0:1 100:0 102:0+ 120:2", None, 150);
        check("0:1 100:0 500:2", Some(100), 103);
    }
}
