//! LUKS volumes, by cryptsetup. Their keys are files in `/etc/luks`, as under Ignition.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use isopod_block::devices::{self, Device};
use isopod_block::partitions::Table;
use isopod_block::probe::{self, Signature};
use isopod_ignition::{Fetcher, find_device};
use isopod_ignition_config::LuksVolume;
use serde::{Deserialize, Serialize};

use super::run;
use crate::host::Host;

const SIGNATURE: &str = "crypto_LUKS";
/// cryptsetup's own limit.
const MAX_KEY_BYTES: u64 = 8 << 20;
/// A random key cannot be guessed, so no boot need spend seconds and a gigabyte on stretching it.
const WITHOUT_STRETCHING: [&str; 2] = ["--pbkdf=pbkdf2", "--pbkdf-force-iterations=1000"];

/// A volume that exists.
#[derive(Serialize, Deserialize)]
pub(super) struct Volume {
    name: String,
    uuid: String,
    /// Further arguments of `cryptsetup open`.
    options: Vec<String>,
}

impl Volume {
    pub(super) fn open(&self, host: &Host) -> Result<()> {
        let attempt = || {
            let device = find_device(&format!("/dev/disk/by-uuid/{}", self.uuid))?;
            self.open_on(&device, &host.path(&key_path(&self.name))?)
        };
        attempt().with_context(|| format!("cannot open the encrypted volume {}", self.name))
    }

    fn open_on(&self, device: &Path, key: &Path) -> Result<()> {
        if Path::new("/dev/mapper").join(&self.name).exists() {
            return Ok(());
        }
        run(cryptsetup("open", key).args(&self.options).arg(device).arg(&self.name)).map(drop)
    }
}

/// Formats the device unless it holds a volume that matches, and opens it.
pub(super) fn provision(host: &Host, wanted: &LuksVolume, fetcher: &Fetcher) -> Result<Volume> {
    let device = find_device(&wanted.device)?;
    let keeps_volume = !wanted.wipe_volume && is_reusable(wanted, &device)?;
    // The key is durable before anything depends on it.
    let key = store_key(host, wanted, fetcher)?;
    if !keeps_volume {
        format(wanted, &device, &key)?;
    }

    let header = probe::file(device.as_os_str()).filter(|signature| signature.kind == SIGNATURE);
    let mut options = wanted.open_options.clone();
    options.extend(wanted.discard.then(|| "--allow-discards".into()));
    let uuid = header.context("the device has no LUKS header")?.uuid;
    let volume = Volume { name: wanted.name.clone(), uuid, options };
    volume.open_on(&device, &key).context("give its key, or set wipeVolume to erase it")?;
    Ok(volume)
}

/// Tells a matching volume from an empty device, and fails for anything else.
fn is_reusable(wanted: &LuksVolume, device: &Path) -> Result<bool> {
    let Some(Signature { kind, label, uuid }) = probe::file(device.as_os_str()) else {
        let table = Table::read(&File::open(device)?)?;
        let has_partitions =
            table.is_some_and(|table| table.parts.iter().any(|part| part.sectors > 0));
        ensure!(!has_partitions, "{} has partitions: set wipeVolume to erase it", wanted.device);
        return Ok(false);
    };
    let matches = kind == SIGNATURE
        && wanted.label.as_ref().is_none_or(|given| *given == label)
        && wanted.uuid.as_ref().is_none_or(|given| given.eq_ignore_ascii_case(&uuid));
    if !matches {
        let holds = format!("{kind} with label {label:?} and UUID {uuid}");
        bail!("{} holds {holds}: set wipeVolume to erase it", wanted.device);
    }
    Ok(true)
}

fn key_path(name: &str) -> String {
    format!("/etc/luks/{name}")
}

fn has_own_key(volume: &LuksVolume) -> bool {
    volume.key_file.source.as_ref().is_some_and(|source| !source.is_empty())
}

/// Writes the configured key, or else generates one. That of an earlier attempt is kept.
fn store_key(host: &Host, volume: &LuksVolume, fetcher: &Fetcher) -> Result<PathBuf> {
    let path = key_path(&volume.name);
    if has_own_key(volume) {
        let mut key = Vec::new();
        fetcher.copy(&volume.key_file, &mut key, MAX_KEY_BYTES)?;
        host.root.write(&path, &key, 0o400)?;
    } else if !host.path(&path)?.try_exists()? {
        let key = [(); 2].map(|()| isopod_base::hex::encode(isopod_block::uuid::random_bytes()));
        host.root.write(&path, key.concat().as_bytes(), 0o400)?;
    }
    host.path(&path)
}

fn format(volume: &LuksVolume, device: &Path, key: &Path) -> Result<()> {
    let is_busy = Device::at(device).is_some_and(|device| device.is_busy());
    ensure!(!is_busy, "{} is in use", volume.device);
    // A release without the program must fail before the device loses anything.
    run(Command::new("cryptsetup").arg("--version"))?;
    tracing::info!("encrypting {}", volume.device);
    devices::wipe(&File::options().write(true).open(device)?)?;

    let mut command = cryptsetup("luksFormat", key);
    command.arg("--type=luks2");
    if !has_own_key(volume) && volume.options.is_empty() {
        command.args(WITHOUT_STRETCHING);
    }
    for (flag, value) in [("--label", &volume.label), ("--uuid", &volume.uuid)] {
        command.args(
            value.iter().filter(|text| !text.is_empty()).map(|text| format!("{flag}={text}")),
        );
    }
    run(command.args(&volume.options).arg(device)).map(drop)
}

fn cryptsetup(action: &str, key: &Path) -> Command {
    let mut command = Command::new("cryptsetup");
    command.args([action, "--batch-mode", "--key-file"]).arg(key);
    command
}
