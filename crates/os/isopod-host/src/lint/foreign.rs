//! Finds the devices, mounts and settings that only Fedora CoreOS and Flatcar have.

use isopod_ignition_config::{Config, Report};
use isopod_init_config::extended::UnitFile;
use isopod_systemd::Note;

use crate::engine_storage::{self, FOREIGN_DIRECTORIES};
use crate::image::WRITABLE;

/// The prefixes of kernel arguments that are meant for programs which this host lacks.
const ARGUMENTS: [&str; 5] = ["coreos.", "flatcar.", "ostree.", "rd.", "systemd."];
/// The links to the other systems' own partitions.
const PARTITIONS: [&str; 6] =
    ["label/boot", "label/oem", "label/root", "partlabel/boot", "partlabel/oem", "partlabel/root"];
/// The starts of the names in `/dev/disk/by-id`. udev's have a digit after `scsi-`.
const IDENTIFIERS: [&str; 7] = ["nvme-", "scsi-0", "scsi-1", "scsi-2", "scsi-3", "virtio-", "wwn-"];
/// The types of file systems that Debian's kernel has no module for.
const FILE_SYSTEMS: [&str; 2] = ["glusterfs", "zfs"];

/// Warns of kernel arguments, devices and links without effect.
pub(super) fn check(config: &Config, report: &mut Report) {
    for (index, argument) in config.kernel_arguments.should_exist.iter().enumerate() {
        if ARGUMENTS.iter().any(|prefix| argument.starts_with(prefix)) {
            let message = format!("nothing on this host reads {argument}");
            report.warning(format!("$.kernelArguments.shouldExist.{index}"), message);
        }
    }

    let storage = &config.storage;
    let disks = storage.disks.iter().enumerate().map(|(index, it)| ("disks", index, &it.device));
    let filesystems = storage.filesystems.iter().enumerate();
    for (list, index, device) in
        disks.chain(filesystems.map(|(index, it)| ("filesystems", index, &it.device)))
    {
        if let Some(problem) = device_problem(config, device) {
            report.warning(format!("$.storage.{list}.{index}.device"), problem);
        }
    }

    for (index, link) in storage.links.iter().enumerate() {
        if let Some(target) = link.target.as_ref().filter(|target| target.contains("/run/systemd/"))
        {
            let message = format!("this host has no systemd, so {target} never exists");
            report.warning(format!("$.storage.links.{index}.target"), message);
        }
    }
}

/// Returns the reasons why a unit would fail or have no effect.
pub(super) fn check_unit(config: &Config, unit: &UnitFile) -> Vec<Note> {
    let mut messages = Vec::new();
    if let Some(mount) = &unit.mount {
        messages.extend(device_problem(config, &mount.source));
        if FILE_SYSTEMS.contains(&mount.fs_type.as_str()) {
            messages.push(format!("the standard image cannot mount {}", mount.fs_type));
        }
        // That option is what mount.nfs adds, which the host lacks.
        if mount.fs_type.starts_with("nfs")
            && !mount.options.iter().any(|option| option.starts_with("addr="))
        {
            messages
                .push("an NFS mount needs the server's IP address in Options=addr=ADDRESS".into());
        }
        if !WRITABLE.iter().any(|directory| mount.target.starts_with(directory)) {
            messages.push("the root is read-only: mount it below /var, /mnt or /media".into());
        }
        let target = mount.target.to_str().unwrap_or_default();
        if FOREIGN_DIRECTORIES.contains(&target)
            && engine_storage::mount_point(config) != Some(target)
        {
            messages.push("the engine keeps its data in /var/lib/isopod".into());
        }
    }

    let is_used = |name: &str| {
        unit.start.iter().flat_map(|command| &command.args).any(|word| word.contains(name))
    };
    if unit.name == "docker.service"
        && unit.environment.contains_key("DOCKER_OPTS")
        && !is_used("DOCKER_OPTS")
    {
        messages.push("DOCKER_OPTS is ignored: the engine reads /etc/isopod/daemon.json".into());
    }
    messages.into_iter().map(|message| Note { unit: unit.name.clone(), message }).collect()
}

fn device_problem(config: &Config, device: &str) -> Option<String> {
    // Any other directory in `/dev` is named after a volume group.
    if let Some((directory, _)) = device.strip_prefix("/dev/").and_then(|rest| rest.split_once('/'))
        && !["block", "disk", "mapper", "md", "shm"].contains(&directory)
    {
        return Some(format!("this host activates no LVM volumes, so it has no {device}"));
    }

    let link = device.strip_prefix("/dev/disk/by-")?;
    let (kind, name) = link.split_once('/')?;
    if link == "id/coreos-boot-disk" {
        return Some("the boot disk has no room for further partitions: use another disk".into());
    }
    if kind == "path" || (kind == "id" && !IDENTIFIERS.iter().any(|start| name.starts_with(start)))
    {
        let kinds = IDENTIFIERS.join(", ");
        return Some(format!("this host has no {device}: use a label, a UUID or an ID ({kinds})"));
    }

    let storage = &config.storage;
    let partitions = storage.disks.iter().flat_map(|disk| &disk.partitions);
    let is_created = match kind {
        "partlabel" => {
            partitions.filter_map(|partition| partition.label.as_ref()).any(|label| label == name)
        }
        _ => storage.filesystems.iter().any(|filesystem| {
            filesystem.device != device && filesystem.label.as_deref() == Some(name)
        }),
    };
    (PARTITIONS.contains(&link.to_lowercase().as_str()) && !is_created)
        .then(|| format!("this host's disk has no partition {name}"))
}
