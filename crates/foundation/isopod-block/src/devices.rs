//! The kernel's block devices as sysfs describes them, for systems without udev.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use isopod_sys::requests::{PartitionChange, change_partition};

use crate::partitions::{Names, Table, dimensions};
use crate::{identifiers, probe};

const SYSFS: &str = "/sys/class/block";

/// A disk or a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Device {
    name: String,
}

impl Device {
    /// Returns all devices that are not empty, sorted by name.
    pub fn all() -> Vec<Self> {
        let mut devices = Self::list(Path::new(SYSFS));
        devices.retain(|device| device.attribute("size").is_some_and(|size| size != "0"));
        devices
    }

    /// Returns the device that a node stands for.
    pub fn at(path: &Path) -> Option<Self> {
        let node = fs::metadata(path).ok().filter(|node| node.file_type().is_block_device())?;
        let major = rustix::fs::major(node.rdev());
        let minor = rustix::fs::minor(node.rdev());
        let directory = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
        Some(Self { name: directory.file_name()?.to_str()?.to_owned() })
    }

    /// Returns the node below `/dev`.
    pub fn path(&self) -> PathBuf {
        Path::new("/dev").join(self.name.replace('!', "/"))
    }

    /// Returns the number of a partition.
    pub fn number(&self) -> Option<usize> {
        self.attribute("partition")?.parse().ok()
    }

    /// Returns the disk of a partition.
    pub fn disk(&self) -> Option<Self> {
        self.number()?;
        let directory = fs::canonicalize(Path::new(SYSFS).join(&self.name)).ok()?;
        Some(Self { name: directory.parent()?.file_name()?.to_str()?.to_owned() })
    }

    /// Returns the partitions that the kernel knows on this disk.
    pub fn partitions(&self) -> Vec<Self> {
        let mut partitions = Self::list(&Path::new(SYSFS).join(&self.name));
        partitions.retain(|device| device.number().is_some());
        partitions
    }

    /// Returns the partition with this number.
    pub fn partition(&self, number: usize) -> Option<Self> {
        self.partitions().into_iter().find(|device| device.number() == Some(number))
    }

    /// Returns a partition's label and UUID.
    pub fn names(&self) -> Option<Names> {
        let disk = File::open(self.disk()?.path()).ok()?;
        Table::read(&disk).ok()??.names(self.number()?)
    }

    /// Returns the names that udev gives the device in `/dev/disk/by-id`.
    pub fn identifiers(&self) -> Vec<String> {
        let disk = self.disk().unwrap_or_else(|| self.clone());
        let suffix = self.number().map(|number| format!("-part{number}")).unwrap_or_default();
        let names = identifiers::of(&Path::new(SYSFS).join(disk.name));
        names.into_iter().map(|name| name + &suffix).collect()
    }

    /// Tells whether the device, or a partition of it, is mounted, swap or part of a mapping.
    pub fn is_busy(&self) -> bool {
        use rustix::fs::{Mode, OFlags, open};
        let claim = open(self.path(), OFlags::EXCL | OFlags::CLOEXEC, Mode::empty());
        claim.is_err_and(|errno| errno == rustix::io::Errno::BUSY)
    }

    /// Makes the kernel's partitions of this disk those of `table`. Unchanged ones may be in use.
    pub fn update_partitions(&self, disk: &File, table: &Table) -> io::Result<()> {
        let extent = |number: usize| {
            let part = table.parts.get(number - 1).filter(|part| part.sectors > 0)?;
            Some((part.start * table.sector_bytes, part.sectors * table.sector_bytes))
        };
        let mut kept = Vec::new();
        for partition in self.partitions() {
            let Some(number) = partition.number() else { continue };
            // sysfs counts in units of 512 bytes, whatever the sector size.
            let bytes = |name| Some(partition.attribute(name)?.parse::<u64>().ok()? * 512);
            match extent(number) {
                Some((start, _)) if Some(start) == bytes("start") => {
                    kept.push((number, bytes("size")));
                }
                _ => change_partition(disk, PartitionChange::Delete, number as u32, 0, 0)?,
            }
        }
        let mut changes = Vec::new();
        for number in 1..=table.parts.len() {
            let Some((start, length)) = extent(number) else { continue };
            match kept.iter().find(|(known, _)| *known == number) {
                Some((_, old)) if *old == Some(length) => {}
                // Resizing comes first, because a new partition may take the space that it frees.
                Some(_) => changes.insert(0, (PartitionChange::Resize, number, start, length)),
                None => changes.push((PartitionChange::Add, number, start, length)),
            }
        }
        changes.into_iter().try_for_each(|(change, number, start, length)| {
            change_partition(disk, change, number as u32, start, length)
        })
    }

    fn attribute(&self, name: &str) -> Option<String> {
        let text = fs::read_to_string(Path::new(SYSFS).join(&self.name).join(name)).ok()?;
        Some(text.trim().to_owned()).filter(|text| !text.is_empty())
    }

    fn list(directory: &Path) -> Vec<Self> {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        let mut names: Vec<_> =
            entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        names.sort();
        names.into_iter().map(|name| Self { name }).collect()
    }
}

/// Finds the node that a path names. A missing `/dev/disk/by-*` link is looked up by label, UUID,
/// partition label, partition UUID or identifier.
pub fn resolve(path: &str) -> Option<PathBuf> {
    if let Ok(node) = fs::canonicalize(path) {
        return Some(node);
    }
    let (kind, value) = path.strip_prefix("/dev/disk/by-")?.split_once('/')?;
    let value = value.replace("\\x20", " ");
    let matches = |device: &Device| {
        let signature = || probe::file(device.path().as_os_str());
        match kind {
            "label" => signature().is_some_and(|found| found.label == value),
            "uuid" => signature().is_some_and(|found| found.uuid.eq_ignore_ascii_case(&value)),
            "partlabel" => device.names().is_some_and(|names| names.label == value),
            "partuuid" => device.names().is_some_and(|it| it.uuid.eq_ignore_ascii_case(&value)),
            "id" => device.identifiers().contains(&value),
            _ => false,
        }
    };
    Device::all().into_iter().find(matches).map(|device| device.path())
}

/// Zeroes the first and the last MiB of a device, where tables and signatures are.
pub fn wipe(device: &File) -> io::Result<()> {
    let (bytes, _) = dimensions(device)?;
    let zeros = vec![0; bytes.min(1 << 20) as usize];
    device.write_all_at(&zeros, 0)?;
    device.write_all_at(&zeros, bytes - zeros.len() as u64)?;
    device.sync_all()
}
