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
/// The severity of what is normal and worth knowing.
pub const NOTICE: u32 = 5;
/// The severity of information.
pub const INFO: u32 = 6;

/// The time for which a stalled listener may block others, the first process among them.
const PATIENCE: Duration = Duration::from_secs(1);

/// Sends one message: facility and severity together, and who says it. Without a listener it is
/// lost, as it is everywhere; tells whether it was sent.
pub fn send(priority: u32, tag: &str, message: &[u8]) -> bool {
    let time = crate::time::Civil::local(crate::time::now().0, 0).format("%b %e %H:%M:%S");
    let mut packet = format!("<{priority}>{time} {tag}: ").into_bytes();
    packet.extend_from_slice(message);
    let Ok(socket) = UnixDatagram::unbound() else { return false };
    socket.set_write_timeout(Some(PATIENCE)).ok();
    socket.send_to(&packet, "/dev/log").is_ok()
}
