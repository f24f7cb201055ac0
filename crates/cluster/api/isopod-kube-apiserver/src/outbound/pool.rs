//! The idle connections to webhooks. Reusing one saves each write a TLS handshake per webhook.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use isopod_base::lock;
use isopod_http::http1::SendRequest;
use tokio::time::Instant;

/// The most idle connections, to all webhooks together.
const IDLE_MAX: usize = 64;
/// Shorter than the time after which common firewalls forget a connection without a word.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

type Sender = SendRequest<Full<Bytes>>;

/// The peer of a connection, and all that its certificate was checked against. A connection never
/// serves a webhook that would not have trusted it.
#[derive(PartialEq, Eq)]
pub(super) struct Destination {
    pub(super) address: (String, u16),
    pub(super) server_name: String,
    pub(super) ca_bundle: String,
}

#[derive(Default)]
pub(super) struct Pool(Mutex<State>);

#[derive(Default)]
struct State {
    /// The oldest is first.
    idle: VecDeque<Idle>,
    /// Whether a task runs [`close_expired`].
    has_timer: bool,
}

struct Idle {
    destination: Destination,
    sender: Sender,
    expiry: Instant,
}

impl Pool {
    /// Takes the connection to a destination that was used last.
    pub(super) fn take(&self, destination: &Destination) -> Option<Sender> {
        let idle = &mut lock(&self.0).idle;
        idle.retain(|idle| !idle.sender.is_closed());
        let is_usable = |idle: &Idle| idle.destination == *destination && idle.sender.is_ready();
        let index = idle.iter().rposition(is_usable)?;
        idle.remove(index).map(|idle| idle.sender)
    }

    /// Keeps a connection whose response has been read.
    pub(super) fn put(self: &Arc<Self>, destination: Destination, sender: Sender) {
        let mut state = lock(&self.0);
        if state.idle.len() == IDLE_MAX {
            state.idle.pop_front();
        }
        state.idle.push_back(Idle { destination, sender, expiry: Instant::now() + IDLE_TIMEOUT });

        if !std::mem::replace(&mut state.has_timer, true) {
            tokio::spawn(close_expired(Arc::downgrade(self)));
        }
    }

    /// Closes the expired connections. Returns the next expiry, or `None` if the timer is to end.
    fn expire(&self) -> Option<Instant> {
        let mut state = lock(&self.0);
        let now = Instant::now();
        state.idle.retain(|idle| idle.expiry > now);
        state.has_timer = !state.idle.is_empty();
        state.idle.front().map(|idle| idle.expiry)
    }
}

async fn close_expired(pool: Weak<Pool>) {
    while let Some(expiry) = pool.upgrade().and_then(|pool| pool.expire()) {
        tokio::time::sleep_until(expiry).await;
    }
}
