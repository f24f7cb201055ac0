//! The limits of age and size, for the archives of all applications on a machine.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::Path;

use isopod_base::files::ignore_missing;

use crate::archive::{Segment, list, segments};

/// Today, and the 30 days before it.
const DAYS_MAX: usize = 31;
const BYTES_MAX: u64 = 4 << 30;
/// A disk that has filled must not cost the record of how that came about.
const BYTES_MIN: u64 = 32 << 20;
/// The share of the file system.
const DISK_PERCENT: u64 = 5;
/// The share of the space that would be free without the store. It makes a store give way on a disk that fills.
const FREE_PERCENT: u64 = 25;
/// A file takes at least one block.
const FILE_BYTES_MIN: u64 = 4096;

/// Returns the space that a store may take, which takes `used_bytes` now.
///
/// # Errors
/// Fails if the file system cannot be examined.
pub fn budget_bytes(directory: &Path, used_bytes: u64) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(directory)?;
    // A tmpfs without a limit reports no blocks.
    if disk.f_blocks == 0 {
        return Ok(BYTES_MAX);
    }
    let size_bytes = disk.f_blocks.saturating_mul(disk.f_frsize);
    let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize).saturating_add(used_bytes);
    let share_bytes = (size_bytes / 100 * DISK_PERCENT).min(free_bytes / 100 * FREE_PERCENT);
    Ok(share_bytes.clamp(BYTES_MIN, BYTES_MAX))
}

/// Deletes the segments beyond the limits. `root` has a directory for each application.
///
/// # Errors
/// Fails if a directory cannot be read, or a segment not deleted.
pub fn tidy(root: &Path) -> io::Result<()> {
    tidy_within(root, |used_bytes| budget_bytes(root, used_bytes))
}

pub(crate) fn tidy_within(
    root: &Path,
    budget: impl FnOnce(u64) -> io::Result<u64>,
) -> io::Result<()> {
    let mut services = Vec::new();
    for application in list(root)? {
        for service in list(&application)? {
            services.push(VecDeque::from(segments(&service)?));
        }
    }
    let delete = |segment: &Segment| ignore_missing(std::fs::remove_file(&segment.path));

    // Days are counted and not measured, so a clock that jumps ahead costs one of them, and not all.
    let days = BTreeSet::from_iter(services.iter().flatten().map(|segment| segment.day));
    let Some(first_day) = days.into_iter().rev().take(DAYS_MAX).min() else { return Ok(()) };
    for service in &mut services {
        service.iter().filter(|segment| segment.day < first_day).try_for_each(delete)?;
        service.retain(|segment| segment.day >= first_day);
    }

    // The largest service always pays, so each keeps an equal share or all that it has.
    let size = |segment: &Segment| segment.bytes.max(FILE_BYTES_MIN);
    let mut sizes = Vec::from_iter(services.iter().map(|it| it.iter().map(size).sum::<u64>()));
    let budget_bytes = budget(sizes.iter().sum())?;
    while sizes.iter().sum::<u64>() > budget_bytes
        && let Some(largest) = (0..sizes.len()).max_by_key(|index| sizes[*index])
        && let Some(oldest) = services[largest].pop_front()
    {
        delete(&oldest)?;
        sizes[largest] -= size(&oldest);
    }
    Ok(())
}
