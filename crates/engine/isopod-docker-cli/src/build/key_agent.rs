//! An SSH agent for the key files of `--ssh ID=FILE`, so that a build can use a key and not read it.

use std::fs::File;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail};
use tempfile::TempDir;

use crate::session::open_error;

/// A running `ssh-agent`. Dropping it removes its socket.
#[derive(Debug)]
pub(super) struct KeyAgent {
    /// The agent's command, `cat`. The agent ends after it, and so also if this process is killed.
    command: Child,
    directory: TempDir,
}

impl KeyAgent {
    /// Starts an agent that holds these keys.
    pub(super) fn start(keys: &[&str]) -> Result<Self> {
        let directory = tempfile::tempdir().context("create a directory for ssh-agent")?;
        let command = Command::new("ssh-agent")
            .arg("-a")
            .arg(socket_in(directory.path()))
            .arg("cat")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("run ssh-agent, which key files need")?;

        let mut agent = Self { command, directory };
        agent.await_socket().context("start ssh-agent")?;
        keys.iter().try_for_each(|key| agent.add(key))?;
        Ok(agent)
    }

    pub(super) fn socket(&self) -> PathBuf {
        socket_in(self.directory.path())
    }

    /// Waits for an echo. The agent listens before it runs its command.
    fn await_socket(&mut self) -> std::io::Result<()> {
        self.command.stdin.as_mut().expect("it is piped").write_all(b"\n")?;
        self.command.stdout.as_mut().expect("it is piped").read_exact(&mut [0])
    }

    fn add(&self, key: &str) -> Result<()> {
        // By its path, ssh-add would refuse a key that others may read. BuildKit takes it.
        let file = File::open(key).map_err(|error| open_error("open", key, &error))?;
        let mut command = Command::new("ssh-add");
        command.arg("-").env("SSH_AUTH_SOCK", self.socket()).stdin(file);

        let output = command.output().context("run ssh-add, which key files need")?;
        if !output.status.success() {
            let reason = String::from_utf8_lossy(&output.stderr);
            bail!("ssh-add cannot read the key {key}: {}", reason.trim());
        }
        Ok(())
    }
}

impl Drop for KeyAgent {
    fn drop(&mut self) {
        // Waiting closes the input of `cat`. Nothing depends on its status.
        let _ = self.command.wait();
    }
}

fn socket_in(directory: &Path) -> PathBuf {
    directory.join("agent")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_agent_offers_each_key_until_it_is_dropped() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let keys = ["one", "two"].map(|name| directory.path().join(name).display().to_string());
        for key in &keys {
            let arguments = ["-q", "-t", "ed25519", "-N", "", "-f", key];
            assert!(Command::new("ssh-keygen").args(arguments).status().expect("runs").success());
        }

        let agent = KeyAgent::start(&[&keys[0], &keys[1]]).expect("starts");
        let socket = agent.socket();
        let listed = Command::new("ssh-add").arg("-L").env("SSH_AUTH_SOCK", &socket).output();
        let public = keys.map(|key| std::fs::read(key + ".pub").expect("readable"));
        assert_eq!(listed.expect("runs").stdout, public.concat());

        drop(agent);
        assert!(!socket.exists());
    }
}
