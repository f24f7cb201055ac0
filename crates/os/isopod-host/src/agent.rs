//! `agent`: judges a new release's health, then polls for updates and coordinates reboots.

use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_base::files;
use isopod_base::times::Timestamp;
use isopod_fleet::FleetLock;
use isopod_init_config::{Request, State};

use crate::baseline::Baseline;
use crate::host::{DISK_FLAGS, Host, ROOT_FLAGS};
use crate::image::BACKUP_UNIT;
use crate::mirror::Mirror;
use crate::settings::{SETTINGS, Settings};
use crate::updates::{Accept, KNOWN_FAILURES, stage};
use crate::{Action, access, cluster_step};

/// Every program in this directory must succeed for a release to be healthy.
const HEALTH_CHECKS: &str = "/etc/isopod/health.d";
/// The console's login restarts after each session, and fails on a machine without a console.
pub(crate) const CONSOLE_UNIT: &str = "console-getty.service";
/// Says why automatic updates keep failing, or is empty.
pub(crate) const UPDATE_FAILURE: &str = "/run/isopod/host/update-failure";
/// The failures in a row that are reported. A registry may be down for a moment.
const REPORTED_FAILURES: u32 = 3;
const HEALTH_INTERVAL: Duration = Duration::from_secs(1);
/// The longest pause between attempts to reboot or to free the reboot slot.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) static AGENT: Action = Action {
    names: &["agent"],
    summary: "Confirm or reject a new release, and update automatically (init runs this)",
    flags: &[ROOT_FLAGS, DISK_FLAGS],
    run: |(), flags| run(&Host::with_disk(&flags)),
    ..Action::DEFAULT
};

fn run(host: &Host) -> Result<()> {
    keep_esp_mounted(host);
    let is_on_trial = host.slots()?.running().tries_left.is_some();
    if is_on_trial {
        // Unreadable settings must not keep a release on trial for ever.
        let settings = read_settings(host).unwrap_or_else(|error| {
            tracing::warn!("the health check uses the default settings: {error:#}");
            Settings::default()
        });
        if let Err(reason) = await_health(host, &settings) {
            tracing::error!("the new release is not healthy, so the host falls back: {reason:#}");
            host.change_slots(|slots| slots.roll_back().map(drop))?;
            return reboot(host);
        }
        host.change_slots(|slots| slots.confirm())?;
        tracing::info!("the new release is healthy");
    }
    update_until_reboot(host)
}

fn read_settings(host: &Host) -> Result<Settings> {
    Settings::parse(&host.root.read(SETTINGS)?)
}

/// Polls for releases, and reboots into one once the settings and FleetLock allow it.
fn update_until_reboot(host: &Host) -> Result<()> {
    // After a coordinated reboot, the host still has its FleetLock slot.
    let mut may_hold_slot = true;
    let mut last_check = None::<Instant>;
    let mut failures = 0;
    loop {
        keep_esp_mounted(host);
        warn_on_failure(access::refresh(host));
        let settings = read_settings(host)?;
        let id = host.root.read("/etc/machine-id")?;
        let lock =
            settings.fleet_lock.as_ref().map(|url| FleetLock::new(url, &settings.group, id.trim()));
        if may_hold_slot && release_slot(lock.as_ref()) {
            may_hold_slot = false;
        }

        // `isopod cluster upgrade` reboots into its release after it has drained the node.
        let is_cluster_upgrade = cluster_step::staged_image(host)?.is_some();
        let is_due = last_check.is_none_or(|time| time.elapsed() >= settings.interval);
        match &settings.image {
            Some(image) if is_due && !is_cluster_upgrade => {
                last_check = Some(Instant::now());
                warn_on_failure(poll(host, image, &mut failures));
            }
            None if failures > 0 => {
                failures = 0;
                warn_on_failure(report_update_failure(host, ""));
            }
            _ => {}
        }

        // A release that has not used up its boot attempts waits for a reboot.
        let staged = host.slots()?.passive().filter(|entry| entry.tries_left > Some(0)).cloned();
        // The baseline is recorded on every round, because the reboot may come days after the
        // download, and the host's addresses and workloads change meanwhile.
        if let Some(release) = staged.as_ref().and_then(|entry| entry.root_hash()) {
            warn_on_failure(Baseline::record(host, release));
        }

        if staged.is_some() && !is_cluster_upgrade && allows_reboot_now(&settings) {
            if acquire_slot(lock.as_ref()) {
                return reboot(host);
            }
            // The request may have taken the slot although its answer was lost.
            may_hold_slot = true;
        }
        sleep(settings.interval.clamp(HEALTH_INTERVAL, RETRY_INTERVAL));
    }
}

/// Asks FleetLock for a reboot slot, and returns whether the host may reboot.
fn acquire_slot(lock: Option<&FleetLock>) -> bool {
    lock.is_none_or(|lock| succeeds(lock.acquire().map_err(Into::into)))
}

/// Gives the reboot slot back, and returns whether the host is now sure to hold none.
fn release_slot(lock: Option<&FleetLock>) -> bool {
    lock.is_none_or(|lock| succeeds(lock.release().map_err(Into::into)))
}

/// Tests whether automatic updates and reboots are on, and a reboot window is open.
fn allows_reboot_now(settings: &Settings) -> bool {
    let now = Timestamp::now().seconds();
    let is_open =
        settings.windows.is_empty() || settings.windows.iter().any(|window| window.contains(now));
    settings.image.is_some() && settings.reboot && is_open
}

/// Stages a newer release, and counts the failures in a row.
fn poll(host: &Host, image: &str, failures: &mut u32) -> Result<()> {
    let Err(error) = stage(host, image, Accept::Newer) else {
        *failures = 0;
        return report_update_failure(host, "");
    };

    *failures += 1;
    if *failures >= REPORTED_FAILURES {
        let message = format!("the last {failures} updates from {image} have failed: {error:#}");
        report_update_failure(host, &message)?;
    }
    Err(error)
}

fn report_update_failure(host: &Host, message: &str) -> Result<()> {
    Ok(host.root.write(UPDATE_FAILURE, message.as_bytes(), 0o644)?)
}

fn keep_esp_mounted(host: &Host) {
    if let Some(mirror) = Mirror::of(host) {
        warn_on_failure(mirror.follow_survivor(host));
    }
}

/// Logs the failure of a step that the agent can go on without.
fn warn_on_failure(outcome: Result<()>) {
    succeeds(outcome);
}

/// Logs a failure, and returns whether there was none.
fn succeeds(outcome: Result<()>) -> bool {
    outcome.inspect_err(|error| tracing::warn!("{error:#}")).is_ok()
}

fn reboot(host: &Host) -> Result<()> {
    Ok(host.init()?.send(&Request::Reboot).map(drop)?)
}

/// Waits until every check has passed, and nothing has restarted, for `healthy_for`. The first
/// setback after `health_timeout` is returned as an error.
fn await_health(host: &Host, settings: &Settings) -> Result<()> {
    let release = host.slots()?.running().root_hash().unwrap_or_default().to_owned();
    // Without a baseline, the host only needs some address.
    let mut baseline = Baseline::read(host, &release).unwrap_or_default();

    let deadline = Instant::now() + settings.health_timeout;
    let mut healthy_since = Instant::now();
    let mut last_restarts = None;
    loop {
        let outcome = check_health(host, &mut baseline, deadline + settings.healthy_for);
        // A failed check has no count of restarts. Before the deadline it only restarts the wait.
        let restarts = outcome.as_ref().ok().copied();
        let is_still_healthy = restarts.is_some() && restarts == last_restarts;
        if is_still_healthy {
            if healthy_since.elapsed() >= settings.healthy_for {
                return Ok(());
            }
        } else if Instant::now() > deadline {
            outcome?;
            bail!("units or containers keep restarting");
        } else {
            healthy_since = Instant::now();
            last_restarts = restarts;
        }
        sleep(HEALTH_INTERVAL);
    }
}

/// Tells whether a unit in this state counts as healthy.
pub(crate) fn is_settled(state: State) -> bool {
    matches!(state, State::Active | State::Finished | State::Skipped | State::Inactive)
}

/// Checks the units and the baseline, and runs the health programs. Returns the number of restarts
/// so far.
fn check_health(host: &Host, baseline: &mut Baseline, deadline: Instant) -> Result<u32> {
    let known = host.root.read(KNOWN_FAILURES)?;
    let mut units = host.init()?.status()?;
    // A backup that was missed begins at the boot. It may run for long, and fail for remote reasons.
    let exempt = || known.lines().chain([CONSOLE_UNIT, BACKUP_UNIT]);
    units.retain(|unit| exempt().all(|name| name != unit.name));
    for unit in &units {
        ensure!(is_settled(unit.state), "{} is {}", unit.name, unit.state.as_str());
    }
    let workload_restarts = baseline.check(host)?;

    run_health_programs(host, deadline)?;
    Ok(workload_restarts + units.iter().map(|unit| unit.restarts).sum::<u32>())
}

/// Fails unless every health program succeeds. One that still runs at the deadline is killed.
fn run_health_programs(host: &Host, deadline: Instant) -> Result<()> {
    for path in files::list(&host.path(HEALTH_CHECKS)?)? {
        let child = Command::new(&path).stdin(Stdio::null()).spawn();
        let mut child = child.with_context(|| format!("cannot run {}", path.display()))?;
        while child.try_wait()?.is_none() && Instant::now() < deadline {
            sleep(Duration::from_millis(50));
        }
        child.kill()?;
        ensure!(child.wait()?.success(), "{} failed", path.display());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use isopod_command::Parsed;
    use isopod_ignition::Root;

    use super::*;

    #[test]
    fn health_checks_that_cannot_be_listed_have_not_passed() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let mut host = Host::new(&Parsed::default());
        host.root = Root::new(directory.path());
        run_health_programs(&host, Instant::now())?;

        host.root.write(HEALTH_CHECKS, b"not a directory", 0o644)?;
        assert!(run_health_programs(&host, Instant::now()).is_err());
        Ok(())
    }
}
