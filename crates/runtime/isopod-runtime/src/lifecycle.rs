//! The life cycle of a created container: start, signals, pause and removal.

use std::fs::File;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::time::{Duration, Instant};

use isopod_cgroups::{FreezerState, Manager};
use isopod_oci::runtime::{NamespaceKind, State as OciState, Status};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use rustix::process::{Pid, PidfdFlags, Signal};

use crate::channel::Channel;
use crate::container::Container;
use crate::create::{START_SOCKET, start_address};
use crate::error::{Error, Result};
use crate::handshake::{self, SeccompListener};
use crate::state::{self, State};
use crate::{hooks, procfs};

/// The timeout for a killed process to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Converts the stored state to the OCI format (`runtime.md`, "State").
pub(crate) fn oci_state(state: &State, status: Status, pid: i32) -> OciState {
    OciState {
        oci_version: state.oci_version.clone(),
        id: state.id.clone(),
        status,
        pid: (pid > 0 && status != Status::Stopped).then_some(pid),
        bundle: state.bundle.to_string_lossy().into_owned(),
        annotations: state.annotations.clone(),
    }
}

/// Returns a pidfd of the init process, or `None` if it has exited or its PID has been reused.
///
/// The pidfd is opened before the start time is compared, so it cannot refer to a later process.
pub(crate) fn live_init(state: &State) -> Result<Option<OwnedFd>> {
    let Some(pid) = Pid::from_raw(state.pid).filter(|_| state.pid > 0) else { return Ok(None) };
    let pidfd = match rustix::process::pidfd_open(pid, PidfdFlags::empty()) {
        Ok(pidfd) => pidfd,
        Err(Errno::SRCH | Errno::INVAL) => return Ok(None),
        Err(error) => return Err(Error::system(format!("open process {}", state.pid))(error)),
    };
    Ok((procfs::start_time(state.pid)? == Some(state.start_time)).then_some(pidfd))
}

pub(crate) fn status(container: &Container) -> Result<Status> {
    Ok(status_and_init(container)?.0)
}

/// Returns the container's status, and a pidfd of its init process if that is alive.
pub(crate) fn status_and_init(container: &Container) -> Result<(Status, Option<OwnedFd>)> {
    let state = container.state();
    if state.pid == 0 || state.is_draft {
        return Ok((Status::Creating, None));
    }
    let Some(init) = live_init(state)? else {
        return Ok((Status::Stopped, None));
    };

    // The status is derived and never stored, so it cannot go stale.
    let status = if state.cgroup.is_some()
        && container.cgroup()?.freezer_state().is_ok_and(|state| state == FreezerState::Frozen)
    {
        Status::Paused
    } else if container.directory().join(START_SOCKET).exists() {
        Status::Created
    } else {
        Status::Running
    };
    Ok((status, Some(init)))
}

/// Lets a created container execute its program, and runs the `poststart` hooks.
pub(crate) fn start(container: &Container) -> Result<()> {
    match status(container)? {
        Status::Created => {}
        Status::Stopped => return Err(Error::Stopped),
        Status::Creating => return Err(not_running(container)),
        Status::Running | Status::Paused => return Err(Error::AlreadyRunning),
    }

    let state = container.state();
    let pidfd = live_init(state)?.ok_or(Error::Stopped)?;
    let channel = connect(container.directory())?;
    match channel.proceed() {
        Ok(()) => {}
        // Another `start` came first, or the process has exited.
        Err(_) => return Err(not_waiting(container)),
    }

    let seccomp_listener = SeccompListener {
        seccomp: state.seccomp.as_ref(),
        pid: state.pid,
        state: oci_state(state, Status::Created, state.pid),
    };
    match handshake::until_executed(&channel, &pidfd, &seccomp_listener) {
        Ok(()) => {}
        Err(Error::InitDied { how }) => {
            return Err(match status(container)? {
                Status::Stopped => Error::InitDied { how },
                _ => Error::AlreadyRunning,
            });
        }
        Err(error) => return Err(error),
    }

    // The container counts as running once the socket is gone.
    let socket = container.directory().join(START_SOCKET);
    std::fs::remove_file(&socket).map_err(Error::file("remove", socket))?;

    let running = oci_state(state, Status::Running, state.pid);
    if let Err(error) = hooks::run_all("poststart", &state.poststart, &running) {
        // A failed hook stops the container (`runtime.md`, "Lifecycle"). The signal fails only if
        // it has already exited.
        let _ = rustix::process::pidfd_send_signal(&pidfd, Signal::KILL);
        return Err(error);
    }
    Ok(())
}

/// Connects to a created container's start socket.
fn connect(directory: &Path) -> Result<Channel> {
    let (_fd, address) = start_address(directory)?;
    let failed = || Error::file("connect to the start socket in", directory);
    let socket = rustix::net::socket_with(
        AddressFamily::UNIX,
        SocketType::SEQPACKET,
        SocketFlags::CLOEXEC,
        None,
    )
    .map_err(failed())?;

    match rustix::io::retry_on_intr(|| rustix::net::connect(&socket, &address)) {
        Ok(()) => Ok(Channel::over(socket)),
        // The process has already been started, or has exited.
        Err(Errno::CONNREFUSED | Errno::NOENT) => Err(Error::AlreadyRunning),
        Err(error) => Err(failed()(error)),
    }
}

/// Returns the error for a container that no longer waits for `start`.
fn not_waiting(container: &Container) -> Error {
    match status(container) {
        Ok(Status::Stopped) => Error::Stopped,
        Ok(_) => Error::AlreadyRunning,
        Err(error) => error,
    }
}

fn not_running(container: &Container) -> Error {
    Error::NotRunning { id: container.id().to_owned() }
}

/// Sends a signal to the init process, or with `all` to every process in the cgroups.
pub(crate) fn kill(container: &Container, signal: Signal, all: bool) -> Result<()> {
    let state = container.state();
    let init = live_init(state)?;
    let shares_pids = !state.namespaces.contains(&NamespaceKind::Pid);

    // The kernel kills the other processes with the init only if they have their own PID namespace.
    if (all || (shares_pids && signal == Signal::KILL))
        && let Some(cgroup) = cgroups(container)?
    {
        if all && init.is_none() && cgroup.processes(true)?.is_empty() {
            return Err(not_running(container));
        }
        cgroup.kill_all(signal)?;
        if signal == Signal::KILL {
            // On cgroup v1, a frozen process dies only once thawed. The cgroup may be gone already.
            let _ = cgroup.thaw();
        }
        return Ok(());
    }

    let Some(init) = init else { return Err(not_running(container)) };
    match rustix::process::pidfd_send_signal(&init, signal) {
        Ok(()) => {}
        Err(Errno::SRCH) => return Err(not_running(container)),
        Err(error) => {
            return Err(Error::system(format!("send {signal:?} to process {}", state.pid))(error));
        }
    }

    if signal == Signal::KILL && state.cgroup.is_some() {
        // On cgroup v1, a frozen process dies only once it is thawed. Thawing fails if the cgroup
        // has already gone with the process.
        let cgroup = container.cgroup()?;
        if cgroup.freezer_state().is_ok_and(|state| state != FreezerState::Thawed) {
            let _ = cgroup.thaw();
        }
    }
    Ok(())
}

pub(crate) fn pause(container: &Container) -> Result<()> {
    match status(container)? {
        Status::Running | Status::Created => {
            let frozen = container.cgroup().and_then(|cgroup| Ok(cgroup.freeze()?));
            // If the container exited meanwhile, report that instead of the freezer's error.
            live_init(container.state())?.ok_or_else(|| not_running(container))?;
            frozen
        }
        _ => Err(not_running(container)),
    }
}

pub(crate) fn resume(container: &Container) -> Result<()> {
    match status(container)? {
        Status::Paused => Ok(container.cgroup()?.thaw()?),
        _ => Err(Error::NotPaused),
    }
}

/// Lists the container's processes, from its cgroups or else by their PID namespace.
pub(crate) fn processes(container: &Container) -> Result<Vec<i32>> {
    if let Some(cgroup) = cgroups(container)? {
        return Ok(cgroup.processes(true)?);
    }

    let state = container.state();
    if live_init(state)?.is_none() {
        return Ok(Vec::new());
    }
    if !state.namespaces.contains(&NamespaceKind::Pid) {
        return Ok(vec![state.pid]);
    }

    let namespace = |pid: i32| Some(rustix::fs::stat(format!("/proc/{pid}/ns/pid")).ok()?.st_ino);
    let own = namespace(state.pid);
    let all = std::fs::read_dir("/proc").map_err(Error::file("read", "/proc"))?.flatten();
    let pids = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    Ok(pids.filter(|pid| own.is_some() && namespace(*pid) == own).collect())
}

/// Returns the container's cgroups if they exist. A rootless container may have none.
fn cgroups(container: &Container) -> Result<Option<Manager>> {
    let cgroups = container.state().cgroup.as_ref().map(|_| container.cgroup()).transpose()?;
    Ok(cgroups.filter(Manager::exists))
}

/// Kills what still runs, removes the cgroups and the state, and runs the `poststop` hooks.
///
/// Returns a warning for each hook that failed.
pub(crate) fn delete(container: Container, force: bool) -> Result<Vec<String>> {
    let state = container.state();
    let status = status(&container)?;
    let stopped = status == Status::Stopped || status == Status::Created;
    if !stopped && !force {
        return Err(Error::NotStopped { id: state.id.clone(), status });
    }

    if let Some(init) = live_init(state)? {
        kill_and_wait(&container, &init)?;
    }

    if state.cgroup.is_some() {
        let cgroup = container.cgroup()?;
        let shares_pids = !state.namespaces.contains(&NamespaceKind::Pid);
        if cgroup.exists() {
            // These processes have not died with an init.
            if shares_pids || status == Status::Creating {
                cgroup.kill_all(Signal::KILL)?;
            }
            cgroup.delete()?;
        }
    }

    state::remove(container.directory())?;

    let stopped_state = oci_state(state, Status::Stopped, 0);
    // A failed `poststop` hook is only a warning, and the others still run (`runtime.md`,
    // "Lifecycle").
    let failures = hooks::run_every("poststop", &state.poststop, &stopped_state);
    Ok(failures.iter().map(Error::to_string).collect())
}

/// Kills the init process and waits for it to exit. A pidfd shows that even to a non-parent.
fn kill_and_wait(container: &Container, init: &OwnedFd) -> Result<()> {
    match kill(container, Signal::KILL, false) {
        Ok(()) | Err(Error::NotRunning { .. }) => {}
        Err(error) => return Err(error),
    }

    let deadline = Instant::now() + KILL_TIMEOUT;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let timeout = Timespec::try_from(left).expect("at most ten seconds");
        let mut fds = [PollFd::from_borrowed_fd(init.as_fd(), PollFlags::IN)];
        match poll(&mut fds, Some(&timeout)) {
            Ok(0) => {
                return Err(Error::system(format!("kill process {}", container.state().pid))(
                    std::io::Error::from(std::io::ErrorKind::TimedOut),
                ));
            }
            Ok(_) => return Ok(()),
            Err(Errno::INTR) => {}
            Err(error) => return Err(Error::system("wait for a killed process")(error)),
        }
    }
}

/// Removes the directory of a `create` that crashed before it wrote a state.
pub(crate) fn delete_remains(directory: &Path) -> Result<bool> {
    match File::open(directory) {
        Ok(_) => state::remove(directory).map(|()| true),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(Error::file("open", directory)(error)),
    }
}
