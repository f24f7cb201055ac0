//! A host with two boot disks: the choice of an ESP, the array of the data partition, and `mirror`.
//!
//! All changes go to the ESP on `/boot` and its disk, and are then copied to the other disk.

use std::cmp::Reverse;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_block::devices::Device;
use isopod_block::partitions::Table;
use isopod_command::{Operands, boolean};
use isopod_ignition_config::{BOOT_MIRROR_FILE, Config};
use isopod_update::{
    DATA_PARTITION, Slots, copy_bios_loader, copy_esp, copy_slots, erase_mark, format_esp,
    is_marked_unformatted, mirror_id, partition_like, read_entries,
};
use rustix::mount::{UnmountFlags, unmount};

use crate::data::{self, partition};
use crate::host::{CHOSEN_DISK, ESP, Host, ROOT_FLAGS};
use crate::volumes::mdadm::{self, Health};
use crate::{Action, say};

/// The name of the data partition's array.
pub(crate) const ARRAY_NAME: &str = "isopod-data";
/// Holds the mirror's UUID, which must outlive the disk that it was read from.
const MIRROR_ID: &str = "/run/isopod/host/mirror";
/// Holds the reason why the last copy to the other disk has failed.
pub(crate) const COPY_FAILURE: &str = "/run/isopod/host/mirror-failure";
const OTHER_ESP: &str = "/run/isopod/host/other-esp";
const DISKS: usize = 2;
const ESP_PARTITION: usize = 1;

pub(crate) static MIRROR: Action = Action {
    names: &["mirror"],
    usage: "[OPTIONS] DISK",
    summary: "Add a disk to a mirror that has lost one",
    details: "The disk may be new, or one that the host has run without. It gets a copy of the remaining disk.",
    examples: &[("mirror /dev/sdb", "Replace a failed disk")],
    flags: &[ROOT_FLAGS, &[boolean("wipe", ' ', "Erase a disk that holds data")]],
    operands: Operands::Exactly(1),
    run: |(), flags| add(&Host::new(&flags), Path::new(&flags.operands[0]), flags.on("wipe")),
    ..Action::DEFAULT
};

/// The disks whose data partitions have this UUID.
pub(crate) struct Mirror {
    id: String,
}

impl Mirror {
    /// Returns `None` for a host with one boot disk, or whose boot disk is unknown or unreadable.
    pub(crate) fn of(host: &Host) -> Option<Self> {
        // If the record cannot be read, the partition table has the same UUID.
        let recorded = host.root.read(MIRROR_ID).unwrap_or_default();
        if !recorded.is_empty() {
            return Some(Self { id: recorded });
        }

        // The installer has no boot disk, and neither has a root below a directory.
        let disk = host.disk().ok()?;
        match read_table(&disk) {
            Ok(table) => mirror_id(&table).map(|id| Self { id }),
            Err(error) => {
                tracing::warn!("cannot tell whether {} is mirrored: {error:#}", disk.display());
                None
            }
        }
    }

    /// Returns the disks that can be read now.
    fn disks(&self) -> Vec<PathBuf> {
        let disks = Device::all().into_iter().filter(|device| device.number().is_none());
        let is_member = |disk: &PathBuf| {
            read_table(disk).is_ok_and(|table| mirror_id(&table).as_ref() == Some(&self.id))
        };
        disks.map(|disk| disk.path()).filter(is_member).collect()
    }

    /// Waits for both disks, and mounts the ESP that is furthest ahead.
    pub(crate) fn mount_esp(&self, host: &Host) -> Result<()> {
        host.root.write(MIRROR_ID, self.id.as_bytes(), 0o644)?;
        mdadm::await_disks(|| self.disks().len() >= DISKS);
        // A disk without the partition is passed over below.
        for device in self.disks().iter().filter_map(|disk| partition(disk, ESP_PARTITION).ok()) {
            crate::esp::repair(host, &device);
        }
        self.mount_newest_esp(host)
    }

    fn mount_newest_esp(&self, host: &Host) -> Result<()> {
        // Each change raises the generation. If the generations are equal, the ESP that the boot
        // loader has run from is ahead, and has fewer tries left.
        let progress = |esp: &Path| {
            let entries = read_entries(esp)?;
            let generation = entries.iter().map(|entry| entry.generation).max();
            let tries: u32 = entries.iter().filter_map(|entry| entry.tries_left).sum();
            Ok((generation, Reverse(tries)))
        };
        // An ESP that cannot be read ranks last.
        let rank = |disk: &PathBuf| match with_esp(host, disk, progress) {
            Ok(progress) => Reverse(Some(progress)),
            Err(error) => {
                tracing::warn!("cannot read the ESP of {}: {error:#}", disk.display());
                Reverse(None)
            }
        };
        let disk = self.disks().into_iter().min_by_key(rank).context("no boot disk can be read")?;

        crate::esp::mount(&partition(&disk, ESP_PARTITION)?, &host.path(ESP)?)?;
        Ok(host.root.write(CHOSEN_DISK, disk.display().to_string().as_bytes(), 0o644)?)
    }

    /// Mounts the other disk's ESP on `/boot` if the disk that is mounted there has failed.
    pub(crate) fn follow_survivor(&self, host: &Host) -> Result<()> {
        let disk = host.disk()?;
        let esp = host.path(ESP)?;
        // A new disk may have taken the name of the failed one.
        if self.disks().contains(&disk)
            && data::is_mounted_on(&partition(&disk, ESP_PARTITION)?, &esp)
        {
            return Ok(());
        }
        tracing::warn!("{} has failed, so the other disk's ESP takes over", disk.display());
        // If the unmount fails, the new mount covers the old.
        unmount(&esp, UnmountFlags::DETACH).ok();
        self.mount_newest_esp(host)
    }

    /// Copies the ESP and the slots. Returns whether a disk had other boot entries.
    fn copy(&self, host: &Host) -> Result<bool> {
        let esp = host.path(ESP)?;
        let lock = File::open(&esp)?;
        lock.lock()?;

        let disks = self.disks();
        let own = host.disk()?;
        let mut was_behind = false;
        for disk in disks.iter().filter(|disk| **disk != own) {
            let copied = with_esp(host, disk, |other| Ok(copy_esp(&esp, other)?));
            was_behind |= copied.with_context(|| disk.display().to_string())?;
        }
        copy_slots(&esp, &disks)?;
        Ok(was_behind)
    }

    /// Starts the array, and returns its device.
    pub(crate) fn assemble(&self) -> Result<PathBuf> {
        mdadm::assemble(ARRAY_NAME, &self.id)?;
        Ok(mdadm::path(ARRAY_NAME))
    }

    /// Starts the array, or creates and formats it if both disks have the installation's mark.
    ///
    /// The marks are erased before the first mount. So a pair that has both has never held data.
    pub(crate) fn open_data(&self) -> Result<PathBuf> {
        let mut marked = Vec::new();
        for disk in self.disks() {
            // A disk that fails here is skipped, since the array can run without it.
            let inspect = || {
                let part = data::grow_partition(&disk)?;
                let member = partition(&disk, DATA_PARTITION)?;
                let is_marked = is_marked_unformatted(&File::open(&member)?, &part)?;
                anyhow::Ok(is_marked.then_some((member, part)))
            };
            match inspect() {
                Ok(member) => marked.extend(member),
                Err(error) => tracing::warn!("cannot use {}: {error:#}", disk.display()),
            }
        }

        if marked.len() == DISKS && !mdadm::path(ARRAY_NAME).exists() {
            let members: Vec<_> = marked.iter().map(|(member, _)| member.clone()).collect();
            let options = ["--level=1", "--raid-devices=2", "--metadata=1.2", "--bitmap=internal"];
            let mut options = options.map(String::from).to_vec();
            options.push(format!("--uuid={}", self.id));
            mdadm::create(ARRAY_NAME, &options, &members)?;
            data::format(&mdadm::path(ARRAY_NAME))?;
        }
        let array = match self.assemble() {
            Err(error) if !marked.is_empty() => Err(error.context("a first boot needs both disks")),
            outcome => outcome,
        }?;

        // The marks stay while the array has no file system, so that a later boot can format it.
        if isopod_block::probe::file(array.as_os_str()).is_some() {
            for (member, part) in &marked {
                erase_mark(&File::options().write(true).open(member)?, part)?;
            }
        }
        Ok(array)
    }
}

/// Brings the other disk of a mirror up to date. A failure is kept for `status`, and the next boot
/// makes up for it. Returns whether that disk had other boot entries.
pub(crate) fn synchronize(host: &Host) -> bool {
    let Some(mirror) = Mirror::of(host) else { return false };
    let outcome = mirror.copy(host);

    let mut failure = String::new();
    if let Err(error) = &outcome {
        failure = format!("the boot files are not on both disks: {error:#}");
        tracing::warn!("{failure}");
    }
    if let Err(error) = host.root.write(COPY_FAILURE, failure.as_bytes(), 0o644) {
        tracing::warn!(
            "cannot record the state of the copy for status: {}",
            isopod_base::chain(&error)
        );
    }
    outcome.unwrap_or(false)
}

/// Synchronizes the disks at boot. Returns whether the firmware has started a release from a disk
/// that had missed an update. That release must not touch the data of its successor.
pub(crate) fn has_booted_stale_release(host: &Host) -> Result<bool> {
    if !synchronize(host) {
        return Ok(false);
    }
    let slots = Slots::read(&host.path(ESP)?, &host.cmdline()?);
    // Reading fails if the running release is in neither slot, and then it is stale too. Any other
    // failure costs only one reboot, because the disks now have the same entries.
    let is_current = slots.is_ok_and(|slots| slots.next().slot == slots.running().slot);
    Ok(!is_current)
}

/// Tests whether a configuration has Butane's `boot_device.mirror`.
pub(crate) fn is_required_by(config: &Config) -> bool {
    config.storage.files.iter().any(|file| file.path == BOOT_MIRROR_FILE)
}

/// Fails if the configuration asks for a mirror, and the host has none.
pub(crate) fn check_requirement(host: &Host, config: &Config) -> Result<()> {
    ensure!(
        !is_required_by(config) || Mirror::of(host).is_some(),
        "boot_device.mirror needs a host that was installed on two disks"
    );
    Ok(())
}

fn add(host: &Host, disk: &Path, wipe: bool) -> Result<()> {
    let mirror = Mirror::of(host).context("this host was not installed on two disks")?;
    let disk = Device::at(disk).with_context(|| format!("{} is no disk", disk.display()))?.path();
    let name = disk.display();
    mirror.follow_survivor(host)?;
    mdadm::remove_failed(ARRAY_NAME)?;

    let own = host.disk()?;
    let is_known = mirror.disks().contains(&disk);
    if !is_known {
        let has_room = mdadm::health(ARRAY_NAME) == Health::Degraded;
        ensure!(has_room, "the mirror has both its disks: remove one, or fail it with mdadm");
        partition_like(&read_table(&own)?, &disk, wipe)?;
    }
    let member = partition(&disk, DATA_PARTITION)?;
    let is_in_array = Device::at(&member).is_some_and(|member| member.is_busy());
    ensure!(
        wipe || is_in_array || !is_known,
        "{name} holds its own state of the data, which may have changes from a time when it ran \
         alone: use --wipe to erase it"
    );

    // An ESP that does not mount is new or damaged. The copy below fills it again.
    if disk != own && with_esp(host, &disk, |_| Ok(())).is_err() {
        let esp = partition(&disk, ESP_PARTITION)?;
        ensure!(
            Device::at(&esp).is_some_and(|device| !device.is_busy()),
            "{} is in use",
            esp.display()
        );
        format_esp(&esp)?;
    }
    mirror.copy(host)?;
    copy_bios_loader(&own, &disk)?;
    host.root.write(COPY_FAILURE, b"", 0o644)?;
    if is_in_array {
        return say(format_args!("{name} is in the mirror, and has the boot files."));
    }
    mdadm::add(ARRAY_NAME, &member)?;
    say(format_args!("{name} is being filled. isopod host status warns until it is complete."))
}

fn read_table(disk: &Path) -> Result<Table> {
    let table = Table::read(&File::open(disk)?)?;
    table.with_context(|| format!("{} has no partition table", disk.display()))
}

/// Mounts a disk's ESP for the length of a call.
fn with_esp<T>(host: &Host, disk: &Path, visit: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
    // The name is the process's own, so that two commands do not unmount each other's.
    let place = host.path(&format!("{OTHER_ESP}-{}", std::process::id()))?;
    fs::create_dir_all(&place)?;
    let outcome = crate::esp::mount(&partition(disk, ESP_PARTITION)?, &place).and_then(|()| {
        let outcome = visit(&place);
        unmount(&place, UnmountFlags::empty())?;
        outcome
    });
    // An empty mount point that stays does no harm.
    fs::remove_dir(&place).ok();
    outcome
}
