//! Runs isopod on a server through the user's own `ssh`, and installs it where it is missing.

use std::io::{IsTerminal, Write};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use isopod_client::install::{self, Machine};
use isopod_client::{Endpoint, PLAIN_PORT};
use isopod_command::{Flag, Parsed, boolean, text};
use isopod_site::calls::{self, Call, NoReply};
use isopod_site::{block_on, note};
use isopod_status::monitor::REMOTE_NAME;
use serde::de::DeserializeOwned;

/// The shell's exit code for a command that it does not find.
pub(crate) const NO_ISOPOD: i32 = 127;
/// The exit code of `ssh` for a failure of its own.
pub(crate) const SSH_FAILURE: i32 = 255;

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

/// The kinds of SSH sessions.
#[derive(Clone, Copy)]
pub(crate) enum Session {
    Pipes,
    Terminal,
    /// It forwards a port of the loopback address, and its command ends with it.
    Tunnel(u16),
}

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
        // sudo has a PATH of its own, and only root can look into the directory of an upgrade.
        let start = format!(
            r#"sudo=; [ "$(id -u)" = 0 ] || sudo="sudo -n"; exec $sudo "$(command -v {program} || echo {program})""#
        );
        self.ssh(session, &start, words)
    }

    /// Returns the `ssh` command that runs isopod as the login account.
    ///
    /// `SSH_TTY` is unset, so that the server's isopod treats the command as a remote client's, and
    /// uses sudo where it needs to.
    pub(crate) fn as_account(&self, session: Session, words: &[String]) -> Result<Command> {
        let name = assignment(REMOTE_NAME, &self.0.to_string());
        self.ssh(
            session,
            &format!("{name}; export {REMOTE_NAME}; unset SSH_TTY; exec isopod"),
            words,
        )
    }

    /// Returns the `ssh` command that runs the shell code `start` with `words` as its arguments.
    fn ssh(&self, session: Session, start: &str, words: &[String]) -> Result<Command> {
        let mut script = format!("command -v isopod >/dev/null || exit {NO_ISOPOD}; ");
        let forwarding;
        let options = match session {
            Session::Pipes => vec!["-T"],
            Session::Terminal => {
                // A restore must go on when the connection breaks.
                script += r#"trap "" HUP; "#;
                vec!["-t", "-o", "LogLevel=ERROR"]
            }
            Session::Tunnel(port) => {
                forwarding = format!("127.0.0.1:{port}:127.0.0.1:{port}");
                vec!["-tt", "-o", "ExitOnForwardFailure=yes", "-L", &forwarding]
            }
        };
        Ok(self.0.ssh_command(&options, &(script + &with_arguments(start, words)))?)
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

/// Returns a script that runs `start` with these arguments.
fn with_arguments(start: &str, words: &[String]) -> String {
    let append = |word: &String| format!(r#"{}; set -- "$@" "$word"; "#, assignment("word", word));
    format!(r#"{}{start} "$@""#, String::from_iter(words.iter().map(append)))
}

/// Returns shell code that sets a variable. The code passes a login shell of any dialect inside
/// single quotes, so all special characters are written in octal.
fn assignment(name: &str, value: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:@=,".contains(&byte);
    if value.bytes().all(is_plain) {
        return format!("{name}={value}");
    }

    // The dot keeps the substitution from dropping newlines at the end.
    let octal = String::from_iter(value.bytes().map(|byte| format!("\\{byte:03o}")));
    format!(r#"{name}=$(printf "{octal}."); {name}=${{{name}%.}}"#)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_stay_text_through_two_shells() -> Result<()> {
        let words =
            ["-a=b", "", "it's \"$HOME\" `echo` * ~ ! %s \\ é;", "line\n\n"].map(str::to_owned);
        let script = with_arguments(r#"printf "%s|""#, &words);

        let output = Command::new("sh").arg("-c").arg(format!("sh -c '{script}'")).output()?;
        assert_eq!(String::from_utf8(output.stdout)?, words.join("|") + "|");
        Ok(())
    }
}
