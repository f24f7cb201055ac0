//! Daemonizing: a service continues in the background, in a session without a terminal.

use std::os::fd::AsRawFd;

use isopod_sys::clone::exit_now;
use isopod_sys::spawn::{Fork, fork, set_descriptors};
use rustix::fs::{Mode, OFlags};

use crate::{Context, Error, Reason, Result, Status};

/// Runs `work` in a forked child that has no terminal, input or output, and returns at once. With
/// `foreground`, runs it in this process instead. Other descriptors stay open.
pub fn run(
    cx: &mut Context<'_>,
    foreground: bool,
    work: impl FnOnce(&mut Context<'_>) -> Result<Status>,
) -> Result<Status> {
    if foreground {
        return work(cx);
    }

    // The child would otherwise inherit the buffer, and write it a second time.
    cx.stdout.flush()?;
    match fork().map_err(|error| Error::doing("can't create", "a process", error))? {
        Fork::Parent(_) => Ok(Status::SUCCESS),
        Fork::Child(_guard) => {
            leave_terminal();
            let outcome = work(cx);
            exit_now(ended(cx, outcome))
        }
    }
}

/// Reports the outcome of a forked child's work, and returns the status to exit with.
pub fn ended(cx: &mut Context<'_>, outcome: Result<Status>) -> i32 {
    cx.flush_before_handover();
    i32::from(match outcome {
        Ok(status) => status.code(),
        Err(error) => match error.reason() {
            Reason::Silent(status) => *status,
            reason => {
                cx.warn(&error);
                if let Reason::Status(_, status) = reason { *status } else { 1 }
            }
        },
    })
}

/// Starts a new session, and redirects the standard streams to `/dev/null`.
pub fn leave_terminal() {
    // This fails only for a process group leader, which then stays in its session.
    rustix::process::setsid().ok();
    quiet(&[0, 1, 2]);
}

/// Redirects the descriptors in `standard` to `/dev/null`.
pub fn quiet(standard: &[i32]) {
    // Early in the boot there may be no `/dev/null`. A service then keeps its streams and still
    // runs.
    if let Ok(null) = rustix::fs::open("/dev/null", OFlags::RDWR, Mode::empty()) {
        let pairs: Vec<(i32, i32)> = standard.iter().map(|&to| (null.as_raw_fd(), to)).collect();
        set_descriptors(&pairs).ok();
    }
}
