//! Pauses containers through a child process, which unpauses them when the backup ends in any way.
//!
//! The guard lists the containers in a journal before it pauses them. If it is killed too, the next
//! backup or `isopod backup resume` unpauses them.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use isopod_base::{Backoff, files, stored};
use isopod_client::{Endpoint, PLAIN_PORT};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};

use crate::engine::{Engine, WORKER_ENDPOINT};
use crate::output::note;
use crate::settings::variable;

pub(crate) const GUARD_COMMAND: &str = "pause-guard";
const READY: &str = "paused\n";
/// The guard's exit code if it unpaused before it was asked to.
const ENDED_EARLY_CODE: i32 = 3;
const JOURNAL_VERSION: u32 = 1;
const UNPAUSE_ATTEMPTS: u32 = 12;

/// Containers that stay paused until this is released or dropped.
pub(crate) struct Pause {
    guard: Child,
}

#[derive(Serialize, Deserialize)]
struct Journal {
    version: u32,
    endpoint: String,
    containers: Vec<String>,
}

impl Pause {
    pub(crate) fn begin(
        engine: &Engine,
        ids: &[&str],
        journal: &Path,
        limit: Duration,
    ) -> Result<Self> {
        let guard = Command::new("/proc/self/exe")
            .arg0("isopod")
            .args(["backup", GUARD_COMMAND, &engine.client.endpoint.to_string()])
            .arg(journal)
            .arg(limit.as_millis().to_string())
            .args(ids)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // A signal to the backup's process group must not reach it.
            .process_group(0)
            .spawn();
        let mut pause = Self { guard: guard.context("cannot start the process that pauses")? };

        let mut answer = String::new();
        BufReader::new(pause.guard.stdout.take().expect("it is piped")).read_line(&mut answer)?;
        ensure!(answer == READY, "cannot pause the containers");
        Ok(pause)
    }

    /// Unpauses the containers, and returns whether they were paused until now.
    pub(crate) fn release(mut self, journal: &Path) -> Result<bool> {
        // Waiting closes the guard's standard input, which is its signal.
        let status = self.guard.wait()?;
        if ![Some(0), Some(ENDED_EARLY_CODE)].contains(&status.code()) {
            resume(journal)?;
        }
        Ok(status.success())
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        // The guard reports its own errors. This only waits for it and reaps it.
        self.guard.wait().ok();
    }
}

/// Runs the guard: `ENDPOINT JOURNAL MILLISECONDS ID...`.
pub(crate) fn guard_main(arguments: &[String]) -> Result<i32> {
    let [endpoint, journal_path, limit_ms, ids @ ..] = arguments else {
        bail!("{GUARD_COMMAND} is internal to `isopod backup`");
    };
    let limit = Duration::from_millis(limit_ms.parse()?);
    let engine = Engine::at(Endpoint::parse(endpoint, PLAIN_PORT)?, false)?;
    let journal_path = Path::new(journal_path);

    let context = engine.runtime.enter();
    let mut terminate = signal(SignalKind::terminate())?;
    let _ignored = [signal(SignalKind::interrupt())?, signal(SignalKind::hangup())?];
    drop(context);

    let journal =
        Journal { version: JOURNAL_VERSION, endpoint: endpoint.clone(), containers: ids.to_vec() };
    if let Err(error) = files::replace(journal_path, &serde_json::to_vec(&journal)?, 0o600) {
        // A full disk must not prevent the backup. This process still unpauses.
        crate::output::warn(isopod_base::chain(&error).to_string());
    }

    let held = pause_all(&engine, ids).map(|()| {
        // If the backup has died, its closed pipe ends the wait below.
        std::io::stdout().write_all(READY.as_bytes()).ok();
        let (sender, released) = tokio::sync::oneshot::channel();
        std::thread::spawn(move || sender.send(std::io::stdin().read(&mut [0])));
        engine.run(async {
            tokio::select! {
                _ = released => 0,
                _ = terminate.recv() => ENDED_EARLY_CODE,
                () = tokio::time::sleep(limit) => ENDED_EARLY_CODE,
            }
        })
    });

    unpause_all(&engine, ids)?;
    // The containers run again, so a journal that stays only repeats the unpausing.
    std::fs::remove_file(journal_path).ok();
    held
}

/// Unpauses the containers in a journal that a killed guard has left.
pub(crate) fn resume(journal_path: &Path) -> Result<()> {
    let context = || format!("cannot unpause the containers in {}", journal_path.display());
    let journal = stored::read::<Journal>(journal_path, JOURNAL_VERSION).with_context(context)?;
    let Some(journal) = journal else { return Ok(()) };

    note("Unpausing the containers of an interrupted backup");
    // Only a worker can reach its socket.
    let named = if journal.endpoint == WORKER_ENDPOINT {
        variable("ISOPOD_HOST")
    } else {
        Some(journal.endpoint)
    };
    let endpoint = named.map(|text| Endpoint::parse(&text, PLAIN_PORT)).transpose()?;
    let engine = Engine::at(endpoint.unwrap_or_else(Endpoint::default_socket), false)?;
    unpause_all(&engine, &journal.containers).with_context(context)?;
    // As in the guard, a journal that stays only repeats the unpausing.
    std::fs::remove_file(journal_path).ok();
    Ok(())
}

fn pause_all(engine: &Engine, ids: &[String]) -> Result<()> {
    for id in ids {
        match engine.run(engine.client.containers().pause(id)) {
            // It has ended meanwhile. The backup looks for running writers again afterwards.
            Err(error) if error.is_not_found() || error.status() == Some(409) => {}
            paused => paused.with_context(|| format!("cannot pause container {id}"))?,
        }
    }
    Ok(())
}

/// Tries all containers, and repeats that while the engine restarts.
fn unpause_all(engine: &Engine, ids: &[String]) -> Result<()> {
    let unpause = |id: &String| -> Result<()> {
        if engine.find_container(id)?.is_some_and(|container| container.state.paused) {
            let unpaused = engine.run(engine.client.containers().unpause(id));
            unpaused.with_context(|| format!("cannot unpause container {id}"))?;
        }
        Ok(())
    };
    let round = || ids.iter().map(unpause).fold(Ok(()), Result::and);

    let mut backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(10), 0);
    for _ in 1..UNPAUSE_ATTEMPTS {
        if round().is_ok() {
            return Ok(());
        }
        std::thread::sleep(backoff.next_wait());
    }
    round()
}
