//! Steps on the container host OS, which `isopod host cluster-step` carries out.

use std::io;
use std::process::{Output, Stdio};
use std::time::Duration;

use super::OsRelease;
use super::failure::StepError;

const REBOOT_TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the running release, or `None` if the host does not report one.
pub(super) async fn release() -> Option<OsRelease> {
    let output = match run_to_success(&["status"]).await {
        Ok(output) => output,
        Err(StepError::HostCommand(error)) => {
            tracing::warn!("upgrade: cannot ask for the host's release: {error}");
            return None;
        }
        // This is the normal result on every system but the container host OS.
        Err(error) => {
            tracing::debug!("upgrade: the host reports no release: {error}");
            return None;
        }
    };
    serde_json::from_slice(&output.stdout)
        .inspect_err(|error| tracing::warn!("upgrade: cannot parse the host's release: {error}"))
        .ok()
}

/// Returns the ID that the kernel gives to the current boot, or an empty one if it is unreadable.
pub(super) fn boot_id() -> String {
    match std::fs::read_to_string("/proc/sys/kernel/random/boot_id") {
        Ok(id) => id.trim().to_owned(),
        Err(error) => {
            tracing::warn!("upgrade: cannot read the boot ID: {error}");
            String::new()
        }
    }
}

/// Changes the release and reboots. It returns only if nothing had to change, or on failure.
pub(super) async fn change(arguments: &[&str]) -> Result<(), StepError> {
    let output = run(arguments).await.map_err(StepError::HostCommand)?;
    match output.status.code() {
        Some(0) if output.stdout.ends_with(b"unchanged\n") => Ok(()),
        // The shutdown may kill the command before it exits.
        Some(0) | None => {
            tokio::time::sleep(REBOOT_TIMEOUT).await;
            Err(StepError::NoReboot)
        }
        Some(_) => Err(failure(&output)),
    }
}

/// The result of [`stage`].
pub(super) enum Staged {
    Written,
    AlreadyRunning,
}

/// Writes a release to the other slot, without a reboot.
pub(super) async fn stage(image: &str) -> Result<Staged, StepError> {
    let output = run_to_success(&["stage", "--", image]).await?;
    Ok(if output.stdout.ends_with(b"unchanged\n") {
        Staged::AlreadyRunning
    } else {
        Staged::Written
    })
}

/// Discards the release of [`stage`], if there is one.
pub(super) async fn unstage() -> Result<(), StepError> {
    run_to_success(&["unstage"]).await.map(drop)
}

async fn run_to_success(arguments: &[&str]) -> Result<Output, StepError> {
    let output = run(arguments).await.map_err(StepError::HostCommand)?;
    if output.status.success() { Ok(output) } else { Err(failure(&output)) }
}

fn failure(output: &Output) -> StepError {
    let message = String::from_utf8_lossy(&output.stderr);
    let line = message.trim().lines().last().unwrap_or("the update failed");
    StepError::HostUpdate(line.to_owned())
}

/// Waits for the verdict on a release after a reboot. A host that rejects it reboots once more.
pub(super) async fn await_verdict(earlier_version: &str) -> Result<(), StepError> {
    loop {
        match release().await {
            Some(release) if release.version == earlier_version => {
                return Err(StepError::ReleaseRejected(release.version));
            }
            Some(release) if release.state == "good" => return Ok(()),
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

async fn run(arguments: &[&str]) -> io::Result<Output> {
    let mut command = tokio::process::Command::new("/proc/self/exe");
    command.arg0("isopod").args(["host", "cluster-step"]).args(arguments);
    command.stdin(Stdio::null()).output().await
}
