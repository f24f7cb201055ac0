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
    /// The stack pointer at the first check, which comes before any deep recursion.
    static START: Cell<usize> = const { Cell::new(0) };
}

/// Returns whether so little stack is left that recursion must stop.
#[inline]
#[must_use]
pub fn is_low() -> bool {
    // The address of a local variable stands in for the stack pointer.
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

/// Computes the lowest address that recursion may reach on this thread.
#[cold]
fn floor(here: usize) -> usize {
    if START.get() == 0 {
        START.set(here);
    }
    // `RLIMIT_STACK` applies only to the main thread.
    if rustix::thread::gettid() != rustix::process::getpid() {
        return START.get().saturating_sub(THREAD_BYTES);
    }

    let limit = getrlimit(Resource::Stack).current.and_then(|limit| usize::try_from(limit).ok());
    let limit = limit.map_or(MAX_BYTES, |limit| limit.min(MAX_BYTES));
    let reserve = (limit / 4).max(MIN_RESERVE_BYTES.min(limit / 2));
    START.get().saturating_sub((limit - reserve).saturating_sub(startup_bytes()))
}

/// Estimates the stack in use before the first check, mostly arguments and environment.
///
/// The auxiliary vector would tell exactly, but before Linux 6.4 rustix panics on reading it
/// without `/proc`, as in an initramfs.
fn startup_bytes() -> usize {
    const FRAMES_BYTES: usize = 16 << 10;
    // A pointer, a NUL and perhaps an equals sign.
    const OVERHEAD_BYTES: usize = size_of::<usize>() + 2;
    let arguments = std::env::args_os().map(|argument| argument.len());
    let variables = std::env::vars_os().map(|(name, value)| name.len() + value.len());
    FRAMES_BYTES + arguments.chain(variables).map(|length| length + OVERHEAD_BYTES).sum::<usize>()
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
