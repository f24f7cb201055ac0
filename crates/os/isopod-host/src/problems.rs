//! The problems that `status` reports: missing disks, a full data partition, a free-running clock.

use anyhow::Result;
use isopod_init_config::{Kind, State, UnitStatus};

use crate::host::Host;
use crate::rescue::RESCUE_REASON;
use crate::volumes::mdadm::{self, Health};
use crate::{mirror, reserve, timesync, volumes};

/// Returns each problem with its remedy.
pub(crate) fn find(host: &Host) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for file in [RESCUE_REASON, mirror::COPY_FAILURE, volumes::FAILURES] {
        problems.extend(host.root.read(file)?.lines().map(String::from));
    }
    if host.is_running()? {
        problems.extend(mdadm::names().iter().filter_map(|name| missing_redundancy(name)));
    }
    match reserve::is_full(host) {
        Ok(false) => {}
        Ok(true) => problems
            .push("the data partition is full: isopod host repair makes room to clean up".into()),
        Err(error) => problems.push(format!("the data partition was not checked: {error:#}")),
    }

    let units = match host.init()?.status() {
        Ok(units) => units,
        // A root that is only mounted has no init to ask.
        Err(_) if !host.is_running()? => Vec::new(),
        Err(error) => {
            let cause = isopod_base::chain(&error);
            problems.push(format!("the mounts and the clock were not checked: {cause}"));
            Vec::new()
        }
    };
    problems.extend(failed_mounts(&units));
    let keeps_time =
        units.iter().any(|unit| unit.name == timesync::UNIT && unit.state == State::Active);
    if keeps_time && !timesync::has_server(host)? {
        problems.push(format!("the clock drifts, because {}", timesync::NO_SERVER));
    }
    Ok(problems)
}

fn missing_redundancy(array: &str) -> Option<String> {
    let (subject, remedy) = match array {
        mirror::ARRAY_NAME => ("the boot disks' mirror".into(), "isopod host mirror DISK".into()),
        _ => (format!("the array {array}"), format!("mdadm /dev/md/{array} --add DEVICE")),
    };
    match mdadm::health(array) {
        Health::Complete => None,
        Health::Rebuilding => Some(format!("{subject} is being rebuilt: see /proc/mdstat")),
        Health::Degraded => Some(format!("{subject} lacks a disk: add one with {remedy}")),
    }
}

fn failed_mounts(units: &[UnitStatus]) -> Vec<String> {
    let failed = || units.iter().filter(|unit| unit.state == State::Failed);
    let describe = |mount: &UnitStatus| {
        let refusal = Some(format!("it requires {}, which failed", mount.name));
        let held = failed().filter(|unit| unit.message == refusal).map(|unit| unit.name.as_str());
        let held = held.collect::<Vec<_>>().join(", ");

        let cause = mount.message.as_deref().unwrap_or_default();
        let mut text = format!("{} failed: {cause}", mount.name);
        if !held.is_empty() {
            text += &format!("\n  Held back: {held}. Attach or repair the disk, and reboot.");
        }
        text
    };
    failed().filter(|unit| unit.kind == Kind::Mount).map(describe).collect()
}
