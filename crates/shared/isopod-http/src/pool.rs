//! Connections that wait for their next request.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use hyper::client::conn::http1::SendRequest;
use isopod_base::lock;

use crate::body::RequestBody;
use crate::meter::Meter;
use crate::tls::Trust;
use crate::url::Scheme;

/// Idle connections kept for one server, and in all.
const MAX_PER_SERVER: usize = 8;
const MAX_IDLE: usize = 32;
/// Shorter than the idle limit of common servers, so that a request rarely meets a closing one.
const IDLE_LIMIT: Duration = Duration::from_secs(50);

/// The properties that must match for a connection to be reused.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    pub(crate) scheme: Scheme,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) trust: Trust,
    pub(crate) proxied: bool,
}

/// An open connection.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) sender: SendRequest<RequestBody>,
    pub(crate) meter: Meter,
}

/// The waiting connections.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    idle: Mutex<HashMap<Key, Vec<Idle>>>,
}

#[derive(Debug)]
struct Idle {
    connection: Connection,
    since: Instant,
}

/// A connection in use, which returns to its pool.
#[derive(Debug)]
pub(crate) struct Lease {
    pool: Weak<Pool>,
    key: Key,
    connection: Connection,
}

impl Lease {
    pub(crate) fn new(pool: &Arc<Pool>, key: Key, connection: Connection) -> Self {
        Self { pool: Arc::downgrade(pool), key, connection }
    }

    /// Keeps the connection for the next request. To be called when the answer was read.
    pub(crate) fn give_back(self) {
        if let Some(pool) = self.pool.upgrade() {
            pool.put(self.key, self.connection);
        }
    }
}

impl Pool {
    /// A connection that is ready for a request, if one waits.
    pub(crate) async fn take(&self, key: &Key) -> Option<Connection> {
        loop {
            let mut candidate = self.pop(key)?;
            if candidate.since.elapsed() > IDLE_LIMIT || candidate.connection.sender.is_closed() {
                continue;
            }
            // The connection's task may not have seen the end of the last answer yet.
            if candidate.connection.sender.ready().await.is_ok() {
                return Some(candidate.connection);
            }
        }
    }

    fn pop(&self, key: &Key) -> Option<Idle> {
        let mut idle = lock(&self.idle);
        // The last one used is the least likely to have been closed.
        idle.get_mut(key)?.pop()
    }

    fn put(&self, key: Key, connection: Connection) {
        if connection.sender.is_closed() {
            return;
        }
        let mut idle = lock(&self.idle);
        for waiting in idle.values_mut() {
            waiting.retain(|one| {
                one.since.elapsed() <= IDLE_LIMIT && !one.connection.sender.is_closed()
            });
        }
        idle.retain(|_, waiting| !waiting.is_empty());
        if idle.values().map(Vec::len).sum::<usize>() >= MAX_IDLE {
            return;
        }
        let waiting = idle.entry(key).or_default();
        if waiting.len() < MAX_PER_SERVER {
            waiting.push(Idle { connection, since: Instant::now() });
        }
    }
}
