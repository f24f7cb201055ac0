//! Limited sockets: what is durable of each, under `socket/NAME` in the journal. The front end
//! listens on them.

use super::Scope;
use super::confine::check_labels;
use crate::error::{Error, Result};
use crate::{Config, journal};
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_journal::{Batch, Journal};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

const PREFIX: &str = "socket/";

/// Sockets at once.
const LIMIT: usize = 256;

/// A limited socket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Socket {
    /// Its name.
    pub name: String,
    /// The socket's path.
    pub path: PathBuf,
    /// User who owns the file, beside root.
    pub owner: Option<u32>,
    /// Group that may connect.
    pub group: Option<u32>,
    /// The socket's scope.
    pub scope: Scope,
    /// The creation time.
    #[serde(with = "crate::model::nanos")]
    pub created: Option<Timestamp>,
}

/// A request for a socket.
#[derive(Clone, Debug, Default)]
pub struct CreateSocket {
    /// Its name.
    pub name: String,
    /// The socket's path; `None` for a directory of its own below the engine's run-time directory.
    pub path: Option<PathBuf>,
    /// User who is to own the file.
    pub owner: Option<u32>,
    /// Group that may connect.
    pub group: Option<u32>,
    /// The socket's scope.
    pub scope: Scope,
}

/// Stores the limited sockets of an engine.
#[derive(Debug)]
pub struct SocketService {
    config: Arc<Config>,
    journal: Arc<Journal>,

    by_name: Mutex<BTreeMap<String, Socket>>,
}

impl SocketService {
    pub(crate) fn load(config: &Arc<Config>, journal: &Arc<Journal>) -> Result<Self> {
        let mut by_name = BTreeMap::new();
        for (key, bytes) in journal.scan(PREFIX) {
            let socket: Socket = serde_json::from_slice(&bytes).map_err(|source| {
                Error::internal(format_args!("the journal's record {key} is damaged"))
                    .because(source)
            })?;
            by_name.insert(socket.name.clone(), socket);
        }
        Ok(Self {
            config: Arc::clone(config),
            journal: Arc::clone(journal),
            by_name: Mutex::new(by_name),
        })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Socket>> {
        lock(&self.by_name)
    }

    /// All limited sockets, by name.
    #[must_use]
    pub fn list(&self) -> Vec<Socket> {
        self.lock().values().cloned().collect()
    }

    /// A limited socket.
    pub fn get(&self, name: &str) -> Result<Socket> {
        self.lock().get(name).cloned().ok_or_else(|| missing(name))
    }

    /// Checks a request and completes it. Nothing is kept yet: the front end listens first, so
    /// that a path which cannot be had leaves no record.
    pub fn plan_socket(&self, request: CreateSocket) -> Result<Socket> {
        let CreateSocket { name, path, owner, group, scope } = request;
        check_name(&name)?;
        check_labels(&scope.labels)?;
        if scope.allow.is_empty() {
            return Err(Error::invalid(format_args!(
                "socket {name} has no permissions: expected permissions such as containers:list,read"
            )));
        }
        let path = match path {
            None => self.config.exec_root.join("sockets").join(&name).join("api.sock"),
            Some(path) if path.is_absolute() => path,
            Some(path) => {
                return Err(Error::invalid(format_args!(
                    "invalid path of socket {name}: {}: expected an absolute path",
                    path.display()
                )));
            }
        };
        let sockets = self.lock();
        if sockets.contains_key(&name) {
            return Err(Error::conflict(format_args!(
                "socket {name} already exists: remove it first, or choose another name"
            )));
        }
        if let Some(other) = sockets.values().find(|other| other.path == path) {
            return Err(Error::conflict(format_args!(
                "{} is already the path of the socket {}",
                path.display(),
                other.name
            )));
        }
        if sockets.len() >= LIMIT {
            return Err(Error::conflict(format_args!("the limit of {LIMIT} sockets is reached")));
        }
        Ok(Socket { name, path, owner, group, scope, created: Some(Timestamp::now()) })
    }

    /// Keeps a planned socket.
    pub async fn keep_socket(&self, socket: Socket) -> Result<()> {
        let bytes = serde_json::to_vec(&socket).expect("records have string keys");
        journal::commit(&self.journal, Batch::new().put(format!("{PREFIX}{}", socket.name), bytes))
            .await?;
        self.lock().insert(socket.name.clone(), socket);
        Ok(())
    }

    /// Forgets a socket.
    pub async fn remove_socket(&self, name: &str) -> Result<()> {
        self.get(name)?;
        journal::commit(&self.journal, Batch::new().delete(format!("{PREFIX}{name}"))).await?;
        self.lock().remove(name);
        Ok(())
    }
}

fn missing(name: &str) -> Error {
    Error::not_found(format_args!("No such socket: {name}"))
}

fn check_name(name: &str) -> Result<()> {
    let mut characters = name.chars();
    let valid = characters.next().is_some_and(|c| c.is_ascii_alphanumeric())
        && characters.all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
        && name.len() <= 64;
    if valid {
        return Ok(());
    }
    Err(Error::invalid(format_args!(
        "invalid name of a socket {name:?}: expected up to 64 letters, digits and _.- after a letter or digit"
    )))
}
