//! Runs isopod on a server through the user's own `ssh`, and installs it where it is missing.

use std::io::{IsTerminal, Write};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use isopod_base::ssh;
pub(crate) use isopod_base::ssh::{
    FAILURE_CODE as SSH_FAILURE, NOT_FOUND_CODE as NO_ISOPOD, Session,
};
use isopod_client::install::{self, Machine};
use isopod_client::{Endpoint, PLAIN_PORT};
use isopod_command::{Flag, Parsed, boolean, text};
use isopod_site::calls::{self, Call, NoReply};
use isopod_site::{block_on, note};
use serde::de::DeserializeOwned;

const COMMANDS_MARK: &str = "isopod-takes-commands";

pub(crate) const FLAGS: &[Flag] = &[
    text("host", 'H', "Any server of the site, as ssh://USER@HOST (default: this machine)"),
    boolean("install", ' ', "Install this isopod on a server that has none"),
];

/// The site that a command of `isopod site` is for.
pub(crate) enum Site {
    Local,
    Remote(Server),
}

/// A machine behind `ssh://`.
pub(crate) struct Server(pub(crate) Endpoint);

impl Site {
    /// Returns the site that `--host` or the environment names, or else this machine.
    pub(crate) fn from_flags(flags: &Parsed) -> Result<Self> {
        // `forward` removes `--install` if a server is named, so here the flag has no server.
        ensure!(!flags.on("install"), "--install requires --host ssh://USER@HOST");
        let is_local_socket = |host: &str| host.starts_with("unix:") || host.starts_with('/');
        let other_engine = || crate::forward::default_host().filter(|host| !is_local_socket(host));
        let Some(host) = flags.get("host").map(str::to_owned).or_else(other_engine) else {
            return Ok(Self::Local);
        };

        let server = Server::parse(&host)?;
        note(format!("On {host}:"));
        Ok(Self::Remote(server))
    }

    /// Makes a call, and offers to install isopod on a server that lacks it.
    pub(crate) fn call<T: DeserializeOwned>(&self, call: Call) -> Result<T> {
        let Self::Remote(server) = self else { return calls::call_here(call) };

        let result = server.call("isopod", &call);
        match result.as_ref().err().and_then(exit_code) {
            None => result,
            Some(SSH_FAILURE) => result.with_context(|| format!("the connection to {} has failed", server.0)),
            Some(NO_ISOPOD) => {
                server.offer_installation(&server.probe()?)?;
                server.call("isopod", &call)
            }
            Some(_) => result.context(
                "this needs root or `sudo -n` there, and an isopod that has `site` (see `isopod site upgrade`)",
            ),
        }
    }
}

/// Returns the exit code of a call that got no reply.
fn exit_code(error: &anyhow::Error) -> Option<i32> {
    error.downcast_ref::<NoReply>()?.0.code()
}

impl Server {
    pub(crate) fn parse(host: &str) -> Result<Self> {
        let endpoint = Endpoint::parse(host, PLAIN_PORT)?;
        ensure!(
            crate::route::names_machine(host),
            "{endpoint} is an engine's address: expected ssh://USER@HOST"
        );
        Ok(Self(endpoint))
    }

    pub(crate) fn call<T: DeserializeOwned>(&self, program: &str, call: &Call) -> Result<T> {
        calls::exchange(self.as_root(Session::Pipes, program, &[calls::PART.to_owned()])?, call)
    }

    /// Asks whether a cluster serves the domains.
    ///
    /// No reply counts as "no". Without root, or with an older isopod, only the engine can be reached
    /// anyway. If the login itself has failed, the engine's client reports that next.
    pub(crate) fn uses_ingress(&self) -> Result<bool> {
        let mut ssh = self.as_root(Session::Pipes, "isopod", &[calls::PART.to_owned()])?;
        ssh.stderr(Stdio::null());
        match calls::exchange(ssh, &Call::UsesIngress) {
            Err(error) if error.is::<NoReply>() => Ok(false),
            answer => answer,
        }
    }

    /// Returns whether a login reaches only the engine's API: its key is forced to `dial-stdio`,
    /// or the server's isopod is from before commands were sent there.
    pub(crate) fn serves_only_engine(&self) -> Result<bool> {
        let test = format!("isopod site --help >/dev/null && echo {COMMANDS_MARK}");
        let output = self.ssh(Session::Pipes, &test, &[])?.output().context("cannot run ssh")?;
        let is_reached = !matches!(output.status.code(), Some(NO_ISOPOD | SSH_FAILURE));
        Ok(is_reached && !String::from_utf8_lossy(&output.stdout).contains(COMMANDS_MARK))
    }

    /// Returns the `ssh` command that runs a program as root, through `sudo -n` if necessary.
    pub(crate) fn as_root(
        &self,
        session: Session,
        program: &str,
        words: &[String],
    ) -> Result<Command> {
        self.ssh(session, &ssh::as_root(program), words)
    }

    /// Returns the `ssh` command that runs isopod as the login account.
    pub(crate) fn as_account(&self, session: Session, words: &[String]) -> Result<Command> {
        self.ssh(session, &ssh::as_account(&self.0.to_string()), words)
    }

    fn ssh(&self, session: Session, start: &str, words: &[String]) -> Result<Command> {
        let (options, script) = session.invocation(start, words);
        Ok(self.0.ssh_command(&Vec::from_iter(options.iter().map(String::as_str)), &script)?)
    }

    pub(crate) fn probe(&self) -> Result<Machine> {
        block_on(install::probe(&self.0))
    }

    pub(crate) fn install_if_missing(&self) -> Result<()> {
        let machine = self.probe()?;
        if machine.has_isopod { Ok(()) } else { self.install(&machine) }
    }

    /// Asks the user whether to install isopod, and does so. Fails if the user declines, or if the
    /// server has isopod, in which case the command was not found for another reason.
    pub(crate) fn offer_installation(&self, machine: &Machine) -> Result<()> {
        let host = &self.0;
        ensure!(!machine.has_isopod, "the command on {host} has failed; it may need sudo there");

        let mut answer = String::new();
        if std::io::stdin().is_terminal() && std::io::stderr().is_terminal() {
            write!(
                std::io::stderr(),
                "{host} has no isopod. Install this one, with its systemd units? [y/N] "
            )?;
            std::io::stdin().read_line(&mut answer)?;
        }
        let is_yes = matches!(answer.trim().to_lowercase().as_str(), "y" | "yes");
        ensure!(is_yes, "{host} has no isopod: install its package there, or add --install");
        self.install(machine)
    }

    fn install(&self, machine: &Machine) -> Result<()> {
        note(format!("Installing isopod on {}", self.0));
        block_on(install::install(&self.0, machine))?;
        if !machine.has_systemd {
            note("warning: the server has no systemd, so nothing starts the engine after a reboot");
        }
        Ok(())
    }
}
