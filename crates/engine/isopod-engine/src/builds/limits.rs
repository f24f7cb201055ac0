//! Keeps a build from taking what the machine's services need: memory, CPU time, IO and disk space.
//!
//! These are defaults, so a build's own `--memory` and `--cpu-shares` win.

use std::path::Path;
use std::time::Duration;

use isopod_base::units::human_size;

use crate::error::Error;
use crate::host::Host;
use crate::reserve::DiskSpace;
use crate::{HostConfig, Resources};

/// A container's default is 1024, so a busy one gets about nine tenths of a contested CPU.
const CPU_SHARES: i64 = 128;
/// The lowest weight. A container's default is 100 or 500, by the disk's scheduler.
const IO_WEIGHT: u16 = 10;
/// Parallel steps may together exceed the machine's memory. The kernel then kills one of them first.
const OOM_SCORE_ADJ: i32 = 1000;
/// A shell needs this much, even on a machine that has nothing to spare.
const MEMORY_MIN_BYTES: u64 = 32 << 20;

/// A build leaves a tenth of the disk free, but no more than this.
const SPARED_MAX_BYTES: u64 = 2 << 30;
const SPARED_INODES: u64 = 10_000;
/// The services write too, so a smaller loss of free space is not put down to the build.
const LOSS_MIN_BYTES: u64 = 256 << 20;
const LOSS_MIN_INODES: u64 = 10_000;
/// The speed of a fast disk. The next look at the free space comes before that could use it up.
const WRITTEN_BYTES_PER_MS: u64 = 2 << 20;
const INTERVAL_MAX_MS: u64 = 200;

/// Limits a step. Returns its limit of memory, unless the build has chosen one or the host has none.
pub(super) fn confine(
    step: &mut HostConfig,
    host: &Host,
    available_bytes: u64,
    free_swap_bytes: u64,
) -> Option<u64> {
    step.oom_score_adj = OOM_SCORE_ADJ;
    let Resources { cpu_shares, blkio_weight, memory_bytes, memory_swap_bytes, .. } =
        &mut step.resources;
    if *cpu_shares == 0 && host.cpu {
        *cpu_shares = CPU_SHARES;
    }
    if *blkio_weight == 0 && host.has_io_weight() {
        *blkio_weight = IO_WEIGHT;
    }

    if *memory_bytes != 0 || *memory_swap_bytes != 0 || !host.memory || available_bytes == 0 {
        return None;
    }
    // The rest is for the services to grow into, and for their files in the page cache.
    let limit_bytes = (available_bytes / 4 * 3).max(MEMORY_MIN_BYTES);
    *memory_bytes = limit_bytes.cast_signed();
    // This is memory and swap together. Its default, twice the limit, would leave a large swap file unused.
    *memory_swap_bytes = (limit_bytes + free_swap_bytes / 4 * 3).cast_signed();
    Some(limit_bytes)
}

/// Returns the message for a step that the kernel has killed.
pub(super) fn out_of_memory(limit_bytes: u64) -> String {
    format!(
        "the build ran out of memory: a step may use {}, so that the services on this machine keep theirs. \
         Add memory or swap, build elsewhere, or run `compose build --memory SIZE` first",
        human_size(limit_bytes)
    )
}

/// Returns once a build has left too little of the disk, with the cause.
pub(super) async fn watch_disk(data_root: &Path) -> Error {
    let mut spared = None;
    loop {
        // Without this knowledge the build goes on, and reports a full disk itself.
        let Ok(space) = DiskSpace::of(data_root) else { return std::future::pending().await };
        let (bytes, inodes) = *spared.get_or_insert_with(|| spared_of(space));
        if space.free_bytes < bytes || space.free_inodes < inodes {
            let lack = match space.free_bytes < bytes {
                true => human_size(bytes),
                false => format!("{inodes} inodes"),
            };
            return Error::invalid(format_args!(
                "the build was stopped, since it would fill the disk: it must leave {lack} free for the \
                 services on this machine. See `isopod df` for what to remove"
            ));
        }

        let wait_ms = (space.free_bytes - bytes) / WRITTEN_BYTES_PER_MS;
        tokio::time::sleep(Duration::from_millis(wait_ms.clamp(1, INTERVAL_MAX_MS))).await;
    }
}

/// Returns the bytes and inodes that must stay free. A build is stopped only below the reserve, and only
/// after a large loss: half of what was free, and no less than the minimum. So a disk that is short already
/// still allows a small build, which may be the fix.
fn spared_of(start: DiskSpace) -> (u64, u64) {
    let after_large_loss = |free: u64, loss_min: u64| free.saturating_sub(loss_min).min(free / 2);
    let reserve_bytes = (start.total_bytes / 10).min(SPARED_MAX_BYTES);
    (
        reserve_bytes.min(after_large_loss(start.free_bytes, LOSS_MIN_BYTES)),
        SPARED_INODES.min(after_large_loss(start.free_inodes, LOSS_MIN_INODES)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_gets_what_the_host_can_limit_and_the_build_has_left_open() {
        let capable = Host { cpu: true, memory: true, ..Host::default() };
        for (host, own, available_mib, expected) in [
            (&capable, 0, 1000, (CPU_SHARES, 750 << 20)),
            (&capable, 0, 1, (CPU_SHARES, 32 << 20)),
            (&capable, 0, 0, (CPU_SHARES, 0)),
            (&capable, 7, 1000, (7, 7)),
            (&Host::default(), 0, 1000, (0, 0)),
        ] {
            let mut step = HostConfig::default();
            (step.resources.cpu_shares, step.resources.memory_bytes) = (own, own);
            confine(&mut step, host, available_mib << 20, 0);

            assert_eq!((step.resources.cpu_shares, step.resources.memory_bytes), expected);
            assert_eq!((step.oom_score_adj, step.resources.blkio_weight), (OOM_SCORE_ADJ, 0));
        }
    }

    #[test]
    fn a_step_may_use_most_of_the_free_swap() {
        let host = Host { memory: true, ..Host::default() };
        for (swap_mib, expected_mib) in [(0, 300), (4000, 3300)] {
            let mut step = HostConfig::default();
            confine(&mut step, &host, 400 << 20, swap_mib << 20);
            assert_eq!(step.resources.memory_swap_bytes, expected_mib << 20);
        }
    }

    #[test]
    fn a_small_loss_on_a_full_disk_stops_no_build() {
        let space = |free_mib: u64, free_inodes| DiskSpace {
            total_bytes: 10 << 30,
            free_bytes: free_mib << 20,
            free_inodes,
        };
        assert_eq!(spared_of(space(300, 12_000)), (44 << 20, 2000));
        assert_eq!(spared_of(space(100, 5000)), (0, 0));
    }

    #[test]
    fn a_tenth_of_the_disk_stays_free() {
        for (total_mib, free_mib, expected_mib) in
            [(10_000, 5000, 1000), (100_000, 50_000, 2048), (10_000, 600, 300), (10_000, 0, 0)]
        {
            let (total_bytes, free_bytes) = (total_mib << 20, free_mib << 20);
            let space = DiskSpace { total_bytes, free_bytes, free_inodes: u64::MAX };
            assert_eq!(spared_of(space), (expected_mib << 20, SPARED_INODES));
        }
    }
}
