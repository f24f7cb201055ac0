//! Running a process in the foreground: signals, terminal, readiness and exit status.
//!
//! This is one `poll(2)` loop, without threads or signal handlers.

use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};

use isopod_sys::signal_fd::{self, SignalFd};
use rustix::event::{PollFd, PollFlags};
use rustix::io::Errno;
use rustix::process::{Pid, WaitOptions, WaitStatus};

use crate::console::{self, HostTerminal, Moved};
use crate::error::Error;
use crate::log::Log;
use crate::notify::Notify;

const SIGCHLD: i32 = rustix::process::Signal::CHILD.as_raw();
const SIGWINCH: i32 = rustix::process::Signal::WINCH.as_raw();
/// Go's runtime uses this signal for preemption, so it is not forwarded.
const SIGURG: i32 = rustix::process::Signal::URG.as_raw();

/// The caller's signals and terminal, taken over before the process is created.
#[derive(Debug)]
pub(crate) struct Foreground {
    signals: SignalFd,
    terminal: Option<HostTerminal>,
}

impl Foreground {
    /// Blocks signals, and finds the caller's terminal if the process is to have one.
    pub(crate) fn prepare(with_terminal: bool) -> Result<Self, Error> {
        let terminal = with_terminal.then(HostTerminal::find).transpose()?;
        isopod_sys::signals::hold_signals().map_err(Error::system("hold back signals"))?;
        let signals = SignalFd::new().map_err(Error::system("open a descriptor for signals"))?;
        Ok(Self { signals, terminal })
    }

    /// Serves process `pid` until it exits. Returns its exit code, or 128 plus its signal.
    pub(crate) fn wait(
        self,
        pid: i32,
        master: Option<OwnedFd>,
        mut notify: Option<Notify>,
        log: &Log,
    ) -> Result<i32, Error> {
        let master = master.as_ref().map(OwnedFd::as_fd);
        if let (Some(terminal), Some(master)) = (&self.terminal, master) {
            terminal.copy_size(master);
            terminal.make_raw()?;
        }

        let mut input = master.is_some();
        let mut output = master.is_some();
        // The process may have exited already.
        let mut status = reap(pid)?;
        while status.is_none() {
            let stdin = rustix::stdio::stdin();
            let mut waited = vec![PollFd::new(&self.signals, PollFlags::IN)];
            let from_container = add(&mut waited, master.filter(|_| output));
            let from_caller = add(&mut waited, Some(stdin).filter(|_| input));
            let from_notify = add(&mut waited, notify.as_ref().map(Notify::as_fd));
            match rustix::event::poll(&mut waited, None) {
                Ok(_) | Err(Errno::INTR) => {}
                Err(errno) => return Err(Error::system("wait for events")(errno)),
            }

            let ready =
                |index: Option<usize>| index.is_some_and(|i| !waited[i].revents().is_empty());
            let has_output = ready(from_container);
            let has_input = ready(from_caller);
            let has_notification = ready(from_notify);
            drop(waited);

            if let Some(master) = master {
                if has_output {
                    output = console::move_bytes(master, rustix::stdio::stdout()) != Moved::End;
                }
                if has_input {
                    input = console::move_bytes(stdin, master) != Moved::End;
                }
            }
            if has_notification && let Some(waiting) = notify.take() {
                notify = waiting.step(std::process::id().cast_signed(), log);
            }
            status = self.take_signals(pid, master)?;
        }

        if let Some(master) = master.filter(|_| output) {
            drain(master);
        }
        Ok(status.unwrap_or(1))
    }

    /// Handles the pending signals. Returns the exit status of `pid` once it has exited.
    fn take_signals(&self, pid: i32, master: Option<BorrowedFd<'_>>) -> Result<Option<i32>, Error> {
        let mut ended = None;
        while let Some(signal) = self.signals.take().map_err(Error::system("read signals"))? {
            match signal.number {
                SIGCHLD => ended = ended.or(reap(pid)?),
                SIGWINCH => {
                    if let (Some(terminal), Some(master)) = (&self.terminal, master) {
                        terminal.copy_size(master);
                    } else {
                        forward(pid, signal.number);
                    }
                }
                SIGURG => {}
                number => forward(pid, number),
            }
        }
        Ok(ended)
    }
}

/// Adds a descriptor to the poll set, if there is one, and returns its index.
fn add<'fd>(waited: &mut Vec<PollFd<'fd>>, fd: Option<BorrowedFd<'fd>>) -> Option<usize> {
    waited.push(PollFd::from_borrowed_fd(fd?, PollFlags::IN));
    Some(waited.len() - 1)
}

fn forward(pid: i32, number: i32) {
    if let (Some(pid), Some(signal)) = (Pid::from_raw(pid), signal_fd::from_number(number)) {
        // If the process has just exited, `SIGCHLD` follows.
        let _ = rustix::process::kill_process(pid, signal);
    }
}

/// Reaps every exited child, including adopted orphans. Returns the status of `pid` if it is among
/// them.
fn reap(pid: i32) -> Result<Option<i32>, Error> {
    let mut status_of_pid = None;
    loop {
        match rustix::process::wait(WaitOptions::NOHANG) {
            Ok(Some((ended, status))) if ended.as_raw_nonzero().get() == pid => {
                status_of_pid = Some(exit_status(status));
            }
            Ok(Some(_)) => {}
            Ok(None) | Err(Errno::CHILD) => return Ok(status_of_pid),
            Err(Errno::INTR) => {}
            Err(errno) => return Err(Error::system("wait for a child")(errno)),
        }
    }
}

fn exit_status(status: WaitStatus) -> i32 {
    match (status.exit_status(), status.terminating_signal()) {
        (Some(code), _) => code,
        (None, Some(signal)) => 128 + signal,
        (None, None) => 255,
    }
}

/// Shows the output that the process wrote before it ended, without waiting for other processes
/// that hold the terminal open.
fn drain(master: BorrowedFd<'_>) {
    // Should this fail, the first read that finds nothing blocks until the last user of the
    // terminal is gone, as it would without.
    let _ = rustix::io::ioctl_fionbio(master, true);
    while console::move_bytes(master, rustix::stdio::stdout()) == Moved::Some {}
}
