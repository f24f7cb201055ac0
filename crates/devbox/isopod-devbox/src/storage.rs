//! The location of a virtual machine's files, which is outside its project.
//!
//! `instances/ID/` in devbox's home holds the disks and all state. The project holds only copies of
//! the id and the key, so cleaning, copying or sharing it does not touch the machine. The first
//! release kept everything in the project: such a machine works there until [`migrate`] moves it.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_base::Digest;
use isopod_base::files::{ignore_missing, sync_directory};
use serde::{Deserialize, Serialize};

use crate::project::Machine;
use crate::{host, qemu, ui};

/// The version of `owner.json` and of the files beside it.
const FORMAT: u64 = 2;
const OWNER_FILE: &str = "owner.json";
const ID_DIGITS: usize = 32;

/// The project that a machine belongs to.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Owner {
    format: u64,
    pub(crate) name: String,
    pub(crate) project: PathBuf,
    /// The machine's directory in `.vagrant`.
    local: PathBuf,
    /// The project's [`identity`].
    identity: String,
}

impl Owner {
    pub(crate) fn new(name: &str, project: &Path, local: &Path) -> Self {
        Self {
            format: FORMAT,
            name: name.to_owned(),
            project: project.to_owned(),
            local: local.to_owned(),
            identity: identity(project),
        }
    }

    pub(crate) fn read(instance: &Path) -> Result<Self> {
        let owner = host::read_json(&instance.join(OWNER_FILE))?;
        ensure!(owner["format"] == FORMAT, "{} was written by a newer isopod", instance.display());
        Ok(serde_json::from_value(owner)?)
    }

    pub(crate) fn write(&self, instance: &Path) -> Result<()> {
        host::write(&instance.join(OWNER_FILE), &serde_json::to_string(self)?)
    }

    /// Returns whether the project is still where this record says, and still uses the machine.
    fn holds(&self, id: &str) -> bool {
        read_id(&self.local).is_some_and(|own| own == id)
            || identity(&self.project) == self.identity
    }
}

/// Returns a text that stays the same when a directory is renamed, and differs for a copy of it.
pub(crate) fn identity(directory: &Path) -> String {
    let Ok(status) = directory.metadata() else { return String::new() };
    // File systems reuse the inode numbers of deleted directories.
    let born =
        status.created().ok().and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
    format!("{}-{}", status.ino(), born.unwrap_or_default().as_nanos())
}

/// Returns the directories of all projects' machines.
pub(crate) fn instances() -> Result<Vec<PathBuf>> {
    let mut instances = host::children(&store()?);
    instances.retain(|instance| instance.join("id").exists());
    Ok(instances)
}

fn store() -> Result<PathBuf> {
    Ok(host::home()?.join("instances"))
}

/// A guest can write the project's copy of the id, so it is checked before it names a directory.
fn read_id(directory: &Path) -> Option<String> {
    let id = fs::read_to_string(directory.join("id")).ok()?;
    (id.len() == ID_DIGITS && id.bytes().all(|digit| digit.is_ascii_hexdigit())).then_some(id)
}

fn is_in_project(local: &Path) -> bool {
    local.join("id").exists() && local.join("disk0.qcow2").exists()
}

/// Returns the directory that holds a machine's files, or that will when it is created.
pub(crate) fn locate(owner: &Owner) -> Result<PathBuf> {
    if is_in_project(&owner.local) {
        return Ok(owner.local.clone());
    }

    if let Some(id) = read_id(&owner.local)
        && let instance = store()?.join(&id)
        && instance.join("id").exists()
    {
        let recorded = Owner::read(&instance)?;
        if recorded == *owner {
            return Ok(instance);
        }
        let is_same = recorded.local == owner.local || recorded.identity == owner.identity;
        // Otherwise this is a copy of the project, which must not destroy the original's machine.
        if is_same || !recorded.holds(&id) {
            if recorded.project != owner.project {
                let from = recorded.project.display();
                ui::warn(&format!("==> {}: The project has moved here from {from}.", owner.name));
            }
            owner.write(&instance)?;
            return Ok(instance);
        }
    }

    // `.vagrant` may have been deleted, as `git clean` does.
    let is_ours =
        |instance: &PathBuf| Owner::read(instance).is_ok_and(|recorded| recorded == *owner);
    let written = |instance: &PathBuf| {
        instance.join(OWNER_FILE).metadata().and_then(|stat| stat.modified()).ok()
    };
    if let Some(instance) = instances()?.into_iter().filter(is_ours).max_by_key(written) {
        publish(&instance, &owner.local)?;
        return Ok(instance);
    }
    vacant(owner)
}

/// Returns an unused directory. All commands get the same, so a killed `up` leaves no garbage.
fn vacant(owner: &Owner) -> Result<PathBuf> {
    let store = store()?;
    let candidate = |attempt: u32| {
        let seed = format!("{} {} {attempt}", owner.local.display(), owner.identity);
        store.join(&Digest::sha256(seed.as_bytes()).hex()[..ID_DIGITS])
    };
    (0..).map(candidate).find(|instance| !instance.join("id").exists()).context("no id is free")
}

/// Creates a machine's directory, without what an interrupted attempt has left in it.
pub(crate) fn prepare(instance: &Path) -> Result<()> {
    ensure!(!instance.join("id").exists(), "another command has just created this machine");
    // Only an interrupted creation leaves this directory.
    fs::remove_dir_all(instance).ok();
    let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(instance);
    created.with_context(|| format!("cannot create {}", instance.display()))
}

/// Makes a machine exist, once all its files do.
pub(crate) fn commit(instance: &Path, owner: &Owner) -> Result<()> {
    owner.write(instance)?;
    host::write(&instance.join("id"), &instance.file_name().unwrap_or_default().to_string_lossy())?;
    Ok(sync_directory(&store()?)?)
}

/// Puts the files that other tools read into the project.
pub(crate) fn publish(instance: &Path, local: &Path) -> Result<()> {
    if instance == local {
        return Ok(());
    }
    for name in ["id", "private_key"] {
        if let Ok(content) = fs::read_to_string(instance.join(name)) {
            host::write(&local.join(name), &content)?;
        }
    }

    // Not every file system has symbolic links, and a failed boot names the real file.
    fs::remove_file(local.join("console.log")).ok();
    std::os::unix::fs::symlink(instance.join("console.log"), local.join("console.log")).ok();
    Ok(())
}

/// Moves a stopped machine of the first release out of its project. The caller holds its lock.
///
/// The files are linked or copied, so the project's stay whole until the new directory is durable.
pub(crate) fn migrate(machine: &mut Machine<'_>) -> Result<()> {
    let local = machine.local.clone();
    if machine.is_container() || machine.directory != local || qemu::is_alive(&local) {
        return Ok(());
    }
    if local.join("state.json").exists() {
        qemu::recorded(&local)?;
    }

    let owner = machine.owner();
    let instance = vacant(&owner)?;
    machine
        .say(&format!("Moving the machine's disks out of the project, to {}", instance.display()));
    let copy = || {
        prepare(&instance)?;
        link_tree(&local, &instance, &["id", "pid"])?;
        if let Some(source) =
            machine.box_directory.as_ref().filter(|source| !source.starts_with(&local))
        {
            // The first release left out a box's subdirectories.
            for child in host::children(source).iter().filter(|child| child.is_dir()) {
                link_tree(
                    child,
                    &instance.join("box").join(child.file_name().unwrap_or_default()),
                    &[],
                )?;
            }
        }
        commit(&instance, &owner)
    };
    if let Err(error) = copy() {
        // The original disks are intact, so a partial copy only takes space.
        fs::remove_dir_all(&instance).ok();
        ui::warn(&format!("==> {}: The disks stay in the project: {error:#}", machine.name));
        return Ok(());
    }

    // From here on `locate` finds the new directory.
    fs::remove_file(local.join("disk0.qcow2"))?;
    sync_directory(&local)?;
    fs::remove_dir_all(&local)?;
    publish(&instance, &local)?;
    // The machine may have had no index entry.
    fs::remove_file(machine.index_entry()?).ok();
    *machine = machine.project.machine(&machine.name)?;
    Ok(())
}

/// Repeats a directory's files in another, as hard links where that is possible, and durably.
pub(crate) fn link_tree(source: &Path, destination: &Path, except: &[&str]) -> Result<()> {
    fs::create_dir_all(destination)?;
    for entry in source.read_dir().with_context(|| format!("cannot read {}", source.display()))? {
        let entry = entry?;
        let from = entry.path();
        let to = destination.join(entry.file_name());
        if except.iter().any(|name| entry.file_name() == *name) {
            continue;
        }

        if entry.file_type()?.is_dir() {
            link_tree(&from, &to, &[])?;
        } else if let Err(error) = fs::hard_link(&from, &to) {
            // Copying onto an existing link would empty the source.
            ensure!(error.kind() != ErrorKind::AlreadyExists, "{} exists", to.display());
            let copied = fs::copy(&from, &to).and_then(|_| File::open(&to)?.sync_all());
            copied
                .with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))?;
        }
    }
    Ok(sync_directory(destination)?)
}

/// Deletes a machine's directory. The machine ceases to exist with the first step.
pub(crate) fn remove(directory: &Path) -> Result<()> {
    // If the file stays, removing the directory below reports why.
    fs::remove_file(directory.join("id")).ok();
    ignore_missing(fs::remove_dir_all(directory))
        .with_context(|| format!("cannot delete {}", directory.display()))
}
