//! The bytes of what is shown: a file, read where it is looked at, or a pipe, read as far as it
//! was looked at and kept.

use std::ffi::OsStr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use isobox_applet::{Context, Error, Input, Result};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::FileType;
use rustix::io::Errno;

const BLOCK: usize = 1 << 16;
/// Longer lines are shown as several.
const LINE_MAX: u64 = 1 << 20;

pub(super) struct Source<'a> {
    input: Input<'a>,
    /// The keyboard, polled beside the data: a key press ends the wait for more input.
    keyboard: Option<OwnedFd>,
    /// Whether a pipe is waited for until it has more, rather than for a moment.
    pub(super) patient: bool,
    regular: bool,
    /// Of a pipe all that was read; of a file one block and what follows it.
    bytes: Vec<u8>,
    start: u64,
    ended: bool,
    failure: Option<Errno>,
    /// A place and how many lines begin in front of it.
    counted: (u64, u64),
}

impl<'a> Source<'a> {
    pub(super) fn open(cx: &Context<'a>, name: &OsStr) -> Result<Self> {
        let input = cx.open(name)?;
        let status = rustix::fs::fstat(&input).map_err(|errno| Error::path(name, errno))?;
        let kind = FileType::from_raw_mode(status.st_mode);
        if kind.is_dir() {
            return Err(Error::path(name, Errno::ISDIR));
        }
        Ok(Self {
            input,
            keyboard: None,
            patient: true,
            regular: kind.is_file(),
            bytes: Vec::new(),
            start: 0,
            ended: false,
            failure: None,
            counted: (0, 0),
        })
    }

    /// A person at this keyboard is not made to wait for the rest of a pipe.
    pub(super) fn stop_at_keys(&mut self, keyboard: BorrowedFd<'_>) {
        self.keyboard = keyboard.try_clone_to_owned().ok();
    }

    /// Takes the error that ended reading, so that it is reported once.
    pub(super) fn take_failure(&mut self) -> Option<Errno> {
        self.failure.take()
    }

    /// Returns the bytes from an offset on; none at the end, or if no more have arrived.
    fn from(&mut self, at: u64) -> &[u8] {
        if self.regular {
            let cached = at.checked_sub(self.start).map(|from| from as usize);
            if cached.is_none_or(|from| from >= self.bytes.len()) {
                self.read_block(at - at % BLOCK as u64);
            }
            return self.bytes.get((at - self.start) as usize..).unwrap_or(&[]);
        }
        while self.bytes.len() as u64 <= at && self.read_more() {}
        self.bytes.get(at as usize..).unwrap_or(&[])
    }

    /// Returns the bytes before an offset; none at the start.
    fn before(&mut self, at: u64) -> &[u8] {
        let Some(last) = at.checked_sub(1) else { return &[] };
        self.from(last);
        self.bytes.get(..(at - self.start) as usize).unwrap_or(&[])
    }

    fn read_block(&mut self, start: u64) {
        self.bytes.resize(BLOCK, 0);
        self.start = start;
        let mut filled = 0;
        while filled < BLOCK {
            match rustix::io::pread(&self.input, &mut self.bytes[filled..], start + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(Errno::INTR) => {}
                Err(errno) => {
                    self.failure = Some(errno);
                    break;
                }
            }
        }
        self.bytes.truncate(filled);
    }

    /// Waits for more of a pipe; false at its end, or if a key was pressed.
    fn read_more(&mut self) -> bool {
        if self.ended {
            return false;
        }
        if let Some(keyboard) = &self.keyboard {
            let mut fds = [
                PollFd::from_borrowed_fd(self.input.as_fd(), PollFlags::IN),
                PollFd::new(keyboard, PollFlags::IN),
            ];
            let moment = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };
            let timeout = (!self.patient).then_some(&moment);
            if poll(&mut fds, timeout).is_err() || fds[0].revents().is_empty() {
                return false;
            }
        }
        match self.input.chunk() {
            Ok([]) => self.ended = true,
            Ok(chunk) => {
                let count = chunk.len();
                self.bytes.extend_from_slice(chunk);
                self.input.consume(count);
                return true;
            }
            Err(error) => {
                self.failure = error.raw_os_error().map(Errno::from_raw_os_error);
                self.ended = true;
            }
        }
        false
    }

    /// Whether a pipe may still have more.
    pub(super) fn is_open(&self) -> bool {
        !self.regular && !self.ended
    }

    /// The descriptor that more comes from.
    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.input.as_fd()
    }

    /// The total size, as far as it is known.
    pub(super) fn size(&self) -> u64 {
        if self.regular {
            return rustix::fs::fstat(&self.input).map_or(0, |status| status.st_size as u64);
        }
        self.bytes.len() as u64
    }

    /// The end of it: reads a pipe whole, unless a key is pressed.
    pub(super) fn end(&mut self) -> u64 {
        if !self.regular {
            while self.read_more() {}
        }
        self.size()
    }

    /// The line that starts at a place, with its end; nothing at the end of the text.
    pub(super) fn line(&mut self, start: u64) -> Option<Vec<u8>> {
        let mut line = Vec::new();
        loop {
            let rest = self.from(start + line.len() as u64);
            let room = (LINE_MAX as usize - line.len()).min(rest.len());
            let rest = &rest[..room];
            if let Some(end) = memchr::memchr(b'\n', rest) {
                line.extend_from_slice(&rest[..=end]);
                return Some(line);
            }
            if rest.is_empty() {
                return (!line.is_empty()).then_some(line);
            }
            line.extend_from_slice(rest);
        }
    }

    /// The offset of the preceding line.
    pub(super) fn line_before(&mut self, start: u64) -> Option<u64> {
        let last = start.checked_sub(1)?;
        let mut at = last;
        let first = loop {
            let before = self.before(at);
            if before.is_empty() {
                break 0;
            }
            match memchr::memrchr(b'\n', before) {
                Some(end) => break at - (before.len() - end - 1) as u64,
                None => at -= before.len() as u64,
            }
        };
        Some(first + (last - first) / LINE_MAX * LINE_MAX)
    }

    /// The number, counted from 1, of the line that a place is in.
    pub(super) fn number_of(&mut self, place: u64) -> u64 {
        let (mut at, mut lines) = self.counted;
        if place < at / 2 {
            (at, lines) = (0, 0);
        }
        while at < place {
            let rest = self.from(at);
            let count = rest.len().min((place - at) as usize);
            if count == 0 {
                break;
            }
            lines += memchr::memchr_iter(b'\n', &rest[..count]).count() as u64;
            at += count as u64;
        }
        while at > place {
            let before = self.before(at);
            let count = before.len().min((at - place) as usize);
            let from = before.len() - count;
            lines -= memchr::memchr_iter(b'\n', &before[from..]).count() as u64;
            at -= count as u64;
        }
        self.counted = (at, lines);
        lines + 1
    }

    /// The offset of a line, by its number counted from 1; that of the last one if there are fewer.
    pub(super) fn start_of(&mut self, number: u64) -> u64 {
        let mut at = 0;
        let mut left = number.saturating_sub(1);
        while left > 0 {
            let rest = self.from(at);
            if rest.is_empty() {
                return self.line_before(at).unwrap_or(0);
            }
            let ends = memchr::memchr_iter(b'\n', rest);
            match ends.clone().nth(left as usize - 1) {
                Some(end) => (at, left) = (at + end as u64 + 1, 0),
                None => (at, left) = (at + rest.len() as u64, left - ends.count() as u64),
            }
        }
        if self.from(at).is_empty() { self.line_before(at).unwrap_or(0) } else { at }
    }
}
