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
use tokio::time::{sleep, timeout};

use crate::dialer::{Dialer, Endpoint, Protocols};
use crate::transport::{Transport, send_alone};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Longer than the store's leader election, during which no server is ready.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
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
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(transport) = transport.upgrade() else { return };
        if let Some(Alternative { ready, has_timed_out }) =
            find_alternative(&transport, CHECK_TIMEOUT).await
        {
            transport.switch_to(ready, has_timed_out).await;
        }
    }
}

/// Like one round of [`monitor`], with little patience. So the connections to a server that is
/// only slow stay open if it is also the first to be ready.
pub(crate) async fn check_now(transport: &Transport) {
    if let Some(Alternative { ready, .. }) = find_alternative(transport, STAGGER).await {
        transport.switch_to(ready, false).await;
    }
}

/// A server that is ready, after the one in use has failed its check.
struct Alternative {
    ready: Arc<Endpoint>,
    /// Whether that check got no answer.
    has_timed_out: bool,
}

async fn find_alternative(transport: &Transport, patience: Duration) -> Option<Alternative> {
    let dialer = transport.dialer.get();
    if dialer.endpoints.len() < 2 || !transport.is_busy().await {
        return None;
    }

    let request = readiness_request(&dialer)?;
    let own = async { transport.send(request).await.is_ok_and(|it| it.status().is_success()) };
    let mut own = pin!(own);
    let has_timed_out = match timeout(patience, &mut own).await {
        Ok(true) => return None,
        Ok(false) => false,
        Err(_) => true,
    };

    // A busy server answers late. To leave it would end all watches, and their new lists would
    // make it, or the next one, busier still.
    tokio::select! {
        biased;
        true = own, if has_timed_out => None,
        ready = find(&dialer, Need::Ready) => Some(Alternative { ready: ready?, has_timed_out }),
    }
}
