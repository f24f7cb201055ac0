//! File systems: created with `mkfs.TYPE` and mounted with `mount`, from `PATH`.

use std::fs::File;
use std::process::Command;

use isopod_base::files::FileError;
use isopod_block::devices::{self, Device};
use isopod_block::probe;
use isopod_ignition_config::Filesystem;

use crate::disks::find_device;
use crate::root::{Root, create_parents};
use crate::{Result, refuse};

/// Formats each device, unless it already holds a file system that matches.
pub fn create_filesystems(filesystems: &[Filesystem]) -> Result<()> {
    for filesystem in filesystems.iter().filter(|filesystem| !filesystem.format.is_empty()) {
        let Filesystem { device, format, label, uuid, .. } = filesystem;
        let path = find_device(device)?;
        let digits = |uuid: &str| uuid.replace('-', "").to_ascii_lowercase();
        match probe::file(path.as_os_str()) {
            _ if filesystem.wipe_filesystem => {}
            None if format == "none" => continue,
            None => {}
            Some(found)
                if found.kind == format
                    && label.as_ref().is_none_or(|label| *label == found.label)
                    && uuid.as_ref().is_none_or(|uuid| digits(uuid) == digits(&found.uuid)) =>
            {
                continue;
            }
            Some(found) => {
                let holds =
                    format!("{} with label {:?} and UUID {}", found.kind, found.label, found.uuid);
                return Err(refuse(
                    device,
                    format!("it holds {holds}: set wipeFilesystem to erase it"),
                ));
            }
        }
        if Device::at(&path).is_some_and(|device| device.is_busy()) {
            return Err(refuse(device, "it is in use"));
        }
        let program = if format == "swap" { "mkswap".into() } else { format!("mkfs.{format}") };
        let search_path = std::env::var_os("PATH").unwrap_or_default();
        if format != "none"
            && !std::env::split_paths(&search_path)
                .any(|directory| directory.join(&program).exists())
        {
            return Err(refuse(device, format!("this system has no {program}")));
        }
        tracing::info!("formatting {device} as {format}");
        let wiped = File::options().write(true).open(&path).and_then(|file| devices::wipe(&file));
        wiped.map_err(FileError::at("wipe", &path))?;
        if format == "none" {
            continue;
        }
        let mut mkfs = Command::new(program);
        mkfs.args(&filesystem.options);
        if let Some(label) = label {
            mkfs.args([if format == "vfat" { "-n" } else { "-L" }, label]);
        }
        match (uuid, format.as_str()) {
            (None, _) => &mut mkfs,
            (Some(uuid), "vfat") => mkfs.args(["-i", &digits(uuid)]),
            (Some(uuid), "xfs") => mkfs.args(["-m", &format!("uuid={uuid}")]),
            (Some(uuid), _) => mkfs.args(["-U", uuid]),
        };
        run(mkfs.arg(path))?;
    }
    Ok(())
}

/// Mounts the file systems that have a path, parents first.
pub fn mount_filesystems(filesystems: &[Filesystem], root: &Root) -> Result<()> {
    for filesystem in mountable(filesystems) {
        let target = root.follow(&filesystem.path)?;
        create_parents(&target.join("."))?;
        std::fs::create_dir_all(&target).map_err(FileError::at("create", &target))?;
        let mut mount = Command::new("mount");
        if !filesystem.mount_options.is_empty() {
            mount.args(["-o", &filesystem.mount_options.join(",")]);
        }
        run(mount
            .args(["-t", &filesystem.format])
            .arg(find_device(&filesystem.device)?)
            .arg(target))?;
    }
    Ok(())
}

/// Undoes [`mount_filesystems`].
pub fn unmount_filesystems(filesystems: &[Filesystem], root: &Root) -> Result<()> {
    let mut filesystems = mountable(filesystems).into_iter().rev();
    filesystems
        .try_for_each(|filesystem| run(Command::new("umount").arg(root.follow(&filesystem.path)?)))
}

fn mountable(filesystems: &[Filesystem]) -> Vec<&Filesystem> {
    let has_files = |filesystem: &&Filesystem| {
        !filesystem.path.is_empty() && filesystem.format != "swap" && filesystem.format != "none"
    };
    let mut mountable: Vec<_> = filesystems.iter().filter(has_files).collect();
    mountable.sort_by_key(|filesystem| filesystem.path.len());
    mountable
}

fn run(command: &mut Command) -> Result<()> {
    let program = command.get_program().display().to_string();
    let output = command.output().map_err(|error| refuse(&program, error))?;
    let message = String::from_utf8_lossy(&output.stderr);
    if output.status.success() { Ok(()) } else { Err(refuse(program, message.trim())) }
}

#[cfg(test)]
mod tests;
