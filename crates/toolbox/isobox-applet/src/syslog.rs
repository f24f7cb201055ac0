//! Messages for the system's log, sent to `/dev/log`.

use std::os::unix::net::UnixDatagram;
use std::time::Duration;

/// The facility of messages from programs in general.
pub const USER: u32 = 1 << 3;
/// The facility of services.
pub const DAEMON: u32 = 3 << 3;
/// The facility of logins and passwords.
pub const AUTH: u32 = 4 << 3;
/// The facility of `crond`.
pub const CRON: u32 = 9 << 3;

/// The severity of errors.
pub const ERROR: u32 = 3;
/// The severity of warnings.
pub const WARNING: u32 = 4;
/// The severity of normal but significant events.
pub const NOTICE: u32 = 5;
/// The severity of information.
pub const INFO: u32 = 6;

/// The longest that a stalled log daemon may block a sender, which may be PID 1.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends one message, and returns whether it was sent. `priority` is a facility plus a severity.
/// Without a log daemon the message is lost, as with syslog(3).
pub fn send(priority: u32, tag: &str, message: &[u8]) -> bool {
    let time = crate::time::Civil::local(crate::time::now().0, 0).format("%b %e %H:%M:%S");
    let mut packet = format!("<{priority}>{time} {tag}: ").into_bytes();
    packet.extend_from_slice(message);

    let Ok(socket) = UnixDatagram::unbound() else { return false };
    // The timeout is only a safeguard, so the message is sent without it if need be.
    socket.set_write_timeout(Some(SEND_TIMEOUT)).ok();
    socket.send_to(&packet, "/dev/log").is_ok()
}
