//! The FIFOs and pipes of a container's processes.
//!
//! The container's init gets its output FIFOs opened read-write. So it never sees a broken pipe
//! when a supervisor dies, and a successor can reopen them by name.

use crate::config::file;
use rustix::fs::{CWD, FileType, Mode, OFlags};
use rustix::fs::{Gid, Uid};
use std::io;
use std::os::fd::{AsFd, OwnedFd};

/// The host's IDs of a process's user. It owns the pipes, so that it can reopen `/dev/stdout`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Owner {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
}

/// Both ends of a FIFO.
#[derive(Debug)]
pub(crate) struct Ends {
    /// The process's end, which blocks.
    pub(crate) theirs: OwnedFd,
    /// The supervisor's end, which does not block.
    pub(crate) ours: OwnedFd,
}

/// Creates and opens an output FIFO in the runtime directory.
pub(crate) fn output(name: &str, owner: Owner) -> io::Result<Ends> {
    make(name)?;
    let theirs = open(name, OFlags::RDWR)?;
    chown(&theirs, owner)?;
    Ok(Ends { theirs, ours: reopen_output(name)? })
}

/// Opens the supervisor's end of an output FIFO. It is read-write, so that it does not report
/// end-of-file when the process closes its own end.
pub(crate) fn reopen_output(name: &str) -> io::Result<OwnedFd> {
    open(name, OFlags::RDWR | OFlags::NONBLOCK)
}

/// Creates the pipe for a process's stdin. It is anonymous, because opening a FIFO waits for a
/// writer, and `cat /dev/stdin` would hang once the input has ended.
pub(crate) fn input(owner: Owner) -> io::Result<Ends> {
    let (theirs, ours) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
    chown(&theirs, owner)?;
    rustix::io::ioctl_fionbio(&ours, true)?;
    Ok(Ends { theirs, ours })
}

/// Creates an output pipe for an exec session. It is closed soon after the process exits, so
/// background processes get a broken pipe, as with Docker, instead of blocking for ever.
pub(crate) fn exec_output(owner: Owner) -> io::Result<Ends> {
    let (ours, theirs) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
    chown(&theirs, owner)?;
    rustix::io::ioctl_fionbio(&ours, true)?;
    Ok(Ends { theirs, ours })
}

/// Opens `/dev/null`, for a stream that is not connected.
pub(crate) fn null() -> io::Result<OwnedFd> {
    open("/dev/null", OFlags::RDWR)
}

/// Removes the container's FIFOs, if they exist.
pub(crate) fn remove_fifos() {
    remove(file::STDOUT);
    remove(file::STDERR);
}

fn remove(name: &str) {
    // The FIFO is usually absent. If one remains, the next `make` reports it.
    let _ = rustix::fs::unlink(name);
}

fn make(name: &str) -> io::Result<()> {
    remove(name);
    rustix::fs::mknodat(CWD, name, FileType::Fifo, Mode::from_raw_mode(0o600), 0)
        .map_err(|error| named("make", name, error))
}

fn open(name: &str, flags: OFlags) -> io::Result<OwnedFd> {
    rustix::fs::open(name, flags | OFlags::CLOEXEC | OFlags::NOCTTY, Mode::empty())
        .map_err(|error| named("open", name, error))
}

fn chown(fd: &OwnedFd, owner: Owner) -> io::Result<()> {
    if owner.uid == 0 && owner.gid == 0 {
        return Ok(());
    }
    rustix::fs::fchown(fd.as_fd(), Some(Uid::from_raw(owner.uid)), Some(Gid::from_raw(owner.gid)))
        .map_err(io::Error::from)
}

fn named(action: &str, name: &str, error: rustix::io::Errno) -> io::Error {
    let error = io::Error::from(error);
    io::Error::new(error.kind(), format!("{action} {name}: {error}"))
}
