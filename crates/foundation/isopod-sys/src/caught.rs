//! Signals noted by a handler and looked at later, as a shell does.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Bit `n - 1` for signal `n`.
static PENDING: AtomicU64 = AtomicU64::new(0);

extern "C" fn note(signal: libc::c_int) {
    PENDING.fetch_or(1 << (signal - 1), Ordering::Relaxed);
}

/// A signal's disposition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The kernel's default action.
    Default,
    /// Nothing.
    Ignore,
    /// It is noted for [`take_pending`] and interrupts the system call that waits.
    Catch,
}

/// Sets the action of a signal (1 to 64).
pub fn set_action(signal: i32, action: Action) -> io::Result<()> {
    if !(1..=64).contains(&signal) {
        return Err(io::Error::from_raw_os_error(libc::EINVAL));
    }
    // SAFETY: an all-zero action is valid: default, no flags (system calls are interrupted), no
    // further signals held back. `note` only touches an atomic, and the number is in range.
    unsafe {
        let mut act: libc::sigaction = std::mem::zeroed();
        act.sa_sigaction = match action {
            Action::Default => libc::SIG_DFL,
            Action::Ignore => libc::SIG_IGN,
            Action::Catch => note as extern "C" fn(libc::c_int) as libc::sighandler_t,
        };
        match libc::sigaction(signal, &raw const act, std::ptr::null_mut()) {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

/// Whether a signal is ignored.
#[must_use]
pub fn is_ignored(signal: i32) -> bool {
    // SAFETY: the structure is filled by the call, or stays all zero.
    unsafe {
        let mut act: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, std::ptr::null(), &raw mut act) == 0
            && act.sa_sigaction == libc::SIG_IGN
    }
}

/// The signals that came and were not taken yet.
#[inline]
#[must_use]
pub fn pending() -> u64 {
    PENDING.load(Ordering::Relaxed)
}

/// Takes one signal that came.
pub fn take(signal: i32) -> bool {
    let bit = 1u64 << (signal - 1);
    PENDING.fetch_and(!bit, Ordering::Relaxed) & bit != 0
}

/// Forgets what came.
pub fn clear() {
    PENDING.store(0, Ordering::Relaxed);
}

/// Waits for a caught signal unless `ready` says that there is no need to, without missing one
/// that comes in between.
pub fn wait_unless(mut ready: impl FnMut() -> bool) {
    // SAFETY: all sets are initialised by the calls that take them; sigsuspend restores the mask.
    unsafe {
        let mut all: libc::sigset_t = std::mem::zeroed();
        let mut old: libc::sigset_t = std::mem::zeroed();
        libc::sigfillset(&raw mut all);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const all, &raw mut old);
        if !ready() {
            libc::sigsuspend(&raw const old);
        }
        libc::sigprocmask(libc::SIG_SETMASK, &raw const old, std::ptr::null_mut());
    }
}

/// Waits until `fd` can be read, at most for `limit`: false if it could not by then. A caught signal
/// interrupts it, also one that came before and was not taken.
pub fn wait_readable(fd: BorrowedFd<'_>, limit: Option<Duration>) -> io::Result<bool> {
    let limit = limit.map(|limit| libc::timespec {
        tv_sec: limit.as_secs().try_into().unwrap_or(libc::time_t::MAX),
        tv_nsec: limit.subsec_nanos().into(),
    });
    let limit = limit.as_ref().map_or(std::ptr::null(), std::ptr::from_ref);
    let mut polled = libc::pollfd { fd: fd.as_raw_fd(), events: libc::POLLIN, revents: 0 };
    // SAFETY: all sets are initialised by the calls that take them; `limit` and `polled` live on.
    // The signals are held back but for the wait itself, so that none comes right before it.
    let (ready, error) = unsafe {
        let mut all: libc::sigset_t = std::mem::zeroed();
        let mut old: libc::sigset_t = std::mem::zeroed();
        libc::sigfillset(&raw mut all);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const all, &raw mut old);
        let ready = match pending() {
            0 => libc::ppoll(&raw mut polled, 1, limit, &raw const old),
            _ => -1,
        };
        let error = io::Error::last_os_error();
        libc::sigprocmask(libc::SIG_SETMASK, &raw const old, std::ptr::null_mut());
        (ready, error)
    };
    match ready {
        0.. => Ok(ready > 0),
        _ if pending() != 0 => Err(io::ErrorKind::Interrupted.into()),
        _ => Err(error),
    }
}

/// Sends a signal to a process, a group (negative), or whoever `kill(2)` says; 0 only asks.
pub fn kill(target: i32, signal: i32) -> io::Result<()> {
    // SAFETY: a system call on two numbers.
    match unsafe { libc::kill(target, signal) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd as _;

    use super::*;

    #[test]
    fn a_caught_signal_is_noted_once() {
        set_action(libc::SIGUSR2, Action::Catch).unwrap();
        // Another thread might catch a signal to the whole process, and this one would wait on.
        // SAFETY: no memory is involved; the handler only notes the signal.
        assert_eq!(unsafe { libc::raise(libc::SIGUSR2) }, 0);
        wait_unless(|| pending() != 0);
        let (reader, _writer) = std::io::pipe().unwrap();
        let waited = wait_readable(reader.as_fd(), None);
        assert_eq!(waited.unwrap_err().kind(), io::ErrorKind::Interrupted);
        assert!(take(libc::SIGUSR2));
        assert!(!take(libc::SIGUSR2));
        assert!(!wait_readable(reader.as_fd(), Some(Duration::from_millis(1))).unwrap());
        set_action(libc::SIGUSR2, Action::Ignore).unwrap();
        assert!(is_ignored(libc::SIGUSR2));
        set_action(libc::SIGUSR2, Action::Default).unwrap();
        assert!(set_action(0, Action::Ignore).is_err());
    }
}
