//! A supervised process and its streams: the container's init, or an exec session.

use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, WaitId, WaitIdOptions, pidfd_open, waitid};
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Instant;

/// The most bytes of stdin that are queued for a process.
const INPUT_LIMIT_BYTES: usize = 64 << 10;

/// A process's key: `None` is the container's own, otherwise an exec session by ID.
pub(crate) type Key = Option<String>;

/// A process with its streams.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) key: Key,
    /// The process, once it runs.
    pub(crate) process: Option<WatchedProcess>,
    /// Stdout (or the terminal) and stderr. Each is `None` if it is not attached or has ended.
    pub(crate) outputs: [Option<OwnedFd>; 2],
    /// Stdin, while it is open.
    pub(crate) input: Option<Input>,
    /// The terminal's master.
    pub(crate) terminal: Option<OwnedFd>,
    /// Deadline for output from the background processes of an exec that has exited.
    pub(crate) drain_deadline: Option<Instant>,
}

/// A process, and the pidfd that is polled for its exit.
#[derive(Debug)]
pub(crate) struct WatchedProcess {
    pub(crate) pid: i32,
    pub(crate) pidfd: OwnedFd,
}

/// The write end of a process's stdin, and the bytes that wait for it.
#[derive(Debug)]
pub(crate) struct Input {
    /// Absent before the start.
    fd: Option<OwnedFd>,
    queue: VecDeque<u8>,
    /// Whether to close it once the queue is empty.
    closing: bool,
}

impl Session {
    pub(crate) fn new(key: Key) -> Self {
        Self {
            key,
            process: None,
            outputs: [None, None],
            input: None,
            terminal: None,
            drain_deadline: None,
        }
    }

    /// Uses a PTY master as the only output, and with `with_input` as the input too.
    pub(crate) fn set_terminal(&mut self, master: OwnedFd, with_input: bool) -> io::Result<()> {
        rustix::io::ioctl_fionbio(&master, true)?;
        self.outputs = [Some(master.try_clone()?), None];
        if with_input {
            self.set_input(master.try_clone()?);
        }
        self.terminal = Some(master);
        Ok(())
    }

    /// Sets the write end of stdin. Input that arrived before the start stays queued.
    pub(crate) fn set_input(&mut self, fd: OwnedFd) {
        self.input.get_or_insert_with(Input::before_start).fd = Some(fd);
    }

    /// Duplicates the PTY master or stdin's write end, which a successor could not open by name.
    pub(crate) fn input_to_pass(&self) -> Option<OwnedFd> {
        self.terminal.as_ref().or_else(|| self.input.as_ref()?.fd.as_ref())?.try_clone().ok()
    }

    /// Returns whether the process has exited and its outputs are closed.
    pub(crate) fn is_over(&self) -> bool {
        self.process.is_none() && self.outputs.iter().all(Option::is_none)
    }

    pub(crate) fn resize(&self, height: u16, width: u16) -> io::Result<()> {
        let Some(terminal) = &self.terminal else {
            return Ok(());
        };
        let size =
            rustix::termios::Winsize { ws_row: height, ws_col: width, ws_xpixel: 0, ws_ypixel: 0 };
        Ok(rustix::termios::tcsetwinsize(terminal, size)?)
    }
}

impl WatchedProcess {
    /// Opens a process by its PID. The caller must check that the PID has not been reused.
    pub(crate) fn open(pid: i32) -> io::Result<Self> {
        let raw = Pid::from_raw(pid).ok_or(io::ErrorKind::InvalidInput)?;
        Ok(Self { pid, pidfd: pidfd_open(raw, PidfdFlags::empty())? })
    }

    /// Returns the exit code of a process whose pidfd is readable, if it can be determined.
    ///
    /// A child is reaped. An adopted process is not a child, so its status comes from `/proc` while
    /// it is a zombie, and afterwards from `PIDFD_GET_INFO` (Linux 6.15).
    pub(crate) fn exit_code(&self) -> Option<i32> {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG;
        loop {
            match waitid(WaitId::PidFd(self.pidfd.as_fd()), options) {
                Ok(Some(status)) => {
                    return status
                        .exit_status()
                        .or_else(|| status.terminating_signal().map(|signal| 128 + signal));
                }
                Err(Errno::INTR) => {}
                Ok(None) | Err(_) => break,
            }
        }

        // Its parent may reap it between the first two attempts, hence the third.
        let recorded = || isopod_sys::exit_info::exit_status(self.pidfd.as_fd()).ok().flatten();
        recorded().or_else(|| zombie_status(self.pid)).or_else(recorded).map(decode_wait_status)
    }
}

/// Returns the wait status of a process that has not been reaped yet.
fn zombie_status(pid: i32) -> Option<i32> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, fields) = stat.rsplit_once(')')?;
    let mut fields = fields.split_ascii_whitespace();
    if fields.next()? != "Z" {
        return None;
    }
    // `exit_code` is field 52 of proc(5); the state was field 3.
    fields.nth(48)?.parse().ok()
}

/// Converts a wait status to an exit code, as a shell does.
fn decode_wait_status(status: i32) -> i32 {
    let signal = status & 0x7f;
    if signal == 0 { (status >> 8) & 0xff } else { 128 + signal }
}

impl Input {
    /// Returns a stdin whose process has not started yet.
    pub(crate) fn before_start() -> Self {
        Self { fd: None, queue: VecDeque::new(), closing: false }
    }

    /// Returns the remaining capacity of the queue, in bytes.
    pub(crate) fn room(&self) -> usize {
        if self.closing {
            // Input after the end is discarded, so it never has to wait.
            INPUT_LIMIT_BYTES
        } else {
            INPUT_LIMIT_BYTES.saturating_sub(self.queue.len())
        }
    }

    pub(crate) fn fd(&self) -> Option<&OwnedFd> {
        self.fd.as_ref()
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        if !self.closing {
            self.queue.extend(bytes);
        }
    }

    pub(crate) fn close_when_empty(&mut self) {
        self.closing = true;
    }

    pub(crate) fn wants_to_write(&self) -> bool {
        self.fd.is_some() && (!self.queue.is_empty() || self.closing)
    }

    /// Writes as much as the pipe accepts. Returns whether stdin has ended, because a client closed
    /// it or the process no longer reads it.
    pub(crate) fn write(&mut self) -> bool {
        let Some(fd) = &self.fd else {
            return false;
        };

        while !self.queue.is_empty() {
            match rustix::io::write(fd, self.queue.as_slices().0) {
                Ok(written) => {
                    self.queue.drain(..written);
                }
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return false,
                Err(_) => return true,
            }
        }
        self.closing
    }
}

/// Returns a live process's start time in clock ticks since boot. With the PID, it is unique.
#[must_use]
pub fn start_ticks(pid: i32) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, fields) = stat.rsplit_once(')')?;
    let mut fields = fields.split_ascii_whitespace();
    if matches!(fields.next()?, "Z" | "X") {
        return None;
    }
    // The start time is field 22 of `proc(5)`; the state was field 3.
    fields.nth(18)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_statuses_are_decoded() {
        assert_eq!(decode_wait_status(3 << 8), 3);
        assert_eq!(decode_wait_status(9), 137);
        assert_eq!(decode_wait_status(0x80 | 11), 139);
    }

    #[test]
    fn an_exit_code_is_learned_of_children_and_of_zombies() {
        for reap_first in [false, true] {
            let mut child = std::process::Command::new("/bin/sh")
                .args(["-c", "exit 5"])
                .spawn()
                .expect("spawns");
            let pid = i32::try_from(child.id()).expect("small");
            let watched = WatchedProcess::open(pid).expect("opens");
            if reap_first {
                child.wait().expect("waits");
                if isopod_sys::exit_info::exit_status(watched.pidfd.as_fd()).is_err() {
                    return isopod_testkit::skip(
                        "exit code after reaping",
                        "the kernel is older than 6.15",
                    );
                }
            } else {
                while start_ticks(pid).is_some() {
                    std::thread::yield_now();
                }
                assert_eq!(zombie_status(pid), Some(5 << 8));
            }
            assert_eq!(watched.exit_code(), Some(5));
            // Reaped already, one way or the other.
            let _ = child.wait();
        }
    }
}
