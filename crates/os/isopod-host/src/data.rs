//! The writable parts of the host: the data partition on `/var`, and `/etc` above it.

use std::ffi::CString;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_base::files::sync_directory;
use isopod_block::devices::Device;
use isopod_block::partitions::{Part, Table, dimensions};
use isopod_block::{fsck, probe};
use isopod_ignition_config::Filesystem;
use isopod_sys::requests::{RESIZE_EXT4, exchange};
use isopod_update::{DATA_PARTITION, is_marked_unformatted};
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

use crate::host::{ESP, Host};
use crate::image::VAR_LINKS;
use crate::mirror::Mirror;
use crate::reserve;

/// Exists while the data partition is being formatted, which erases the installation's mark first.
const FORMATTING: &str = "/boot/isopod/formatting";

pub(crate) fn partition(disk: &Path, number: usize) -> Result<PathBuf> {
    let partition = Device::at(disk).and_then(|disk| disk.partition(number));
    Ok(partition.with_context(|| format!("{} has no partition {number}", disk.display()))?.path())
}

/// Returns the device of the data partition. On a mirror it starts the array for that.
pub(crate) fn device(host: &Host) -> Result<PathBuf> {
    match Mirror::of(host) {
        Some(mirror) => mirror.assemble(),
        None => partition(&host.disk()?, DATA_PARTITION),
    }
}

pub(crate) fn is_mounted_on(device: &Path, directory: &Path) -> bool {
    let number = fs::metadata(device).map(|metadata| metadata.rdev()).ok();
    number.is_some() && number == fs::metadata(directory).map(|metadata| metadata.dev()).ok()
}

/// Grows the data partition into the free space behind it, formats it if it is new, and mounts it.
pub(crate) fn mount_data(host: &Host) -> Result<()> {
    let device = match Mirror::of(host) {
        Some(mirror) => mirror.open_data()?,
        None => open_partition(host)?,
    };

    let has_superblock = probe::file(device.as_os_str()).is_some();
    ensure!(has_superblock, "the superblock of {} is damaged or missing", device.display());
    fsck::check(&host.path(fsck::E2FSCK)?, &host.cmdline()?, &device)?;
    let var = host.path("/var")?;
    mount(&device, &var, "ext4", MountFlags::NOATIME, None)
        .with_context(|| format!("cannot mount {}", device.display()))?;

    let (bytes, _) = dimensions(&File::open(&device)?)?;
    let block_bytes = rustix::fs::statvfs(&var)?.f_bsize;
    if let Err(error) = exchange(File::open(&var)?, &RESIZE_EXT4, bytes / block_bytes) {
        tracing::warn!("cannot grow the file system of the data partition: {error}");
    }
    if let Err(error) = reserve::adjust(host) {
        tracing::warn!("cannot keep a reserve on the data partition: {error:#}");
    }
    mount_etc(host)
}

fn open_partition(host: &Host) -> Result<PathBuf> {
    let disk = host.disk()?;
    let part = grow_partition(&disk).with_context(|| format!("cannot grow {}", disk.display()))?;
    let device = partition(&disk, DATA_PARTITION)?;
    format_if_new(host, &device, &part)?;
    Ok(device)
}

/// Undoes as much of [`mount_data`] as has succeeded, so that the partition can be repaired.
pub(crate) fn unmount_data(host: &Host) -> Result<()> {
    let var = host.path("/var")?;
    if device(host).is_ok_and(|device| is_mounted_on(&device, &var)) {
        // The overlay is missing if the boot failed before it.
        unmount(host.path("/etc")?, UnmountFlags::DETACH).ok();
        unmount(&var, UnmountFlags::DETACH).context("cannot unmount the data partition")?;
    }
    Ok(())
}

/// Formats the partition only if the installation has marked it, or a power cut has interrupted
/// that. In both cases it has never been mounted.
fn format_if_new(host: &Host, device: &Path, part: &Part) -> Result<()> {
    let flag = host.path(FORMATTING)?;
    let is_empty = probe::file(device.as_os_str()).is_none();
    if is_empty && is_marked_unformatted(&File::open(device)?, part)? {
        host.root.write(FORMATTING, b"", 0o600)?;
    }
    if !flag.try_exists()? {
        return Ok(());
    }

    if is_empty {
        format(device)?;
    }
    fs::remove_file(&flag).context(FORMATTING)?;
    sync_directory(flag.parent().unwrap_or(&flag))?;
    // FAT may still hold the removal back in its tables.
    Ok(rustix::fs::syncfs(File::open(host.path(ESP)?)?)?)
}

/// Makes the file system of the data partition, whatever the device holds.
pub(crate) fn format(device: &Path) -> Result<()> {
    Ok(isopod_ignition::create_filesystems(&[Filesystem {
        device: device.display().to_string(),
        label: Some("isopod-data".into()),
        options: vec!["-b".into(), "4096".into()],
        format: "ext4".into(),
        wipe_filesystem: true,
        ..Filesystem::default()
    }])?)
}

/// Creates the directories of `/var`, and mounts the overlay whose changes they hold on `/etc`.
pub(crate) fn mount_etc(host: &Host) -> Result<()> {
    let var = host.path("/var")?;
    let linked = VAR_LINKS.map(|(_, directory)| directory);
    for name in ["cache", "log", "tmp", "lib/isopod-host/etc", "lib/isopod-host/work"]
        .into_iter()
        .chain(linked)
    {
        fs::create_dir_all(var.join(name)).with_context(|| format!("cannot create /var/{name}"))?;
    }
    fs::set_permissions(var.join("tmp"), Permissions::from_mode(0o1777))?;
    fs::set_permissions(var.join("roothome"), Permissions::from_mode(0o700))?;
    if !var.join("run").is_symlink() {
        symlink("../run", var.join("run"))?;
    }
    let etc = host.path("/etc")?;
    let state = var.join("lib/isopod-host");
    let options = format!(
        "lowerdir={},upperdir={state}/etc,workdir={state}/work",
        etc.display(),
        state = state.display()
    );
    mount("overlay", etc, "overlay", MountFlags::empty(), CString::new(options)?.as_c_str())
        .context("cannot mount /etc")
}

/// Grows the data partition into the free space behind it, and returns its entry.
pub(crate) fn grow_partition(disk: &Path) -> Result<Part> {
    let file = File::options().read(true).write(true).open(disk)?;
    let mut table = Table::read(&file)?
        .filter(|table| table.parts.len() >= DATA_PARTITION)
        .context("it has no GPT")?;
    let data = table.parts[DATA_PARTITION - 1].clone();
    ensure!(data.label == "isopod-data", "it has no data partition");
    let later = table.parts.iter().map(|part| part.start).filter(|&start| start > data.start);
    let end = later.min().unwrap_or(table.usable().1 + 1);
    let sectors = (end - end % ((1 << 20) / table.sector_bytes)).saturating_sub(data.start);
    if sectors > data.sectors {
        table.parts[DATA_PARTITION - 1].sectors = sectors;
        table.write(&file)?;
    }
    Device::at(disk).context("it is not a block device")?.update_partitions(&file, &table)?;
    Ok(data)
}
