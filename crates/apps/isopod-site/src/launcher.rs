//! Keeps one agent running on a machine whose site has a record.
//!
//! The engine starts the agent, so the agent needs no systemd unit. The agent outlives the engine in
//! order to report the engine's failure. It ends when the next engine, which may be of another
//! release, starts a new agent.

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

/// Runs an agent whenever the site has a record, and restarts it when it ends.
fn supervise() {
    loop {
        match store::exists() {
            Ok(true) => {
                let mut agent = crate::own_command(agent::PART);
                agent.env_remove(isopod_base::ssh::REMOTE_NAME).env_remove("NOTIFY_SOCKET");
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
    /// Replaces the token, which asks the present agent to end, and waits for its lock.
    ///
    /// If a newer agent replaces the token meanwhile, this returns without the lock, and
    /// [`Self::lasts`] is false from the start.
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

    /// Returns whether this is still the newest agent. An unreadable token ends the tenure too: it
    /// may be that of a successor, and a running engine starts a new agent anyway.
    pub(crate) fn lasts(&self) -> bool {
        std::fs::read_to_string(token_path()).is_ok_and(|token| token == self.token)
    }
}

fn token_path() -> PathBuf {
    Path::new(RUN_DIRECTORY).join("newest-agent")
}

/// Returns whether an agent holds its lock. An error counts as "no", which hides no failure: the
/// callers then report a problem.
pub(crate) fn is_agent_running() -> bool {
    let lock = File::open(Path::new(RUN_DIRECTORY).join("agent.lock"));
    lock.is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

/// Waits until the engine has started an agent.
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
