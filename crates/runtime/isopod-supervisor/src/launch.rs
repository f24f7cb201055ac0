//! A supervisor's start-up, from its command line to its event loop.

use crate::config::{Config, file};
use crate::container::PassedMounts;
use crate::server::{Server, log_error};
use rustix::fs::{FileType, FlockOperation, Mode as FileMode, OFlags};
use rustix::io::Errno;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::time::{Duration, Instant};

/// The timeout for a predecessor to exit.
const LOCK_LIMIT: Duration = Duration::from_secs(2);

/// The most mounts that can be passed. One message holds at most 253 descriptors (`unix(7)`).
const PASSED_MOUNTS: usize = 200;

/// The reason for starting a supervisor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// To start a container whose root is the path in its configuration.
    Start,
    /// To start a container whose root is the detached mount that is standard output.
    StartOnMount,
    /// To take over a running container.
    Adopt,
    /// Like [`Mode::Adopt`], and standard output is the PTY master or the write end of stdin.
    AdoptInput,
}

impl Mode {
    /// Returns the mode's name on the command line.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::StartOnMount => "start-on-mount",
            Self::Adopt => "adopt",
            Self::AdoptInput => "adopt-input",
        }
    }

    fn parse(word: &OsStr) -> Option<Self> {
        [Self::Start, Self::StartOnMount, Self::Adopt, Self::AdoptInput]
            .into_iter()
            .find(|mode| word == mode.as_str())
    }
}

pub(crate) fn main(args: &[OsString]) -> i32 {
    let [_, mode, directory] = args else {
        return usage();
    };
    let Some(mode) = Mode::parse(mode) else {
        return usage();
    };

    // The log is in the working directory, which must not be the caller's.
    if let Err(error) = std::env::set_current_dir(directory) {
        // The exit code reports the failure even if this cannot be printed.
        let _ = writeln!(io::stderr(), "cannot enter {}: {error}", directory.display());
        return 1;
    }

    match supervise(mode) {
        Ok(()) => 0,
        Err(error) => {
            log_error("supervisor", &error.to_string());
            1
        }
    }
}

fn usage() -> i32 {
    // The exit code reports the misuse even if this cannot be printed.
    let _ = writeln!(
        io::stderr(),
        "Usage: isopod supervisor {{start|start-on-mount|adopt|adopt-input}} DIRECTORY\n\
         The engine starts supervisors; there is no use for them by hand."
    );
    2
}

fn supervise(mode: Mode) -> io::Result<()> {
    // The engine passes descriptors as the standard streams, which `detach` then replaces.
    let listener = io::stdin().as_fd().try_clone_to_owned()?;
    let passed = match mode {
        Mode::Start | Mode::Adopt => None,
        Mode::StartOnMount | Mode::AdoptInput => Some(io::stdout().as_fd().try_clone_to_owned()?),
    };
    let mounts = receive_mounts(io::stderr().as_fd())?;

    detach()?;
    let _lock = lock()?;

    let config = read_config()?;
    let (rootfs, input) = match mode {
        Mode::Start | Mode::StartOnMount => (passed, None),
        Mode::Adopt | Mode::AdoptInput => (None, passed),
    };

    let mut server = Server::new(config, listener, PassedMounts { rootfs, mounts })?;
    if matches!(mode, Mode::Adopt | Mode::AdoptInput) {
        server.adopt(input)?;
    }
    server.run()
}

/// Sends detached mounts over a socket that becomes a supervisor's standard error.
pub fn send_mounts(socket: BorrowedFd<'_>, mounts: &[OwnedFd]) -> io::Result<()> {
    if mounts.len() > PASSED_MOUNTS {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{} mounts are to be passed, {PASSED_MOUNTS} can be", mounts.len()),
        ));
    }

    let fds: Vec<BorrowedFd<'_>> = mounts.iter().map(AsFd::as_fd).collect();
    let mut space = vec![MaybeUninit::uninit(); SendAncillaryMessage::ScmRights(&fds).size()];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&fds));
    sendmsg(socket, &[io::IoSlice::new(b"m")], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Receives the mounts from [`send_mounts`]. There are none unless standard error is a socket.
fn receive_mounts(stderr: BorrowedFd<'_>) -> io::Result<Vec<OwnedFd>> {
    let mut mounts = Vec::new();
    if FileType::from_raw_mode(rustix::fs::fstat(stderr)?.st_mode) != FileType::Socket {
        return Ok(mounts);
    }

    let mut space = vec![MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(PASSED_MOUNTS))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0];
    let flags = RecvFlags::CMSG_CLOEXEC;
    recvmsg(stderr, &mut [io::IoSliceMut::new(&mut byte)], &mut control, flags)?;

    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(fds) = message {
            mounts.extend(fds);
        }
    }
    Ok(mounts)
}

/// Detaches from the engine's session, terminal and streams.
fn detach() -> io::Result<()> {
    let null = rustix::fs::open("/dev/null", OFlags::RDWR | OFlags::CLOEXEC, FileMode::empty())?;
    rustix::stdio::dup2_stdin(&null)?;
    rustix::stdio::dup2_stdout(&null)?;
    rustix::stdio::dup2_stderr(&null)?;

    // The container can run without any of the following, so errors are ignored. `setsid(2)` fails
    // only in a process group leader.
    let _ = rustix::process::setsid();
    let _ = rustix::thread::set_name(c"isopod-super");
    // Adopt the orphans of a container that has no PID namespace of its own.
    let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
    // Make the OOM killer prefer other processes. This needs `CAP_SYS_RESOURCE`.
    let _ = std::fs::write("/proc/self/oom_score_adj", "-999");
    Ok(())
}

/// Takes the lock that allows only one supervisor for a container, and writes the PID into it.
fn lock() -> io::Result<OwnedFd> {
    let mut file = std::fs::File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(file::LOCK)?;

    // A predecessor that is being killed may hold the lock for another moment.
    let deadline = Instant::now() + LOCK_LIMIT;
    while let Err(error) = rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
        if error != Errno::WOULDBLOCK || Instant::now() > deadline {
            return Err(error.into());
        }
        std::thread::sleep(Duration::from_millis(2));
    }

    file.set_len(0)?;
    write!(file, "{}", std::process::id())?;
    Ok(file.into())
}

fn read_config() -> io::Result<Config> {
    let bytes = std::fs::read(file::CONFIG)?;
    serde_json::from_slice(&bytes).map_err(|error| {
        io::Error::new(io::ErrorKind::InvalidData, format!("{}: {error}", file::CONFIG))
    })
}
