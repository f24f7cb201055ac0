//! Calls on the applications that an engine owns.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use http::Method;
pub use isopod_app::*;
use serde::Deserialize;

use super::Documents;
use crate::{ApiError, Client, ClientError, Payload, Result, query, segment};

const PATH: &str = "/isopod/apps";
const VARIABLES_PATH: &str = "/isopod/variables";
/// The command that is recorded as the author of `ReadSources` and `SetPlace`.
const MOVE_COMMAND: &str = "move";

/// Calls on applications.
#[derive(Clone, Copy)]
pub struct Apps<'a>(pub(super) &'a Client);

/// An engine's knowledge of one application.
#[derive(Clone, Debug)]
pub enum Lookup {
    /// The engine keeps no records: it is dockerd, or a limited socket.
    Unsupported,
    /// It has no record of that name.
    Unknown,
    /// The record.
    Known(Box<Application>),
}

/// An engine's application records, with the damaged ones listed apart.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// The records.
    pub records: Vec<Application>,
    /// The reason why each other record cannot be read, by the application's name.
    pub unreadable: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Entry {
    Unreadable { name: String, unreadable: String },
    Record(Box<Application>),
}

/// An application's lock. It is released when this is dropped or the connection is lost.
pub struct Lock {
    _answer: Documents<Message>,
}

impl Apps<'_> {
    /// Returns all records. A damaged one does not hide the others, and dockerd has none.
    pub async fn list_readable(self) -> Result<Listing> {
        let entries: Vec<Entry> = match self.0.get(&format!("{PATH}?partial=1")).await {
            Err(error) if is_unsupported(&error) => Vec::new(),
            listed => listed?,
        };

        let mut listing = Listing::default();
        for entry in entries {
            match entry {
                Entry::Record(record) => listing.records.push(*record),
                Entry::Unreadable { name, unreadable } => {
                    listing.unreadable.insert(name, unreadable);
                }
            }
        }
        Ok(listing)
    }

    /// Returns the record of one application.
    pub async fn find(self, name: &str) -> Result<Lookup> {
        let path = format!("{PATH}{}", query(&[("name", name)]));
        match self.0.get::<Vec<Application>>(&path).await {
            Err(error) if is_unsupported(&error) => Ok(Lookup::Unsupported),
            listed => {
                let found = listed?.into_iter().find(|application| application.name == name);
                Ok(found.map_or(Lookup::Unknown, |it| Lookup::Known(it.into())))
            }
        }
    }

    /// Returns the variables that are stored for an application, unless the engine stores none.
    pub async fn variables(self, name: &str) -> Result<Option<Variables>> {
        match self.0.get(&format!("{VARIABLES_PATH}/{}", segment(name))).await {
            Err(error) if is_unsupported(&error) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Returns the variables that a preview or a fork gets from its application, and none for another name.
    pub async fn inherited_variables(self, name: &str) -> Result<StoredVariables> {
        let Some(parent) = inherits_from(name) else { return Ok(StoredVariables::new()) };
        let variables = self.variables(parent).await?.unwrap_or_default();
        // A fork runs with production's values, which its messages must conceal too.
        Ok(if is_fork(name) { variables.own } else { variables.previews })
    }

    /// Returns the variables that the next deployment gets.
    pub async fn effective_variables(self, name: &str) -> Result<StoredVariables> {
        let inherited = self.inherited_variables(name).await?;
        Ok(self.variables(name).await?.unwrap_or_default().effective(inherited))
    }

    /// Changes the stored variables, and returns the changes that undo that.
    pub async fn change_variables(
        self,
        name: &str,
        changes: &VariableChanges,
    ) -> Result<VariableChanges> {
        self.0.post(&format!("{VARIABLES_PATH}/{}", segment(name)), changes).await
    }

    /// Adds or replaces an application's registry logins. Returns `false` if the engine stores none.
    pub async fn store_logins(self, name: &str, logins: &Logins) -> Result<bool> {
        if logins.is_empty() {
            return Ok(true);
        }
        match self.0.post(&format!("/isopod/logins/{}", segment(name)), logins).await {
            Err(error) if is_unsupported(&error) => Ok(false),
            stored => stored.map(|()| true),
        }
    }

    /// Returns the sources of an application's kept releases, by ID.
    pub async fn sources(self, name: &str) -> Result<BTreeMap<String, Source>> {
        let failed = |message: String| ApiError { status: 500, message }.into();
        let mut answer = self.start(name, &request(MOVE_COMMAND, Operation::ReadSources)).await?;
        loop {
            match answer.next().await?.ok_or(ClientError::Cut)? {
                // The parser's message may quote a secret.
                Message::Output(text) => {
                    return serde_json::from_str(&text)
                        .map_err(|_| failed("the sources cannot be read".to_owned()));
                }
                Message::Failed(message) => return Err(failed(message)),
                _ => {}
            }
        }
    }

    /// Returns the logs of an application's removed containers, unless the engine keeps none.
    pub async fn stored_logs(
        self,
        name: &str,
        since: &str,
        until: &str,
    ) -> Result<Option<bytes::Bytes>> {
        let period = query(&[("since", since), ("until", until)]);
        let path = format!("/isopod/logs/{}{period}", segment(name));
        match self.0.bytes(Method::GET, &path, Payload::Empty).await {
            Err(error) if is_unsupported(&error) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Copies the new lines of an application's containers to its archive. An empty name stands for all,
    /// and also applies the archive's limits.
    pub async fn store_logs(self, name: &str) -> Result<()> {
        let path = format!("/isopod/logs{}", query(&[("name", name)]));
        self.0.call(Method::POST, &path, Payload::Empty).await
    }

    /// Starts an operation, and returns its messages. Once it has the lock, it runs to its end
    /// without the client.
    pub async fn start(self, name: &str, request: &Request) -> Result<Documents<Message>> {
        let path = format!("{PATH}/{}", segment(name));
        let headers = [(PROTOCOL_HEADER, PROTOCOL.to_owned())];
        let response =
            self.0.stream(Method::POST, &path, &headers, Payload::json(request)?).await?;
        Ok(Documents::new(response.into_body()))
    }

    /// Waits for the lock that releases take. `on_wait` receives each holder that it waits for.
    /// Returns `None` if the engine keeps no records.
    pub async fn lock(
        self,
        name: &str,
        command: &str,
        mut on_wait: impl FnMut(&Author),
    ) -> Result<Option<Lock>> {
        let mut answer = match self.start(name, &request(command, Operation::Lock)).await {
            Err(error) if is_unsupported(&error) => return Ok(None),
            started => started?,
        };
        loop {
            match answer.next().await?.ok_or(ClientError::Cut)? {
                Message::Locked => return Ok(Some(Lock { _answer: answer })),
                Message::Waiting(holder) => on_wait(&holder),
                Message::Failed(message) => return Err(ApiError { status: 500, message }.into()),
                _ => {}
            }
        }
    }

    /// Has the engine free a part of its reserve, if its disk is full.
    pub async fn make_room(self) -> Result<()> {
        self.0.call(Method::POST, "/isopod/room", Payload::Empty).await
    }

    /// Records where an application runs. Returns `false` if the engine keeps no records.
    pub async fn set_place(self, name: &str, place: Place) -> Result<bool> {
        self.run(name, &request(MOVE_COMMAND, Operation::SetPlace(place))).await
    }

    /// Runs an operation whose progress does not matter. Returns `false` if the engine keeps no
    /// records.
    pub async fn run(self, name: &str, request: &Request) -> Result<bool> {
        let mut answer = match self.start(name, request).await {
            Err(error) if is_unsupported(&error) => return Ok(false),
            started => started?,
        };
        loop {
            match answer.next().await?.ok_or(ClientError::Cut)? {
                Message::Done => return Ok(true),
                Message::Failed(message) => return Err(ApiError { status: 500, message }.into()),
                _ => {}
            }
        }
    }
}

/// The limited key for which this process acts.
static KEY: OnceLock<String> = OnceLock::new();

/// Names a limited key as the author of this process's requests. Only the first call counts.
pub fn act_for(key: &str) {
    KEY.get_or_init(|| key.to_owned());
}

/// Returns a request of this machine's user. `command` is the one that the user typed.
#[must_use]
pub fn request(command: &str, operation: Operation) -> Request {
    Request { author: author(command), operation }
}

/// Returns this machine's user as the author of a command.
#[must_use]
pub fn author(command: &str) -> Author {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let user = ["SUDO_USER", "USER", "LOGNAME"].into_iter().find_map(variable);
    let user = user.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()));
    let system = rustix::system::uname();
    let account = format!("{user}@{}", system.nodename().to_string_lossy());
    // The name ends in the machine's either way, which tells others where a release was built.
    let name = match KEY.get() {
        Some(author) => format!("{author} as {account}"),
        None => account,
    };

    Author { name, command: command.to_owned(), time: String::new() }
}

/// Reports whether a route is unavailable: a limited socket answers 403, and an engine that lacks
/// the route answers 404.
fn is_unsupported(error: &ClientError) -> bool {
    matches!(error.status(), Some(403 | 404))
}
