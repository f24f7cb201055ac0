//! The parent's side of the channel: serves the child's requests until it is ready, and then until
//! it has executed its program.

use std::os::fd::{AsFd, OwnedFd};

use isopod_oci::runtime::IdMapping;
use rustix::process::{PidfdFlags, PidfdGetfdFlags, Resource, Rlimit, WaitId, WaitIdOptions};

use crate::channel::{self, Channel, ToParent};
use crate::error::{Error, Result};
use crate::procfs::ProcFs;
use crate::seccomp;
use crate::state::SeccompState;

/// A child process, which is killed and reaped on drop unless it has been released.
#[derive(Debug)]
pub(crate) struct Child {
    pub(crate) pid: i32,
    pidfd: Option<OwnedFd>,
}

impl Child {
    pub(crate) fn new(pid: i32, pidfd: OwnedFd) -> Self {
        Self { pid, pidfd: Some(pidfd) }
    }

    /// Opens a child of the caller. Its PID cannot be reused before the caller reaps it.
    fn open(pid: i32) -> Result<Self> {
        let failed = || Error::system(format!("open process {pid}"));
        let id =
            rustix::process::Pid::from_raw(pid).ok_or_else(|| failed()(rustix::io::Errno::SRCH))?;
        let pidfd = rustix::process::pidfd_open(id, PidfdFlags::empty()).map_err(failed())?;
        Ok(Self::new(pid, pidfd))
    }

    pub(crate) fn pidfd(&self) -> &OwnedFd {
        self.pidfd.as_ref().expect("taken only when the child is released")
    }

    /// Gives up ownership of the process, and returns its pidfd.
    pub(crate) fn release(mut self) -> OwnedFd {
        self.pidfd.take().expect("taken only when the child is released")
    }

    /// Waits for the process to exit, and describes its exit status.
    fn reap(mut self) -> String {
        match self.pidfd.take() {
            Some(pidfd) => reap(&pidfd),
            None => "unknown".into(),
        }
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        if let Some(pidfd) = &self.pidfd {
            // This fails only if the process has already exited.
            let _ = rustix::process::pidfd_send_signal(pidfd, rustix::process::Signal::KILL);
            reap(pidfd);
        }
    }
}

fn reap(pidfd: &OwnedFd) -> String {
    let status = rustix::io::retry_on_intr(|| {
        rustix::process::waitid(WaitId::PidFd(pidfd.as_fd()), WaitIdOptions::EXITED)
    });
    match status {
        Ok(Some(status)) => match (status.exit_status(), status.terminating_signal()) {
            (Some(code), _) => format!("exit status {code}"),
            (_, Some(signal)) => format!("signal {signal}"),
            _ => "unknown".into(),
        },
        _ => "unknown".into(),
    }
}

/// The parent's side of the exchange while the child prepares the container.
pub(crate) struct Handshake<'a> {
    pub(crate) channel: &'a Channel,
    pub(crate) proc: &'a ProcFs,
    pub(crate) child: Option<Child>,
    /// Whether `child` is an intermediate process, which clones the final one and exits.
    pub(crate) intermediate: bool,
    /// The UID and GID maps to write on [`ToParent::Map`].
    pub(crate) mappings: (&'a [IdMapping], &'a [IdMapping]),
    /// The limits to set on [`ToParent::Limits`].
    pub(crate) rlimits: Vec<(Resource, Rlimit)>,
    /// The PTY master, once the child has sent it.
    pub(crate) terminal: Option<OwnedFd>,
}

impl Handshake<'_> {
    /// Serves the child's requests until it is ready.
    ///
    /// `on_final` is called once, with the container's final process. `hooks` runs the hooks that
    /// belong in the runtime's namespaces.
    pub(crate) fn until_ready(
        &mut self,
        on_final: &mut dyn FnMut(&Child, &Channel) -> Result<()>,
        hooks: &mut dyn FnMut(i32) -> Result<()>,
    ) -> Result<()> {
        if !self.intermediate {
            match on_final(self.child(), self.channel) {
                // The child's last message, which has the cause, is read below.
                Err(Error::InitDied { .. }) => {}
                other => other?,
            }
        }

        loop {
            let Some((message, fd)) = self.channel.receive_message()? else {
                return Err(self.died());
            };
            match message {
                ToParent::Map => {
                    let (uids, gids) = self.mappings;
                    crate::mapping::write(self.proc, self.child().pid, uids, gids)?;
                    self.channel.proceed()?;
                }
                ToParent::Final { pid } => {
                    let child = Child::open(pid)?;
                    if let Some(intermediate) = self.child.replace(child) {
                        intermediate.reap();
                    }
                    on_final(self.child(), self.channel)?;
                }
                ToParent::RuntimeHooks => {
                    hooks(self.child().pid)?;
                    self.channel.proceed()?;
                }
                ToParent::Limits => {
                    self.set_limits()?;
                    self.channel.proceed()?;
                }
                ToParent::Terminal => self.terminal = fd,
                ToParent::Ready => return Ok(()),
                ToParent::Failed { text, kind } => {
                    return Err(Error::Init { text, kind: kind.into() });
                }
                ToParent::Listener { .. } | ToParent::Executing => {
                    return Err(Error::system("prepare the container's process")(
                        std::io::Error::other("it went ahead before its time"),
                    ));
                }
            }
        }
    }

    fn child(&self) -> &Child {
        self.child.as_ref().expect("the child is taken only after the handshake")
    }

    /// Reaps a child that closed the channel without reporting an error.
    fn died(&mut self) -> Error {
        let how = self.child.take().map_or_else(String::new, Child::reap);
        Error::InitDied { how }
    }

    fn set_limits(&self) -> Result<()> {
        let pid = rustix::process::Pid::from_raw(self.child().pid);
        for (resource, limit) in crate::init::process::early_limits(&self.rlimits) {
            rustix::process::prlimit(pid, resource, limit)
                .map_err(Error::system(format!("set rlimit {resource:?}")))?;
        }
        Ok(())
    }
}

/// The destination of a seccomp notify descriptor, and the state that is sent with it.
pub(crate) struct SeccompListener<'a> {
    pub(crate) seccomp: Option<&'a SeccompState>,
    pub(crate) pid: i32,
    pub(crate) state: isopod_oci::runtime::State,
}

/// Serves a released child until it has executed its program.
pub(crate) fn until_executed(
    channel: &Channel,
    pidfd: &OwnedFd,
    seccomp_listener: &SeccompListener<'_>,
) -> Result<()> {
    let mut executing = false;
    loop {
        match channel.receive_message()? {
            // The exec closed the channel. If the process died instead, its exit status will show
            // that.
            None if executing => return Ok(()),
            None => return Err(Error::InitDied { how: "before it executed its program".into() }),
            Some((ToParent::Executing, _)) => executing = true,
            Some((ToParent::Listener { fd }, _)) => {
                // The child is already under the filter, which may forbid `sendmsg(2)`.
                let listener = rustix::process::pidfd_getfd(pidfd, fd, PidfdGetfdFlags::empty())
                    .map_err(Error::system("fetch the seccomp notify descriptor"))?;
                if let Some(seccomp) = seccomp_listener.seccomp {
                    seccomp::send_listener(
                        seccomp,
                        &listener,
                        seccomp_listener.pid,
                        seccomp_listener.state.clone(),
                    )?;
                }
                channel.proceed()?;
            }
            Some((ToParent::Failed { text, kind }, _)) => {
                return Err(Error::Init { text, kind: kind.into() });
            }
            Some(_) => {
                return Err(Error::system("start the container's process")(std::io::Error::other(
                    "it asked for what is over",
                )));
            }
        }
    }
}

/// Sends the PTY master over the console socket. As in runc, the payload is a file name.
pub(crate) fn send_terminal(socket: &OwnedFd, master: &OwnedFd) -> Result<()> {
    channel::send(socket.as_fd(), b"/dev/ptmx", Some(master.as_fd()))
        .map_err(Error::system("send the terminal over the console socket"))
}

/// Sends a process's pidfd over `socket`.
pub(crate) fn send_pidfd(socket: &OwnedFd, pidfd: &OwnedFd) -> Result<()> {
    channel::send(socket.as_fd(), b"pidfd", Some(pidfd.as_fd()))
        .map_err(Error::system("send the pidfd over its socket"))
}

/// Writes the PID file atomically.
pub(crate) fn write_pid_file(path: &std::path::Path, pid: i32) -> Result<()> {
    isopod_base::files::replace_volatile(path, pid.to_string().as_bytes(), 0o644).map_err(|error| {
        Error::File { action: error.action, path: error.path, source: error.source }
    })
}
