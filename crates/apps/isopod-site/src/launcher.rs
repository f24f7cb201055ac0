//! Keeps one agent running on a machine whose site has a record.
//!
//! The engine starts it, so it needs no unit. It outlives that engine to report its failure, and
//! makes way for the agent of the next one, which may be another release.

use std::fs::{File, TryLockError};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::{RUN_DIRECTORY, agent, document, store};

const POLL_INTERVAL: Duration = Duration::from_secs(5);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(200);
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts the thread that starts agents, if `exec_root` is that of the system's engine.
pub fn launch_agent(exec_root: &Path) {
    if Path::new(RUN_DIRECTORY).parent() != Some(exec_root) {
        return;
    }
    if let Err(error) = std::thread::Builder::new().name("site".to_owned()).spawn(supervise) {
        tracing::error!(%error, "cannot start the site's agent");
    }
}

fn supervise() {
    loop {
        match store::exists() {
            Ok(true) => {
                let mut agent = crate::own_command(agent::PART);
                agent.env_remove(isopod_status::monitor::REMOTE_NAME).env_remove("NOTIFY_SOCKET");
                agent.env_remove("ISOPOD_HOST").env_remove("DOCKER_HOST");
                let ended = agent.process_group(0).stdin(Stdio::null()).status();
                tracing::warn!(?ended, "the site's agent has ended");
            }
            Ok(false) => {}
            Err(error) => tracing::debug!("cannot look for the site's record: {error:#}"),
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// The right to be this machine's agent.
pub(crate) struct Tenure {
    lock: File,
    token: String,
}

impl Tenure {
    /// Asks the present agent to end, and waits for that, or until a newer one asks the same.
    pub(crate) fn claim() -> Result<Self> {
        let tenure = Self { lock: store::lock_file("agent")?, token: isopod_base::id::full() };
        document::write_text(&token_path(), &tenure.token)?;

        loop {
            match tenure.lock.try_lock() {
                Err(TryLockError::WouldBlock) if tenure.lasts() => {
                    std::thread::sleep(LOCK_POLL_INTERVAL);
                }
                Ok(()) | Err(TryLockError::WouldBlock) => return Ok(tenure),
                Err(TryLockError::Error(error)) => {
                    return Err(error).context("cannot take the agent's lock");
                }
            }
        }
    }

    pub(crate) fn lasts(&self) -> bool {
        std::fs::read_to_string(token_path()).is_ok_and(|token| token == self.token)
    }
}

fn token_path() -> PathBuf {
    Path::new(RUN_DIRECTORY).join("newest-agent")
}

pub(crate) fn is_agent_running() -> bool {
    let lock = File::open(Path::new(RUN_DIRECTORY).join("agent.lock"));
    lock.is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

pub(crate) fn await_agent() -> Result<()> {
    let began = Instant::now();
    while !is_agent_running() {
        ensure!(
            began.elapsed() < START_TIMEOUT,
            "the settings are stored, but the engine does not act on them: restart it, with its default exec-root"
        );
        std::thread::sleep(LOCK_POLL_INTERVAL);
    }
    Ok(())
}
