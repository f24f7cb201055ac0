//! The recent outcomes of a route's requests, and the limits that were reached.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::{fmt, io};

use http::StatusCode;

use crate::Cause;
use crate::clock::{Throttle, now_ms};
use crate::failing_paths::{FailingPath, FailingPaths};

/// The minutes that count as recent.
const MINUTES: usize = 5;
const MINUTE_MS: u64 = 60_000;
/// A route is down once at least `ERRORS_MIN` of its recent requests have failed, and those are at
/// least one in `ERROR_RATIO` of them.
const ERRORS_MIN: u64 = 5;
const ERROR_RATIO: u64 = 4;

/// The reason why a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The route has no endpoint.
    NoBackend = 1,
    /// Nothing listens at the endpoint.
    Refused,
    /// The connection could not be made for another reason.
    Unreachable,
    /// The response did not begin in time.
    Timeout,
    /// The connection ended, or did not carry the expected protocol.
    BadResponse,
    /// The route has too many requests.
    Overloaded,
    /// The service behind `forward_auth` cannot be asked.
    Authenticator,
    /// The backend itself answered with a status from 500 on.
    ServerError,
    /// The backend answered a probe with a framework's refusal of the host name.
    RefusedHost,
    /// A probe's redirects lead back to an earlier URL.
    RedirectLoop,
}

/// A bound of the proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The connections of all clients.
    Connections,
    /// The open requests of one route.
    Requests,
    /// The requests that wait for one route's backend.
    HeldRequests,
}

/// A route's responses in the last five minutes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteHealth {
    /// The number of responses.
    pub requests: u64,
    /// The number of failures among them.
    pub errors: u64,
    /// The reason why the last request failed, if it did.
    pub last_fault: Option<Fault>,
    /// The worst of the paths that keep failing.
    pub failing_path: Option<FailingPath>,
}

/// The state of a whole proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// The routes, in the order of the configuration.
    pub routes: Vec<RouteHealth>,
    /// The limits that were reached in the last five minutes.
    pub limits: Vec<Limit>,
}

/// A request that the proxy could not get answered.
#[derive(Debug)]
pub(crate) struct Incident {
    pub(crate) fault: Fault,
    pub(crate) cause: String,
}

/// The part of a route that carries over from one configuration to the next.
#[derive(Default)]
pub(crate) struct RouteState {
    pub(crate) open_requests: AtomicUsize,
    pub(crate) held_requests: AtomicUsize,
    pub(crate) log: Throttle,
    pub(crate) paths: FailingPaths,
    pub(crate) traffic: crate::traffic::Counters,
    has_answered: AtomicBool,
    /// The first failure to reach any backend since the last answer, or zero.
    unreachable_since_ms: AtomicU64,
    last_fault: AtomicU64,
    minutes: [Minute; MINUTES],
}

#[derive(Default)]
struct Minute {
    number: AtomicU64,
    requests: AtomicU64,
    errors: AtomicU64,
}

/// The times that each [`Limit`] was reached.
#[derive(Debug, Default)]
pub(crate) struct LimitHits([Hits; Limit::ALL.len()]);

#[derive(Debug, Default)]
struct Hits {
    count: AtomicU64,
    last_ms: AtomicU64,
    logged_ms: AtomicU64,
}

impl RouteHealth {
    /// Returns the cause of the last failure, if so many requests fail that the route counts as down.
    pub fn outage(&self) -> Option<Fault> {
        let Self { requests, errors, last_fault, .. } = *self;
        let is_down = errors >= ERRORS_MIN && errors.saturating_mul(ERROR_RATIO) >= requests;
        if is_down { last_fault } else { None }
    }
}

impl Fault {
    const ALL: [Self; 10] = [
        Self::NoBackend,
        Self::Refused,
        Self::Unreachable,
        Self::Timeout,
        Self::BadResponse,
        Self::Overloaded,
        Self::Authenticator,
        Self::ServerError,
        Self::RefusedHost,
        Self::RedirectLoop,
    ];

    /// Encodes a fault as a number. The variants start at 1, so that 0 can stand for none.
    pub(crate) fn to_code(fault: Option<Self>) -> u64 {
        fault.map_or(0, |fault| fault as u64)
    }

    pub(crate) fn from_code(code: u64) -> Option<Self> {
        Self::ALL.into_iter().find(|&fault| fault as u64 == code)
    }

    /// Returns the fault of a connection that could not be made.
    pub(crate) fn of_dial(cause: &Cause) -> Self {
        match cause.downcast_ref::<io::Error>().map(io::Error::kind) {
            Some(io::ErrorKind::ConnectionRefused) => Self::Refused,
            // A TLS handshake with a server that speaks something else ends in these.
            Some(io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) => Self::BadResponse,
            _ => Self::Unreachable,
        }
    }

    pub(crate) fn status(self) -> StatusCode {
        match self {
            Self::NoBackend | Self::Overloaded => StatusCode::SERVICE_UNAVAILABLE,
            Self::Timeout => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::BAD_GATEWAY,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::NoBackend => "no backend is ready",
            Self::Refused => "connection refused",
            Self::Unreachable => "the backend is unreachable",
            Self::Timeout => "no response in time",
            Self::BadResponse => "no valid response",
            Self::Overloaded => "too many open requests",
            Self::Authenticator => "the service of forward_auth does not answer",
            Self::ServerError => "the backend answers with a server error",
            Self::RedirectLoop => "the request is redirected in a loop; a program that redirects to HTTPS must trust X-Forwarded-Proto",
            Self::RefusedHost => {
                "the program refuses this host name; add the domain to its allowed hosts"
            }
        })
    }
}

impl Limit {
    pub(crate) const ALL: [Self; 3] = [Self::Connections, Self::Requests, Self::HeldRequests];

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Connections => "connections",
            Self::Requests => "requests",
            Self::HeldRequests => "held_requests",
        }
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Connections => "the limit of connections was reached, so idle ones were closed",
            Self::Requests => "a route reached its limit of open requests (max_requests)",
            Self::HeldRequests => "too many requests waited for a backend that restarts",
        })
    }
}

impl Incident {
    pub(crate) fn new(fault: Fault) -> Self {
        Self { fault, cause: fault.to_string() }
    }

    pub(crate) fn caused(fault: Fault, backend: SocketAddr, cause: &Cause) -> Self {
        Self { fault, cause: format!("{backend}: {}", isopod_base::chain(&**cause)) }
    }
}

impl RouteState {
    /// Counts a response.
    pub(crate) fn count(&self, fault: Option<Fault>, now_ms: u64) {
        let number = now_ms / MINUTE_MS;
        let minute = &self.minutes[number as usize % MINUTES];
        // A count that races with the turn of the minute may be lost.
        if minute.number.load(Ordering::Relaxed) != number {
            minute.number.store(number, Ordering::Relaxed);
            minute.requests.store(0, Ordering::Relaxed);
            minute.errors.store(0, Ordering::Relaxed);
        }
        minute.requests.fetch_add(1, Ordering::Relaxed);
        if fault.is_some() {
            minute.errors.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Records the outcome of a request that was meant for a backend. The proxy's own answers, such
    /// as redirects, say nothing about that.
    pub(crate) fn set_last_fault(&self, fault: Option<Fault>) {
        update(&self.last_fault, Fault::to_code(fault));
    }

    pub(crate) fn health(&self, now_ms: u64) -> RouteHealth {
        let failing_path = self.paths.worst(now_ms);
        let mut health = RouteHealth { failing_path, ..RouteHealth::default() };
        for minute in &self.minutes {
            if minute.number.load(Ordering::Relaxed) + MINUTES as u64 > now_ms / MINUTE_MS {
                health.requests += minute.requests.load(Ordering::Relaxed);
                health.errors += minute.errors.load(Ordering::Relaxed);
            }
        }
        if health.errors > 0 {
            health.last_fault = Fault::from_code(self.last_fault.load(Ordering::Relaxed));
        }
        health
    }

    pub(crate) fn mark_answered(&self) {
        if !self.has_answered.load(Ordering::Relaxed) {
            self.has_answered.store(true, Ordering::Relaxed);
        }
        update(&self.unreachable_since_ms, 0);
    }

    /// Records that no backend could be reached. Returns the start of this outage, unless the route
    /// has never worked.
    pub(crate) fn mark_unreachable(&self, now_ms: u64) -> Option<u64> {
        let since = &self.unreachable_since_ms;
        let earlier = since.compare_exchange(0, now_ms, Ordering::Relaxed, Ordering::Relaxed).err();
        self.has_answered.load(Ordering::Relaxed).then_some(earlier.unwrap_or(now_ms))
    }
}

/// Stores a value only if it is new, since a store takes the cache line from the other threads.
fn update(place: &AtomicU64, value: u64) {
    if place.load(Ordering::Relaxed) != value {
        place.store(value, Ordering::Relaxed);
    }
}

impl LimitHits {
    /// Counts a hit, and logs it once a minute.
    pub(crate) fn record(&self, limit: Limit, bound: usize) {
        let hits = &self.0[limit as usize];
        let now_ms = now_ms();
        hits.count.fetch_add(1, Ordering::Relaxed);
        hits.last_ms.store(now_ms, Ordering::Relaxed);

        let logged_ms = hits.logged_ms.load(Ordering::Relaxed);
        if logged_ms == 0 || logged_ms + MINUTE_MS <= now_ms {
            hits.logged_ms.store(now_ms, Ordering::Relaxed);
            tracing::warn!(limit = bound, "the proxy: {limit}");
        }
    }

    pub(crate) fn count(&self, limit: Limit) -> u64 {
        self.0[limit as usize].count.load(Ordering::Relaxed)
    }

    pub(crate) fn is_recent(&self, limit: Limit, now_ms: u64) -> bool {
        let last_ms = self.0[limit as usize].last_ms.load(Ordering::Relaxed);
        last_ms != 0 && last_ms + MINUTES as u64 * MINUTE_MS > now_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_count_for_five_minutes() {
        let state = RouteState::default();
        state.count(Some(Fault::Refused), 1);
        state.set_last_fault(Some(Fault::Refused));
        state.count(None, 2 * MINUTE_MS);

        let at = |minute| {
            let RouteHealth { requests, errors, last_fault, .. } = state.health(minute * MINUTE_MS);
            (requests, errors, last_fault)
        };
        assert_eq!([4, 5, 7].map(at), [(2, 1, Some(Fault::Refused)), (1, 0, None), (0, 0, None)]);
        state.count(None, 5 * MINUTE_MS);
        assert_eq!(at(5), (2, 0, None));
    }
}
