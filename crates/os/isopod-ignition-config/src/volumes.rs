//! RAID arrays and LUKS volumes, with all the settings that creating them takes.

use serde::Deserialize;

use crate::types::Resource;

/// The file that Butane's `boot_device.mirror` becomes. It lists the disks, one a line.
pub const BOOT_MIRROR_FILE: &str = "/etc/isopod/boot-mirror";

/// The devices of a configuration that are made of other devices.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Volumes {
    /// `storage.raid`.
    pub raid: Vec<RaidArray>,
    /// `storage.luks`.
    pub luks: Vec<LuksVolume>,
}

/// A RAID array, which appears as `/dev/md/NAME`.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct RaidArray {
    /// The name.
    pub name: String,
    /// The level, in any of mdadm's spellings.
    pub level: String,
    /// The members, with the spares last.
    pub devices: Vec<String>,
    /// The number of spares.
    pub spares: i64,
    /// Further arguments of `mdadm --create`.
    pub options: Vec<String>,
}

/// An encrypted volume, which appears as `/dev/mapper/NAME`.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LuksVolume {
    /// The name.
    pub name: String,
    /// The underlying device.
    pub device: String,
    /// The key. Without a source, one is generated.
    pub key_file: Resource,
    /// The label.
    pub label: Option<String>,
    /// The UUID.
    pub uuid: Option<String>,
    /// Further arguments of `cryptsetup luksFormat`.
    pub options: Vec<String>,
    /// Further arguments of `cryptsetup open`.
    pub open_options: Vec<String>,
    /// Passes discards on to the device.
    pub discard: bool,
    /// Formats whatever the device holds.
    pub wipe_volume: bool,
}
