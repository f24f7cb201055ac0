//! Agents and witnesses that join a [`Cluster`]. They run no pods, so they need no root.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use isopod_kube_client::{Client, Config};
use isopod_testkit::{Limited, ProcessGuard, TempDir, isopod, temp_dir};

use crate::fixture::Cluster;

pub(crate) struct Machine {
    process: Option<ProcessGuard>,
    directory: TempDir,
    arguments: Vec<String>,
}

impl Machine {
    pub(crate) fn agent(name: &str) -> Result<Self> {
        Self::new(&format!("agent --disable-agent --node-ip 127.0.0.1 --node-name {name}"))
    }

    pub(crate) fn server(name: &str) -> Result<Self> {
        Self::new(&format!(
            "server --disable-agent --disable-scheduler --disable-controller-manager \
             --bind-address 127.0.0.1 --https-listen-port 0 --peer-port 0 --node-name {name}"
        ))
    }

    fn new(line: &str) -> Result<Self> {
        let directory = temp_dir("machine")?;
        fs::write(directory.path().join("config.yaml"), "")?;
        Ok(Self {
            process: None,
            directory,
            arguments: line.split(' ').map(String::from).collect(),
        })
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    pub(crate) fn command(&self, flags: &[&str]) -> Command {
        let mut command = Command::new(isopod());
        command.env_clear().args(&self.arguments);
        command.arg("--data-dir").arg(self.path("")).arg("--config").arg(self.path("config.yaml"));
        command.args(flags);
        command
    }

    /// Kills the process if it runs, starts another, and waits until its log has a text.
    pub(crate) fn start(&mut self, mut command: Command, text: &str) -> Result<()> {
        self.stop();
        let mut process = ProcessGuard::spawn(command.stderr(File::create(self.path("log"))?))?;
        let mut has_ended = || !matches!(process.child().try_wait(), Ok(None));
        let waited = Limited::seconds(120).until(text, || self.log().contains(text) || has_ended());
        ensure!(waited.is_ok() && self.log().contains(text), "{}", self.log());
        self.process = Some(process);
        Ok(())
    }

    pub(crate) fn stop(&mut self) {
        self.process = None;
    }

    pub(crate) fn join(&mut self, url: &str, token: &str) -> Result<()> {
        self.start(self.command(&["--server", url, "--token", token]), "joined the cluster")
    }

    /// Asserts that the machine ends with an error that has a text.
    pub(crate) fn is_refused(&self, flags: &[&str], expected: &str) -> Result<()> {
        let output = Limited::seconds(120).output(&mut self.command(flags))?;
        let message = String::from_utf8_lossy(&output.stderr);
        ensure!(
            !output.status.success() && message.contains(expected),
            "not {expected:?}: {message}"
        );
        Ok(())
    }

    /// Returns the client that the agent's node would have.
    pub(crate) fn node_client(&self) -> Result<Client> {
        let config = Config::load(Some(&self.path("agent/cred/node.kubeconfig")), None)?;
        Ok(Client::new(&config, "test")?)
    }
}

impl Cluster {
    /// Returns the token in a file of the server's directory.
    pub(crate) fn token(&self, file: &str) -> Result<String> {
        Ok(fs::read_to_string(self.path("server").join(file))?.trim().to_owned())
    }
}
