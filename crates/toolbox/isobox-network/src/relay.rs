//! Bytes carried between two ends, both ways at once, by one process that never waits for one way
//! alone.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::FileType;
use rustix::io::Errno;
use rustix::net::{SendFlags, Shutdown};

const BUFFER_BYTES: usize = 64 << 10;
/// A pipe that says that it takes something takes as much as this.
const SAFE_BYTES: usize = 4096;
/// An edit sees at least so many bytes, unless there are fewer.
const EDIT_BYTES: usize = 8;

/// A transformation of a direction's first bytes.
pub(crate) type Edit = fn(&[u8]) -> Vec<u8>;

enum End<'a> {
    Lent(BorrowedFd<'a>),
    /// Closed at the end of the way.
    Own(Option<OwnedFd>),
}

impl End<'_> {
    fn fd(&self) -> Option<BorrowedFd<'_>> {
        match self {
            Self::Lent(fd) => Some(*fd),
            Self::Own(fd) => fd.as_ref().map(AsFd::as_fd),
        }
    }
}

#[derive(PartialEq)]
enum Target {
    Socket,
    File,
    Pipe,
}

/// One direction.
pub(crate) struct Way<'a> {
    from: BorrowedFd<'a>,
    to: End<'a>,
    kind: Target,
    buffer: Vec<u8>,
    start: usize,
    edit: Option<Edit>,
    /// The number of bytes that may still arrive.
    left: u64,
    /// Nothing more comes.
    ended: bool,
    /// The end was passed on.
    closed: bool,
}

impl<'a> Way<'a> {
    pub(crate) fn new(from: BorrowedFd<'a>, to: BorrowedFd<'a>) -> Self {
        Self::with_end(from, End::Lent(to))
    }

    /// To a descriptor that is closed at the end.
    pub(crate) fn into(from: BorrowedFd<'a>, to: OwnedFd) -> Self {
        Self::with_end(from, End::Own(Some(to)))
    }

    fn with_end(from: BorrowedFd<'a>, to: End<'a>) -> Self {
        let status = to.fd().and_then(|fd| rustix::fs::fstat(fd).ok());
        let kind = match status.map(|status| FileType::from_raw_mode(status.st_mode)) {
            Some(FileType::Socket) => Target::Socket,
            Some(FileType::RegularFile) => Target::File,
            _ => Target::Pipe,
        };
        let buffer = Vec::new();
        let left = u64::MAX;
        Self { from, to, kind, buffer, start: 0, edit: None, left, ended: false, closed: false }
    }

    /// Bytes that were read before the relay began, and how many may come after them.
    pub(crate) fn begun(mut self, bytes: &[u8], left: u64) -> Self {
        self.buffer = bytes.to_vec();
        self.left = left;
        self.ended = left == 0;
        self
    }

    /// Transforms the first bytes.
    pub(crate) fn edited(mut self, edit: Edit) -> Self {
        self.edit = Some(edit);
        self
    }

    fn is_empty(&self) -> bool {
        self.start == self.buffer.len()
    }

    /// Whether it waits for bytes rather than for room for them.
    fn reads(&self) -> bool {
        !self.ended && (self.is_empty() || self.edit.is_some())
    }

    fn read(&mut self) -> io::Result<()> {
        if self.is_empty() {
            self.buffer.clear();
            self.start = 0;
        }
        let length = self.buffer.len();
        let room = usize::try_from(self.left).unwrap_or(usize::MAX).min(BUFFER_BYTES);
        self.buffer.resize(length + room, 0);
        let outcome = rustix::io::read(self.from, &mut self.buffer[length..]);
        let count = *outcome.as_ref().unwrap_or(&0);
        self.buffer.truncate(length + count);
        match outcome {
            // A terminal that is gone, a peer that was killed.
            Ok(0) | Err(Errno::IO | Errno::CONNRESET) => self.ended = true,
            Ok(count) => self.left -= count as u64,
            Err(Errno::INTR | Errno::AGAIN) => return Ok(()),
            Err(errno) => return Err(errno.into()),
        }
        self.ended |= self.left == 0;
        if (self.ended || self.buffer.len() >= EDIT_BYTES)
            && let Some(edit) = self.edit.take()
        {
            self.buffer = edit(&self.buffer);
        }
        Ok(())
    }

    /// Writes pending bytes. A closed reader ends this direction.
    fn write(&mut self) {
        let Some(to) = self.to.fd() else { return };
        let bytes = &self.buffer[self.start..];
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        let written = match self.kind {
            Target::Socket => rustix::net::send(to, bytes, flags),
            Target::File => rustix::io::write(to, bytes),
            Target::Pipe => rustix::io::write(to, &bytes[..bytes.len().min(SAFE_BYTES)]),
        };
        match written {
            Ok(count) => self.start += count,
            Err(Errno::INTR | Errno::AGAIN) => {}
            Err(_) => {
                self.start = self.buffer.len();
                self.ended = true;
            }
        }
    }

    /// Tells the other end that nothing more comes.
    fn close(&mut self) {
        self.closed = true;
        if self.kind == Target::Socket
            && let Some(to) = self.to.fd()
        {
            // The peer may have closed the connection already.
            rustix::net::shutdown(to, Shutdown::Write).ok();
        }
        if let End::Own(fd) = &mut self.to {
            *fd = None;
        }
    }
}

/// Carries bytes until the last way ends; that of the others does not end it. With `idle` it ends
/// too when nothing moves for so long. Writing to a pipe that nobody reads must not be deadly.
pub(crate) fn relay(ways: &mut [Way<'_>], idle: Option<Duration>) -> io::Result<()> {
    let idle = idle.and_then(|idle| Timespec::try_from(idle).ok());
    loop {
        for way in ways.iter_mut().filter(|way| way.ended && way.is_empty() && !way.closed) {
            way.close();
        }
        if ways.last().is_none_or(|way| way.closed) {
            return Ok(());
        }
        let open: Vec<usize> = (0..ways.len()).filter(|&index| !ways[index].closed).collect();
        let mut waiting = Vec::new();
        for &index in &open {
            let way = &ways[index];
            waiting.push(match way.to.fd() {
                Some(to) if !way.reads() => PollFd::from_borrowed_fd(to, PollFlags::OUT),
                _ => PollFd::from_borrowed_fd(way.from, PollFlags::IN),
            });
        }
        match poll(&mut waiting, idle.as_ref()) {
            Ok(0) => return Ok(()),
            Ok(_) => {}
            Err(Errno::INTR) => continue,
            Err(errno) => return Err(errno.into()),
        }
        let ready: Vec<bool> = waiting.iter().map(|fd| !fd.revents().is_empty()).collect();
        for (&index, _) in open.iter().zip(ready).filter(|(_, ready)| *ready) {
            let way = &mut ways[index];
            if way.reads() { way.read()? } else { way.write() }
        }
    }
}
