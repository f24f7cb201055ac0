//! `cluster-step`: this host's part in `isopod cluster upgrade`, which drains the node first.

use anyhow::{Result, bail};
use isopod_command::{Operands, Parsed};
use isopod_init_config::Request;
use isopod_update::Slots;
use serde_json::json;

use crate::host::{DISK_FLAGS, ESP, Host, ROOT_FLAGS};
use crate::updates::{Accept, source_path, stage};
use crate::{Action, say};

pub(crate) static CLUSTER_STEP: Action = Action {
    names: &["cluster-step"],
    usage: "[OPTIONS] status | apply IMAGE | rollback",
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
        ["apply", image] => stage(&host, image, Accept::Rejected)?.is_some(),
        ["rollback"] => host.slots()?.roll_back().map(|_| true)?,
        _ => bail!("expected status, apply IMAGE or rollback"),
    };
    if reboots {
        host.init()?.send(&Request::Reboot)?;
        return Ok(());
    }
    // The caller would otherwise wait for a reboot.
    say("unchanged")
}

fn status(host: &Host) -> Result<()> {
    let slots = Slots::read(&host.path(ESP)?, &host.cmdline()?)?;
    let running = slots.running();
    let image = host.root.read(&source_path(running.slot))?;
    let state = if running.tries_left.is_some() { "trial" } else { "good" };
    say(json!({"version": running.version, "image": image.trim(), "state": state}))
}
