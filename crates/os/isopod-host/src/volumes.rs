//! RAID arrays and LUKS volumes on data disks: created at the first boot, and opened at each.
//!
//! Debian's mdadm and cryptsetup do the work. A volume that does not open only makes its mount
//! fail, which holds the services back.

mod luks;
pub(crate) mod mdadm;

use std::io::ErrorKind;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use isopod_base::stored;
use isopod_ignition::Fetcher;
use isopod_ignition_config::{Document, Report, Volumes};
use serde::{Deserialize, Serialize};

use crate::host::Host;
use crate::mirror;

const RECORD: &str = "/var/lib/isopod-host/volumes.json";
const VERSION: u32 = 1;
/// The reasons why volumes did not open in this boot, one a line.
pub(crate) const FAILURES: &str = "/run/isopod/host/volume-failures";
/// The names in `/dev/mapper` and `/dev/md` that the host has itself.
const RESERVED_NAMES: [&str; 5] =
    ["control", "root", "root-hashes", "root-image", mirror::ARRAY_NAME];

/// The volumes that provisioning has set up. They are found by UUID, since disks change names.
#[derive(Serialize, Deserialize)]
struct Record {
    version: u32,
    arrays: Vec<mdadm::Array>,
    encrypted: Vec<luks::Volume>,
}

/// Reports the valid settings that a host cannot apply, as errors.
pub(crate) fn check_support(document: &Document) -> Report {
    let config = document.config();
    let mut report = isopod_ignition::check_sources(&config);
    let mut check_name = |place: String, name: &str| {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        if name.is_empty() || name.starts_with(['-', '.']) || !name.chars().all(is_plain) {
            report.error(place, "a name has letters and digits, and after the first also -_.");
        } else if RESERVED_NAMES.contains(&name) {
            report.error(place, format!("the host itself uses the name {name}"));
        }
    };
    let storage = &config.storage;
    for (index, array) in document.volumes().raid.iter().enumerate() {
        check_name(format!("$.storage.raid.{index}.name"), &array.name);
    }
    for (index, volume) in storage.luks.iter().enumerate() {
        check_name(format!("$.storage.luks.{index}.name"), &volume.name);
    }

    for (index, volume) in storage.luks.iter().enumerate() {
        if volume.clevis != Default::default() || volume.cex.enabled {
            let message = "Clevis and CEX are not supported: use a key file";
            report.error(format!("$.storage.luks.{index}"), message);
        }
    }
    report
}

/// Creates and opens the volumes. Like the other stages, it can be repeated.
pub(crate) fn create(host: &Host, volumes: &Volumes, fetcher: &Fetcher) -> Result<()> {
    if *volumes == Volumes::default() {
        return Ok(());
    }
    let mut record = Record { version: VERSION, arrays: Vec::new(), encrypted: Vec::new() };
    for array in &volumes.raid {
        let created = mdadm::provision(array);
        record.arrays.push(created.with_context(|| format!("the array {}", array.name))?);
    }
    for volume in &volumes.luks {
        let created = luks::provision(host, volume, fetcher);
        record.encrypted.push(created.with_context(|| format!("the volume {}", volume.name))?);
    }
    Ok(host.root.write(RECORD, &serde_json::to_vec(&record)?, 0o600)?)
}

/// Opens as many of the volumes as it can, and keeps the failures for `status`.
pub(crate) fn open(host: &Host) -> Result<()> {
    let text = host.root.read(RECORD)?;
    if text.is_empty() {
        return Ok(());
    }
    let record: Record = stored::decode(text.as_bytes(), VERSION).context(RECORD)?;

    let arrays = record.arrays.iter().map(mdadm::Array::open);
    let encrypted = record.encrypted.iter().map(|volume| volume.open(host));
    let failures = arrays.chain(encrypted).filter_map(Result::err);
    let failures: String = failures.map(|error| format!("{error:#}\n")).collect();
    host.root.write(FAILURES, failures.as_bytes(), 0o644)?;
    ensure!(failures.is_empty(), "{}", failures.trim());
    Ok(())
}

/// Runs mdadm or cryptsetup, and returns its output.
fn run(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    // Without udev, both must make their device nodes themselves.
    command.env("MDADM_NO_UDEV", "1").env("DM_DISABLE_UDEV", "1").stdin(Stdio::null());
    let output = match command.output() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            bail!("this release has no {program}: build it with the default packages")
        }
        outcome => outcome.with_context(|| format!("cannot run {program}"))?,
    };

    let message = String::from_utf8_lossy(&output.stderr);
    let message = message.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(output.status.success(), "{program} failed ({}): {message}", output.status);
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
