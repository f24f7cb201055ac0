//! The engine that the user means, chosen as for every other command but never started.

use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use isopod_cli_extension::engine;
use isopod_client::{Client, Endpoint, nobody_listens};
use isopod_command::Parsed;
use isopod_diagnosis::{Report, quote};

/// The chosen engine.
pub(crate) struct Connection {
    client: Client,
    /// The words with which an advised command begins, such as `isopod -H ssh://server`.
    pub(crate) program: String,
    /// Whether the command line names it.
    pub(crate) is_named: bool,
}

impl Connection {
    pub(crate) fn from_flags(own: &Parsed) -> Result<Self> {
        let words = engine::flags_of_part(own)?;
        let flags = engine::parse(&words)?;
        let mut client = engine::client("isopod", &flags)?;
        client.start = false;

        // The advice is for the machine on which the user has typed the command.
        let words = crate::monitor::remote_name().map_or(words, |name| vec!["-H".to_owned(), name]);
        let program = words.iter().fold("isopod".to_owned(), |line, it| line + " " + &quote(it));
        Ok(Self { client, program, is_named: flags.given("host") || flags.given("context") })
    }

    /// Returns whether the command line names an engine that is not behind a local socket.
    pub(crate) fn is_named_remote(&self) -> bool {
        self.is_named && self.remote_address().is_some()
    }

    /// Returns the engine's address if it is not behind a local socket.
    pub(crate) fn remote_address(&self) -> Option<&Endpoint> {
        Some(&self.client.endpoint).filter(|endpoint| matches!(endpoint, Endpoint::Tcp(_)))
    }

    /// Returns the engine's address if it is on another machine.
    pub(crate) fn other_machine(&self) -> Option<String> {
        let address = self.remote_address()?;
        let host = crate::url::remote_host(address).unwrap_or_default();

        // An SSH server on a port of this machine is usually a virtual machine's.
        let text = address.to_string();
        (text.starts_with("ssh://") || !isopod_diagnosis::is_loopback(&host)).then_some(text)
    }

    /// Returns the client, or fails if the engine is not running.
    pub(crate) fn client(&self) -> Result<&Client> {
        let endpoint = &self.client.endpoint;
        ensure!(!is_stopped(endpoint), "the engine is not running at {endpoint}");
        Ok(&self.client)
    }

    /// Makes the advised commands of a report on containers reach this engine.
    pub(crate) fn address(&self, mut report: Report) -> Report {
        for problem in &mut report.problems {
            self.address_advice(&mut problem.advice);
        }
        report
    }

    pub(crate) fn address_advice(&self, advice: &mut String) {
        *advice = advice.replace("`isopod ", &format!("`{} ", self.program));
    }
}

fn is_stopped(endpoint: &Endpoint) -> bool {
    let Endpoint::Unix(socket) = endpoint else { return false };
    // A connection to systemd's socket would start the service.
    let is_active = |unit| {
        let scope = if rustix::process::geteuid().is_root() { "--system" } else { "--user" };
        let mut systemctl = Command::new("systemctl");
        systemctl.args([scope, "--quiet", "is-active", unit]).stderr(Stdio::null());
        systemctl.status().is_ok_and(|status| status.success())
    };
    let is_dormant = *endpoint == Endpoint::default_socket()
        && Path::new("/run/systemd/system").exists()
        && is_active("isopod.socket")
        && !is_active("isopod.service");
    is_dormant || UnixStream::connect(socket).is_err_and(|error| nobody_listens(&error))
}
