//! Partition tables: the first half of the disks stage.

use std::fs::File;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use isopod_base::files::FileError;
use isopod_block::devices::{self, Device};
use isopod_block::partitions::{Part, Table, dimensions};
use isopod_block::uuid;
use isopod_ignition_config::{Disk, Partition};

use crate::{Result, refuse};

const DEVICE_TIMEOUT: Duration = Duration::from_secs(30);
const LINUX_FILESYSTEM: &str = "0fc63daf-8483-4772-8e79-3d69d8477de4";

/// The reason why a table cannot get the configured partitions.
#[derive(Debug, thiserror::Error)]
enum LayoutError {
    #[error("the table has no partition {number}")]
    NoSuchEntry { number: i64 },
    #[error("the table is full")]
    TableFull,
    #[error("partition {number}: deleting it needs wipePartitionEntry")]
    DeletionNeedsWipe { number: usize },
    #[error("partition {number}: it does not fit")]
    NoRoom { number: usize },
    #[error("partition {number}: it exists with other settings: set resize or wipePartitionEntry")]
    Mismatch { number: usize },
}

/// Waits for a device to appear.
pub fn find_device(path: &str) -> Result<PathBuf> {
    let started = Instant::now();
    loop {
        match devices::resolve(path) {
            Some(node) => return Ok(node),
            None if started.elapsed() > DEVICE_TIMEOUT => {
                return Err(refuse(path, "no such device"));
            }
            None => std::thread::sleep(Duration::from_millis(200)),
        }
    }
}

/// Gives each disk its partitions. A disk is written only if all of them can be arranged.
pub fn partition_disks(disks: &[Disk]) -> Result<()> {
    for disk in disks {
        let path = find_device(&disk.device)?;
        let failed = || FileError::at("partition", &path);
        let file = File::options().read(true).write(true).open(&path).map_err(failed())?;
        let (bytes, sector_bytes) = dimensions(&file).map_err(failed())?;
        let old = Table::read(&file).map_err(failed())?;

        let mut table = match old.clone().filter(|_| !disk.wipe_table) {
            _ if bytes < 2 << 20 => return Err(refuse(&disk.device, "the disk is too small")),
            Some(table) if table.is_gpt => table,
            None if disk.wipe_table || isopod_block::probe::file(path.as_os_str()).is_none() => {
                Table::new(true, bytes, sector_bytes)
            }
            _ => return Err(refuse(&disk.device, "it has an MBR or a file system: set wipeTable")),
        };
        arrange(&mut table, &disk.partitions).map_err(|reason| refuse(&disk.device, reason))?;
        if old.as_ref() == Some(&table) || (!disk.wipe_table && disk.partitions.is_empty()) {
            continue;
        }

        // A disk in use may gain partitions, but none that is in use may change.
        let device = Device::at(&path);
        if let Some(device) = device.as_ref().filter(|device| device.is_busy()) {
            let part = |table: &Table, number: usize| table.parts.get(number - 1).cloned();
            let changes =
                |number| old.as_ref().and_then(|old| part(old, number)) != part(&table, number);
            let mut partitions = device.partitions().into_iter();
            if disk.wipe_table
                || partitions.any(|node| node.is_busy() && node.number().is_some_and(changes))
            {
                return Err(refuse(&disk.device, "a partition that would change is in use"));
            }
        }

        tracing::info!("partitioning {}", disk.device);
        table.write(&file).map_err(failed())?;
        device.map_or(Ok(()), |device| device.update_partitions(&file, &table)).map_err(failed())?;
    }
    Ok(())
}

/// Changes a table as Ignition's rules for reusing partitions say.
fn arrange(table: &mut Table, partitions: &[Partition]) -> std::result::Result<(), LayoutError> {
    let old = table.parts.clone();

    // First free the entries that the configuration names, so that their space can be used again.
    let mut numbered = Vec::new();
    for partition in partitions {
        // Without a number, a label finds the partition that an earlier run has made.
        let has_label =
            |part: &Part| part.sectors > 0 && partition.label.as_ref() == Some(&part.label);
        let index = match usize::try_from(partition.number) {
            Ok(0) => old.iter().position(has_label),
            Ok(number) if number <= old.len() => Some(number - 1),
            _ => return Err(LayoutError::NoSuchEntry { number: partition.number }),
        };
        index.into_iter().for_each(|index| table.parts[index] = Part::default());
        numbered.push((index, partition));
    }

    // Partitions without an entry come last, and take the entries that remain.
    numbered.sort_by_key(|(index, _)| index.is_none());
    for (index, partition) in numbered {
        let index = index.or_else(|| table.parts.iter().position(|part| part.sectors == 0));
        let index = index.ok_or(LayoutError::TableFull)?;
        let existing = Some(&old[index]).filter(|part| part.sectors > 0);
        let existing = existing
            .filter(|part| partition.number != 0 || partition.label.as_ref() == Some(&part.label));

        let number = index + 1;
        if partition.should_exist == Some(false) {
            if existing.is_some() && !partition.wipe_partition_entry {
                return Err(LayoutError::DeletionNeedsWipe { number });
            }
            continue;
        }

        let inherited = existing.filter(|_| !partition.wipe_partition_entry);
        let (start, sectors) =
            place(table, partition, inherited).ok_or(LayoutError::NoRoom { number })?;
        let guid = |text: &Option<String>| uuid::parse(text.as_deref()?).map(uuid::mixed);
        let describe = |base: &Part| Part {
            start,
            sectors,
            guid: guid(&partition.type_guid).unwrap_or(base.guid),
            id: guid(&partition.guid).unwrap_or(base.id),
            label: partition.label.clone().unwrap_or_else(|| base.label.clone()),
            ..base.clone()
        };
        let is_resized =
            |part: &Part| partition.resize && describe(part) == Part { sectors, ..part.clone() };
        table.parts[index] = match existing {
            Some(part) if describe(part) == *part || is_resized(part) => describe(part),
            Some(_) if !partition.wipe_partition_entry => {
                return Err(LayoutError::Mismatch { number });
            }
            _ => {
                let kind = guid(&Some(LINUX_FILESYSTEM.into())).unwrap_or_default();
                describe(&Part { guid: kind, id: uuid::mixed(uuid::random()), ..Part::default() })
            }
        };
    }
    Ok(())
}

/// Returns a partition's first sector and length, within the table's free space.
fn place(table: &Table, partition: &Partition, existing: Option<&Part>) -> Option<(u64, u64)> {
    let per_mib = (1 << 20) / table.sector_bytes;
    let sectors = |mib: i64| u64::try_from(mib).ok()?.checked_mul(per_mib);
    let (mut next, last) = table.usable();
    let mut used: Vec<_> = table
        .parts
        .iter()
        .filter(|part| part.sectors > 0)
        .map(|part| (part.start, part.end() + 1))
        .collect();
    used.sort_unstable();
    let mut gaps = Vec::new();
    for (start, end) in used.into_iter().chain([(last + 1, last + 1)]) {
        gaps.extend((next < start).then_some(next..start));
        next = next.max(end);
    }

    // In Ignition's specification, 0 means the start of the largest gap, and all of its space.
    let start = match (partition.start_mib, existing) {
        (None, Some(part)) => part.start,
        (None | Some(0), _) => {
            gaps.iter().max_by_key(|gap| gap.end - gap.start)?.start.next_multiple_of(per_mib)
        }
        (Some(mib), _) => sectors(mib)?,
    };
    let room = gaps.iter().find(|gap| gap.contains(&start))?.end - start;
    let length = match (partition.size_mib, existing) {
        (None, Some(part)) => part.sectors,
        (None | Some(0), _) => room,
        (Some(mib), _) => sectors(mib)?,
    };
    (length <= room).then_some((start, length))
}
