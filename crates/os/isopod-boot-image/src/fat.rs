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
    image.rewind()?;
    let volume = FileSystem::new(&mut image, FsOptions::new().time_provider(&FixedTime))?;
    for (path, node) in tree.iter() {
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
    volume.unmount()?;
    Ok(image)
}
