//! The systemd units that run the default installation.

use std::io::ErrorKind;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use isopod_client::ServiceManager;

use crate::installation::Installation;
use crate::phase::Step;

/// The units in the order of stopping: the engine's come after those that use it.
pub(crate) const UNITS: [&str; 6] = [
    "isopod-backup.timer",
    "isopod-backup.service",
    "isopod-server.service",
    "isopod-agent.service",
    "isopod.socket",
    "isopod.service",
];
const AUTOSTART: &str = "isopod-autostart.service";
/// systemd's record of the last run of a timer with `Persistent=true`.
const TIMER_STAMP: &str = "/var/lib/systemd/timers/stamp-isopod-backup.timer";

/// Disables and stops the units. Containers outlive them.
pub(crate) fn survey(installation: &Installation) -> Result<Vec<Step>> {
    let is_user_manager = installation.is_rootless;
    let manager = ServiceManager::detect();
    let has_systemd = matches!(manager, Some(ServiceManager::Systemd));
    if !installation.is_default || (is_user_manager && !has_systemd) {
        return Ok(Vec::new());
    }

    let step = |verb: &'static str, unit: &'static str| {
        Step::new(format!("{verb} {unit}"), move || {
            systemctl(is_user_manager, &[verb, "--quiet", unit])
        })
    };
    let is_enabled =
        |unit: &&str| query(is_user_manager, "is-enabled", unit).starts_with("enabled");
    let mut steps =
        Vec::from_iter(UNITS.into_iter().filter(is_enabled).map(|it| step("disable", it)));

    let is_running = |unit: &&str| {
        manager.is_some()
            && !matches!(
                query(is_user_manager, "is-active", unit).as_str(),
                "" | "inactive" | "failed"
            )
    };
    steps.extend(UNITS.into_iter().filter(is_running).map(|unit| step("stop", unit)));
    Ok(steps)
}

/// Deletes the backup timer's stamp, which systemd keeps after the unit is gone.
pub(crate) fn survey_stamp(installation: &Installation) -> Result<Vec<Step>> {
    Ok(if installation.is_system() { delete_stamp(Path::new(TIMER_STAMP)) } else { Vec::new() })
}

fn delete_stamp(stamp: &Path) -> Vec<Step> {
    // A stamp that is overlooked does no harm: it only holds a time.
    if !stamp.is_file() {
        return Vec::new();
    }
    let description = format!("delete {}", stamp.display());
    let stamp = stamp.to_owned();
    vec![Step::new(description, move || Ok(std::fs::remove_file(&stamp)?))]
}

/// Returns whether the package will start this user's engine at the next login. The answer only
/// decides about a hint, so any failure counts as no.
pub(crate) fn starts_at_login(installation: &Installation) -> bool {
    installation.is_default
        && installation.is_rootless
        && installation.data_root.join("containers").is_dir()
        && query(true, "is-enabled", AUTOSTART) == "static"
}

/// Runs `systemctl`, for the user's manager or the system's.
pub(crate) fn systemctl(is_user_manager: bool, arguments: &[&str]) -> Result<()> {
    let output = command(is_user_manager).args(arguments).output().context("run systemctl")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

/// Returns systemctl's answer, or nothing if there is no such program, manager or unit.
fn query(is_user_manager: bool, question: &str, unit: &str) -> String {
    match command(is_user_manager).args([question, unit]).output() {
        Ok(output) => String::from_utf8_lossy(&output.stdout).trim().to_owned(),
        Err(error) => {
            // A missing program gives EACCES if `PATH` has a directory that cannot be searched.
            if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) {
                crate::warn(format_args!("cannot run systemctl {question} {unit}: {error}"));
            }
            String::new()
        }
    }
}

fn command(is_user_manager: bool) -> Command {
    let mut command = Command::new("systemctl");
    command.args(is_user_manager.then_some("--user")).stdin(Stdio::null());
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stamp_is_deleted_once() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let stamp = directory.path().join("stamp-isopod-backup.timer");
        std::fs::write(&stamp, "")?;

        crate::phase::execute(&delete_stamp(&stamp))?;
        assert!(!stamp.exists());
        assert!(delete_stamp(&stamp).is_empty());
        Ok(())
    }
}
