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

/// Signals that end a container which was not started yet, as they would end its program.
const ENDING: [Signal; 5] = [Signal::HUP, Signal::INT, Signal::QUIT, Signal::ABORT, Signal::TERM];

/// Waits until a starter connects and says go; gives the channel to it.
///
/// Signals are looked at meanwhile: this process may be the first of its process id namespace,
/// which the kernel spares every signal that it has no handler for.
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
            if let Some(signal) = ENDING.iter().find(|signal| signal.as_raw() == arrived.number) {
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
        // A starter that was killed before it said a word does not count.
        if channel.wait_go()? {
            set_mask(mask).map_err(failed())?;
            return Ok(channel);
        }
    }
}
