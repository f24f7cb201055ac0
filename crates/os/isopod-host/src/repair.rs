//! `repair`: mends a damaged data partition, or makes room on a full one.

use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use isopod_block::devices::Device;
use isopod_block::fsck::E2FSCK;

use crate::host::{DISK_FLAGS, Host, ROOT_FLAGS};
use crate::{Action, data, reserve, say};

/// The most runs of e2fsck. A repair can uncover more damage, so it runs until it finds none.
const MAX_RUNS: usize = 4;
/// The lowest exit status with which e2fsck says that it could not check at all.
const OPERATIONAL_ERROR: i32 = 8;

pub(crate) static REPAIR: Action = Action {
    names: &["repair"],
    summary: "Repair a damaged data partition, or free the reserve of a full one",
    details: "A partition that is not mounted is checked with e2fsck, which may drop damaged files or move\nthem to lost+found. If the data matters, copy the partition first.",
    examples: &[("repair --disk /dev/vda", "Repair a host's disk from the installer")],
    flags: &[ROOT_FLAGS, DISK_FLAGS],
    run: |(), flags| repair(&Host::with_disk(&flags)),
    ..Action::DEFAULT
};

fn repair(host: &Host) -> Result<()> {
    let device = data::device(host)?;
    if Device::at(&device).is_some_and(|device| device.is_busy()) {
        return make_room(host);
    }

    for _ in 0..MAX_RUNS {
        let status = Command::new(host.path(E2FSCK)?).args(["-f", "-y"]).arg(&device).status();
        let status = status.with_context(|| format!("cannot run {E2FSCK}"))?;
        if status.success() {
            return say("The data partition is consistent. Reboot to use it.");
        }
        if status.code().is_none_or(|code| code >= OPERATIONAL_ERROR) {
            break;
        }
    }
    bail!("e2fsck cannot repair {}: install again, and restore a backup", device.display())
}

fn make_room(host: &Host) -> Result<()> {
    if reserve::release_if_full(host)? {
        return say("The reserve is free. Remove files now, for example with: docker system prune");
    }
    ensure!(
        !reserve::is_full(host)?,
        "the data partition is full and has no reserve: remove files"
    );
    say(
        "The data partition is mounted and has room. The kernel argument fsck.mode=force checks it.",
    )
}
