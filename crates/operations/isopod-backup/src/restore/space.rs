//! Checks that each disk has room for what a restore writes beside its present files.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use isopod_base::units::human_size;

/// The most that a copy leaves free for the applications that run meanwhile. On a small disk it
/// leaves a tenth.
const MAX_RESERVE_BYTES: u64 = 2 << 30;

/// The bytes that a restore will write, by the path that gets them.
#[derive(Default)]
pub(super) struct Needs(Vec<(PathBuf, u64)>);

impl Needs {
    pub(super) fn add(&mut self, path: &Path, bytes: u64) {
        self.0.push((path.to_owned(), bytes));
    }

    /// Returns a sentence for each disk that is too full.
    pub(super) fn shortages(&self, is_copy: bool) -> Vec<String> {
        let mut disks: BTreeMap<u64, (&Path, u64)> = BTreeMap::new();
        for (path, bytes) in &self.0 {
            let existing = path.ancestors().find_map(|it| Some((it, it.metadata().ok()?.dev())));
            if let Some((path, device)) = existing {
                disks.entry(device).or_insert((path, 0)).1 += bytes;
            }
        }

        let shortage = |(path, needed): (&Path, u64)| {
            let free = free_bytes(path, is_copy).filter(|free| *free < needed)?;
            Some(format!(
                "the disk of {} has {} to spare, and the restore needs {} beside the present files; make \
                 room, or pass --ignore-space if the disk compresses",
                path.display(),
                human_size(free),
                human_size(needed)
            ))
        };
        disks.into_values().filter_map(shortage).collect()
    }
}

/// Some file systems report no size at all.
fn free_bytes(path: &Path, is_copy: bool) -> Option<u64> {
    let disk = rustix::fs::statvfs(path).ok().filter(|disk| disk.f_blocks > 0)?;
    if is_copy {
        let reserve_bytes = MAX_RESERVE_BYTES.min(disk.f_blocks * disk.f_frsize / 10);
        return Some((disk.f_bavail * disk.f_frsize).saturating_sub(reserve_bytes));
    }

    let is_root = rustix::process::geteuid().is_root();
    Some(if is_root { disk.f_bfree } else { disk.f_bavail } * disk.f_frsize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_needs_of_one_disk_add_up() -> std::io::Result<()> {
        let directory = tempfile::tempdir()?;
        let most = free_bytes(directory.path(), false).expect("a size") / 4 * 3;

        let mut needs = Needs::default();
        needs.add(&directory.path().join("new/volume"), most);
        assert_eq!(needs.shortages(false).len(), 0);
        needs.add(directory.path(), most);
        assert_eq!(needs.shortages(false).len(), 1);
        Ok(())
    }
}
