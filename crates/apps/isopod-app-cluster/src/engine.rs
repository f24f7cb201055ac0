//! The engine of the node that gets the built images: this machine's, or that of an SSH host.

use std::ffi::OsString;
use std::io::{ErrorKind, Write};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use isopod_app_service::logins;
use isopod_client::api::apps::{Logins, Lookup, Place};
use isopod_client::{Client, Endpoint, PLAIN_PORT, image_path};
use isopod_command::Parsed;
use isopod_command::output::sanitize;
use serde_json::Value;

use crate::Address;
use crate::compose::warn;
use crate::console::stderr;

/// The failures of a connection which mean that this user has no engine.
const ABSENT: [ErrorKind; 3] =
    [ErrorKind::NotFound, ErrorKind::NotADirectory, ErrorKind::PermissionDenied];

pub(super) struct Engine {
    /// The address that the command line or an SSH host gives it.
    named: Option<Endpoint>,
    pub(super) client: Client,
    /// The application whose registry logins its pulls use.
    application: Option<String>,
    has_warned: AtomicBool,
}

impl Engine {
    pub(super) fn from_flags(flags: &Parsed) -> Result<Self> {
        Self::of(&Address::from_flags(flags)?)
    }

    pub(super) fn of(address: &Address) -> Result<Self> {
        let named = address.ssh_host()?.or(address.host.as_ref()).cloned();

        // A node uses `$ISOPOD_HOST`, and never Docker's variables.
        let variable = std::env::var("ISOPOD_HOST").ok().filter(|host| !host.is_empty());
        let endpoint = match (&named, variable) {
            (Some(endpoint), _) => endpoint.clone(),
            (None, Some(host)) => Endpoint::parse(&host, PLAIN_PORT)?,
            (None, None) => Endpoint::default_socket(),
        };
        Ok(Self { named, ..Self::at(endpoint) })
    }

    pub(super) fn at(endpoint: Endpoint) -> Self {
        Self {
            named: Some(endpoint.clone()),
            client: Client::new(endpoint, false, None),
            application: None,
            has_warned: AtomicBool::new(false),
        }
    }

    /// Returns the same engine, with the registry logins of an application.
    pub(super) fn for_application(self, name: &str) -> Self {
        Self { application: Some(name.to_owned()), ..self }
    }

    pub(super) async fn stored_logins(&self, application: &str) -> Result<Logins> {
        if !self.is_there() {
            return Ok(Logins::new());
        }
        Ok(logins::stored(&self.client, application).await?)
    }

    /// Pulls an image with the application's login, or else the user's. Returns whether that has worked.
    pub(super) async fn pull(&self, image: &str, platform: Option<&str>) -> Result<bool> {
        writeln!(stderr(), "Pulling {}", sanitize(image))?;
        if let Some(name) = &self.application
            && self.is_there()
        {
            match logins::pull(&self.client, name, image, platform.unwrap_or_default()).await {
                Ok(logins::Pull::Done) => return Ok(true),
                Ok(logins::Pull::NoLogin) => {}
                Err(error) => warn(format!(
                    "cannot pull {image} with the stored login: {}",
                    isopod_base::chain(&error)
                )),
            }
        }
        let mut command = self.command()?;
        command.args(["pull", "--quiet"]).args(platform.map(|it| format!("--platform={it}")));
        // It would print the image's name again, and nothing else.
        command.args(["--", image]).stdout(Stdio::null());
        succeeds(command)
    }

    /// Reports whether there may be an engine, even one that does not answer now. A crashed engine
    /// leaves its socket behind, and its containers running.
    pub(super) fn may_exist(&self) -> bool {
        match &self.client.endpoint {
            Endpoint::Unix(socket) => !matches!(socket.try_exists(), Ok(false)),
            Endpoint::Tcp(_) => true,
        }
    }

    /// Reports whether it can be asked. A user of another machine's cluster may have no engine, or
    /// no right to it. An engine that has left its socket behind is an error.
    pub(super) fn try_reach(&self) -> Result<bool> {
        let socket = match &self.client.endpoint {
            Endpoint::Unix(socket) => socket,
            endpoint @ Endpoint::Tcp(_) => return Ok(endpoint.is_ssh() && self.named.is_some()),
        };
        match std::os::unix::net::UnixStream::connect(socket) {
            Ok(_) => Ok(true),
            Err(error) if ABSENT.contains(&error.kind()) => Ok(false),
            Err(error) => {
                Err(error).context(format!("the engine at {} does not answer", socket.display()))
            }
        }
    }

    /// Like [`Self::try_reach`], for work that the cluster can do alone: an outage is a warning.
    pub(super) fn is_there(&self) -> bool {
        self.try_reach().unwrap_or_else(|error| {
            if !self.has_warned.swap(true, Ordering::Relaxed) {
                warn(format!("{error:#}; going on without its variables, logins and images"));
            }
            false
        })
    }

    /// Returns the place in a project's record, or the engine itself if there is none.
    pub(super) async fn place_of(&self, project: &str) -> Result<Place> {
        Ok(match self.client.apps().find(project).await? {
            Lookup::Known(record) => record.place,
            Lookup::Unknown | Lookup::Unsupported => Place::Engine,
        })
    }

    pub(super) async fn inspect(&self, image: &str) -> Result<Value> {
        Ok(self.client.get(&format!("/images/{}/json", image_path(image))).await?)
    }

    /// Returns a command of this binary for the engine, without its arguments.
    fn command(&self) -> Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(self.named.iter().map(|endpoint| format!("--host={endpoint}")));
        Ok(command)
    }

    /// Runs a command against the engine, and returns whether it has succeeded.
    pub(super) fn run<W: Into<OsString>>(
        &self,
        words: impl IntoIterator<Item = W>,
    ) -> Result<bool> {
        let mut command = self.command()?;
        command.args(words.into_iter().map(Into::into));
        succeeds(command)
    }
}

/// Runs a command of [`Engine::command`], whose engine no variable may override.
fn succeeds(mut command: Command) -> Result<bool> {
    Ok(command.env_remove("DOCKER_HOST").env_remove("DOCKER_CONTEXT").status()?.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crashed_engine_is_not_an_absent_one() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("socket");
        let engine = Engine::at(Endpoint::Unix(socket.clone()));
        assert!(!engine.try_reach().unwrap());

        let listener = std::os::unix::net::UnixListener::bind(socket).unwrap();
        assert!(engine.try_reach().unwrap());
        drop(listener);
        assert!(engine.try_reach().is_err());
    }
}
