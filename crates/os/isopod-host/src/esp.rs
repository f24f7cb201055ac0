//! Mounts the EFI system partition so that it survives power cuts, although FAT has no journal.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use isopod_block::devices::Device;
use rustix::mount::MountFlags;

use crate::data::partition;
use crate::host::{ESP, Host};
use crate::mirror::Mirror;

/// The checker of dosfstools, in Debian 13 and in Debian 12. A minimal release has none.
const FSCK_PATHS: [&str; 2] = ["/usr/sbin/fsck.fat", "/sbin/fsck.fat"];
/// The exit status with which fsck.fat says that it has corrected something.
const CORRECTED: i32 = 1;

/// Repairs the ESP of the boot disk, and mounts it on `/boot`.
pub(crate) fn open(host: &Host) -> Result<()> {
    let target = host.path(ESP)?;
    if target.join("loader").exists() {
        return Ok(());
    }
    if let Some(mirror) = Mirror::of(host) {
        return mirror.mount_esp(host);
    }

    let device = partition(&host.disk()?, 1)?;
    repair(host, &device);
    mount(&device, &target)
}

/// Mends what a power cut has left half written.
///
/// The kernel makes FAT read-only when it meets such damage, and no update could be staged again.
/// A failure is only logged, because the host also runs with a damaged ESP.
pub(crate) fn repair(host: &Host, device: &Path) {
    let mut programs = FSCK_PATHS.into_iter().filter_map(|path| host.path(path).ok());
    let Some(fsck) = programs.find(|program| program.exists()) else { return };
    let is_mounted = Device::at(device).is_some_and(|device| device.is_busy());
    let is_skipped = |cmdline: String| cmdline.split_whitespace().any(|it| it == "fsck.mode=skip");
    if is_mounted || host.cmdline().is_ok_and(is_skipped) {
        return;
    }

    let name = device.display();
    match Command::new(fsck).arg("-a").arg(device).output() {
        Ok(output) if output.status.success() => {}
        Ok(output) if output.status.code() == Some(CORRECTED) => {
            tracing::info!("repaired the ESP {name}: {}", String::from_utf8_lossy(&output.stdout));
        }
        Ok(output) => {
            let cause = String::from_utf8_lossy(&output.stderr);
            tracing::warn!("cannot repair the ESP {name}: {cause}");
        }
        Err(error) => tracing::warn!("cannot check the ESP {name}: {error}"),
    }
}

/// Mounts an ESP.
pub(crate) fn mount(device: &Path, target: &Path) -> Result<()> {
    // FAT keeps a file's size and first cluster in its directory entry. Without DIRSYNC, Linux
    // writes them up to 30 seconds after a rename, even if the directory is synced (`vfat_rename`).
    // A power cut would leave a new boot entry empty, and a replaced file in freed clusters.
    let flags = MountFlags::DIRSYNC | MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    rustix::mount::mount(device, target, "vfat", flags, c"umask=077")
        .context("cannot mount the ESP")?;

    if let Err(error) = remove_salvaged_files(target) {
        tracing::warn!("cannot free the lost clusters of the ESP: {error}");
    }
    Ok(())
}

/// Removes the files in which fsck.fat has put lost clusters. Half a kernel would take the room of
/// the next one.
fn remove_salvaged_files(esp: &Path) -> std::io::Result<()> {
    for file in fs::read_dir(esp)? {
        let file = file?;
        let name = file.file_name().to_string_lossy().to_ascii_uppercase();
        let number = name.strip_prefix("FSCK").and_then(|rest| rest.strip_suffix(".REC"));
        if number.is_some_and(|number| number.parse::<u16>().is_ok()) {
            fs::remove_file(file.path())?;
        }
    }
    Ok(())
}
