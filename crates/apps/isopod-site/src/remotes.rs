//! The machines that a server backs up over SSH, such as a cluster's agents. They store neither the
//! password nor the storage's credentials. The list is one server's, so that none is saved twice.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::{CONFIG_DIRECTORY, backup_files, host_name, note, store};

/// Tests the SSH destinations, and makes them this server's list.
pub(crate) fn set(destinations: &[String]) -> Result<()> {
    for destination in destinations {
        note(format!("Testing {destination} from {}", host_name()));
        test(destination)?;
    }

    let _lock = store::lock("record")?;
    let backups = store::local()?.and_then(|record| record.backups);
    let backups = backups.context("the site has no backups")?;
    backup_files::set_remotes(Path::new(CONFIG_DIRECTORY), &backups, destinations)
}

fn test(destination: &str) -> Result<()> {
    let mut ssh = Command::new("ssh");
    ssh.args(["-T", "-oBatchMode=yes"]).args(isopod_restic::ssh_options());
    ssh.args(["--", destination, "id -u | grep -qx 0 && isopod --version"]);
    // A scheduled backup has no user's SSH agent.
    ssh.env_remove("SSH_AUTH_SOCK").stdin(Stdio::null()).stdout(Stdio::null());

    ensure!(
        ssh.status().context("cannot run ssh")?.success(),
        "{destination} needs isopod, and root on {} must log in there as root, by SSH key",
        host_name()
    );
    Ok(())
}
