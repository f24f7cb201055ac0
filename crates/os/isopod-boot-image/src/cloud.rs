//! The disk formats of Azure and Hyper-V, VMware, and Google Compute Engine.

use std::io::Write;

use crate::sparse::CLUSTER;
use crate::{Error, SparseImage, Uuid, put};

const SECTOR: u64 = 512;
/// The largest disk that both VHD and a sparse VMDK can hold.
const MAX_BYTES: u64 = 2040 << 30;
const GRAINS_PER_TABLE: u64 = 512;
const DESCRIPTOR_SECTORS: u64 = 20;

/// Returns the footer that makes a raw disk a fixed VHD, as in Microsoft's Virtual Hard Disk Image
/// Format Specification. Its numbers are big-endian.
pub fn vhd_footer(image: &SparseImage) -> Result<[u8; 512], Error> {
    Error::check_size("the VHD", image.size(), MAX_BYTES)?;
    let mut footer = [0; 512];
    put(&mut footer, 0, b"conectix");
    put(&mut footer, 28, b"ipod");
    put(&mut footer, 36, b"Wi2k");
    // Features, version, the largest geometry (with which readers use the size), and "fixed".
    for (offset, value) in [(8, 2_u32), (12, 0x1_0000), (56, 0xffff_10ff), (60, 2)] {
        put(&mut footer, offset, &value.to_be_bytes());
    }
    // No further header, the original size, and the current size.
    for (offset, value) in [(16, u64::MAX), (40, image.size()), (48, image.size())] {
        put(&mut footer, offset, &value.to_be_bytes());
    }
    put(&mut footer, 68, &identity(image).0.to_be_bytes());

    let sum: u32 = footer.iter().map(|byte| u32::from(*byte)).sum();
    put(&mut footer, 64, &(!sum).to_be_bytes());
    Ok(footer)
}

/// Derives an id from the first cluster, whose partition table has the content's UUIDs.
fn identity(image: &SparseImage) -> Uuid {
    Uuid::derive(image.clusters.get(&0).map_or(&[], Vec::as_slice))
}

/// Writes a `monolithicSparse` disk, as in VMware's Virtual Disk Format 5.0. `name` is the file's.
///
/// ```text
/// | header | descriptor | redundant directory and tables | directory and tables | grains |
/// ```
pub fn write_vmdk(image: &SparseImage, name: &str, output: &mut dyn Write) -> Result<(), Error> {
    Error::check_size("the VMDK", image.size(), MAX_BYTES)?;
    let grain_sectors = CLUSTER / SECTOR;
    let capacity = image.size().next_multiple_of(CLUSTER) / SECTOR;
    let tables = (capacity / grain_sectors).div_ceil(GRAINS_PER_TABLE);
    let table_sectors = GRAINS_PER_TABLE * 4 / SECTOR;
    let directory_sectors = (tables * 4).div_ceil(SECTOR);
    let copy_sectors = directory_sectors + tables * table_sectors;
    let directories = [1 + DESCRIPTOR_SECTORS, 1 + DESCRIPTOR_SECTORS + copy_sectors];
    let overhead = (directories[1] + copy_sectors).next_multiple_of(grain_sectors);

    let mut head = vec![0; (overhead * SECTOR) as usize];
    put(&mut head, 0, b"KDMV");
    // Version 1; the line ends below are valid, and there is a redundant directory.
    for (offset, value) in [(4, 1), (8, 3), (44, GRAINS_PER_TABLE as u32)] {
        put(&mut head, offset, &value.to_le_bytes());
    }
    let [redundant, primary] = directories;
    for (offset, value) in [
        (12, capacity),
        (20, grain_sectors),
        (28, 1),
        (36, DESCRIPTOR_SECTORS),
        (48, redundant),
        (56, primary),
        (64, overhead),
    ] {
        put(&mut head, offset, &value.to_le_bytes());
    }
    put(&mut head, 73, b"\n \r\n");
    put(&mut head, SECTOR as usize, vmdk_descriptor(image, name, capacity).as_bytes());

    for directory in directories {
        let mut set = |sector: u64, index: u64, value: u64| {
            put(&mut head, (sector * SECTOR + index * 4) as usize, &(value as u32).to_le_bytes());
        };
        let first_table = directory + directory_sectors;
        for table in 0..tables {
            set(directory, table, first_table + table * table_sectors);
        }
        for (position, grain) in (0..).zip(image.clusters.keys()) {
            set(first_table, *grain, overhead + position * grain_sectors);
        }
    }

    output.write_all(&head)?;
    Ok(image.clusters.values().try_for_each(|grain| output.write_all(grain))?)
}

fn vmdk_descriptor(image: &SparseImage, name: &str, capacity: u64) -> String {
    let content_id = identity(image).0 as u32;
    let name: String =
        name.chars().filter(|letter| *letter != '"' && !letter.is_control()).take(255).collect();
    let cylinders = (capacity / (16 * 63)).min(16_383);
    format!(
        "# Disk DescriptorFile\nversion=1\nCID={content_id:08x}\nparentCID=ffffffff\n\
         createType=\"monolithicSparse\"\n\nRW {capacity} SPARSE \"{name}\"\n\n\
         ddb.virtualHWVersion = \"4\"\nddb.adapterType = \"ide\"\n\
         ddb.geometry.cylinders = \"{cylinders}\"\nddb.geometry.heads = \"16\"\n\
         ddb.geometry.sectors = \"63\"\n"
    )
}

/// Writes what Compute Engine imports, before compression: the sparse file `disk.raw` in a tar
/// archive of the old GNU format.
pub fn write_gce_tar(image: &SparseImage, output: &mut dyn Write) -> Result<(), Error> {
    // The header has room for four extents. The partitions are one, and the backup GPT another.
    let last = image.size().saturating_sub(1) / CLUSTER;
    let front = image.clusters.range(..last).next_back().map_or(0, |(index, _)| index + 1);
    let extents = [(0, front * CLUSTER), (last * CLUSTER, image.size() - last * CLUSTER)];

    let mut header = [0; 512];
    put(&mut header, 0, b"disk.raw");
    put(&mut header, 100, b"0000644\x000000000\x000000000");
    put(&mut header, 124, &tar_number(extents[0].1 + extents[1].1));
    put(&mut header, 136, &tar_number(0));
    // The checksum counts as spaces, and the type is "sparse".
    put(&mut header, 148, b"        S");
    put(&mut header, 257, b"ustar  ");
    for (at, (offset, length)) in [386, 410].into_iter().zip(extents) {
        put(&mut header, at, &[tar_number(offset), tar_number(length)].concat());
    }
    put(&mut header, 483, &tar_number(image.size()));
    let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
    put(&mut header, 148, format!("{sum:06o}\0").as_bytes());

    output.write_all(&header)?;
    let zeros = vec![0; CLUSTER as usize];
    for index in (0..front).chain([last]) {
        let length = CLUSTER.min(image.size() - index * CLUSTER) as usize;
        output.write_all(&image.clusters.get(&index).unwrap_or(&zeros)[..length])?;
    }
    Ok(output.write_all(&[0; 1024])?)
}

/// Encodes a number in octal, or from 8 GiB on in GNU's base 256.
fn tar_number(value: u64) -> Vec<u8> {
    if value < 1 << 33 {
        return format!("{value:011o}\0").into_bytes();
    }
    [&[0x80, 0, 0, 0][..], &value.to_be_bytes()].concat()
}
