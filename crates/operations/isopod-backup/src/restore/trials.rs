//! Makes sure that a trial's containers, volumes and files are removed, however its command ends.
//!
//! That command holds the machine's [`State`] lock throughout. So a trial that another process finds
//! while it holds the lock has been abandoned.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, Once};
use std::time::Duration;

use anyhow::{Context, Result};
use isopod_base::lock;
use isopod_client::api::{RemoveOptions, optional};
use isopod_client::{Endpoint, PLAIN_PORT};
use isopod_docker_types::Filters;
use tokio::signal::unix::{SignalKind, signal};

use crate::engine::{Engine, TRIAL_LABEL};
use crate::output::{note, warn};
use crate::state::State;

/// The directory of a trial's files, in the engine's data root. It exists as long as the trial does.
const DIRECTORY: &str = "backup/verify";

pub(crate) const GUARD_COMMAND: &str = "trial-guard";
const GUARD_ATTEMPTS: u32 = 50;
const GUARD_PAUSE: Duration = Duration::from_millis(200);

/// A child process that removes the trial if this one is killed. Dropping it ends the child.
struct Guard(Child);

/// The engine on which this process has a trial now.
static ACTIVE: Mutex<Option<Engine>> = Mutex::new(None);

/// Runs a trial in its directory, and removes it afterwards or when a signal ends the process.
pub(super) fn run(engine: &Engine, trial: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    remove(engine)?;
    let directory = engine.data_root()?.join(DIRECTORY);
    let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
    created.with_context(|| format!("cannot create {}", directory.display()))?;

    watch_signals(engine)?;
    let _guard = Guard::start(engine)?;
    *lock(&ACTIVE) = Some(engine.clone());
    let result = trial(&directory);

    // After a signal, the watcher keeps this lock until the process exits. So a trial that the
    // watcher has removed is not recorded as failed.
    let mut active = lock(&ACTIVE);
    let removed = remove(engine);
    *active = None;

    if let (Err(_), Err(error)) = (&result, &removed) {
        warn(format!("{error:#}"));
    }
    result.and(removed)
}

/// Removes the trial of a command that was killed, if there is one.
pub(crate) fn remove_abandoned(engine: &Engine, _held: &State) -> Result<()> {
    let directory = engine.data_root()?.join(DIRECTORY);
    if !directory.try_exists().with_context(|| format!("cannot read {}", directory.display()))? {
        return Ok(());
    }
    note("Removing the trial of an interrupted verification");
    remove(engine)
}

/// Runs the guard, whose standard input the kernel closes however the trial's owner ends.
pub(crate) fn guard_main(endpoint: &str) -> Result<()> {
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink())?;
    let engine = Engine::at(Endpoint::parse(endpoint, PLAIN_PORT)?, false)?;

    // The kernel releases the owner's lock a moment after it closes the pipe, so this retries. If the
    // lock stays taken, another command has it and removes the trial itself.
    for _ in 0..GUARD_ATTEMPTS {
        if let Some(state) = State::try_take_turn()? {
            return remove_abandoned(&engine, &state);
        }
        std::thread::sleep(GUARD_PAUSE);
    }
    Ok(())
}

impl Guard {
    fn start(engine: &Engine) -> Result<Self> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("isopod").args(["backup", GUARD_COMMAND, &engine.client.endpoint.to_string()]);
        // A signal to the owner's process group must not reach it.
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        command.spawn().map(Self).context("cannot start the process that guards the trial")
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // Both fail only if it has ended already.
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

/// Starts the thread that removes the active trial and exits on SIGTERM or SIGINT. Tokio cannot
/// uninstall a signal handler, so this thread serves all trials, and also exits when none is active.
fn watch_signals(engine: &Engine) -> Result<()> {
    static WATCHER: Once = Once::new();
    if WATCHER.is_completed() {
        return Ok(());
    }

    let context = engine.runtime.enter();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    drop(context);

    let runtime = engine.runtime.clone();
    let watch = move || {
        let received = runtime.block_on(async {
            tokio::select! {
                _ = terminate.recv() => SignalKind::terminate(),
                _ = interrupt.recv() => SignalKind::interrupt(),
            }
        });

        // The directory stays: the trial may be creating something, which the next command then finds.
        let active = lock(&ACTIVE);
        if let Some(Err(error)) = active.as_ref().map(remove_objects) {
            warn(format!("cannot remove the trial: {error:#}"));
        }
        std::process::exit(128 + received.as_raw_value());
    };
    WATCHER.call_once(|| drop(std::thread::spawn(watch)));
    Ok(())
}

fn remove(engine: &Engine) -> Result<()> {
    let remove = || {
        remove_objects(engine)?;
        let directory = engine.data_root()?.join(DIRECTORY);
        if directory.try_exists()? {
            std::fs::remove_dir_all(directory)?;
        }
        anyhow::Ok(())
    };
    remove().context("cannot remove the trial")
}

fn remove_objects(engine: &Engine) -> Result<()> {
    super::application::trial::remove(engine, &engine.data_root()?.join(DIRECTORY))?;

    let mut trials = Filters::default();
    trials.add("label", TRIAL_LABEL);
    let client = &engine.client;

    engine.run(async {
        for container in client.containers().list(true, &trials).await? {
            let options = RemoveOptions { force: true, volumes: false };
            optional(client.containers().remove(&container.id, options).await)?;
        }
        for volume in client.volumes().list(&trials).await? {
            client.volumes().remove(&volume.name).await?;
        }
        for network in client.networks().list(&trials).await? {
            client.networks().remove(&network.id).await?;
        }
        Ok(())
    })
}
