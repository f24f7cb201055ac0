//! The choice among several servers.
//!
//! A server counts as usable while `/readyz` succeeds. That covers one that is down, one that
//! cannot be reached, and one that is cut off from the quorum and would serve a stale cache.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::dialer::{Dialer, Endpoint, Protocols};
use crate::transport::{Transport, send_alone};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Longer than the store's leader election, during which no server is ready.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// Shorter than the time after which a node counts as silent.
const PATIENCE_MAX: Duration = Duration::from_secs(12);
/// The head start of each server over the next, as in Happy Eyeballs.
const STAGGER: Duration = Duration::from_millis(200);

/// The test that a server must pass.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// `/readyz` succeeds.
    Ready,
    /// It completes a TLS handshake.
    Reachable,
}

/// Returns the first server that passes, with a head start for the preferred ones.
pub(crate) async fn find(dialer: &Arc<Dialer>, need: Need) -> Option<Arc<Endpoint>> {
    let mut waiting = dialer.endpoints.iter();
    let mut checks = JoinSet::new();
    loop {
        if let Some(endpoint) = waiting.next() {
            checks.spawn(timeout(
                CHECK_TIMEOUT,
                check(Arc::clone(dialer), Arc::clone(endpoint), need),
            ));
        }
        tokio::select! {
            ended = checks.join_next() => match ended {
                Some(Ok(Ok(Some(passed)))) => return Some(passed),
                // This server failed or timed out, so the next one is tried at once.
                Some(_) => {}
                // Every server has failed.
                None => return None,
            },
            () = sleep(STAGGER), if waiting.len() > 0 => {}
        }
    }
}

/// Returns whether one server's `/readyz` succeeds in time.
pub(crate) async fn is_ready(dialer: &Arc<Dialer>, endpoint: &Arc<Endpoint>) -> bool {
    let checked = check(Arc::clone(dialer), Arc::clone(endpoint), Need::Ready);
    matches!(timeout(CHECK_TIMEOUT, checked).await, Ok(Some(_)))
}

/// Returns the endpoint if it passes. A server that cannot be reached fails, and the cause is logged.
async fn check(dialer: Arc<Dialer>, endpoint: Arc<Endpoint>, need: Need) -> Option<Arc<Endpoint>> {
    let request = readiness_request(&dialer)?;
    let stream = dialer
        .connect(&endpoint, Protocols::Http1)
        .await
        .inspect_err(|error| tracing::debug!(server = %endpoint.base, "cannot connect: {error}"))
        .ok()?;
    if need == Need::Reachable {
        return Some(endpoint);
    }

    let response = send_alone(stream, &endpoint, request)
        .await
        .inspect_err(|error| tracing::debug!(server = %endpoint.base, "/readyz failed: {error}"))
        .ok()?;
    response.status().is_success().then_some(endpoint)
}

/// Returns `None` if the token cannot be read, which the client's own requests report.
fn readiness_request(dialer: &Dialer) -> Option<Request<Full<Bytes>>> {
    let mut request = Request::default();
    *request.uri_mut() = http::Uri::from_static("/readyz");
    dialer.token.authorize(request.headers_mut()).ok()?;
    Some(request)
}

/// Checks the server in use for as long as the client lives. If it fails while another is ready,
/// its connections are closed, so that watches resume elsewhere. While no server is ready, the
/// connections stay open.
pub(crate) async fn monitor(transport: Weak<Transport>) {
    let mut patience = Patience(CHECK_TIMEOUT);
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(transport) = transport.upgrade() else { return };
        let began = Instant::now();
        match examine(&transport, patience.0).await {
            Finding::Ready => patience = patience.after_answer(began.elapsed()),
            Finding::NoChoice => {}
            Finding::Alternative { ready, has_timed_out } => {
                // If the server in use answers on a new connection, it is more likely busy than the
                // old connections are broken.
                transport.switch_to(ready, has_timed_out && patience.0 >= PATIENCE_MAX).await;
                patience = Patience(PATIENCE_MAX);
            }
        }
    }
}

/// Like one round of [`monitor`], with little patience. So the connections to a server that is
/// only slow stay open if it is also the first to be ready.
pub(crate) async fn check_now(transport: &Transport) {
    if let Finding::Alternative { ready, .. } = examine(transport, STAGGER).await {
        transport.switch_to(ready, false).await;
    }
}

/// The time for which the server in use may fail its checks.
///
/// To leave a server ends all requests and watches, and their repetition makes the next one busier.
/// With a fixed time, overloaded servers pass their clients back and forth, and never recover.
#[derive(Clone, Copy)]
struct Patience(Duration);

impl Patience {
    /// It rises at once with a slow answer, and returns to the least within a minute of quick ones.
    fn after_answer(self, took: Duration) -> Self {
        Self((took * 4).max(self.0 * 19 / 20).clamp(CHECK_TIMEOUT, PATIENCE_MAX))
    }
}

/// The result of checking the server in use.
enum Finding {
    Ready,
    /// It is the only server or has no connection, or no server is ready.
    NoChoice,
    /// It has failed, and a server is ready on a new connection.
    Alternative {
        ready: Arc<Endpoint>,
        /// Whether the check got no answer.
        has_timed_out: bool,
    },
}

async fn examine(transport: &Transport, patience: Duration) -> Finding {
    let dialer = transport.dialer.get();
    if dialer.endpoints.len() < 2 || !transport.is_busy().await {
        return Finding::NoChoice;
    }

    // A server that says that it is not ready is left at once, unless it has lately been slow.
    let refusals_end = Instant::now() + patience.saturating_sub(CHECK_TIMEOUT);
    let mut own = pin!(becomes_ready(transport, &dialer, refusals_end));
    let has_timed_out = match timeout(patience, &mut own).await {
        Ok(true) => return Finding::Ready,
        Ok(false) => false,
        Err(_) => true,
    };

    // A late answer still counts, until another server is ready.
    tokio::select! {
        biased;
        true = own, if has_timed_out => Finding::Ready,
        ready = find(&dialer, Need::Ready) => {
            ready.map_or(Finding::NoChoice, |ready| Finding::Alternative { ready, has_timed_out })
        }
    }
}

/// Asks the server in use until it is ready, or has failed once more after a deadline.
async fn becomes_ready(transport: &Transport, dialer: &Dialer, deadline: Instant) -> bool {
    while let Some(request) = readiness_request(dialer) {
        if transport.send(request).await.is_ok_and(|response| response.status().is_success()) {
            return true;
        }
        if Instant::now() >= deadline {
            break;
        }
        sleep(CHECK_INTERVAL).await;
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patience_rises_with_one_slow_answer_and_returns_with_many_quick_ones() {
        let quick = |patience: Patience, _| patience.after_answer(Duration::from_millis(5));
        let calm = Patience(CHECK_TIMEOUT);
        assert_eq!(quick(calm, 0).0, CHECK_TIMEOUT);
        assert_eq!(calm.after_answer(Duration::from_secs(2)).0, Duration::from_secs(8));

        let raised = calm.after_answer(Duration::from_secs(60));
        assert_eq!(raised.0, PATIENCE_MAX);
        assert!((0..5).fold(raised, quick).0 > 2 * CHECK_TIMEOUT);
        assert_eq!((0..30).fold(raised, quick).0, CHECK_TIMEOUT);
    }
}
