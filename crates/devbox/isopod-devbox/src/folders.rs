//! Synced folders: virtiofs mounts, and one-way copies with rsync.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use isopod_ssh::quote;
use isopod_vagrantfile::{text, texts};
use serde_json::Value;

use crate::host;
use crate::project::Machine;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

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
        let options: Vec<_> = openssh_options(machine)?.iter().map(|it| quote(it)).collect();
        let shell = format!("ssh {}", options.join(" "));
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

/// Copies the folders now, and again after each change, until the user interrupts.
pub(crate) fn rsync_on_change(machines: &[Machine<'_>]) -> Result<()> {
    let mut watched = Vec::new();
    for machine in machines.iter().filter(|machine| machine.state() == "running") {
        let folders =
            enabled(machine).filter(|(_, it)| it["type"] == "rsync" && it["rsync__auto"] != false);
        let paths: Vec<_> = folders
            .map(|(_, it)| machine.path(&text(&it["hostpath"]).unwrap_or_default()))
            .collect();
        if !paths.is_empty() {
            watched.push((machine, paths, None));
        }
    }
    ensure!(!watched.is_empty(), "no running machine has a folder with type: \"rsync\"");
    loop {
        for (machine, paths, copied) in &mut watched {
            let mut hasher = DefaultHasher::new();
            paths.iter().for_each(|path| hash_tree(path, &mut hasher));
            if copied.replace(hasher.finish()) != Some(hasher.finish())
                && let Err(error) = rsync(machine)
            {
                // The machine may be rebooting, so the next round tries again.
                crate::ui::warn(&format!("==> {}: {error:#}", machine.name));
                *copied = None;
            }
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Hashes the names, sizes and times of the files below a directory, without following links.
fn hash_tree(directory: &Path, hasher: &mut DefaultHasher) {
    for path in host::children(directory).iter().filter(|path| !path.ends_with(".vagrant")) {
        let Ok(metadata) = path.symlink_metadata() else { continue };
        (path, metadata.len(), metadata.modified().ok()).hash(hasher);
        if metadata.is_dir() {
            hash_tree(path, hasher);
        }
    }
}

/// Returns the options with which OpenSSH logs in to a machine.
pub(crate) fn openssh_options(machine: &Machine<'_>) -> Result<Vec<String>> {
    let fixed = [
        "-oIdentitiesOnly=yes",
        "-oStrictHostKeyChecking=no",
        "-oUserKnownHostsFile=/dev/null",
        "-oLogLevel=ERROR",
    ];
    let mut options = Vec::from(fixed.map(String::from));
    options.push(format!("-p{}", machine.ssh_target()?.port));
    options.extend(machine.key_files()?.iter().map(|key| format!("-i{}", key.display())));
    Ok(options)
}
