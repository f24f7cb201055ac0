//! Copying between open files, within the kernel where that is possible.

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};

use rustix::fs::{FileType, OFlags};
use rustix::io::Errno;
use rustix::pipe::SpliceFlags;

use crate::{Error, Input, Output, Result, read, write_all};

/// The buffer size for copies that pass through user space.
const BUFFER: usize = 256 * 1024;
/// The most that one system call is asked to move, so that it can be interrupted.
const STEP: usize = 16 << 20;

/// Copies the rest of `input` to standard output. Read errors name the file.
pub fn to_output(input: &mut Input<'_>, output: &mut Output<'_>, name: &OsStr) -> Result<()> {
    output.put(input.unread())?;
    input.consume(usize::MAX);
    output.flush()?;

    copy(input.as_fd(), output.fd(), u64::MAX).map(drop).map_err(|failure| match failure {
        Failure::Read(error) => Error::path(name, error),
        Failure::Write(error) => Error::output(error),
    })
}

/// The side of a copy that failed.
#[derive(Debug)]
pub enum Failure {
    /// Reading the source.
    Read(io::Error),
    /// Writing the target.
    Write(io::Error),
}

/// Copies at most `limit` bytes from the current position of `from` to that of `to`; returns how
/// many there were.
pub fn copy(from: BorrowedFd<'_>, to: BorrowedFd<'_>, limit: u64) -> Result<u64, Failure> {
    let mut copied = 0;

    // Pick the in-kernel call that suits the two file types.
    match (kind(from), kind(to)) {
        // Files of size 0 may be those of /proc, which in-kernel copying takes for empty.
        (Some((FileType::RegularFile, 1..)), Some((FileType::RegularFile, _))) if !appends(to) => {
            copied = range(from, to, limit)?;
        }
        (Some((FileType::Fifo, _)), Some((FileType::Fifo | FileType::RegularFile, _)))
        | (Some((FileType::RegularFile, 1..)), Some((FileType::Fifo, _)))
            if !appends(to) =>
        {
            copied = splice(from, to, limit)?;
        }
        (Some((FileType::RegularFile, 1..)), Some(_)) if !appends(to) => {
            copied = send(from, to, limit)?;
        }
        _ => {}
    }

    // Copy whatever the kernel declined to move. This also confirms the end of the file.
    Ok(copied + through_buffer(from, to, limit - copied)?)
}

/// Returns a file's type and size.
fn kind(fd: BorrowedFd<'_>) -> Option<(FileType, i64)> {
    let status = rustix::fs::fstat(fd).ok()?;
    Some((FileType::from_raw_mode(status.st_mode), status.st_size))
}

/// Returns whether the file is open for appending, which rules out in-kernel copies to it.
fn appends(fd: BorrowedFd<'_>) -> bool {
    rustix::fs::fcntl_getfl(fd).is_ok_and(|flags| flags.contains(OFlags::APPEND))
}

/// Returns the length to ask of the next system call.
fn step(limit: u64, copied: u64) -> usize {
    usize::try_from(limit - copied).unwrap_or(usize::MAX).min(STEP)
}

/// Copies between regular files with `copy_file_range`. Returns early if the kernel declines.
fn range(from: BorrowedFd<'_>, to: BorrowedFd<'_>, limit: u64) -> Result<u64, Failure> {
    let mut copied = 0;
    while copied < limit {
        match rustix::fs::copy_file_range(from, None, to, None, step(limit, copied)) {
            Ok(0) => break,
            Ok(count) => copied += count as u64,
            Err(Errno::INTR) => {}
            Err(errno @ (Errno::NOSPC | Errno::DQUOT | Errno::FBIG)) => {
                return Err(Failure::Write(errno.into()));
            }
            // Another file system, an old kernel or the same file: the buffered copy takes over,
            // and reports any real error.
            Err(_) => break,
        }
    }
    Ok(copied)
}

/// Copies to or from a pipe with `splice`. Returns early if the kernel declines.
fn splice(from: BorrowedFd<'_>, to: BorrowedFd<'_>, limit: u64) -> Result<u64, Failure> {
    repeat(limit, |length| rustix::pipe::splice(from, None, to, None, length, SpliceFlags::MOVE))
}

/// Copies to a socket, terminal or device with `sendfile`. Returns early if the kernel declines.
fn send(from: BorrowedFd<'_>, to: BorrowedFd<'_>, limit: u64) -> Result<u64, Failure> {
    repeat(limit, |length| rustix::fs::sendfile(to, from, None, length))
}

/// Repeats a system call that copies up to a given number of bytes, and returns their sum.
fn repeat(limit: u64, copy: impl Fn(usize) -> Result<usize, Errno>) -> Result<u64, Failure> {
    let mut copied = 0;
    while copied < limit {
        match copy(step(limit, copied)) {
            Ok(0) => break,
            Ok(count) => copied += count as u64,
            Err(Errno::INTR) => {}
            Err(errno @ (Errno::PIPE | Errno::NOSPC | Errno::DQUOT | Errno::FBIG)) => {
                return Err(Failure::Write(errno.into()));
            }
            Err(_) => break,
        }
    }
    Ok(copied)
}

/// Copies with `read` and `write`, which works for every kind of file.
fn through_buffer(from: BorrowedFd<'_>, to: BorrowedFd<'_>, limit: u64) -> Result<u64, Failure> {
    if limit == 0 {
        return Ok(0);
    }

    let mut copied = 0;
    let mut buffer = vec![0; usize::try_from(limit).unwrap_or(BUFFER).min(BUFFER)];
    while copied < limit {
        let length = buffer.len().min(step(limit, copied));
        let count = read(from, &mut buffer[..length]).map_err(Failure::Read)?;
        if count == 0 {
            break;
        }
        write_all(to, &buffer[..count]).map_err(Failure::Write)?;
        copied += count as u64;
    }
    Ok(copied)
}
