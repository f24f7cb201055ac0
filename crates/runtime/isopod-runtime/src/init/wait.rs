//! Waiting for `start`.

use std::os::fd::OwnedFd;

use isopod_sys::clone;
use isopod_sys::signal_fd::SignalFd;
use isopod_sys::signals::{hold_signals, set_mask};
use rustix::event::{PollFd, PollFlags};
use rustix::io::Errno;
use rustix::net::SocketFlags;
use rustix::process::Signal;

use crate::channel::Channel;
use crate::error::{Error, Result};

/// The signals that terminate a created container, as they would terminate its program.
const TERMINATING: [Signal; 5] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::ABORT, Signal::TERM];

/// Waits for `start` to connect and send its byte, and returns the connection.
///
/// Signals are read from a signalfd meanwhile. This process may be PID 1 of its namespace, and the
/// kernel drops the signals for which PID 1 has no handler (`pid_namespaces(7)`).
pub(super) fn for_start(listener: OwnedFd) -> Result<Channel> {
    let failed = || Error::system("wait for start");
    let mask = hold_signals().map_err(failed())?;
    let signals = SignalFd::new().map_err(failed())?;

    loop {
        let mut waited =
            [PollFd::new(&listener, PollFlags::IN), PollFd::new(&signals, PollFlags::IN)];
        match rustix::event::poll(&mut waited, None) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(errno) => return Err(failed()(errno.into())),
        }

        while let Some(arrived) = signals.take().map_err(failed())? {
            if let Some(signal) =
                TERMINATING.iter().find(|signal| signal.as_raw() == arrived.number)
            {
                clone::exit_now(128 + signal.as_raw());
            }
        }

        if waited[0].revents().is_empty() {
            continue;
        }
        let connection =
            rustix::io::retry_on_intr(|| rustix::net::accept_with(&listener, SocketFlags::CLOEXEC))
                .map_err(Error::system("wait for start"))?;
        let channel = Channel::over(connection);
        // If the caller died before it sent the byte, keep waiting.
        if channel.wait_to_proceed()? {
            set_mask(mask).map_err(failed())?;
            return Ok(channel);
        }
    }
}
