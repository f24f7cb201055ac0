//! Synced folders with `type: "rsync"`, which are copied one way.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_ssh::quote;
use isopod_vagrantfile::{text, texts};
use serde_json::Value;

use crate::folders::{self, Folder};
use crate::guest::Guest;
use crate::project::Machine;
use crate::{container, host, ui};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const DEFAULT_FLAGS: [&str; 3] = ["--archive", "--delete", "--copy-links"];
const INSTALL: &str = "command -v rsync >/dev/null || { apt-get update && apt-get install -y rsync; } \
    || dnf install -y rsync || yum install -y rsync || apk add rsync";

/// Copies each of a machine's rsync folders.
pub(crate) fn copy(machine: &Machine<'_>) -> Result<()> {
    for folder in folders::enabled(machine).filter(Folder::is_copied) {
        // Copying a directory onto itself would replace the host's links and change its owners.
        if machine.is_container() && container::mounts(machine, &folder.guest_path)? {
            ui::warn(&format!(
                "==> {}: {} is mounted from the host, and not a copy, until the container is destroyed.",
                machine.name, folder.guest_path
            ));
            continue;
        }
        let source = folder.host_path.display();
        machine.say(&format!("Copying {source} to {} with rsync", folder.guest_path));
        copy_folder(&Guest::connect(machine)?, &folder)
            .with_context(|| format!("cannot copy {source}"))?;
    }
    Ok(())
}

/// Returns an option, which may be written with or without the prefix `rsync__`.
fn option<'a>(folder: &Folder<'a>, name: &str) -> &'a Value {
    folder.options.get(format!("rsync__{name}")).unwrap_or(&folder.options[name])
}

fn copy_folder(guest: &Guest<'_>, folder: &Folder<'_>) -> Result<()> {
    let machine = guest.machine;
    let user = machine.ssh_user();
    let program = text(option(folder, "rsync_path"));
    std::fs::create_dir_all(&folder.host_path)?;

    let mut prepare = format!("mkdir -p {}", quote(&folder.guest_path));
    let mut rsync = Command::new("rsync");
    match option(folder, "args") {
        Value::Null => rsync.args(DEFAULT_FLAGS),
        flags => rsync.args(texts(flags)),
    };
    if option(folder, "chown") == false {
        rsync.args(["--no-owner", "--no-group"]);
    } else {
        let owner = text(&folder.options["owner"]).unwrap_or_else(|| user.clone());
        let group = match text(&folder.options["group"]) {
            Some(group) => group,
            None => guest.query("id -g")?.context("the guest's user has no group")?,
        };
        rsync.args(["--owner", "--group", &format!("--chown={owner}:{group}")]);
        prepare += &format!(
            " && chown {} {}",
            quote(&format!("{owner}:{group}")),
            quote(&folder.guest_path)
        );
    }
    if program.is_none() {
        prepare = format!("{INSTALL}\n{prepare}");
    }
    guest.succeed(&prepare, true)?;

    // rsync splits this command itself, and its quotes have no escapes but doubling.
    let words = machine
        .openssh_options()?
        .into_iter()
        .map(|word| format!(" '{}'", word.replace('\'', "''")));
    rsync.arg("-e").arg(format!("ssh{}", words.collect::<String>()));
    rsync.arg("--rsync-path").arg(program.unwrap_or_else(|| machine.as_root("rsync")));
    rsync.arg("--exclude=.vagrant/");
    rsync.args(
        texts(option(folder, "exclude")).iter().map(|pattern| format!("--exclude={pattern}")),
    );
    rsync.arg(folder.host_path.join("")).arg(format!("{user}@127.0.0.1:{}", folder.guest_path));
    host::output(rsync.current_dir(&machine.project.root)).map(drop)
}

/// Copies the folders now, and again after each change, until the user interrupts.
pub(crate) fn copy_on_change(machines: &[Machine<'_>]) -> Result<()> {
    let mut watched = Vec::new();
    for machine in crate::project::running(machines)? {
        let folders = folders::enabled(machine)
            .filter(|folder| folder.is_copied() && option(folder, "auto") != false);
        let paths: Vec<_> = folders.map(|folder| folder.host_path).collect();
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
                && let Err(error) = copy(machine)
            {
                // The machine may be rebooting, so the next round tries again.
                ui::warn(&format!("==> {}: {error:#}", machine.name));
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
