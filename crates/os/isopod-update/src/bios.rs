//! Booting without UEFI, by GRUB: its place on the disk, and its files on the ESP.
//!
//! The boot entries stay the only record of what may boot. GRUB can neither read nor rename them,
//! so each has a state file with its commands and the attempts that GRUB has made.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use isopod_base::files::{FileError, replace, sync_directory};
use isopod_boot_image::grub::{self, SECTOR_BYTES};
use isopod_boot_image::uki_section;

use crate::entry::{Entry, Slot};
use crate::{Result, refuse};

/// GRUB's directory on the ESP. A disk without it boots only with UEFI.
pub const BIOS_DIRECTORY: &str = "isopod/bios";
/// The modules that GRUB needs to run its script.
pub const BIOS_MODULES: &str =
    "biosdisk part_gpt fat normal linux loadenv regexp test eval echo sleep reboot";

/// The BIOS boot partition, which fills the gap between the GPT and the ESP.
pub(crate) const FIRST_SECTOR: u64 = 40;
pub(crate) const SECTORS: u64 = 2008;
pub(crate) const PARTITION_TYPE: u128 = 0x21686148_6449_6e6f_744e_656564454649;

const SCRIPT: &str = include_str!("grub.cfg");
/// A path on the ESP, and the file's contents.
type EspFile = (String, Vec<u8>);

/// Writes the boot sector's code and GRUB's core image, which follow each other in `loader`.
pub(crate) fn write_loader(disk: &File, loader: &[u8]) -> std::io::Result<()> {
    let (code, core) = grub::for_disk(loader, FIRST_SECTOR).map_err(std::io::Error::other)?;
    disk.write_all_at(&core, FIRST_SECTOR * SECTOR_BYTES)?;
    disk.write_all_at(&code, 0)
}

/// Checks that [`write_loader`] would accept the loader, and that its partition can hold it.
pub(crate) fn check_loader(loader: &[u8]) -> Result<()> {
    let (_, core) = grub::for_disk(loader, FIRST_SECTOR)?;
    if core.len() as u64 > SECTORS * SECTOR_BYTES {
        return Err(refuse("the release's BIOS loader is too large for its partition"));
    }
    Ok(())
}

/// Returns GRUB's files for an ESP that has one entry.
pub(crate) fn first_files(entry: &Entry, uki: &[u8]) -> Result<Vec<EspFile>> {
    let mut files = kernel_files(entry.slot, uki)?.to_vec();
    files.push((format!("{BIOS_DIRECTORY}/grub.cfg"), SCRIPT.into()));
    files.push((state_path(entry.generation), state(entry)));
    Ok(files)
}

/// Returns the kernel and the initramfs, which GRUB cannot take from a unified kernel image.
fn kernel_files(slot: Slot, uki: &[u8]) -> Result<[EspFile; 2]> {
    let section = |name| {
        let section = uki_section(uki, name).map(<[u8]>::to_vec);
        section.ok_or_else(|| refuse(format!("the release's kernel image has no section {name}")))
    };
    let [linux, initrd] = kernel_paths(slot);
    Ok([(linux, section(".linux")?), (initrd, section(".initrd")?)])
}

pub(crate) fn kernel_paths(slot: Slot) -> [String; 2] {
    let letter = if slot == Slot::A { 'a' } else { 'b' };
    ["linux", "initrd"].map(|suffix| format!("{BIOS_DIRECTORY}/{letter}.{suffix}"))
}

pub(crate) fn state_path(generation: u64) -> String {
    format!("{BIOS_DIRECTORY}/{generation}.env")
}

fn state(entry: &Entry) -> Vec<u8> {
    let [linux, initrd] = kernel_paths(entry.slot);
    let start = format!("linux /{linux} {}; initrd /{initrd}", grub::arguments(&entry.options));
    grub::environment_block(&[("attempts", "0"), ("start", &start)])
}

/// Tells whether GRUB started the kernel that has this command line.
pub(crate) fn has_booted(cmdline: &str) -> bool {
    cmdline.starts_with(&format!("BOOT_IMAGE=/{BIOS_DIRECTORY}/"))
}

/// GRUB's files on a mounted ESP.
#[derive(Debug)]
pub(crate) struct Files {
    esp: PathBuf,
}

impl Files {
    /// Returns nothing if the disk boots only with UEFI.
    pub(crate) fn on(esp: &Path) -> Option<Self> {
        esp.join(BIOS_DIRECTORY).is_dir().then(|| Self { esp: esp.into() })
    }

    /// Returns how often GRUB has tried an entry.
    pub(crate) fn attempts(&self, generation: u64) -> u32 {
        let state = fs::read_to_string(self.esp.join(state_path(generation))).unwrap_or_default();
        state.lines().find_map(|line| line.strip_prefix("attempts=")?.parse().ok()).unwrap_or(0)
    }

    /// Unpacks the kernel image of a slot that has no entry.
    pub(crate) fn unpack_kernel(&self, slot: Slot) -> Result<()> {
        let uki = self.esp.join(slot.kernel());
        let uki = fs::read(&uki).map_err(FileError::at("read", &uki))?;
        for (path, bytes) in kernel_files(slot, &uki)? {
            // Written in place, because the ESP need not have room for another copy.
            let path = self.esp.join(path);
            let write = |mut file: File| file.write_all(&bytes).and_then(|()| file.sync_all());
            File::create(&path).and_then(write).map_err(FileError::at("write", &path))?;
        }
        Ok(sync_directory(&self.esp.join(BIOS_DIRECTORY))?)
    }

    /// Writes the state of an entry that is about to be created.
    pub(crate) fn add_state(&self, entry: &Entry) -> Result<()> {
        Ok(replace(&self.esp.join(state_path(entry.generation)), &state(entry), 0o644)?)
    }

    /// Removes the state of a deleted entry. One that stays is never read.
    pub(crate) fn remove_state(&self, generation: u64) {
        fs::remove_file(self.esp.join(state_path(generation))).ok();
    }
}
