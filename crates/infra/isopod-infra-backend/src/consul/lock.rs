//! The lock of a state in Consul: a session acquires `PATH/.lock`, and `PATH/.lockinfo` names it.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::json;

use super::api::Api;
use crate::{BackendError, LockInfo};

/// Consul's Go client refuses a lock whose key lacks these flags.
const LOCK_FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(super) struct Lock {
    api: Arc<Api>,
    path: String,
}

/// A lock whose session a thread keeps alive.
pub(super) struct Held {
    stop: Sender<()>,
    /// Returns the last session.
    renewal: JoinHandle<String>,
}

impl Lock {
    pub(super) fn new(api: &Arc<Api>, path: &str) -> Self {
        Self { api: api.clone(), path: path.into() }
    }

    fn key(&self) -> String {
        format!("{}/.lock", self.path.trim_end_matches('/'))
    }

    fn info_key(&self) -> String {
        self.key() + "info"
    }

    /// Returns the session that holds the lock.
    pub(super) fn session(&self) -> Result<Option<String>, BackendError> {
        Ok(self.api.get(&self.key())?.and_then(|entry| entry.session))
    }

    /// Takes the lock, or returns its holder.
    pub(super) fn take(&self, info: &LockInfo) -> Result<Result<Held, LockInfo>, BackendError> {
        let Some(mut session) = self.acquire(info)? else { return self.holder().map(Err) };

        let (stop, stopped) = mpsc::channel();
        let lock = self.clone();
        let info = info.clone();
        let renewal = std::thread::spawn(move || {
            while stopped.recv_timeout(RENEWAL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                // An outage can end the session. Writes are conditional, so the run may go on.
                if matches!(lock.api.renew_session(&session), Ok(false))
                    && let Ok(Some(next)) = lock.acquire(&info)
                {
                    session = next;
                }
            }
            session
        });
        Ok(Ok(Held { stop, renewal }))
    }

    /// Returns the new session that holds the lock. Its ID is the lock's ID, as in OpenTofu.
    fn acquire(&self, info: &LockInfo) -> Result<Option<String>, BackendError> {
        if self.session()?.is_some() {
            return Ok(None);
        }
        let session = self.api.create_session()?;
        if !self.api.put(&self.key(), &format!("acquire={session}&flags={LOCK_FLAGS}"), &[])? {
            return self.api.destroy_session(&session).map(|()| None);
        }

        let info = LockInfo {
            id: session.clone(),
            info: format!("consul session: {session}"),
            path: self.path.clone(),
            ..info.clone()
        };
        self.api.put(&self.info_key(), "", info.to_json().as_bytes())?;
        Ok(Some(session))
    }

    /// For five seconds after a session has ended, its lock has no holder but cannot be taken.
    fn holder(&self) -> Result<LockInfo, BackendError> {
        let recorded = self.api.get(&self.info_key())?.unwrap_or_default();
        let info = LockInfo::parse(&recorded.bytes()?);
        Ok(LockInfo { id: self.session()?.unwrap_or(info.id), ..info })
    }

    /// Releases the lock if `session` holds it, and ends the session.
    pub(super) fn release(&self, session: &str) -> Result<(), BackendError> {
        // The keys go first: ending a session that holds a lock delays the next run.
        self.api.transact(&[
            json!({"Verb": "check-session", "Key": self.key(), "Session": session}),
            json!({"Verb": "delete", "Key": self.info_key()}),
            json!({"Verb": "delete", "Key": self.key()}),
        ])?;
        self.api.destroy_session(session)
    }
}

impl Held {
    /// Stops the renewals, and returns the session.
    pub(super) fn into_session(self) -> String {
        drop(self.stop);
        self.renewal.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}
