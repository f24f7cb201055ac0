//! Process 1 of a pod's shared PID namespace. It only keeps the namespace alive and reaps orphans.
//!
//! The same program takes the steps with user namespaces that need a process of one thread.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;

use isopod_sys::clone::{self, Side};
use rustix::mount::{MountFlags, MountPropagationFlags, UnmountFlags};
use rustix::process::{Gid, Uid, WaitOptions};

/// The id that the pause image runs as.
const UNPRIVILEGED: u32 = 65535;

/// The argument for [`create_namespaces`].
pub(crate) const UNSHARE: &str = "unshare";
/// The argument for [`start_in_user_namespace`].
pub(crate) const ENTER: &str = "enter";

/// `isopod pod-init`. Writes one byte to standard output once it has confined itself.
#[must_use]
pub fn init_main(arguments: Vec<OsString>) -> i32 {
    let outcome = match arguments.last().and_then(|mode| mode.to_str()) {
        Some(UNSHARE) => create_namespaces(),
        Some(ENTER) => start_in_user_namespace(),
        _ if rustix::process::getpid().as_raw_pid() == 1 => run(),
        _ => {
            // A closed standard error leaves nowhere to report that, here or below.
            let _ = writeln!(io::stderr(), "pod-init: only the engine starts this, as process 1");
            return 2;
        }
    };
    outcome.map_or_else(report, |()| 0)
}

fn report(error: io::Error) -> i32 {
    let _ = writeln!(io::stderr(), "pod-init: {error}");
    1
}

/// Creates a user namespace, and then the namespaces that it owns. After each of the two steps it
/// writes a line, and waits for the engine's byte or the end of its input.
pub(crate) fn create_namespaces() -> io::Result<()> {
    clone::unshare(clone::NEW_USER)?;
    io::stdout().write_all(b"\n")?;
    if io::stdin().read(&mut [0])? == 0 {
        return Ok(());
    }

    // The IDs are mapped now. Files such as those of `/proc/net` go to the creator's root.
    become_root()?;
    clone::unshare(clone::NEW_NETWORK | clone::NEW_UTS | clone::NEW_IPC)?;
    io::stdout().write_all(b"\n")?;
    io::stdin().read(&mut [0]).map(drop)
}

/// Starts process 1 as a child of the engine, in the user namespace that is the standard input.
/// Its first line of output is its ID on the host.
fn start_in_user_namespace() -> io::Result<()> {
    clone::enter_namespaces(io::stdin().as_fd(), clone::NEW_USER)?;
    become_root()?;
    if let Side::Child(_guard) = clone::clone(clone::NEW_PID | clone::SIBLING, None)? {
        let announced = std::fs::read_link("/proc/self")
            .and_then(|pid| writeln!(io::stdout(), "{}", pid.display()));
        clone::exit_now(announced.and_then(|()| run()).map_or_else(report, |()| 0));
    }
    Ok(())
}

fn become_root() -> io::Result<()> {
    rustix::thread::set_thread_res_gid(Gid::ROOT, Gid::ROOT, Gid::ROOT)?;
    Ok(rustix::thread::set_thread_res_uid(Uid::ROOT, Uid::ROOT, Uid::ROOT)?)
}

/// Runs as process 1. It returns only if it cannot confine itself.
fn run() -> io::Result<()> {
    confine()?;
    // The engine may have gone; the pod lives on.
    let _ = io::stdout().write_all(b"\n");
    loop {
        // Any wake-up is a reason to reap.
        let _ = isopod_sys::signals::wait_for_signal();
        while let Ok(Some(_)) = rustix::process::wait(WaitOptions::NOHANG) {}
    }
}

/// Gives up the host's files and all privileges: a container with `CAP_SYS_PTRACE` can control
/// this process.
fn confine() -> io::Result<()> {
    rustix::process::setsid()?;
    isopod_sys::signals::hold_signals()?;
    clone::unshare(clone::NEW_MOUNT)?;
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
