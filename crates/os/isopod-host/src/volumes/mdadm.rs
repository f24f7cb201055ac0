//! RAID arrays, by mdadm.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_block::devices::{self, Device};
use isopod_ignition::find_device;
use isopod_ignition_config::RaidArray;
use serde::{Deserialize, Serialize};

use super::run;

/// The wait for slow disks. An array that starts without one has to be rebuilt by hand.
const DISK_TIMEOUT: Duration = Duration::from_secs(30);

/// An array that exists.
#[derive(Serialize, Deserialize)]
pub(super) struct Array {
    name: String,
    uuid: String,
    /// The members as they were configured. They only tell whether a boot should wait.
    devices: Vec<String>,
}

impl Array {
    pub(super) fn open(&self) -> Result<()> {
        await_disks(|| self.devices.iter().all(|device| devices::resolve(device).is_some()));
        assemble(&self.name, &self.uuid)
    }
}

/// The fields of a member's superblock.
#[derive(Debug, PartialEq)]
struct Superblock {
    name: String,
    uuid: String,
    level: String,
}

impl Superblock {
    fn read(device: &Path) -> Option<Self> {
        Self::parse(&run(mdadm().args(["--examine", "--export"]).arg(device)).ok()?)
    }

    fn parse(text: &str) -> Option<Self> {
        let field = |key: &str| text.lines().find_map(|line| line.strip_prefix(key));
        // The name starts with that of the host on which the array was made.
        let name = field("MD_NAME=").unwrap_or_default().rsplit(':').next()?;
        Some(Self {
            name: name.into(),
            uuid: field("MD_UUID=")?.into(),
            level: field("MD_LEVEL=")?.into(),
        })
    }
}

/// Creates an array. Unlike Ignition, it keeps one of this name that a member already belongs to:
/// creating it again could copy a new, empty disk over the old one.
pub(super) fn provision(wanted: &RaidArray) -> Result<Array> {
    let RaidArray { name, level, spares, options, .. } = wanted;
    let members = wanted.devices.iter().map(|device| find_device(device));
    let members = members.collect::<Result<Vec<_>, _>>()?;
    let find = || {
        members
            .iter()
            .filter_map(|member| Superblock::read(member))
            .find(|superblock| superblock.name == *name)
    };

    let uuid = if let Some(existing) = find() {
        ensure!(
            level_number(&existing.level) == level_number(level),
            "it exists as {}: erase it with mdadm --zero-superblock to change its level",
            existing.level
        );
        assemble(name, &existing.uuid)?;
        existing.uuid
    } else {
        let active = members.len() as i64 - spares;
        let mut arguments = vec![format!("--level={level}"), format!("--raid-devices={active}")];
        arguments.extend((*spares > 0).then(|| format!("--spare-devices={spares}")));
        arguments.extend(options.iter().cloned());
        create(name, &arguments, &members)?;
        let created = members.first().and_then(|member| Superblock::read(member));
        created.context("its first member has no superblock")?.uuid
    };
    Ok(Array { name: name.clone(), uuid, devices: wanted.devices.clone() })
}

fn level_number(level: &str) -> &str {
    match level {
        "stripe" => "0",
        "mirror" => "1",
        _ => level.trim_start_matches("raid"),
    }
}

fn mdadm() -> Command {
    Command::new("mdadm")
}

/// Returns the path of an array.
pub(crate) fn path(name: &str) -> PathBuf {
    Path::new("/dev/md").join(name)
}

/// Loads the driver, without which mdadm cannot open an array.
fn load_driver() {
    // It may be built in. If it is missing, mdadm says so.
    Command::new("modprobe").args(["-q", "md_mod"]).status().ok();
}

/// Waits until the disks are there, or have had their time.
pub(crate) fn await_disks(are_present: impl Fn() -> bool) {
    let deadline = Instant::now() + DISK_TIMEOUT;
    while !are_present() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(500));
    }
}

/// Makes a new array of the members, whatever they hold.
pub(crate) fn create(name: &str, options: &[String], members: &[PathBuf]) -> Result<()> {
    tracing::info!("creating the array {name}");
    load_driver();
    let mut command = mdadm();
    command.arg("--create").arg(path(name)).args(["--force", "--run", "--homehost=any"]);
    run(command.args(options).args(members)).map(drop)
}

/// Starts an array from all its current members, unless it runs. One that has missed writes stays out.
pub(crate) fn assemble(name: &str, uuid: &str) -> Result<()> {
    if path(name).exists() {
        return Ok(());
    }
    load_driver();
    let mut command = mdadm();
    command.arg("--assemble").arg(path(name)).args(["--run", "--config=partitions"]);
    let assembled = run(command.arg(format!("--uuid={uuid}")));
    assembled.map(drop).with_context(|| format!("cannot assemble the array {name}"))
}

/// Takes the members out of an array that have failed or are gone.
pub(crate) fn remove_failed(name: &str) -> Result<()> {
    let options = ["--fail", "detached", "--remove", "failed"];
    run(mdadm().arg("--manage").arg(path(name)).args(options)).map(drop)
}

/// Adds a member, and overwrites all of it. Its own bitmap is of no use if it has run alone.
pub(crate) fn add(name: &str, member: &Path) -> Result<()> {
    if Superblock::read(member).is_some() {
        run(mdadm().arg("--zero-superblock").arg(member))?;
    }
    run(mdadm().arg("--manage").arg(path(name)).arg("--add").arg(member)).map(drop)
}

/// The redundancy of a running array.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Health {
    Complete,
    Rebuilding,
    Degraded,
}

/// Returns an array's health. One without redundancy counts as complete.
pub(crate) fn health(name: &str) -> Health {
    let attribute = |attribute: &str| {
        let node = Device::at(&path(name))?.path();
        let directory = Path::new("/sys/block").join(node.file_name()?).join("md");
        Some(fs::read_to_string(directory.join(attribute)).ok()?.trim().to_owned())
    };
    match (attribute("degraded").as_deref(), attribute("sync_action").as_deref()) {
        (None | Some("0"), _) => Health::Complete,
        (_, Some("recover")) => Health::Rebuilding,
        _ => Health::Degraded,
    }
}

/// Returns the names of the running arrays.
pub(crate) fn names() -> Vec<String> {
    let links = fs::read_dir(path("")).into_iter().flatten().flatten();
    let mut names: Vec<_> = links.map(|link| link.file_name().display().to_string()).collect();
    names.sort();
    names
}
