//! `cluster-step`: this host's part in `isopod cluster upgrade`.
//!
//! The upgrade has every host `stage` the release. Then it drains the nodes one by one, and has
//! each drained node `apply` the release.

use anyhow::{Result, bail};
use isopod_command::{Operands, Parsed};
use isopod_init_config::Request;
use isopod_update::Slots;
use serde_json::json;

use crate::baseline::Baseline;
use crate::host::{DISK_FLAGS, ESP, Host, ROOT_FLAGS};
use crate::updates::{Accept, source_path, stage};
use crate::{Action, say};

/// The reference of the release that `stage` has written, or empty.
const STAGED_IMAGE: &str = "/run/isopod/host/cluster-staged";

pub(crate) static CLUSTER_STEP: Action = Action {
    names: &["cluster-step"],
    usage: "[OPTIONS] status | stage IMAGE | unstage | apply IMAGE | rollback",
    summary: "Report, update or roll back, and reboot (isopod cluster upgrade runs this)",
    flags: &[ROOT_FLAGS, DISK_FLAGS],
    operands: Operands::Between(1, 2),
    run: |(), flags| run(&flags),
    ..Action::DEFAULT
};

fn run(flags: &Parsed) -> Result<()> {
    let host = Host::with_disk(flags);
    let words: Vec<_> = flags.operands.iter().map(String::as_str).collect();
    let reboots = match words[..] {
        ["status"] => return status(&host),
        ["stage", image] => return stage_for_upgrade(&host, image),
        ["unstage"] => return unstage(&host),
        ["apply", image] => apply(&host, image)?,
        ["rollback"] => {
            host.change_slots(|slots| slots.roll_back().map(drop))?;
            true
        }
        _ => bail!("expected status, stage IMAGE, unstage, apply IMAGE or rollback"),
    };
    if reboots {
        host.init()?.send(&Request::Reboot)?;
        return Ok(());
    }
    // The caller would otherwise wait for a reboot.
    say("unchanged")
}

/// Returns the reference of the release that waits for this node's drain.
pub(crate) fn staged_image(host: &Host) -> Result<Option<String>> {
    Ok(Some(host.root.read(STAGED_IMAGE)?).filter(|image| !image.is_empty()))
}

fn set_staged_image(host: &Host, image: &str) -> Result<()> {
    Ok(host.root.write(STAGED_IMAGE, image.as_bytes(), 0o644)?)
}

/// Stages a release, even one that was rolled back before, and records it in [`STAGED_IMAGE`].
fn stage_for_upgrade(host: &Host, image: &str) -> Result<()> {
    let earlier = staged_image(host)?.unwrap_or_default();

    // The record is written first. Otherwise the agent could take the release for an automatic
    // update, and reboot before the node is drained.
    set_staged_image(host, image)?;
    let staged = stage(host, image, Accept::Rejected);
    match &staged {
        Ok(Some(_)) => {}
        // The release is running already.
        Ok(None) => set_staged_image(host, "")?,
        // A resumed upgrade stages again. If that fails, `unstage` must still find the first release.
        Err(_) => set_staged_image(host, &earlier)?,
    }
    say(if staged?.is_some() { "staged" } else { "unchanged" })
}

/// Undoes `stage`. A release that a user has staged stays.
fn unstage(host: &Host) -> Result<()> {
    if staged_image(host)?.is_some() {
        host.change_slots(Slots::discard_staged)?;
        set_staged_image(host, "")?;
    }
    Ok(())
}

/// Makes a release the next to boot, and returns whether it differs from the running one.
fn apply(host: &Host, image: &str) -> Result<bool> {
    // A release that is staged already is not fetched again: the drain may have stopped a registry
    // on this node, and the tag may have moved.
    if staged_image(host)?.is_some_and(|staged| staged == image) {
        let slots = host.slots()?;
        let next = slots.next();
        if next.slot != slots.running().slot
            && let Some(release) = next.root_hash()
        {
            Baseline::record(host, release)?;
            return Ok(true);
        }
    }
    Ok(stage(host, image, Accept::Rejected)?.is_some())
}

fn status(host: &Host) -> Result<()> {
    let slots = Slots::read(&host.path(ESP)?, &host.cmdline()?)?;
    let running = slots.running();
    let image = host.root.read(&source_path(running.slot))?;
    let state = if running.tries_left.is_some() { "trial" } else { "good" };
    say(json!({"version": running.version, "image": image.trim(), "state": state}))
}
