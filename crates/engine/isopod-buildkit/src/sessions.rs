//! The sessions that clients hold open.

use crate::session::Session;
use crate::{Caller, SessionError};
use isopod_base::lock;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

/// Sessions at once.
const SESSIONS: usize = 1024;

/// The timeout for the arrival of the session that a build names.
const ARRIVAL: Duration = Duration::from_secs(20);

/// A client's description of its session, sent before it begins.
#[derive(Debug, Clone, Default)]
pub struct Offer {
    /// The name that builds use for it.
    pub id: String,
    /// Paths of the calls that the client answers.
    pub methods: Vec<String>,
}

/// All sessions, by id.
#[derive(Debug, Clone, Default)]
pub struct Sessions(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// Without a session where one is about to begin.
    by_id: Mutex<HashMap<String, Option<Session>>>,
    changed: watch::Sender<()>,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, Option<Session>>> {
        lock(&self.by_id)
    }
}

/// A session that may begin; its name is free again once this is dropped.
#[derive(Debug)]
pub struct Place {
    sessions: Sessions,
    offer: Offer,
    shared_key: String,
}

impl Sessions {
    /// Takes a name for a session.
    pub fn reserve(&self, offer: Offer) -> Result<Place, SessionError> {
        let mut by_id = self.0.lock();
        if by_id.len() >= SESSIONS {
            return Err(SessionError::Full(SESSIONS));
        }
        if by_id.contains_key(&offer.id) {
            return Err(SessionError::Exists(offer.id));
        }
        by_id.insert(offer.id.clone(), None);
        Ok(Place { sessions: self.clone(), offer, shared_key: String::new() })
    }

    /// A session, which may still be on its way.
    pub async fn find(&self, id: &str) -> Result<Session, SessionError> {
        let mut changes = self.0.changed.subscribe();
        let found = async {
            loop {
                if let Some(Some(session)) = self.0.lock().get(id) {
                    return session.clone();
                }
                // The sender lives as long as `self`.
                let _ = changes.changed().await;
            }
        };
        tokio::time::timeout(ARRIVAL, found).await.map_err(|_| SessionError::Missing(id.to_owned()))
    }
}

impl Place {
    /// Sets [`Session::shared_key`].
    #[must_use]
    pub fn with_shared_key(mut self, key: String) -> Self {
        self.shared_key = key;
        self
    }

    /// Holds the session until the client leaves.
    pub async fn hold<S>(self, stream: S) -> Result<(), hyper::Error>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (caller, connection) = Caller::begin(stream).await?;
        let methods: HashSet<String> =
            self.offer.methods.iter().map(|method| method.to_ascii_lowercase()).collect();
        let session = Session::new(caller, methods, &self.shared_key);
        self.sessions.0.lock().insert(self.offer.id.clone(), Some(session));
        // This fails if nobody waits for a session.
        let _ = self.sessions.0.changed.send(());
        connection.await
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.sessions.0.lock().remove(&self.offer.id);
    }
}
