//! The trial of a new binary, which the old binary supervises.
//!
//! The supervisor of a machine re-executes itself as [`TRIAL_COMMAND`], keeping its process ID, and
//! runs the new binary as a child with the original arguments. Only after that child has reached
//! the cluster does the new file replace the installed one. A crash or power cut before that
//! therefore leaves the old binary in force.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use isopod_base::files::{self, FileError};
use rustix::process::{Pid, Signal, WaitOptions, kill_process};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};

use super::Step;

/// The name of the internal command that calls [`run_trial`].
pub const TRIAL_COMMAND: &str = "kube-upgrade-trial";

const STATE_FILE: &str = "state.json";
const STATE_VERSION: u32 = 1;
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// A machine's last step, in `DATA-DIR/upgrade/state.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct State {
    version: u32,
    pub(super) step: Step,
    pub(super) progress: Progress,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Progress {
    /// The new binary is running, or about to.
    Trial,
    /// The new binary has reached the cluster and exited.
    Confirmed,
    /// An OS release is being installed. These are the boot and the version from before.
    Rebooting { boot: String, version: String },
    /// The step has ended, with this error if it failed.
    Finished(Option<String>),
}

impl State {
    pub(super) fn new(step: Step, progress: Progress) -> Self {
        Self { version: STATE_VERSION, step, progress }
    }

    /// Reads the state. One that is unreadable counts as none, since steps can be repeated.
    pub(super) fn load(directory: &Path) -> Option<Self> {
        let state: Self =
            serde_json::from_slice(&std::fs::read(directory.join(STATE_FILE)).ok()?).ok()?;
        (state.version == STATE_VERSION).then_some(state)
    }

    pub(super) fn save(&self, directory: &Path) -> Result<(), FileError> {
        crate::snapshot::create_private_directory(directory)?;
        let json = serde_json::to_vec(self).expect("the state has only plain fields");
        files::replace(&directory.join(STATE_FILE), &json, 0o600)
    }
}

/// Returns the path of the new binary during its trial, in the installed one's file system.
pub(super) fn staged_path(installed: &Path) -> PathBuf {
    installed
        .with_file_name(format!(".{}.new", installed.file_name().unwrap_or_default().display()))
}

/// Replaces this process by the supervisor of a trial. It returns only on failure.
pub(super) fn begin(directory: &Path, installed: &Path) -> io::Error {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("isopod").arg(TRIAL_COMMAND).args([directory, installed]);
    command.args(std::env::args_os()).exec()
}

/// Runs a trial, and then executes the binary that is in force. `arguments` are the state's
/// directory, the installed binary and the original command line. It returns `Ok` if it is stopped.
pub async fn run_trial(arguments: &[OsString]) -> io::Result<()> {
    let [directory, installed, name, arguments @ ..] = arguments else {
        return Err(io::Error::other("isopod starts this command by itself"));
    };
    let directory = Path::new(directory);
    let installed = Path::new(installed);
    let staged = staged_path(installed);
    let command = |program: &Path| {
        let mut command = Command::new(program);
        command.arg0(name).args(arguments);
        command
    };
    let mut state =
        State::load(directory).ok_or_else(|| io::Error::other("no trial is in progress"))?;
    let timeout = Duration::from_secs(state.step.timeout_s);
    let ending = supervise(command(&staged), timeout).await;

    let is_confirmed = State::load(directory).is_some_and(|it| it.progress == Progress::Confirmed);
    let verdict = match ending {
        Ok(None) => return std::fs::remove_file(&staged),
        _ if is_confirmed => {
            install(&staged, installed).map_err(|error| isopod_base::chain(&error).to_string())
        }
        Ok(Some(ending)) => Err(format!("the new binary {ending}")),
        Err(error) => Err(format!("the new binary cannot be started: {error}")),
    };
    // The processes that the new binary replaced were children of this one.
    while let Ok(Some(_)) = rustix::process::wait(WaitOptions::NOHANG) {}
    let Err(cause) = verdict else { return Err(command(installed).exec()) };

    tracing::error!("{cause}; returning to the previous one");
    // The return to the previous binary must go on even if the staged one stays.
    std::fs::remove_file(&staged).ok();
    state.progress = Progress::Finished(Some(cause));
    // Without this record, the old binary reports an interrupted trial.
    state.save(directory).ok();
    let _ = command(installed).exec();
    Err(command(Path::new("/proc/self/exe")).exec())
}

/// Runs the new binary, and describes how it ended. Returns `None` if this process must stop.
async fn supervise(mut command: Command, timeout: Duration) -> io::Result<Option<String>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    command.env_remove("NOTIFY_SOCKET");
    let mut child = tokio::process::Command::from(command).spawn()?;
    let ending = tokio::select! {
        status = child.wait() => return Ok(Some(format!("ended with {}", status?))),
        () = tokio::time::sleep(timeout) => Some(format!("did not reach the cluster within {} s", timeout.as_secs())),
        _ = terminate.recv() => None,
        _ = interrupt.recv() => None,
    };
    if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        // This fails only if the child has already exited.
        kill_process(pid, Signal::TERM).ok();
    }
    if tokio::time::timeout(STOP_TIMEOUT, child.wait()).await.is_err() {
        child.kill().await?;
    }
    Ok(ending)
}

fn install(staged: &Path, installed: &Path) -> Result<(), FileError> {
    std::fs::rename(staged, installed).map_err(FileError::at("replace", installed))?;
    // The new binary is in force now, even if the rename is not durable yet.
    files::sync_directory(installed.parent().unwrap_or(installed)).ok();
    Ok(())
}
