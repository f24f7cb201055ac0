//! The mark with which an installation asks the first boot to format the data partition.
//!
//! Zeros cannot serve as that mark: a damaged superblock looks the same.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use isopod_block::partitions::{Part, Table};
use isopod_block::uuid;

/// Returns the mark. It names its partition, so a copy of it elsewhere means nothing.
fn mark(part: &Part) -> String {
    format!("isopod-data unformatted 1 {}\n", uuid::text(&uuid::mixed(part.id)))
}

/// Writes the mark at the partition's start, which formatting overwrites.
pub(crate) fn write(disk: &File, table: &Table, part: &Part) -> io::Result<()> {
    disk.write_all_at(mark(part).as_bytes(), part.start * table.sector_bytes)
}

/// Tests whether an opened partition still has the mark of its installation.
pub fn is_marked_unformatted(partition: &File, part: &Part) -> io::Result<bool> {
    let mark = mark(part);
    let mut found = vec![0; mark.len()];
    partition.read_exact_at(&mut found, 0)?;
    Ok(found == mark.as_bytes())
}

/// Erases the mark of a mirror's partition. It lies before the array, so formatting leaves it.
pub fn erase_mark(partition: &File, part: &Part) -> io::Result<()> {
    partition.write_all_at(&vec![0; mark(part).len()], 0)?;
    partition.sync_all()
}
