//! The C library's allocator, which is Rust's too.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// The variable with the C library's settings: `NAME=VALUE`, with colons between.
const TUNABLES: &str = "GLIBC_TUNABLES";

/// The size of the largest piece that a thread keeps for itself when it frees it.
const THREAD_CACHE_MAX: &str = "glibc.malloc.tcache_max";

/// Lets every allocation of `bytes` or more be a mapping of its own, so that its memory goes back
/// to the system when it is freed. By default the allocator raises that border by itself each time
/// such an allocation is freed, and keeps what is freed between others for good.
pub fn map_allocations_from(bytes: u32) -> io::Result<()> {
    let bytes = libc::c_int::try_from(bytes).map_err(|_| io::ErrorKind::InvalidInput)?;
    set(libc::M_MMAP_THRESHOLD, bytes)?;
    // What is free at the end of an arena goes back from the same size on.
    set(libc::M_TRIM_THRESHOLD, bytes)
}

/// Lets all threads share so many arenas. Each arena keeps for good what was free between its
/// allocations at the worst time; by default there are eight a processor, and a program with many
/// threads that come and go grows until each of them has seen its own worst time.
pub fn share_arenas(count: u8) -> io::Result<()> {
    set(libc::M_ARENA_MAX, count.into())
}

/// Has each small piece merged with its neighbours when it is freed. By default such pieces pile up, and
/// the next large allocation merges them all at once: tens of milliseconds after a million.
pub fn merge_at_once() -> io::Result<()> {
    set(libc::M_MXFAST, 0)
}

/// Lets threads keep freed pieces of up to `bytes` only. By default each keeps seven of each of 64
/// sizes, a quarter of a megabyte all over the heap, and takes hours to meet the rare sizes: a
/// program with many threads looks as if it leaked.
///
/// The C library reads this from the environment alone, at its start. So the program is **executed
/// again**, with the same process id, name and arguments: call this before anything else is done.
/// Returns when there is such a setting, whoever made it, or with the reason why there cannot be.
pub fn limit_thread_caches(bytes: u16) -> io::Result<()> {
    let mut tunables = std::env::var_os(TUNABLES).unwrap_or_default();
    if tunables.to_string_lossy().contains(THREAD_CACHE_MAX) {
        return Ok(());
    }
    // A program that gained rights by its execution loses the variable, and would come here for ever.
    // SAFETY: getauxval takes a number and returns one.
    if unsafe { libc::getauxval(libc::AT_SECURE) } != 0 {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let colon = if tunables.is_empty() { "" } else { ":" };
    tunables.push(format!("{colon}{THREAD_CACHE_MAX}={bytes}"));
    // The process is named after this path. After a dot, a bare name is not looked for on `PATH`.
    let called = OsStr::from_bytes(rustix::param::linux_execfn().to_bytes());
    let mut command = Command::new(std::path::Path::new(".").join(called));
    let mut arguments = std::env::args_os();
    command.arg0(arguments.next().unwrap_or_default()).args(arguments).env(TUNABLES, tunables);
    let error = command.exec();
    // The attempt has undone what Rust's start did: without this, a closed pipe ends the process.
    // SAFETY: ignoring a signal installs no code.
    unsafe { libc::signal(libc::SIGPIPE, libc::SIG_IGN) };
    Err(error)
}

/// Gives the heap's free pages back to the system. It opens no file, so a confined process may call it.
pub fn trim_heap() {
    // SAFETY: malloc_trim takes a number, and may be called at any time.
    unsafe { libc::malloc_trim(0) };
}

/// Gives the heap's free pages back to the system, and in a process with one thread the unused part
/// of its stack too. It is meant for a process that has done its set-up and will mostly wait.
#[inline(never)] // The margin is measured from a frame of its own.
pub fn release_unused() {
    /// The stack below this function that stays, for the calls that it makes.
    const MARGIN_BYTES: usize = 8 << 10;
    /// The kernel maps nothing else within a megabyte below the main stack.
    const RELEASED_BYTES: usize = 256 << 10;

    trim_heap();

    let is_main_thread = rustix::thread::gettid() == rustix::process::getpid();
    if is_main_thread && crate::clone::is_single_threaded() {
        let here = 0_u8;
        let end = (&raw const here).addr() - MARGIN_BYTES;
        let start = end - end % rustix::param::page_size() - RELEASED_BYTES;
        // SAFETY: the range is below every live frame of the only stack. Its unmapped part makes
        // the call fail, but only after the rest has been released.
        unsafe { libc::madvise(start as *mut libc::c_void, RELEASED_BYTES, libc::MADV_DONTNEED) };
    }
}

fn set(parameter: libc::c_int, value: libc::c_int) -> io::Result<()> {
    // SAFETY: mallopt takes two numbers, and may be called at any time.
    match unsafe { libc::mallopt(parameter, value) } {
        1 => Ok(()),
        _ => Err(io::ErrorKind::InvalidInput.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_border_has_bounds() {
        map_allocations_from(128 << 10).unwrap();
        assert!(map_allocations_from(u32::MAX).is_err());
        share_arenas(2).unwrap();
        merge_at_once().unwrap();
    }
}
