//! Messages on the console, which is process 1's standard error.

use std::io::Write;

use rustix::time::{ClockId, clock_gettime};

/// Writes bytes, ignoring a missing console.
pub(crate) fn write(bytes: &[u8]) {
    std::io::stderr().write_all(bytes).ok();
}

/// Prints a line with the time since boot.
pub(crate) fn say(message: &str) {
    let now = clock_gettime(ClockId::Boottime);
    write(format!("[{:5}.{:06}] init: {message}\n", now.tv_sec, now.tv_nsec / 1000).as_bytes());
}

/// Reports a failure that the boot can survive.
pub(crate) fn report<T>(outcome: anyhow::Result<T>) {
    if let Err(error) = outcome {
        say(&format!("{error:#}"));
    }
}
