//! Process 1 of a pod's shared PID namespace. It only keeps the namespace alive and reaps orphans.

use std::ffi::OsString;
use std::io::{self, Write};

use rustix::mount::{MountFlags, MountPropagationFlags, UnmountFlags};
use rustix::process::{Gid, Uid, WaitOptions};

/// The id that the pause image runs as.
const UNPRIVILEGED: u32 = 65535;

/// `isopod pod-init`. Writes one byte to standard output once it has confined itself.
#[must_use]
pub fn init_main(_: Vec<OsString>) -> i32 {
    if rustix::process::getpid().as_raw_pid() != 1 {
        let _ = writeln!(io::stderr(), "pod-init: only the engine starts this, as process 1");
        return 2;
    }
    if let Err(error) = confine() {
        let _ = writeln!(io::stderr(), "pod-init: {error}");
        return 1;
    }
    let _ = io::stdout().write_all(b"\n");
    loop {
        let _ = isopod_sys::signals::wait_for_signal();
        while let Ok(Some(_)) = rustix::process::wait(WaitOptions::NOHANG) {}
    }
}

/// Gives up the host's files and all privileges: a container with `CAP_SYS_PTRACE` can control
/// this process.
fn confine() -> io::Result<()> {
    rustix::process::setsid()?;
    isopod_sys::signals::hold_signals()?;
    isopod_sys::clone::unshare(isopod_sys::clone::NEW_MOUNT)?;
    rustix::mount::mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
    rustix::mount::mount("tmpfs", "/proc", "tmpfs", MountFlags::RDONLY, None)?;
    rustix::process::chdir("/proc")?;
    rustix::process::pivot_root(".", ".")?;
    rustix::mount::unmount(".", UnmountFlags::DETACH)?;
    rustix::process::chdir("/")?;
    rustix::thread::set_thread_groups(&[])?;
    rustix::thread::set_thread_gid(Gid::from_raw(UNPRIVILEGED))?;
    rustix::thread::set_thread_uid(Uid::from_raw(UNPRIVILEGED))?;
    Ok(rustix::thread::set_no_new_privs(true)?)
}
