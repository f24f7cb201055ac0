//! GRUB for the PC's BIOS: what grub-install patches into its images, and its file formats.
//!
//! A loader is the boot sector from GRUB's package, followed by a core image from grub-mkimage.

use crate::{Error, put};

/// The size of a sector for the BIOS.
pub const SECTOR_BYTES: u64 = SECTOR as u64;

const SECTOR: usize = 512;
/// The part of the first sector that precedes the disk's signature and partitions.
const CODE_BYTES: usize = 440;
/// In `boot.img`, the sector of the core image.
const CORE_SECTOR: usize = 0x5c;
/// In `boot.img`, a jump over the correction of a wrong drive number from the BIOS.
const DRIVE_CHECK: usize = 0x66;
/// In the core image's first sector, the sector of its remainder.
const REMAINDER_SECTOR: usize = 0x1f4;
/// In `boot_hybrid.img`, the sector of the core image.
const HYBRID_CORE_SECTOR: usize = 0x1b0;
/// In an El Torito image, the table that says where the image is.
const BOOT_INFO_TABLE: usize = 8;
const CD_SECTOR: usize = 2048;
const ENVIRONMENT_BYTES: usize = 1024;

/// Returns the boot sector's code, and the core image for its place on a disk.
pub fn for_disk(loader: &[u8], core_sector: u64) -> Result<(Vec<u8>, Vec<u8>), Error> {
    let (mut code, mut core) = split(loader, SECTOR)?;
    put(&mut code, CORE_SECTOR, &core_sector.to_le_bytes());
    put(&mut code, DRIVE_CHECK, &[0x90, 0x90]);
    put(&mut core, REMAINDER_SECTOR, &(core_sector + 1).to_le_bytes());
    Ok((code, core))
}

/// Returns the boot sector's code, with which an ISO boots from a USB stick, and the El Torito
/// image for its place in the ISO.
pub(crate) fn for_iso(loader: &[u8], cd_sector: usize) -> Result<(Vec<u8>, Vec<u8>), Error> {
    const PRIMARY_DESCRIPTOR: u32 = 16;
    let (mut code, mut image) = split(loader, CD_SECTOR + SECTOR)?;

    // The code for a CD takes the first 2048 bytes, and an ordinary core image follows.
    let core_sector = ((cd_sector + 1) * CD_SECTOR / SECTOR) as u64;
    put(&mut code, HYBRID_CORE_SECTOR, &core_sector.to_le_bytes());
    put(&mut image, CD_SECTOR + REMAINDER_SECTOR, &(core_sector + 1).to_le_bytes());

    let words = image[64..].as_chunks().0.iter().map(|word| u32::from_le_bytes(*word));
    let checksum = words.fold(0, u32::wrapping_add);
    let table = [PRIMARY_DESCRIPTOR, cd_sector as u32, image.len() as u32, checksum];
    put(&mut image, BOOT_INFO_TABLE, table.map(u32::to_le_bytes).as_flattened());
    Ok((code, image))
}

fn split(loader: &[u8], min_core_bytes: usize) -> Result<(Vec<u8>, Vec<u8>), Error> {
    match loader.split_at_checked(SECTOR) {
        Some((boot, core)) if boot.ends_with(&[0x55, 0xaa]) && core.len() > min_core_bytes => {
            Ok((boot[..CODE_BYTES].to_vec(), core.to_vec()))
        }
        _ => Err(Error::Format("the BIOS loader is damaged".into())),
    }
}

/// Returns a file for `load_env`, with room for `save_env`, which cannot make a file longer.
#[must_use]
pub fn environment_block(variables: &[(&str, &str)]) -> Vec<u8> {
    let mut block = b"# GRUB Environment Block\n".to_vec();
    for (name, value) in variables {
        let value = value.replace('\\', "\\\\").replace('\n', "\\\n");
        block.extend(format!("{name}={value}\n").bytes());
    }
    block.resize((block.len() + 16).next_multiple_of(ENVIRONMENT_BYTES), b'#');
    block
}

/// Quotes a kernel command line for GRUB's command `linux`.
///
/// The kernel's double quotes are taken out: GRUB would escape them, and itself quotes an argument
/// that has a space.
#[must_use]
pub fn arguments(cmdline: &str) -> String {
    let mut is_quoted = false;
    let words = cmdline.split(|letter: char| {
        is_quoted ^= letter == '"';
        letter.is_whitespace() && !is_quoted
    });
    let quote = |word: &str| format!("'{}'", word.replace('"', "").replace('\'', r"'\''"));
    words.filter(|word| !word.is_empty()).map(quote).collect::<Vec<_>>().join(" ")
}
