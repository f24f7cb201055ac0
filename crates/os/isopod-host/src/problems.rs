//! The problems that `status` reports: missing disks, a full data partition, and a free-running clock.

use anyhow::Result;
use isopod_init_config::{Kind, State, UnitStatus};

use crate::host::Host;
use crate::rescue::RESCUE_REASON;
use crate::{reserve, timesync};

/// Returns each problem with its remedy.
pub(crate) fn find(host: &Host) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    problems.extend(host.root.read(RESCUE_REASON)?.lines().map(String::from));
    if reserve::is_full(host).unwrap_or(false) {
        problems
            .push("the data partition is full: isopod host repair makes room to clean up".into());
    }

    // Only root can ask init.
    let units = host.init()?.status().unwrap_or_default();
    problems.extend(failed_mounts(&units));
    let keeps_time = units.iter().any(|it| it.name == timesync::UNIT && it.state == State::Active);
    if keeps_time && !timesync::has_server(host)? {
        problems.push(format!("the clock drifts, because {}", timesync::NO_SERVER));
    }
    Ok(problems)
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
