//! The machines that a server backs up over SSH, such as a cluster's agents. They store neither the
//! password nor the storage's credentials. The list is one server's, so that none is saved twice.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::{CONFIG_DIRECTORY, backup_files, host_name, note, store};

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// Tests the SSH destinations, and makes them this server's list.
pub(crate) fn set(destinations: &[String]) -> Result<()> {
    for destination in destinations {
        note(format!("Testing {destination} from {}", host_name()));
        test(destination)?;
    }

    let _lock = store::lock("record")?;
    let backups = store::local()?.and_then(|record| record.backups);
    let backups = backups.context("the site has no backups")?;
    let directory = Path::new(CONFIG_DIRECTORY);
    for former in backup_files::remotes(directory)?.iter().filter(|it| !destinations.contains(it)) {
        note(format!("warning: {former} is no longer backed up by this server"));
    }
    backup_files::set_remotes(directory, &backups, destinations)
}

fn test(destination: &str) -> Result<()> {
    let mut ssh = Command::new("ssh");
    ssh.args(["-T", "-oBatchMode=yes"]).args(isopod_restic::ssh_options());
    ssh.args([
        "--",
        destination,
        &format!("id -u | grep -qx 0 && isopod --version && cat {BOOT_ID}"),
    ]);
    // A scheduled backup has no user's SSH agent.
    ssh.env_remove("SSH_AUTH_SOCK").stdin(Stdio::null()).stderr(Stdio::inherit());
    let output = ssh.output().context("cannot run ssh")?;

    ensure!(
        output.status.success(),
        "{destination} needs isopod, and root on {} must log in there as root, by SSH key",
        host_name()
    );
    let is_itself = output.stdout.ends_with(&std::fs::read(BOOT_ID)?);
    ensure!(!is_itself, "{destination} is this server, which saves itself anyway");
    Ok(())
}
