//! The allocator of the API server and the controllers.

use std::time::Duration;

const RETURN_INTERVAL: Duration = Duration::from_secs(15);

/// Switches to mimalloc, and has it return freed memory while the process is idle.
pub(crate) fn enable() -> std::io::Result<()> {
    isopod_sys::mimalloc::enable();
    std::thread::Builder::new().name("allocator".into()).spawn(return_freed_memory).map(drop)
}

/// mimalloc has no timer: it purges the whole process's free pages only when some thread has made
/// enough allocations. An idle server would keep what a compaction frees.
fn return_freed_memory() {
    loop {
        std::thread::sleep(RETURN_INTERVAL);
        isopod_sys::mimalloc::purge();
    }
}
