//! `update` and `rollback`.

use std::fs;
use std::io::ErrorKind;

use anyhow::{Context, Result, ensure};
use isopod_command::{Flag, Operands, Parsed, boolean};
use isopod_init_config::Request;
use isopod_update::{Entry, Remote, Slot, Slots, Source};

use crate::baseline::Baseline;
use crate::host::{DISK_FLAGS, Host, ROOT_FLAGS, kernel_arguments};
use crate::settings::{SETTINGS, Settings};
use crate::{Action, mirror, reserve, say};

const KEYS: &str = "/etc/isopod/update-keys";
/// The units that were unhealthy before the last update, which is not to blame for them.
pub(crate) const KNOWN_FAILURES: &str = "/var/lib/isopod-host/known-failures";
const REBOOT_FLAGS: &[Flag] =
    &[boolean("reboot", 'r', "Reboot at once, without windows or FleetLock")];

/// The signed releases that an update accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Accept {
    /// Newer ones that have not been rolled back.
    Newer,
    /// Newer ones, even if they were rolled back.
    Rejected,
    /// Older ones too, and those from which a fallback may fail.
    Any,
}

pub(crate) static UPDATE: Action = Action {
    names: &["update"],
    usage: "[OPTIONS] [IMAGE]",
    summary: "Write a signed release to the other slot",
    examples: &[("update -r registry.example.com/os:stable", "Update and reboot")],
    flags: &[
        ROOT_FLAGS,
        DISK_FLAGS,
        REBOOT_FLAGS,
        &[boolean("force", 'f', "Accept an older, rejected or much newer release")],
    ],
    operands: Operands::AtMost(1),
    run: |(), flags| update(&flags),
    ..Action::DEFAULT
};

pub(crate) static ROLLBACK: Action = Action {
    names: &["rollback"],
    summary: "Boot the previous release next, or cancel a staged update",
    flags: &[ROOT_FLAGS, REBOOT_FLAGS],
    run: |(), flags| {
        let host = Host::new(&flags);
        let version = host.change_slots(|slots| Ok(slots.roll_back()?.version.clone()))?;
        conclude(&host, &flags, &version)
    },
    ..Action::DEFAULT
};

fn update(flags: &Parsed) -> Result<()> {
    let host = Host::with_disk(flags);
    let image = match flags.operands.first() {
        Some(image) => image.clone(),
        None => Settings::parse(&host.root.read(SETTINGS)?)?
            .image
            .with_context(|| format!("name an image, or set one in {SETTINGS}"))?,
    };
    match stage(&host, &image, if flags.on("force") { Accept::Any } else { Accept::Newer })? {
        Some(version) => conclude(&host, flags, &version),
        None => say("The host is up to date."),
    }
}

fn conclude(host: &Host, flags: &Parsed, version: &str) -> Result<()> {
    say(format_args!("The next boot uses version {version}."))?;
    if flags.on("reboot") {
        host.init()?.send(&Request::Reboot)?;
    }
    Ok(())
}

/// Returns the file with the reference that a slot was last updated from.
pub(crate) fn source_path(slot: Slot) -> String {
    format!("/var/lib/isopod-host/source-{slot:?}")
}

/// Stages the release at `image`, and returns its version unless it is running already.
pub(crate) fn stage(host: &Host, image: &str, accept: Accept) -> Result<Option<String>> {
    let keys = trusted_keys(host)?;
    let insecure = Settings::parse(&host.root.read(SETTINGS)?)?.insecure_registry;
    let remote = Remote::open(image, &keys, insecure)?;
    let release = remote.release();

    let mut slots = host.slots()?;
    let holds = |entry: &&Entry| entry.root_hash() == Some(&release.root_hash);
    if holds(&slots.running()) {
        return Ok(None);
    }
    let version = &release.version;
    let earlier_copy = slots.passive().filter(holds);
    let is_staged = earlier_copy.is_some_and(|entry| entry.slot == slots.next().slot);
    if is_staged {
        Baseline::record(host, &release.root_hash)?;
        return Ok(Some(version.clone()));
    }

    if accept != Accept::Any {
        // Replaying an old signed release must not bring back its vulnerabilities.
        let running = &slots.running().version;
        ensure!(
            release.is_newer_than(running),
            "version {version} is not newer than {running}: use --force"
        );
        // A newer release that is in the passive slot and does not boot next was rolled back.
        ensure!(
            earlier_copy.is_none() || accept == Accept::Rejected,
            "version {version} was rolled back: use --force to try it again"
        );
        release.check_fallback_to(isopod_base::version::current())?;
    }

    // The records below would replace those by which the running release is still being judged.
    ensure!(
        slots.running().tries_left.is_none(),
        "the running release is still on trial, and needs its fallback"
    );

    reserve::release_if_full(host)?;
    Baseline::record(host, &release.root_hash)?;
    record_known_failures(host)?;

    let size = isopod_base::units::human_size(release.root.size);
    tracing::info!("writing version {version} ({size})");
    write_passive_slot(host, &mut slots, &remote, image)?;
    drop(slots);
    mirror::synchronize(host);
    Ok(Some(version.clone()))
}

/// Returns the public keys that may sign a release. Fails if there is none.
fn trusted_keys(host: &Host) -> Result<Vec<String>> {
    let listing: std::io::Result<Vec<fs::DirEntry>> =
        fs::read_dir(host.path(KEYS)?).and_then(|files| files.collect());
    let files = match listing {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        listing => listing.with_context(|| format!("cannot list the keys in {KEYS}"))?,
    };

    let mut keys = Vec::new();
    for file in files {
        match fs::read_to_string(file.path()) {
            Ok(key) => keys.push(key),
            Err(error) => tracing::warn!("cannot read the key {}: {error}", file.path().display()),
        }
    }
    ensure!(!keys.is_empty(), "no key is trusted to sign updates: put a public key in {KEYS}");
    Ok(keys)
}

fn record_known_failures(host: &Host) -> Result<()> {
    // If init does not answer, no unit is excused, which only makes the trial stricter.
    let units = host.init()?.status().unwrap_or_default();
    let failed = units.iter().filter(|unit| !crate::agent::is_settled(unit.state));
    let names: String = failed.map(|unit| format!("{}\n", unit.name)).collect();
    Ok(host.root.write(KNOWN_FAILURES, names.as_bytes(), 0o644)?)
}

/// Writes a release to the passive slot, and records that it came from `image`.
fn write_passive_slot(host: &Host, slots: &mut Slots, remote: &Remote, image: &str) -> Result<()> {
    let arguments = kernel_arguments(&host.applied()?.unwrap_or_default().config());
    let disk = host.disk()?;

    // The reference comes first, so that no staged release lacks it after a power cut.
    let source = source_path(slots.running().slot.other());
    // An unreadable reference must not prevent the update that replaces it.
    let earlier_image = host.root.read(&source).unwrap_or_default();
    host.root.write(&source, image.as_bytes(), 0o644)?;
    if let Err(error) = slots.stage(&disk, remote, &arguments) {
        // A refusal leaves the earlier release in the slot. A later failure has removed its entry.
        let holds_earlier_release = slots.passive().is_some();
        if holds_earlier_release
            && let Err(error) = host.root.write(&source, earlier_image.as_bytes(), 0o644)
        {
            tracing::warn!("cannot restore {source}: {}", isopod_base::chain(&error));
        }
        return Err(error.into());
    }
    Ok(())
}
