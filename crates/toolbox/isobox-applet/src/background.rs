//! Services go on in the background, in a session without terminal.

use std::os::fd::AsRawFd;

use isopod_sys::clone::exit_now;
use isopod_sys::spawn::{Fork, fork, set_descriptors};
use rustix::fs::{Mode, OFlags};

use crate::{Context, Error, Reason, Result, Status};

/// Runs `work` in a session of its own without terminal, input or output, and returns to the caller
/// at once; or here, if it is to stay in the foreground. What was opened before stays open.
pub fn run(
    cx: &mut Context<'_>,
    foreground: bool,
    work: impl FnOnce(&mut Context<'_>) -> Result<Status>,
) -> Result<Status> {
    if foreground {
        return work(cx);
    }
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

/// The exit status of a copy of this process that has nobody to return to; an error is said.
pub fn ended(cx: &mut Context<'_>, outcome: Result<Status>) -> i32 {
    cx.stdout.flush().ok();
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

/// A session of its own, without terminal, input or output.
pub fn leave_terminal() {
    rustix::process::setsid().ok();
    quiet(&[0, 1, 2]);
}

/// Makes standard streams lead to `/dev/null`.
pub fn quiet(standard: &[i32]) {
    if let Ok(null) = rustix::fs::open("/dev/null", OFlags::RDWR, Mode::empty()) {
        let pairs: Vec<(i32, i32)> = standard.iter().map(|&to| (null.as_raw_fd(), to)).collect();
        set_descriptors(&pairs).ok();
    }
}
