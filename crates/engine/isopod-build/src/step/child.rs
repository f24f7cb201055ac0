//! The process behind a `RUN`: creates the step's container, waits for it, and removes it.

use std::ffi::OsString;
use std::io::{self, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use isopod_oci::runtime::Spec;
use isopod_runtime::{CreateOptions, Runtime, Stdio};
use isopod_sys::rooted::openat2;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::mount::{
    MountPropagationFlags, MoveMountFlags, OpenTreeFlags, mount_change, move_mount, open_tree,
};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendFlags, recvmsg, send};
use rustix::process::{WaitIdOptions, waitid};

use super::message::{Answer, MESSAGE_BYTES, MOUNTS, Order, place};

/// The exit code after `SIGKILL`.
const KILLED: i32 = 128 + 9;

/// `isopod build-step`: standard input is the socket to the engine. Returns the exit code.
#[must_use]
pub fn main(args: Vec<OsString>) -> i32 {
    if args.len() != 1 {
        // A closed standard error leaves nowhere to report that.
        let _ = writeln!(
            io::stderr(),
            "Usage: isopod build-step\nInternal command: the engine starts one for each RUN instruction."
        );
        return 2;
    }
    let Ok(socket) = io::stdin().as_fd().try_clone_to_owned() else { return 1 };
    match work(&socket) {
        Ok(Some(answer)) => {
            let bytes = serde_json::to_vec(&answer).expect("plain data");
            i32::from(send(&socket, &bytes, SendFlags::NOSIGNAL).is_err())
        }
        Ok(None) => 1,
        Err(reason) => {
            let bytes = serde_json::to_vec(&Answer::Failed(reason)).expect("plain data");
            // An engine that has gone needs no answer.
            let _ = send(&socket, &bytes, SendFlags::NOSIGNAL);
            1
        }
    }
}

/// Runs the step that the engine sends. Returns `None` if the engine cancels it.
fn work(socket: &OwnedFd) -> Result<Option<Answer>, String> {
    // Errors of these three calls are ignored, since the step's command does not depend on them.
    let _ = rustix::process::setsid();
    let _ = rustix::thread::set_name(c"isopod-step");
    // Processes that outlive a container without a PID namespace come to us.
    let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));

    let (order, mut fds) = receive(socket).map_err(failed_to("receive the step request"))?;
    let stdio = container_stdio()?;
    // The first descriptor is the root file system, and `receive` has checked that it is there.
    let root = fds.remove(0);
    attach_all(&order, fds)?;

    rustix::process::chdir(&order.bundle).map_err(failed_to("enter the bundle"))?;
    let bytes = std::fs::read("config.json").map_err(failed_to("read the configuration"))?;
    let spec = Spec::parse(&bytes).map_err(|error| error.to_string())?;
    // The directory may exist. After any other failure, the runtime reports that it is missing.
    let _ = std::fs::create_dir("rootfs");
    let runtime = Runtime::new(&order.runtime_root).systemd_cgroup(order.systemd_cgroup);
    let mut options = CreateOptions::parsed(spec, &order.bundle);
    options.stdio = stdio;
    options.rootfs_mount = Some(root);

    let created =
        runtime.run(&order.id, options).map_err(|error| isopod_base::chain(&error).to_string());
    // Otherwise this process would hold the step's output open after the command has closed it.
    close_output();
    let created = match created {
        Ok(created) => created,
        Err(reason) => {
            // The reason why it did not start is the error to report.
            let _ = runtime.delete_remains(&order.id);
            return Err(reason);
        }
    };

    let code = wait(socket, &created.pidfd).map_err(failed_to("wait for the command"));
    // A failed cleanup must not hide the command's exit code, and this process has no log.
    let mut oom_kills = None;
    match runtime.load(&order.id) {
        Ok(container) => {
            oom_kills = container.cgroup().ok().and_then(|cgroup| cgroup.oom_kills().ok());
            let _ = container.delete(true);
        }
        Err(_) => {
            let _ = runtime.delete_remains(&order.id);
        }
    }
    // systemd removes an empty cgroup with its counters, and then only the signal tells.
    let is_out_of_memory = |code| oom_kills.map_or(code == KILLED, |kills| code != 0 && kills > 0);
    Ok(code?.map(|code| {
        if is_out_of_memory(code) { Answer::OutOfMemory(code) } else { Answer::Exited(code) }
    }))
}

fn failed_to<E: Into<io::Error>>(action: &'static str) -> impl FnOnce(E) -> String {
    move |error: E| {
        let error: io::Error = error.into();
        format!("{action}: {error}")
    }
}

/// Returns the container's standard streams: no input, and this process's output.
fn container_stdio() -> Result<Stdio, String> {
    const DUPLICATE: &str = "duplicate the output descriptor";
    let stdin = rustix::fs::open("/dev/null", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())
        .map_err(failed_to("open /dev/null"))?;
    let stdout = io::stdout().as_fd().try_clone_to_owned().map_err(failed_to(DUPLICATE))?;
    let stderr = io::stderr().as_fd().try_clone_to_owned().map_err(failed_to(DUPLICATE))?;
    Ok(Stdio::Fds { stdin, stdout, stderr })
}

/// Enters a new mount namespace, and attaches the step's mounts in the bundle.
fn attach_all(order: &Order, fds: Vec<OwnedFd>) -> Result<(), String> {
    isopod_sys::clone::unshare(isopod_sys::clone::NEW_MOUNT)
        .map_err(failed_to("unshare the mount namespace"))?;
    // With `rslave`, the mounts that follow do not propagate to the engine's namespace.
    let rslave = MountPropagationFlags::REC | MountPropagationFlags::DOWNSTREAM;
    mount_change("/", rslave).map_err(failed_to("make mounts private"))?;

    for (number, (fd, path)) in fds.iter().zip(&order.mounts).enumerate() {
        attach(fd, path, &order.bundle.join(place(number))).map_err(|error| {
            format!("mount {:?}: {error}", if path.is_empty() { "/" } else { path })
        })?;
    }
    Ok(())
}

/// Redirects this process's standard output and error to `/dev/null`.
fn close_output() {
    if let Ok(null) = rustix::fs::open("/dev/null", OFlags::RDWR | OFlags::CLOEXEC, Mode::empty()) {
        // If these fail, the output ends with this process instead.
        let _ = rustix::stdio::dup2_stdout(&null);
        let _ = rustix::stdio::dup2_stderr(&null);
    }
}

/// Receives the engine's request, with a descriptor for the root file system and one for each mount.
fn receive(socket: &OwnedFd) -> io::Result<(Order, Vec<OwnedFd>)> {
    let mut bytes = vec![0; MESSAGE_BYTES];
    // This is ample for the control message's header and all descriptors.
    let mut space = vec![MaybeUninit::uninit(); 64 + 8 * (MOUNTS + 1)];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    let message = recvmsg(
        socket,
        &mut [IoSliceMut::new(&mut bytes)],
        &mut ancillary,
        RecvFlags::CMSG_CLOEXEC,
    )?;
    let mut fds = Vec::new();
    for message in ancillary.drain() {
        if let RecvAncillaryMessage::ScmRights(passed) = message {
            fds.extend(passed);
        }
    }
    let order: Order = serde_json::from_slice(&bytes[..message.bytes])?;
    if fds.len() != order.mounts.len() + 1 {
        return Err(io::Error::other("mounts are missing"));
    }
    Ok((order, fds))
}

/// Puts a mount, or a path in it, where the configuration expects it.
fn attach(fd: &OwnedFd, path: &str, target: &Path) -> io::Result<()> {
    let empty = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH;
    let is_file = |fd: &OwnedFd| -> io::Result<bool> {
        let mode = rustix::fs::fstat(fd)?.st_mode;
        Ok(rustix::fs::FileType::from_raw_mode(mode) != rustix::fs::FileType::Directory)
    };
    if path.is_empty() {
        create_mount_point(target, is_file(fd)?)?;
        return Ok(move_mount(fd, c"", CWD, target, empty)?);
    }
    // The whole mount is attached first, since older kernels cannot clone a detached one.
    let whole = target.with_extension("whole");
    create_mount_point(&whole, false)?;
    move_mount(fd, c"", CWD, &whole, empty)?;
    let root = rustix::fs::open(&whole, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
    let found = openat2(&root, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), resolve)?;
    let flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_EMPTY_PATH;
    let part = open_tree(&found, c"", flags)?;
    create_mount_point(target, is_file(&found)?)?;
    Ok(move_mount(&part, c"", CWD, target, empty)?)
}

fn create_mount_point(path: &Path, is_file: bool) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        std::fs::create_dir_all(parent)?;
    }
    if is_file {
        std::fs::File::create(path)?;
        return Ok(());
    }
    std::fs::create_dir_all(path)
}

/// Waits for the command, and returns its exit code as a shell would. Returns `None` if the engine
/// cancels the step or ends first.
fn wait(socket: &OwnedFd, process: &OwnedFd) -> io::Result<Option<i32>> {
    loop {
        let mut fds = [PollFd::new(process, PollFlags::IN), PollFd::new(socket, PollFlags::IN)];
        match poll(&mut fds, None) {
            Err(rustix::io::Errno::INTR) => continue,
            other => other?,
        };
        if !fds[0].revents().is_empty() {
            let id = rustix::process::WaitId::PidFd(process.as_fd());
            let status = waitid(id, WaitIdOptions::EXITED)?;
            let code = status.and_then(|status| {
                status.exit_status().or_else(|| status.terminating_signal().map(|n| 128 + n))
            });
            return Ok(Some(code.unwrap_or(255)));
        }
        if !fds[1].revents().is_empty() {
            return Ok(None);
        }
    }
}
