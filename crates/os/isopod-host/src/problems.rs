//! The problems that `status` reports: missing disks, failed units and updates, a full data
//! partition, a free-running clock.

use anyhow::Result;
use isopod_diagnosis::{Finding, Severity};
use isopod_init_config::{Kind, State, UnitStatus};

use crate::agent::{CONSOLE_UNIT, UPDATE_FAILURE};
use crate::host::Host;
use crate::rescue::RESCUE_REASON;
use crate::volumes::mdadm::{self, Health};
use crate::{mirror, reserve, timesync, volumes};

/// The number of restarts from which a unit that is restarting again counts as failing.
const CRASH_LOOP_RESTARTS: u32 = 3;

/// Examines the host.
pub(crate) fn find(host: &Host) -> Result<Vec<Finding>> {
    let mut problems = Vec::new();
    for file in [RESCUE_REASON, mirror::COPY_FAILURE, volumes::FAILURES] {
        problems.extend(host.root.read(file)?.lines().map(|line| Severity::Fault.of(line, line)));
    }
    let update_failure = host.root.read(UPDATE_FAILURE)?;
    if !update_failure.is_empty() {
        problems.push(Severity::Fault.of("updates", update_failure));
    }

    if host.is_running()? {
        problems.extend(mdadm::names().iter().filter_map(|name| missing_redundancy(name)));
    }
    match reserve::is_full(host) {
        Ok(false) => {}
        Ok(true) => {
            let message = "the data partition is full: isopod host repair makes room to clean up";
            problems.push(Severity::Fault.of("space", message));
        }
        Err(error) => {
            let message = format!("the data partition was not checked: {error:#}");
            problems.push(Severity::Unchecked.of("space", message));
        }
    }

    let units = match host.init()?.status() {
        Ok(units) => units,
        // A root that is only mounted has no init to ask.
        Err(_) if !host.is_running()? => Vec::new(),
        Err(error) => {
            let cause = isopod_base::chain(&error);
            let message = format!("the mounts and the clock were not checked: {cause}");
            problems.push(Severity::Unchecked.of("units", message));
            Vec::new()
        }
    };
    problems.extend(failed_units(&units));

    let keeps_time =
        units.iter().any(|unit| unit.name == timesync::UNIT && unit.state == State::Active);
    if keeps_time && !timesync::has_server(host)? {
        let message = format!("the clock drifts, because {}", timesync::NO_SERVER);
        problems.push(Severity::Note.of("clock", message));
    }
    Ok(problems)
}

fn missing_redundancy(array: &str) -> Option<Finding> {
    let (subject, remedy) = match array {
        mirror::ARRAY_NAME => ("the boot disks' mirror".into(), "isopod host mirror DISK".into()),
        _ => (format!("the array {array}"), format!("mdadm /dev/md/{array} --add DEVICE")),
    };
    let (severity, message) = match mdadm::health(array) {
        Health::Complete => return None,
        Health::Rebuilding => {
            (Severity::Note, format!("{subject} is being rebuilt: see /proc/mdstat"))
        }
        Health::Degraded => {
            (Severity::Fault, format!("{subject} lacks a disk: add one with {remedy}"))
        }
    };
    Some(severity.of(format!("array {array}"), message))
}

/// Describes the units that have failed or keep failing. Those that a mount holds back are named
/// with that mount.
fn failed_units(units: &[UnitStatus]) -> Vec<Finding> {
    let has_failed = |unit: &&UnitStatus| match unit.state {
        _ if unit.name == CONSOLE_UNIT => false,
        State::Restarting => unit.restarts >= CRASH_LOOP_RESTARTS,
        state => state == State::Failed,
    };
    let failed = || units.iter().filter(has_failed);

    let describe = |unit: &UnitStatus| {
        let name = &unit.name;
        let verb = if unit.state == State::Failed { "failed" } else { "keeps restarting" };
        let mut text = format!("{name} {verb}: {}", unit.message.as_deref().unwrap_or("it ends"));

        let held = failed().filter(|other| holds_back(unit, other));
        let held = Vec::from_iter(held.map(|other| other.name.as_str())).join(", ");
        if !held.is_empty() {
            text += &format!("\n  Held back: {held}. Attach or repair the disk, and reboot.");
        } else if unit.kind != Kind::Mount {
            text += &format!("; see journalctl -u {name}");
        }
        Severity::Fault.of(name, text)
    };
    let is_named_with_mount = |unit: &UnitStatus| {
        unit.kind != Kind::Mount && failed().any(|mount| holds_back(mount, unit))
    };
    failed().filter(|unit| !is_named_with_mount(unit)).map(describe).collect()
}

/// Tests whether `unit` has failed because `mount` has. Init reports that cause only as a message,
/// so this text must match that of isopod-init's scheduler. Otherwise both are reported separately.
fn holds_back(mount: &UnitStatus, unit: &UnitStatus) -> bool {
    mount.kind == Kind::Mount
        && unit.message == Some(format!("it requires {}, which failed", mount.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failure_is_reported_once() {
        let unit = |name: &str, state, restarts, message: &str| UnitStatus {
            name: name.into(),
            description: String::new(),
            kind: if name.ends_with(".mount") { Kind::Mount } else { Kind::Simple },
            state,
            pid: None,
            restarts,
            message: Some(message.into()),
        };
        let units = [
            unit("a.mount", State::Failed, 0, "no disk"),
            unit("db.service", State::Failed, 0, "it requires a.mount, which failed"),
            unit("job.service", State::Failed, 0, "status 1"),
            unit("loop.service", State::Restarting, 3, "status 2"),
            unit("once.service", State::Restarting, 0, "status 2"),
            unit("recovered.service", State::Active, 9, "status 2"),
            unit(CONSOLE_UNIT, State::Failed, 0, "no console"),
        ];

        let messages = Vec::from_iter(failed_units(&units).into_iter().map(|it| it.message));
        let expected = [
            "a.mount failed: no disk\n  Held back: db.service. Attach or repair the disk, and reboot.",
            "job.service failed: status 1; see journalctl -u job.service",
            "loop.service keeps restarting: status 2; see journalctl -u loop.service",
        ];
        assert_eq!(messages, expected);
    }
}
