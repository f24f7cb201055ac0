//! The FIFOs and pipes of a container's processes.
//!
//! The container's own process gets its output FIFOs opened for reading and writing. So it never
//! sees a broken pipe, whoever of ours dies, and a new supervisor opens them again by name.

use crate::config::file;
use rustix::fs::{CWD, FileType, Mode, OFlags};
use rustix::fs::{Gid, Uid};
use std::io;
use std::os::fd::{AsFd, OwnedFd};

/// Whose process it is: the FIFOs are its user's, who may thus open `/dev/stdout` again.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Owner {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
}

/// Both ends of a FIFO.
#[derive(Debug)]
pub(crate) struct Ends {
    /// For the container's process: blocking.
    pub(crate) theirs: OwnedFd,
    /// For us: not blocking.
    pub(crate) ours: OwnedFd,
}

/// Makes and opens a FIFO that a process writes to. Relative names are in the run-time directory.
pub(crate) fn output(name: &str, owner: Owner) -> io::Result<Ends> {
    make(name)?;
    let theirs = open(name, OFlags::RDWR)?;
    chown(&theirs, owner)?;
    Ok(Ends { theirs, ours: reopen_output(name)? })
}

/// Opens our end of an output FIFO. For writing as well, so that it never reports an end while
/// the process has closed its own.
pub(crate) fn reopen_output(name: &str) -> io::Result<OwnedFd> {
    open(name, OFlags::RDWR | OFlags::NONBLOCK)
}

/// Makes a pipe that a process reads from. It has no name: opening a FIFO waits for a writer, so
/// that `cat /dev/stdin` would hang once the input has ended.
pub(crate) fn input(owner: Owner) -> io::Result<Ends> {
    let (theirs, ours) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
    chown(&theirs, owner)?;
    rustix::io::ioctl_fionbio(&ours, true)?;
    Ok(Ends { theirs, ours })
}

/// Makes a pipe that an exec's process writes to. It is closed soon after that process's end: what it
/// leaves behind finds the pipe broken, as with docker, and does not wait for room for ever.
pub(crate) fn exec_output(owner: Owner) -> io::Result<Ends> {
    let (ours, theirs) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
    chown(&theirs, owner)?;
    rustix::io::ioctl_fionbio(&ours, true)?;
    Ok(Ends { theirs, ours })
}

/// `/dev/null` for one who gets no stream.
pub(crate) fn null() -> io::Result<OwnedFd> {
    open("/dev/null", OFlags::RDWR)
}

/// Removes the container's FIFOs; that they are gone already is fine.
pub(crate) fn remove_fifos() {
    remove(file::STDOUT);
    remove(file::STDERR);
}

fn remove(name: &str) {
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
