//! The server's own troubles, which harm every application and show in no log of theirs.

use std::path::Path;

use anyhow::{Context, Result};
use isopod_app_api::timeline::{TimelineEvent, TimelineEventKind};
use isopod_base::times::Timestamp;
use isopod_timeline::{Batch, SITE};

/// A disk with less free space counts as full.
const FULL_BYTES: u64 = 4 << 20;
/// The load average for each core at which an overload begins, and that at which it ends.
const OVERLOAD: [f64; 2] = [4.0, 2.0];

/// The troubles that were noted and have not ended.
#[derive(Default)]
pub(super) struct Watch {
    is_disk_full: bool,
    is_overloaded: bool,
}

impl Watch {
    /// Adds an event for each trouble that has begun or ended.
    pub(super) fn look(&mut self, data_root: &Path, batch: &mut Batch) -> Result<()> {
        let mut note = |is_problem: bool, text: &str| {
            let event = TimelineEvent {
                time_s: Timestamp::now().seconds(),
                kind: TimelineEventKind::Health,
                text: text.to_owned(),
                is_problem,
                is_site_wide: true,
                ..TimelineEvent::default()
            };
            batch.push_event(SITE, event);
        };

        let disk = rustix::fs::statvfs(data_root).context("cannot examine the disk")?;
        // A tmpfs without a limit reports no blocks, and Btrfs no inodes.
        let is_full = disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < FULL_BYTES
            || disk.f_files > 0 && disk.f_favail == 0;
        match (std::mem::replace(&mut self.is_disk_full, is_full), is_full) {
            (false, true) => note(true, "the server's disk is full"),
            (true, false) => note(false, "the server's disk has space again"),
            _ => {}
        }

        let averages = std::fs::read_to_string("/proc/loadavg").context("cannot read the load")?;
        let load: f64 = averages.split(' ').next().unwrap_or_default().parse()?;
        let cores = std::thread::available_parallelism()?.get();
        let is_overloaded = load >= OVERLOAD[usize::from(self.is_overloaded)] * cores as f64;
        match (std::mem::replace(&mut self.is_overloaded, is_overloaded), is_overloaded) {
            (false, true) => {
                note(true, &format!("the server's load is {load:.0}, on {cores} cores"))
            }
            (true, false) => note(false, "the server's load is normal again"),
            _ => {}
        }
        Ok(())
    }
}
