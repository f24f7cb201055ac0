//! Synced folders: virtiofs mounts, and one-way copies with rsync.

use std::process::Command;

use anyhow::Result;
use isopod_ssh::quote;
use isopod_vagrantfile::{text, texts};
use serde_json::Value;

use crate::host;
use crate::project::Machine;

/// Returns the folders with their indexes, which name their virtiofs tags.
pub(crate) fn enabled<'a>(machine: &'a Machine<'_>) -> impl Iterator<Item = (usize, &'a Value)> {
    machine
        .config
        .synced_folders
        .iter()
        .enumerate()
        .filter(|(_, it)| it["disabled"] != true && it["guestpath"].is_string())
}

/// Returns commands that mount the shared folders, outer ones first.
pub(crate) fn mount_script(machine: &Machine<'_>) -> String {
    let mut folders: Vec<_> = enabled(machine).filter(|(_, it)| it["type"] != "rsync").collect();
    folders.sort_by_key(|(_, folder)| text(&folder["guestpath"]));
    let mount = |(index, folder): (usize, &Value)| {
        let path = quote(&text(&folder["guestpath"]).unwrap_or_default());
        let access =
            if texts(&folder["mount_options"]).iter().any(|it| it == "ro") { "ro" } else { "rw" };
        let advice =
            "cannot mount a synced folder: virtiofs needs Linux 5.4; otherwise add type: \"rsync\"";
        format!(
            "mkdir -p {path}; grep -q '^share{index} ' /proc/mounts || mount -t virtiofs -o {access} share{index} {path} || {{ echo '{advice}'; exit 1; }}\n"
        )
    };
    folders.into_iter().map(mount).collect()
}

pub(crate) fn rsync(machine: &Machine<'_>) -> Result<()> {
    for (_, folder) in enabled(machine).filter(|(_, it)| it["type"] == "rsync") {
        let [source, destination] =
            ["hostpath", "guestpath"].map(|name| text(&folder[name]).unwrap_or_default());
        machine.say(&format!("Copying {source} to {destination} with rsync"));
        let target = machine.ssh_target()?;
        let keys: String = machine
            .key_files()?
            .iter()
            .map(|key| format!(" -i {}", quote(&key.to_string_lossy())))
            .collect();
        let shell = format!(
            "ssh -p {}{keys} -oIdentitiesOnly=yes -oStrictHostKeyChecking=no -oUserKnownHostsFile=/dev/null -oLogLevel=ERROR",
            target.port
        );
        let remote = format!(
            "sudo mkdir -p {0} && sudo chown {1}: {0} && rsync",
            quote(&destination),
            quote(&target.user)
        );
        let flags = if folder["rsync__args"].is_null() {
            ["--archive", "--delete", "--copy-links"].map(String::from).into()
        } else {
            texts(&folder["rsync__args"])
        };
        let mut rsync = Command::new("rsync");
        rsync.args(flags).args([
            "--no-owner",
            "--no-group",
            "--exclude=.vagrant/",
            "--rsync-path",
            &remote,
            "-e",
            &shell,
        ]);
        rsync.args(
            texts(&folder["rsync__exclude"]).iter().map(|pattern| format!("--exclude={pattern}")),
        );
        host::output(
            rsync
                .arg(machine.path(&source).join(""))
                .arg(format!("{}@127.0.0.1:{destination}", target.user)),
        )?;
    }
    Ok(())
}
