//! A guard against stack overflow, for recursion whose depth depends on input.
//!
//! Frame sizes differ tenfold between builds and `ulimit -s` differs between hosts, so a fixed
//! depth cannot be safe everywhere. Recursive code asks [`is_low`] and fails with an error instead.

use std::cell::Cell;

use rustix::process::{Resource, getrlimit};

/// The most stack that is ever used, also under `ulimit -s unlimited`.
const MAX_BYTES: usize = 64 << 20;
/// The least stack that is kept for code that does not check: buffers, libraries, destructors.
const MIN_RESERVE_BYTES: usize = 256 << 10;
/// The budget of other threads than the main one: three quarters of Rust's default size.
const THREAD_BYTES: usize = 3 << 19;

thread_local! {
    /// The lowest address that recursion may reach; 0 until it is computed.
    static FLOOR: Cell<usize> = const { Cell::new(0) };
}

/// Returns whether so little stack is left that recursion must stop.
#[inline]
#[must_use]
pub fn is_low() -> bool {
    let marker = 0_u8;
    let here = std::ptr::from_ref(&marker).addr();
    if FLOOR.get() == 0 {
        FLOOR.set(floor(here));
    }
    here < FLOOR.get()
}

/// Makes the next check read `RLIMIT_STACK` again.
pub fn limit_changed() {
    FLOOR.set(0);
}

#[cold]
fn floor(here: usize) -> usize {
    // The kernel puts AT_EXECFN at the very top of the main stack, above the arguments and the
    // environment, which count against the limit too.
    let top = rustix::param::linux_execfn().as_ptr().addr();
    if top.checked_sub(here).is_none_or(|used| used >= MAX_BYTES) {
        return here.saturating_sub(THREAD_BYTES);
    }
    let limit = getrlimit(Resource::Stack).current.and_then(|limit| usize::try_from(limit).ok());
    let limit = limit.map_or(MAX_BYTES, |limit| limit.min(MAX_BYTES));
    let reserve = (limit / 4).max(MIN_RESERVE_BYTES.min(limit / 2));
    top - (limit - reserve)
}

#[cfg(test)]
mod tests {
    fn descend() -> usize {
        let frame = std::hint::black_box([0_u8; 1024]);
        if super::is_low() { 0 } else { descend() + 1 + usize::from(frame[0]) }
    }

    #[test]
    fn unbounded_recursion_stops_before_the_stack_ends() {
        assert!(descend() > 100);
        assert!(!super::is_low());
    }
}
