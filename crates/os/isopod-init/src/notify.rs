//! The socket on which a service reports that it is ready, as in sd_notify(3).

use std::fs::{self, Permissions};
use std::io::IoSliceMut;
use std::mem::MaybeUninit;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

use anyhow::Result;
use isopod_init_config::extended::{NotifyAccess, UnitFile};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, sockopt};

use crate::process;

const DIRECTORY: &str = "/run/isopod/notify";
/// The messages that are read at once, so that a flood of them cannot delay a stop.
const MAX_BATCH: usize = 64;

/// The socket of one run of a service.
pub(crate) struct NotifySocket {
    pub(crate) socket: UnixDatagram,
    pub(crate) is_ready: bool,
    access: NotifyAccess,
    path: PathBuf,
}

/// Returns the socket's path. A unit's name can be too long for one, so it has the runner's id.
pub(crate) fn socket_path(runner_pid: u32) -> PathBuf {
    Path::new(DIRECTORY).join(runner_pid.to_string())
}

impl NotifySocket {
    /// Creates the socket, which only the unit's user and root can write to.
    pub(crate) fn bind(unit: &UnitFile, access: NotifyAccess) -> Result<Self> {
        let path = socket_path(std::process::id());
        fs::create_dir_all(DIRECTORY)?;
        // If the socket of an earlier process with this ID stays, binding reports it.
        fs::remove_file(&path).ok();
        let socket = UnixDatagram::bind(&path)?;
        sockopt::set_socket_passcred(&socket, true)?;
        fs::set_permissions(&path, Permissions::from_mode(0o600))?;
        let (uid, _) = process::owner(unit.user.as_deref(), None)?;
        std::os::unix::fs::chown(&path, uid, None)?;
        Ok(Self { socket, is_ready: false, access, path })
    }

    /// Reads the pending messages. That goes on after `READY=1`, or the sender would block.
    pub(crate) fn receive(&mut self, main_pid: Option<i32>) {
        for _ in 0..MAX_BATCH {
            let mut text = [0; 4096];
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmCredentials(1))];
            let mut control = RecvAncillaryBuffer::new(&mut space);
            let buffers = &mut [IoSliceMut::new(&mut text)];
            let flags = RecvFlags::DONTWAIT | RecvFlags::CMSG_CLOEXEC;
            let Ok(received) = rustix::net::recvmsg(&self.socket, buffers, &mut control, flags)
            else {
                return;
            };

            let is_from_main = control.drain().any(|message| {
                matches!(message, RecvAncillaryMessage::ScmCredentials(sender)
                    if Some(sender.pid.as_raw_nonzero().get()) == main_pid)
            });
            let mut lines = text[..received.bytes].split(|byte| *byte == b'\n');
            self.is_ready |= (is_from_main || self.access == NotifyAccess::All)
                && lines.any(|line| line == b"READY=1");
        }
    }
}

impl Drop for NotifySocket {
    fn drop(&mut self) {
        // The next runner with this process ID removes one that stays.
        fs::remove_file(&self.path).ok();
    }
}
