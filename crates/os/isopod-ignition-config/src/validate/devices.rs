//! Rules for disks, RAID arrays, LUKS volumes and file systems.

use std::collections::HashSet;

use super::resources::is_http;
use super::{Validator, each, is_set, join};
use crate::types::{Disk, Filesystem, Luks, Partition, Raid, Storage};

impl Validator<'_> {
    pub(super) fn devices(&mut self, storage: &Storage) {
        for (path, disk) in each("$.storage.disks", &storage.disks) {
            self.disk(disk, &path);
        }
        for (path, raid) in each("$.storage.raid", &storage.raid) {
            self.raid(raid, &path);
        }
        for (path, luks) in each("$.storage.luks", &storage.luks) {
            self.luks(luks, &path);
        }
        for (path, filesystem) in each("$.storage.filesystems", &storage.filesystems) {
            self.filesystem(filesystem, &path);
            let message = match storage.disks.iter().find(|disk| disk.device == filesystem.device) {
                Some(disk) if !disk.partitions.is_empty() => {
                    "this file system overwrites the disk's partitions"
                }
                Some(disk) if disk.wipe_table && !filesystem.wipe_filesystem => {
                    "wipeTable erases this file system, although wipeFilesystem is not set"
                }
                _ => continue,
            };
            self.report.warning(join(&path, "device"), message);
        }
    }

    fn disk(&mut self, disk: &Disk, path: &str) {
        self.absolute_path(&disk.device, path, "device");
        let extent = |partition: &Partition| {
            let start = partition.start_mib.filter(|&start| start != 0)?;
            Some((start, start.saturating_add(partition.size_mib?.max(1))))
        };
        let mut labels = HashSet::new();
        let mut extents = Vec::new();
        for (path, partition) in each(&join(path, "partitions"), &disk.partitions) {
            self.partition(partition, &path);
            let repeats = partition.label.as_ref().is_some_and(|label| !labels.insert(label));
            self.refuse(repeats, &path, "", "another partition has this label");
            if let Some((start, end)) = extent(partition) {
                let overlaps = extents.iter().any(|&(first, last)| start < last && first < end);
                self.refuse(overlaps, &path, "", "this partition overlaps an earlier one");
                extents.push((start, end));
            }
        }
    }

    fn partition(&mut self, partition: &Partition, path: &str) {
        let Partition { label, guid, type_guid, start_mib, size_mib, .. } = partition;
        let is_described = label.is_some()
            || is_set(guid)
            || is_set(type_guid)
            || start_mib.or(*size_mib).is_some();
        let is_contradictory = partition.should_exist == Some(false) && is_described;
        self.refuse(is_contradictory, path, "", "a partition to delete takes only a number");
        let is_anonymous = partition.number == 0 && label.is_none();
        self.refuse(is_anonymous, path, "", "a partition needs a number or a label");
        let label = label.as_deref().unwrap_or_default();
        let is_invalid = label.len() > 36 || label.contains(':');
        self.refuse(is_invalid, path, "label", "a label has at most 36 bytes, and no colon");
        for (key, guid) in [("guid", guid), ("typeGuid", type_guid)] {
            let is_invalid = is_set(guid) && !guid.as_deref().is_some_and(is_guid);
            self.refuse(is_invalid, path, key, "a GUID has 8-4-4-4-12 hexadecimal digits");
        }
    }

    fn raid(&mut self, raid: &Raid, path: &str) {
        match raid.level.as_deref().unwrap_or_default() {
            "linear" | "raid0" | "0" | "stripe" => {
                self.refuse(raid.spares != 0, path, "level", "this level cannot have spares");
            }
            "raid1" | "1" | "mirror" | "raid4" | "4" | "raid5" | "5" | "raid6" | "6" | "raid10"
            | "10" => {}
            _ => {
                self.report.error(join(path, "level"), "expected linear or raid0, 1, 4, 5, 6 or 10")
            }
        }
        self.refuse(raid.devices.is_empty(), path, "devices", "an array needs devices");
        for (path, device) in each(&join(path, "devices"), &raid.devices) {
            self.absolute_path(device, &path, "");
        }
    }

    fn luks(&mut self, luks: &Luks, path: &str) {
        self.refuse(luks.name.contains('/'), path, "name", "the name must not contain a slash");
        let is_long = luks.label.as_ref().is_some_and(|label| label.len() > 47);
        self.refuse(is_long, path, "label", "a LUKS label has at most 47 bytes");
        self.absolute_path(luks.device.as_deref().unwrap_or_default(), path, "device");
        self.resource(&luks.key_file, &join(path, "keyFile"));
        let clevis = &luks.clevis;
        let has_pins = !clevis.tang.is_empty() || clevis.tpm2 || clevis.threshold != 0;
        let custom = clevis.custom.clone().unwrap_or_default();
        let has_both = !custom.pin.is_empty() && has_pins;
        self.refuse(has_both, path, "clevis", "a custom pin excludes tang, tpm2 and threshold");
        if custom != Default::default() {
            let is_known = self.minor >= 6 || matches!(&*custom.pin, "tpm2" | "tang" | "sss");
            let is_invalid = custom.pin.is_empty() || !is_known;
            self.refuse(is_invalid, path, "clevis.custom.pin", "expected tpm2, tang or sss");
            self.refuse(
                custom.config.is_empty(),
                path,
                "clevis.custom.config",
                "the pin needs one",
            );
        }
        let has_key = has_pins || !custom.pin.is_empty() || is_set(&luks.key_file.source);
        self.refuse(luks.cex.enabled && has_key, path, "cex", "cex excludes clevis and keyFile");
        for (path, tang) in each(&join(path, "clevis.tang"), &clevis.tang) {
            self.refuse(!is_http(&tang.url), &path, "url", "expected an http or https URL");
            self.refuse(
                tang.thumbprint.is_empty(),
                &path,
                "thumbprint",
                "a thumbprint is required",
            );
            let is_invalid = !tang.advertisement.is_empty()
                && serde_json::from_str::<serde_json::Value>(&tang.advertisement).is_err();
            self.refuse(is_invalid, &path, "advertisement", "the advertisement is not JSON");
        }
    }

    fn filesystem(&mut self, filesystem: &Filesystem, path: &str) {
        if !filesystem.path.is_empty() {
            self.absolute_path(&filesystem.path, path, "path");
        }
        self.absolute_path(&filesystem.device, path, "device");
        let label_bytes = match filesystem.format.as_str() {
            "ext4" => 16,
            "btrfs" => 256,
            "xfs" => 12,
            "swap" => 15,
            "vfat" => 11,
            "none" if self.minor >= 3 => usize::MAX,
            "" => {
                let has_settings = !filesystem.path.is_empty()
                    || is_set(&filesystem.label)
                    || is_set(&filesystem.uuid)
                    || filesystem.wipe_filesystem
                    || filesystem.options.len() + filesystem.mount_options.len() > 0;
                self.refuse(has_settings, path, "format", "the other settings need a format");
                return self.refuse(
                    is_set(&filesystem.label),
                    path,
                    "label",
                    "a label needs a format",
                );
            }
            _ => {
                let message = "expected ext4, btrfs, xfs, vfat, swap, or from 3.3 on none";
                return self.report.error(join(path, "format"), message);
            }
        };
        let is_long = filesystem.label.as_ref().is_some_and(|label| label.len() > label_bytes);
        let message = format!("{} labels have at most {label_bytes} bytes", filesystem.format);
        self.refuse(is_long, path, "label", &message);
    }
}

fn is_guid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}
