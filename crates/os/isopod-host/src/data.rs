//! The writable parts of the host: the ESP, the data partition on `/var`, and `/etc` above it.

use std::ffi::CString;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{FileExt, PermissionsExt, symlink};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_block::devices::Device;
use isopod_block::partitions::Table;
use isopod_block::{fsck, probe};
use isopod_ignition_config::Filesystem;
use isopod_sys::requests::{RESIZE_EXT4, exchange};
use isopod_update::DATA_PARTITION;
use rustix::mount::{MountFlags, mount};

use crate::host::{ESP, Host};
use crate::image::VAR_LINKS;

fn partition(disk: &Path, number: usize) -> Result<std::path::PathBuf> {
    let partition = Device::at(disk).and_then(|disk| disk.partition(number));
    Ok(partition.with_context(|| format!("{} has no partition {number}", disk.display()))?.path())
}

pub(crate) fn mount_esp(host: &Host) -> Result<()> {
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    let options = c"umask=077";
    mount(partition(&host.disk()?, 1)?, host.path(ESP)?, "vfat", flags, options)
        .context("cannot mount the ESP")
}

/// Grows the data partition into the free space behind it, formats it if it is new, and mounts it.
pub(crate) fn mount_data(host: &Host) -> Result<()> {
    let disk = host.disk()?;
    let bytes = grow_partition(&disk).with_context(|| format!("cannot grow {}", disk.display()))?;
    let device = partition(&disk, DATA_PARTITION)?;
    let var = host.path("/var")?;
    if probe::file(device.as_os_str()).is_none() {
        // A damaged file system may be repairable. Only the zeros that `install` wrote are new.
        let mut head = [0; 1024];
        File::open(&device)?.read_exact_at(&mut head, 1024)?;
        ensure!(head == [0; 1024], "the data partition {} is damaged", device.display());
        let device = device.display().to_string();
        let label = Some("isopod-data".into());
        let options = vec!["-b".into(), "4096".into()];
        let data =
            Filesystem { device, label, options, format: "ext4".into(), ..Filesystem::default() };
        isopod_ignition::create_filesystems(&[data])?;
    }
    fsck::check(&host.path(fsck::E2FSCK)?, &host.cmdline()?, &device)?;
    mount(&device, &var, "ext4", MountFlags::NOATIME, None)
        .context("cannot mount the data partition")?;
    let block_bytes = rustix::fs::statvfs(&var)?.f_bsize;
    if let Err(error) = exchange(File::open(&var)?, &RESIZE_EXT4, bytes / block_bytes) {
        tracing::warn!("cannot grow the file system of the data partition: {error}");
    }
    let linked = VAR_LINKS.map(|(_, directory)| directory);
    for name in ["cache", "log", "tmp", "lib/isopod-host/etc", "lib/isopod-host/work"]
        .into_iter()
        .chain(linked)
    {
        fs::create_dir_all(var.join(name))?;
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

/// Returns the partition's size in bytes.
fn grow_partition(disk: &Path) -> Result<u64> {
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
    Ok(sectors.max(data.sectors) * table.sector_bytes)
}
