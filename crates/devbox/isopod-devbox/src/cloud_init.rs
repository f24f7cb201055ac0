//! The first-boot configuration of a plain cloud image, through cloud-init's NoCloud data source.
//!
//! Such an image has no user to log in as. A small FAT disk labelled `CIDATA` creates one.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use anyhow::{Context, Result};
use fatfs::{FileSystem, FormatVolumeOptions, FsOptions};
use serde_json::json;

use crate::guest::Guest;
use crate::project::Machine;
use crate::{host, ui};

const SEED_BYTES: u64 = 1 << 20;

/// Returns whether a created machine's box is a cloud image.
pub(crate) fn is_used(machine: &Machine<'_>) -> bool {
    let metadata = host::read_json(&machine.directory.join("box/metadata.json"));
    metadata.is_ok_and(|metadata| metadata["cloud_init"] == true)
}

/// Waits for cloud-init's last stage. SSH starts earlier, while package sources are yet to be set.
pub(crate) fn wait(guest: &Guest<'_>) -> Result<()> {
    let machine = guest.machine;
    if !is_used(machine) {
        return Ok(());
    }

    // A packaged machine may have turned cloud-init off, and its boot then writes no status.
    let limit = machine.boot_timeout().as_secs();
    let script = format!(
        "cd /run/cloud-init; waited=0
         while [ -e status.json ] && [ ! -e result.json ]; do
             [ $((waited += 1)) -le {limit} ] || exit 1
             sleep 1
         done
         echo done"
    );
    if guest.query(&script)?.is_none() {
        ui::warn(&format!(
            "==> {}: cloud-init still runs after {limit} s: see /var/log/cloud-init.log in the guest.",
            machine.name
        ));
    }
    Ok(())
}

/// Writes the machine's seed disk, and returns its path.
pub(crate) fn write_seed(machine: &Machine<'_>) -> Result<PathBuf> {
    let user = json!({
        "name": machine.ssh_user(),
        "shell": "/bin/bash",
        "sudo": "ALL=(ALL) NOPASSWD:ALL",
        // Unlike a locked account, one without a valid password may log in with a key.
        "passwd": "*",
        "lock_passwd": false,
        "ssh_authorized_keys": [machine.own_key()?.public],
    });
    let user_data = json!({
        "users": [user],
        "disable_root": false,
        "ssh_pwauth": false,
        // Debian's images would rewrite the file at each boot, without the other machines' names.
        "manage_etc_hosts": false,
    });
    let hostname = machine.config.vm.text("hostname").unwrap_or_else(|| machine.name.clone());
    let meta_data = json!({ "instance-id": machine.id(), "local-hostname": hostname });

    let path = machine.directory.join("seed.img");
    let write = || {
        let mut options = File::options();
        let mut disk =
            options.read(true).write(true).create(true).truncate(true).mode(0o600).open(&path)?;
        disk.set_len(SEED_BYTES)?;
        fatfs::format_volume(&mut disk, FormatVolumeOptions::new().volume_label(*b"CIDATA     "))?;

        let volume = FileSystem::new(&mut disk, FsOptions::new())?;
        // JSON is valid YAML.
        write!(volume.root_dir().create_file("user-data")?, "#cloud-config\n{user_data:#}\n")?;
        writeln!(volume.root_dir().create_file("meta-data")?, "{meta_data:#}")?;
        volume.unmount()
    };
    write().with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}
