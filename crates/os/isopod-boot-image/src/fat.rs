//! FAT file systems, for EFI system partitions.

use std::io::{self, Seek, Write};

use fatfs::{
    Date, DateTime, FatType, FileSystem, FormatVolumeOptions, FsOptions, Time, TimeProvider,
};

use crate::{Content, Error, MIB, SparseImage, Tree, Uuid};

/// From this size on there are enough 512-byte clusters for FAT32.
const FAT32_MIN_BYTES: u64 = 34 * MIB;

/// Dates every file 1980-01-01, the start of FAT's calendar.
#[derive(Debug)]
struct FixedTime;

impl TimeProvider for FixedTime {
    fn get_current_date(&self) -> Date {
        Date { year: 1980, month: 1, day: 1 }
    }

    fn get_current_date_time(&self) -> DateTime {
        DateTime {
            date: self.get_current_date(),
            time: Time { hour: 0, min: 0, sec: 0, millis: 0 },
        }
    }
}

/// Returns a size in whole MiB that is enough for [`fat`] to hold the tree.
#[must_use]
pub fn fat_size(tree: &Tree) -> u64 {
    let data: u64 = tree.iter().map(|(_, node)| node.data().len() as u64 + (32 << 10)).sum();
    (data + data / 50 + MIB / 4).next_multiple_of(MIB)
}

/// Returns a FAT file system with the tree's files and directories: FAT32 from 34 MiB on, and
/// FAT12 or FAT16 below. The label has at most 11 bytes.
pub fn fat(tree: &Tree, label: &str, size_bytes: u64) -> Result<SparseImage, Error> {
    Error::check_size("the FAT file system's content", fat_size(tree), size_bytes)?;
    Error::check_size("the FAT label", label.len() as u64, 11)?;
    let mut padded_label = [b' '; 11];
    crate::put(&mut padded_label, 0, label.as_bytes());
    let serial = Uuid::derive(label.as_bytes()).0 as u32;
    let mut options = FormatVolumeOptions::new().volume_label(padded_label).volume_id(serial);
    if size_bytes >= FAT32_MIN_BYTES {
        options = options.fat_type(FatType::Fat32);
    }
    let mut image = SparseImage::new(size_bytes);
    fatfs::format_volume(&mut image, options)?;
    // The repair searches the whole image, so it runs before there is any file data.
    add_nodes(&mut image, tree, true)?;
    repair_dot_entries(&mut image, size_bytes >= FAT32_MIN_BYTES);
    add_nodes(&mut image, tree, false)?;
    Ok(image)
}

/// Adds either the directories or the other nodes.
fn add_nodes(image: &mut SparseImage, tree: &Tree, directories: bool) -> Result<(), Error> {
    image.rewind()?;
    let volume = FileSystem::new(image, FsOptions::new().time_provider(&FixedTime))?;
    for (path, node) in tree.iter().filter(|(_, node)| node.is_directory() == directories) {
        let name = String::from_utf8_lossy(path);
        let written = match &node.content {
            Content::Directory => volume.root_dir().create_dir(&name).map(drop),
            Content::File(bytes) if u32::try_from(bytes.len()).is_ok() => {
                volume.root_dir().create_file(&name).and_then(|mut file| file.write_all(bytes))
            }
            _ => Err(io::Error::other("FAT holds only directories and files smaller than 4 GiB")),
        };
        written.map_err(|error| Error::file(path, error.to_string()))?;
    }
    // Counting the free clusters fills in FAT32's summary.
    volume.stats()?;
    Ok(volume.unmount()?)
}

/// fatfs 0.3 writes long names before `.` and `..`, and points `..` at FAT32's root cluster. The
/// specification wants the two in the first slots, and cluster 0 for the root.
fn repair_dot_entries(image: &mut SparseImage, is_fat32: bool) {
    const FAT32_ROOT_CLUSTER: [u8; 2] = [2, 0];
    const DELETED: u8 = 0xe5;
    for sector in image.clusters.values_mut().flat_map(|cluster| cluster.chunks_mut(512)) {
        if sector[32..43] != *b".          " || sector[96..107] != *b"..         " {
            continue;
        }
        sector.copy_within(32..64, 0);
        sector.copy_within(96..128, 32);
        (sector[64], sector[96]) = (DELETED, DELETED);
        if is_fat32 && sector[52..54] == [0, 0] && sector[58..60] == FAT32_ROOT_CLUSTER {
            sector[58] = 0;
        }
    }
}
