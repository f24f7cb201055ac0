//! The common parts of services: daemonising, waiting for signals and files together, starting
//! programs, and pid files.

use std::ffi::OsString;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::time::Duration;

pub(crate) use isobox_applet::background::quiet;
use isobox_applet::background::{self, ended};
use isobox_applet::{Context, Error, Result, Status, program};
use isopod_sys::clone::exit_now;
use isopod_sys::signal_fd::SignalFd;
use isopod_sys::spawn::{self, Fork, fork};
use isopod_sys::{fresh_signals, signals};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, WaitOptions};

pub(crate) const HUP: i32 = 1;
pub(crate) const INT: i32 = 2;
pub(crate) const QUIT: i32 = 3;
pub(crate) const KILL: i32 = 9;
pub(crate) const USR1: i32 = 10;
pub(crate) const USR2: i32 = 12;
pub(crate) const ALRM: i32 = 14;
pub(crate) const TERM: i32 = 15;
pub(crate) const CHLD: i32 = 17;
pub(crate) const CONT: i32 = 18;
pub(crate) const STOP: i32 = 19;
pub(crate) const TSTP: i32 = 20;
pub(crate) const PWR: i32 = 30;

/// A service's main function, called once it has daemonised.
pub(crate) type Body<'b> = &'b mut dyn FnMut(&mut Context<'_>) -> Result<Status>;

/// Runs `body` in the background, where it holds on to no directory; or here, if `foreground`.
pub(crate) fn run(cx: &mut Context<'_>, foreground: bool, body: Body<'_>) -> Result<Status> {
    background::run(cx, foreground, |cx| {
        if !foreground {
            // This only avoids keeping a file system busy.
            rustix::process::chdir("/").ok();
        }
        body(cx)
    })
}

/// Starts a program after `prepare`, with signals as they are at first; returns its number.
pub(crate) fn start(
    cx: &mut Context<'_>,
    words: &[OsString],
    variables: Option<Vec<(OsString, OsString)>>,
    prepare: &mut dyn FnMut(&mut Context<'_>) -> Result<()>,
) -> Result<i32> {
    cx.stdout.flush()?;
    match fork().map_err(|error| Error::doing("can't create", "a process", error))? {
        Fork::Parent(pid) => Ok(pid),
        Fork::Child(_guard) => {
            fresh_signals::restore();
            let error = match prepare(cx) {
                Ok(()) => program::execute(cx, words, variables),
                Err(error) => error,
            };
            exit_now(ended(cx, Err(error)))
        }
    }
}

/// Makes standard streams lead to an open file.
pub(crate) fn redirect(file: impl AsFd, standard: &[i32]) -> Result<()> {
    let number = file.as_fd().as_raw_fd();
    let pairs: Vec<(i32, i32)> = standard.iter().map(|&to| (number, to)).collect();
    spawn::set_descriptors(&pairs).map_err(|error| Error::doing("can't use", "a file", error))
}

/// Signals held back, to be waited for together with files.
pub(crate) struct Events(SignalFd);

impl Events {
    /// Holds back all signals from now on.
    pub(crate) fn new() -> Result<Self> {
        let held = signals::hold_signals().and_then(|_| SignalFd::new());
        held.map(Self).map_err(|error| Error::doing("can't block", "signals", error))
    }

    /// Waits for a signal, for something to read, or until the time is up. The number of a signal
    /// comes first; `ready` tells which files can be read.
    pub(crate) fn wait(
        &self,
        files: &[BorrowedFd<'_>],
        timeout: Option<Duration>,
    ) -> Result<(Option<i32>, Vec<bool>)> {
        let mut waiting = vec![PollFd::new(&self.0, PollFlags::IN)];
        waiting.extend(files.iter().map(|file| PollFd::from_borrowed_fd(*file, PollFlags::IN)));
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        match poll(&mut waiting, timeout.as_ref()) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(errno) => return Err(Error::doing("can't wait for", "events", errno)),
        }
        let ready = waiting[1..].iter().map(|file| !file.revents().is_empty()).collect();
        let signal = self.0.take().map_err(Error::read)?;
        Ok((signal.map(|signal| signal.number), ready))
    }
}

/// The exit status of a child.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ended {
    pub(crate) pid: i32,
    /// Its exit status, or nothing if a signal ended it.
    pub(crate) code: Option<i32>,
    pub(crate) signal: Option<i32>,
}

/// Takes note of one child that has ended, if there is any.
pub(crate) fn reap(only: Option<i32>, wait: bool) -> Option<Ended> {
    let options = if wait { WaitOptions::empty() } else { WaitOptions::NOHANG };
    loop {
        let outcome = match only.and_then(Pid::from_raw) {
            Some(pid) => rustix::process::waitpid(Some(pid), options),
            None => rustix::process::wait(options),
        };
        match outcome {
            Err(rustix::io::Errno::INTR) => {}
            Ok(Some((pid, status))) => {
                return Some(Ended {
                    pid: pid.as_raw_nonzero().get(),
                    code: status.exit_status(),
                    signal: status.terminating_signal(),
                });
            }
            _ => return None,
        }
    }
}

/// A file that holds this process's number, removed when this is dropped.
pub(crate) struct PidFile(String);

impl PidFile {
    /// `/var/run/NAME.pid`. Where that cannot be written nobody looks for it.
    pub(crate) fn of_service(name: &str) -> Self {
        let path = format!("/var/run/{name}.pid");
        // The service also works without its PID file.
        write_pid(&path).ok();
        Self(path)
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        // A stale PID file is harmless.
        std::fs::remove_file(&self.0).ok();
    }
}

/// Writes this process's number into a file.
pub(crate) fn write_pid(path: &str) -> Result<()> {
    let text = format!("{}\n", std::process::id());
    std::fs::write(path, text).map_err(|error| Error::path(path, error))
}
