//! The control socket: one line of JSON in each direction per connection.

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::{CONTROL_SOCKET, Kind};

/// A request to init.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// Lists all units.
    Status,
    /// Starts a unit and its dependencies. The answer comes once it has started or failed.
    Start(String),
    /// Stops a unit and those that require it. The answer comes once it has stopped.
    Stop(String),
    /// Stops a unit and starts it again. The answer comes as for `Start`.
    Restart(String),
    /// Reads the unit directories again. Newly enabled units start, removed units stop, and a
    /// running unit uses its new definition from its next start. The answer comes at once.
    Reload,
    /// Stops all units and reboots.
    Reboot,
    /// Stops all units and powers off.
    Poweroff,
}

/// The answer to a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Response {
    /// The request succeeded.
    Done,
    /// The answer to [`Request::Status`], sorted by name.
    Units(Vec<UnitStatus>),
    /// The request failed for this reason.
    Error(String),
}

/// The current state of one unit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UnitStatus {
    /// The unit's name.
    pub name: String,
    /// The unit's description.
    pub description: String,
    /// The unit's kind.
    pub kind: Kind,
    /// The unit's state.
    pub state: State,
    /// The main process, if it runs.
    pub pid: Option<i32>,
    /// The number of automatic restarts.
    pub restarts: u32,
    /// The reason for the last failure or skip.
    pub message: Option<String>,
}

/// The states of a unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// Never started, or stopped on request.
    Inactive,
    /// Waiting for the units that it is ordered after.
    Waiting,
    /// Running its start commands, or not yet healthy.
    Starting,
    /// Running and healthy, mounted, or a finished oneshot with `remainAfterExit`.
    Active,
    /// Being stopped.
    Stopping,
    /// Waiting for its restart delay.
    Restarting,
    /// Ended successfully.
    Finished,
    /// Not started, because a condition did not hold.
    Skipped,
    /// Failed, with no restart to come.
    Failed,
}

impl State {
    /// Returns the state's name as the protocol spells it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Inactive => "inactive",
            Self::Waiting => "waiting",
            Self::Starting => "starting",
            Self::Active => "active",
            Self::Stopping => "stopping",
            Self::Restarting => "restarting",
            Self::Finished => "finished",
            Self::Skipped => "skipped",
            Self::Failed => "failed",
        }
    }
}

/// A failed request.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// The exchange with init failed.
    #[error("cannot talk to isopod-init at {}", path.display())]
    Socket {
        /// The socket.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Init answered with an error.
    #[error("{0}")]
    Refused(String),
}

/// A blocking client of the control socket.
#[derive(Debug, Clone)]
pub struct Client {
    socket: PathBuf,
}

impl Default for Client {
    fn default() -> Self {
        Self::new(CONTROL_SOCKET)
    }
}

impl Client {
    /// Returns a client of the init that listens at `socket`.
    pub fn new(socket: impl Into<PathBuf>) -> Self {
        Self { socket: socket.into() }
    }

    /// Returns the state of every unit.
    pub fn status(&self) -> Result<Vec<UnitStatus>, ControlError> {
        match self.send(&Request::Status)? {
            Response::Units(units) => Ok(units),
            _ => Err(ControlError::Refused("init sent no list of units".into())),
        }
    }

    /// Sends a request and waits for the answer. [`Response::Error`] becomes an error.
    pub fn send(&self, request: &Request) -> Result<Response, ControlError> {
        match self.exchange(request) {
            Ok(Response::Error(reason)) => Err(ControlError::Refused(reason)),
            Ok(response) => Ok(response),
            Err(source) => Err(ControlError::Socket { path: self.socket.clone(), source }),
        }
    }

    fn exchange(&self, request: &Request) -> io::Result<Response> {
        let mut stream = UnixStream::connect(&self.socket)?;
        stream.write_all((serde_json::to_string(request)? + "\n").as_bytes())?;
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line)?;
        Ok(serde_json::from_str(&line)?)
    }
}
