//! ISO 9660 (ECMA-119) with one directory and El Torito entries for UEFI and the BIOS.
//!
//! An MBR in the system area lists the boot image as an EFI system partition, so that the file
//! also boots from a USB stick.

use crate::{Error, grub, put};

const SECTOR: usize = 2048;
const PRIMARY_DESCRIPTOR: usize = 16;
const BOOT_RECORD: usize = 17;
const TERMINATOR: usize = 18;
const BOOT_CATALOG: usize = 19;
const L_PATH_TABLE: usize = 20;
const M_PATH_TABLE: usize = 21;
const ROOT_DIRECTORY: usize = 22;
const FIRST_DATA: usize = 32;
const PLATFORM_BIOS: u8 = 0;
const PLATFORM_EFI: u8 = 0xef;
const DIRECTORY_FLAG: u8 = 2;

/// Returns an ISO image with `files` in its root directory.
///
/// `boot_image` is a FAT file system for UEFI firmware, stored as `EFIBOOT.IMG`; if it is empty
/// the image does not boot. Names have at most 30 letters, digits, dots, dashes and underscores.
/// Linux shows them in lower case.
pub fn iso(label: &str, boot_image: &[u8], files: &[(&str, &[u8])]) -> Result<Vec<u8>, Error> {
    write_iso(label, boot_image, None, files)
}

/// Like [`iso`], but the image also boots with a BIOS. `loader` is GRUB's `boot_hybrid.img`,
/// followed by its image in the format `i386-pc-eltorito`.
pub fn hybrid_iso(
    label: &str,
    boot_image: &[u8],
    loader: &[u8],
    files: &[(&str, &[u8])],
) -> Result<Vec<u8>, Error> {
    if boot_image.is_empty() {
        return Err(Error::Format("a hybrid ISO needs a boot image for UEFI".into()));
    }
    write_iso(label, boot_image, Some(loader), files)
}

fn write_iso(
    label: &str,
    boot_image: &[u8],
    bios_loader: Option<&[u8]>,
    files: &[(&str, &[u8])],
) -> Result<Vec<u8>, Error> {
    Error::check_size("the ISO label", label.len() as u64, 32)?;
    let mut image = vec![0; FIRST_DATA * SECTOR];
    let mut records = Vec::new();
    let boot = (!boot_image.is_empty()).then_some(("efiboot.img", boot_image));
    let bios_sector = FIRST_DATA + boot_image.len().div_ceil(SECTOR);
    let bios = bios_loader.map(|loader| grub::for_iso(loader, bios_sector)).transpose()?;
    let bios_file = bios.as_ref().map(|(_, image)| ("biosboot.img", image.as_slice()));
    for (name, data) in boot.iter().chain(&bios_file).chain(files) {
        Error::check_size(&format!("{name} in an ISO"), data.len() as u64, u32::MAX.into())?;
        let identifier = identifier(name)?;
        let record = directory_record(identifier.as_bytes(), image.len() / SECTOR, data.len(), 0);
        records.push((identifier, record));
        image.extend_from_slice(data);
        image.resize(image.len().next_multiple_of(SECTOR), 0);
    }
    // Drives read ahead past the last file, which fails at the very end of a disc.
    image.resize(image.len() + 150 * SECTOR, 0);
    records.sort();
    let root_record = |name| directory_record(&[name], ROOT_DIRECTORY, SECTOR, DIRECTORY_FLAG);
    let mut root = [root_record(0), root_record(1)].concat();
    records.iter().for_each(|(_, record)| root.extend(record));
    Error::check_size("the ISO's directory", root.len() as u64, SECTOR as u64)?;

    let primary = primary_descriptor(label, image.len() / SECTOR, &root_record(0));
    let mut write = |sector: usize, bytes: &[u8]| put(&mut image, sector * SECTOR, bytes);
    write(PRIMARY_DESCRIPTOR, &primary);
    write(L_PATH_TABLE, &[1, 0, ROOT_DIRECTORY as u8, 0, 0, 0, 1, 0]);
    write(M_PATH_TABLE, &[1, 0, 0, 0, 0, ROOT_DIRECTORY as u8, 0, 1]);
    write(ROOT_DIRECTORY, &root);
    if boot.is_some() {
        let mut record = descriptor(0);
        put(&mut record, 7, b"EL TORITO SPECIFICATION");
        put(&mut record, 71, &(BOOT_CATALOG as u32).to_le_bytes());
        write(BOOT_RECORD, &record);
        write(BOOT_CATALOG, &boot_catalog(boot_image.len(), bios.is_some().then_some(bios_sector)));
        write(0, &master_boot_record(boot_image.len(), bios.as_ref().map(|(code, _)| &code[..])));
    }
    write(if boot.is_some() { TERMINATOR } else { BOOT_RECORD }, &descriptor(255));
    Ok(image)
}

fn identifier(name: &str) -> Result<String, Error> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if !(1..=30).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return Err(Error::file(name.as_bytes(), "not a valid ISO 9660 name"));
    }
    Ok(format!("{}{};1", name.to_uppercase(), if name.contains('.') { "" } else { "." }))
}

fn descriptor(kind: u8) -> Vec<u8> {
    let mut sector = vec![kind];
    sector.extend(b"CD001\x01");
    sector.resize(SECTOR, 0);
    sector
}

fn primary_descriptor(label: &str, sectors: usize, root_record: &[u8]) -> Vec<u8> {
    let mut sector = descriptor(1);
    sector[8..72].fill(b' ');
    sector[190..813].fill(b' ');
    put(&mut sector, 40, label.as_bytes());
    put(&mut sector, 80, &both_endian(sectors));
    // Volume set size, volume number and block size, each in both byte orders.
    put(&mut sector, 120, &[1, 0, 0, 1, 1, 0, 0, 1, 0, 8, 8, 0]);
    put(&mut sector, 132, &both_endian(10));
    put(&mut sector, 140, &(L_PATH_TABLE as u32).to_le_bytes());
    put(&mut sector, 148, &(M_PATH_TABLE as u32).to_be_bytes());
    put(&mut sector, 156, root_record);
    for date in [813, 830, 847, 864] {
        put(&mut sector, date, b"0000000000000000");
    }
    sector[881] = 1;
    sector
}

fn directory_record(name: &[u8], sector: usize, size: usize, flags: u8) -> Vec<u8> {
    let mut record = vec![0, 0];
    record.extend(both_endian(sector));
    record.extend(both_endian(size));
    record.extend([70, 1, 1, 0, 0, 0, 0]); // 1970-01-01
    record.extend([flags, 0, 0, 1, 0, 0, 1, name.len() as u8]);
    record.extend(name);
    record.resize(record.len().next_multiple_of(2), 0);
    record[0] = record.len() as u8;
    record
}

fn boot_catalog(boot_bytes: usize, bios_sector: Option<usize>) -> Vec<u8> {
    // From 32 MiB on the count does not fit. UEFI reads 0 as "to the end of the disc".
    let uefi = boot_entry(FIRST_DATA, u16::try_from(boot_bytes / 512).unwrap_or(0));
    let Some(bios_sector) = bios_sector else {
        return [validation_entry(PLATFORM_EFI), uefi].concat();
    };

    // A BIOS reads only the first entry, and UEFI looks for a section of its own.
    let mut last_section = [0; 32];
    put(&mut last_section, 0, &[0x91, PLATFORM_EFI, 1]);
    [validation_entry(PLATFORM_BIOS), boot_entry(bios_sector, 4), last_section, uefi].concat()
}

fn validation_entry(platform: u8) -> [u8; 32] {
    let mut catalog = [0; 32];
    let first = [1, platform];
    let last = [0x55, 0xaa];
    let sum = u16::from_le_bytes(first).wrapping_add(u16::from_le_bytes(last));
    put(&mut catalog, 0, &first);
    put(&mut catalog, 28, &sum.wrapping_neg().to_le_bytes());
    put(&mut catalog, 30, &last);
    catalog
}

/// Returns an entry that loads `count` units of 512 bytes.
fn boot_entry(sector: usize, count: u16) -> [u8; 32] {
    let mut entry = [0; 32];
    entry[0] = 0x88; // Bootable, without emulation.
    put(&mut entry, 6, &count.to_le_bytes());
    put(&mut entry, 8, &(sector as u32).to_le_bytes());
    entry
}

fn master_boot_record(boot_bytes: usize, bios_code: Option<&[u8]>) -> [u8; 512] {
    let mut record = [0; 512];
    put(&mut record, 0, bios_code.unwrap_or_default());
    // Some BIOSes skip a disk without an active partition.
    let status = if bios_code.is_some() { 0x80 } else { 0 };
    put(&mut record, 446, &[status, 0xfe, 0xff, 0xff, PLATFORM_EFI, 0xfe, 0xff, 0xff]);
    put(&mut record, 454, &((FIRST_DATA * SECTOR / 512) as u32).to_le_bytes());
    put(&mut record, 458, &(boot_bytes.div_ceil(512) as u32).to_le_bytes());
    put(&mut record, 510, &[0x55, 0xaa]);
    record
}

fn both_endian(value: usize) -> Vec<u8> {
    [(value as u32).to_le_bytes(), (value as u32).to_be_bytes()].concat()
}
