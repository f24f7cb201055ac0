//! The allocator of the API server and the controllers.

use std::hint::black_box;
use std::time::Duration;

const RETURN_INTERVAL: Duration = Duration::from_secs(15);
/// The default of mimalloc 3's option `generic_collect`.
const COLLECTION_ALLOCATIONS: usize = 10_000;
/// A size that always takes the slow path, which is the one that counts.
const BLOCK_BYTES: usize = 16 << 10;

/// Switches to mimalloc, and has it return freed memory while the process is idle.
pub(crate) fn enable() -> std::io::Result<()> {
    isopod_sys::mimalloc::enable();
    std::thread::Builder::new().name("allocator".into()).spawn(return_freed_memory).map(drop)
}

/// mimalloc has no timer: it purges the whole process's free pages only when some thread has made
/// enough allocations. An idle server would keep what a compaction frees, so this thread makes them.
fn return_freed_memory() {
    loop {
        std::thread::sleep(RETURN_INTERVAL);
        for _ in 0..COLLECTION_ALLOCATIONS {
            black_box(Vec::<u8>::with_capacity(BLOCK_BYTES));
        }
    }
}
