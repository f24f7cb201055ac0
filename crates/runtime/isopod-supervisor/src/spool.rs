//! Output between the FIFO and the log, in memory that outlives its process.
//!
//! `read(2)` removes bytes from the FIFO, so a supervisor that is killed before it has logged them
//! would lose them. The buffers are therefore a shared mapping of a file in the runtime directory,
//! with a header that records the operation in progress. A successor completes it, and no byte is
//! lost or logged twice.
//!
//! The file has two lanes of [`LANE_BYTES`]: stdout or the terminal, and stderr. Each is a header
//! page, with little-endian `u64`s at the offsets below, and [`BUFFER_BYTES`] of buffer.

use crate::logfile::Log;
use crate::record::RECORD_LIMIT_BYTES;
use isopod_sys::mapping::SharedMapping;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

const HEADER_BYTES: usize = 4096;
const BUFFER_BYTES: usize = 64 << 10;
const LANE_BYTES: usize = HEADER_BYTES + BUFFER_BYTES;

/// The range of unlogged bytes: head in the upper half, tail in the lower, so that one store moves
/// both.
const RANGE: usize = 0;
/// The read in progress, or 0: the tail before it in the upper half, and its expected length in the
/// lower. Once the tail has moved, the read is over whatever this says.
const EXPECTED: usize = 8;
/// The number of bytes being logged; 0 when none are.
const LOGGING: usize = 16;
/// The head while bytes are being logged. A different head means that they have been.
const LOGGING_HEAD: usize = 24;
/// The size of the log before that write.
const LOG_BEFORE: usize = 32;
/// The nonce that marks the last bytes of the read in progress.
const NONCE: usize = 40;
const NONCE_BYTES: usize = 16;

/// Most bytes of one read.
const READ_BYTES: usize = RECORD_LIMIT_BYTES;

/// The mapping of both lanes.
#[derive(Debug)]
pub(crate) struct Spool {
    mapping: SharedMapping,
    _file: OwnedFd,
}

impl Spool {
    /// Opens or creates the file, and completes what a predecessor had begun.
    pub(crate) fn open(path: &Path, log: &mut Log) -> io::Result<Self> {
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::CLOEXEC | OFlags::NOFOLLOW;
        let file = rustix::fs::open(path, flags, Mode::from_raw_mode(0o600))?;
        let has_predecessor = rustix::fs::fstat(&file)?.st_size > 0;
        rustix::fs::ftruncate(&file, 2 * LANE_BYTES as u64)?;
        let mapping = SharedMapping::new(file.as_fd(), 2 * LANE_BYTES)?;
        let mut spool = Self { mapping, _file: file };

        // A new file stays untouched, so that a silent container needs none of its pages.
        if has_predecessor {
            for lane in 0..2 {
                spool.recover(lane, log)?;
            }
        }
        Ok(spool)
    }

    /// Reads once from `fd`, and returns the new bytes, or `None` at end-of-file. Fails with
    /// `WouldBlock` if there are none yet. The bytes stay in the spool until [`Spool::log`].
    pub(crate) fn read(&mut self, lane: usize, fd: BorrowedFd<'_>) -> io::Result<Option<&[u8]>> {
        let tail = self.make_room(lane);
        // This fails on a PTY master that was hung up, which the read below reports.
        let waiting = rustix::io::ioctl_fionread(fd).unwrap_or(0);
        let expected = usize::try_from(waiting).unwrap_or(READ_BYTES).clamp(1, READ_BYTES);

        // Put a nonce where the read will end, and record the intent. A successor that finds the
        // nonce overwritten knows that the read has happened.
        let nonce: [u8; NONCE_BYTES] = isopod_base::id::random_bytes();
        let nonce_length = expected.min(NONCE_BYTES);
        let nonce_at = header(lane) + NONCE;
        self.mapping.bytes_mut()[nonce_at..nonce_at + NONCE_BYTES].copy_from_slice(&nonce);
        let end = buffer(lane) + tail + expected;
        self.mapping.bytes_mut()[end - nonce_length..end].copy_from_slice(&nonce[..nonce_length]);
        self.mapping.store(header(lane) + EXPECTED, (tail as u64) << 32 | expected as u64);

        let target = &mut self.mapping.bytes_mut()[end - expected..end];
        let outcome = loop {
            match rustix::io::read(fd, &mut *target) {
                Err(Errno::INTR) => {}
                // The last slave of a terminal was closed.
                Err(Errno::IO) => break Ok(0),
                other => break other,
            }
        };
        let read = match outcome {
            Ok(read) => read,
            Err(error) => {
                self.mapping.store(header(lane) + EXPECTED, 0);
                return Err(error.into());
            }
        };

        // Commit the bytes, and only then clear the intent.
        let (head, _) = self.range(lane);
        self.set_range(lane, head, tail + read);
        self.mapping.store(header(lane) + EXPECTED, 0);
        if read == 0 {
            return Ok(None);
        }
        let start = end - expected;
        Ok(Some(&self.mapping.bytes()[start..start + read]))
    }

    /// Logs all complete lines of a lane, and with `all` an incomplete last line too.
    pub(crate) fn log(&mut self, lane: usize, log: &mut Log, all: bool) -> io::Result<()> {
        let mut outcome = Ok(());
        // Each iteration fills at most one file.
        loop {
            match self.log_some(lane, log, all) {
                Ok(false) => return outcome,
                Ok(true) => {}
                Err(error) => outcome = Err(error),
            }
        }
    }

    /// Logs as much as fits in one file. Returns whether there was anything to log.
    fn log_some(&mut self, lane: usize, log: &mut Log, all: bool) -> io::Result<bool> {
        let (head, tail) = self.range(lane);
        let base = buffer(lane);
        let bytes = &self.mapping.bytes()[base + head..base + tail];
        let stream = if lane == 0 { "stdout" } else { "stderr" };
        let taken = log.compose(bytes, stream, all);
        if taken == 0 {
            return Ok(false);
        }

        // A log that cannot be rotated grows instead.
        let rotated = log.rotate_if_full();

        // Record the intent, so that a successor can undo a write that was not committed.
        let at = header(lane);
        self.mapping.store(at + LOG_BEFORE, log.length());
        self.mapping.store(at + LOGGING_HEAD, head as u64);
        self.mapping.store(at + LOGGING, taken as u64);
        let bytes = &self.mapping.bytes()[base + head..base + tail];
        let outcome = log.write_composed(bytes, stream);

        // Commit even if the write failed: a full disk must not block the container.
        self.set_range(lane, head + taken, tail);
        self.mapping.store(at + LOGGING, 0);
        rotated.and(outcome).map(|()| true)
    }

    /// Returns the bytes of a lane that have not been logged.
    #[cfg(test)]
    fn unlogged(&self, lane: usize) -> &[u8] {
        let (head, tail) = self.range(lane);
        &self.mapping.bytes()[buffer(lane) + head..buffer(lane) + tail]
    }

    /// Completes the read, and repeats the write, that a killed predecessor left in progress.
    fn recover(&mut self, lane: usize, log: &mut Log) -> io::Result<()> {
        let at = header(lane);
        let (head, tail) = self.range(lane);
        if head > tail || tail > BUFFER_BYTES {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the spool's notes are damaged: head {head}, tail {tail}"),
            ));
        }

        // If the nonce was overwritten, the read happened but was not committed.
        let word = self.mapping.load(at + EXPECTED);
        let tail_before = (word >> 32) as usize;
        let expected = (word & 0xFFFF_FFFF) as usize;
        if expected != 0 && tail_before == tail && tail + expected <= BUFFER_BYTES {
            let length = expected.min(NONCE_BYTES);
            let end = buffer(lane) + tail + expected;
            let bytes = self.mapping.bytes();
            if bytes[end - length..end] != bytes[at + NONCE..at + NONCE + length] {
                self.set_range(lane, head, tail + expected);
            }
        }
        self.mapping.store(at + EXPECTED, 0);

        // If the head has not moved, the write may be partial. Undo it, and log the lines again.
        let logging = self.mapping.load(at + LOGGING);
        if logging != 0 {
            if self.mapping.load(at + LOGGING_HEAD) == head as u64 {
                log.truncate(self.mapping.load(at + LOG_BEFORE))?;
            }
            self.mapping.store(at + LOGGING, 0);
        }

        self.log(lane, log, false)
    }

    /// Makes room for a read after the tail, and returns the tail.
    fn make_room(&mut self, lane: usize) -> usize {
        let (head, tail) = self.range(lane);
        if tail + READ_BYTES <= BUFFER_BYTES {
            return tail;
        }

        // At most one incomplete line is left, which is shorter than the space before it. So the
        // copy does not overlap, and the old bytes stay valid until the range moves.
        let base = buffer(lane);
        let length = tail - head;
        assert!(length <= head, "whole lines are logged before more is read");
        self.mapping.bytes_mut().copy_within(base + head..base + tail, base);
        self.set_range(lane, 0, length);
        length
    }

    fn range(&self, lane: usize) -> (usize, usize) {
        let word = self.mapping.load(header(lane) + RANGE);
        ((word >> 32) as usize, (word & 0xFFFF_FFFF) as usize)
    }

    fn set_range(&mut self, lane: usize, head: usize, tail: usize) {
        let word = (head as u64) << 32 | tail as u64;
        self.mapping.store(header(lane) + RANGE, word);
    }
}

/// Returns the offset of a lane's header.
fn header(lane: usize) -> usize {
    lane * LANE_BYTES
}

/// Returns the offset of a lane's buffer.
fn buffer(lane: usize) -> usize {
    lane * LANE_BYTES + HEADER_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::LogConfig;
    use std::fs;

    struct Bench {
        dir: tempfile::TempDir,
        reader: OwnedFd,
        writer: OwnedFd,
    }

    impl Bench {
        fn new() -> Self {
            let (reader, writer) = rustix::pipe::pipe().expect("pipe");
            rustix::io::ioctl_fionbio(&reader, true).expect("non-blocking");
            Self { dir: tempfile::tempdir().expect("directory"), reader, writer }
        }

        fn open(&self) -> (Spool, Log) {
            let config = LogConfig {
                path: self.dir.path().join("log"),
                max_files: 1,
                ..LogConfig::default()
            };
            let mut log = Log::open(Some(&config)).expect("log");
            let spool = Spool::open(&self.dir.path().join("spool"), &mut log).expect("spool");
            (spool, log)
        }

        fn print(&self, text: &str) {
            rustix::io::write(&self.writer, text.as_bytes()).expect("writes");
        }

        fn logged(&self) -> String {
            let text = fs::read_to_string(self.dir.path().join("log")).unwrap_or_default();
            text.lines()
                .map(|line| {
                    let value: serde_json::Value = serde_json::from_str(line).expect("JSON");
                    value["log"].as_str().expect("text").to_owned()
                })
                .collect()
        }
    }

    #[test]
    fn lines_are_logged_and_beginnings_kept() {
        let bench = Bench::new();
        let (mut spool, mut log) = bench.open();
        bench.print("one\ntw");
        assert_eq!(spool.read(0, bench.reader.as_fd()).expect("reads"), Some(&b"one\ntw"[..]));
        spool.log(0, &mut log, false).expect("logs");
        assert_eq!(bench.logged(), "one\n");
        drop((spool, log));

        let (mut spool, mut log) = bench.open();
        assert_eq!(spool.unlogged(0), b"tw");
        bench.print("o\n");
        spool.read(0, bench.reader.as_fd()).expect("reads");
        spool.log(0, &mut log, false).expect("logs");
        assert_eq!(bench.logged(), "one\ntwo\n");
    }

    #[test]
    fn a_kill_after_the_read_loses_nothing() {
        let bench = Bench::new();
        let (mut spool, log) = bench.open();
        bench.print("precious\n");
        spool.read(0, bench.reader.as_fd()).expect("reads");
        // As if the process had died before it noted that the read came back.
        spool.set_range(0, 0, 0);
        spool.mapping.store(EXPECTED, 9);
        drop((spool, log));
        bench.open();
        assert_eq!(bench.logged(), "precious\n");
    }

    #[test]
    fn a_kill_before_the_read_invents_nothing() {
        let bench = Bench::new();
        let (mut spool, log) = bench.open();
        let nonce = *b"0123456789abcdef";
        spool.mapping.bytes_mut()[NONCE..NONCE + 16].copy_from_slice(&nonce);
        spool.mapping.bytes_mut()[HEADER_BYTES..HEADER_BYTES + 16].copy_from_slice(&nonce);
        spool.mapping.store(EXPECTED, 16);
        drop((spool, log));
        let (spool, _log) = bench.open();
        assert_eq!(spool.unlogged(0), b"");
        assert_eq!(bench.logged(), "");
    }

    #[test]
    fn a_kill_after_the_range_moved_repeats_nothing() {
        let bench = Bench::new();
        let (mut spool, log) = bench.open();
        // What an earlier turn round the buffer left behind the bytes that come now.
        spool.mapping.bytes_mut()[HEADER_BYTES + 5..HEADER_BYTES + 10].copy_from_slice(b"past\n");
        bench.print("once\n");
        spool.read(0, bench.reader.as_fd()).expect("reads");
        // As if the process had died before it noted that the read was over.
        spool.mapping.store(EXPECTED, 5);
        drop((spool, log));
        bench.open();
        assert_eq!(bench.logged(), "once\n");
    }

    #[test]
    fn a_kill_while_logging_logs_once() {
        for logged in [false, true] {
            let bench = Bench::new();
            let (mut spool, mut log) = bench.open();
            bench.print("first\n");
            spool.read(0, bench.reader.as_fd()).expect("reads");
            spool.log(0, &mut log, false).expect("logs");
            let before = log.length();
            bench.print("second\n");
            spool.read(0, bench.reader.as_fd()).expect("reads");
            let range = spool.range(0);
            spool.log(0, &mut log, false).expect("logs");
            // As if it had died before the range moved (half of the record written), or after.
            spool.mapping.store(LOG_BEFORE, before);
            spool.mapping.store(LOGGING_HEAD, range.0 as u64);
            spool.mapping.store(LOGGING, 7);
            if !logged {
                spool.set_range(0, range.0, range.1);
                log.truncate(before + 5).expect("cuts");
            }
            drop((spool, log));
            bench.open();
            assert_eq!(bench.logged(), "first\nsecond\n", "logged: {logged}");
        }
    }

    #[test]
    fn a_long_stream_goes_round_the_buffer() {
        let bench = Bench::new();
        let (mut spool, mut log) = bench.open();
        let mut expected = String::new();
        for number in 0..20_000 {
            let line = format!("line {number} {}\n", "x".repeat(number % 97));
            bench.print(&line);
            expected.push_str(&line);
            if number % 7 == 0 {
                spool.read(0, bench.reader.as_fd()).expect("reads");
                spool.log(0, &mut log, false).expect("logs");
            }
        }
        while spool.read(0, bench.reader.as_fd()).is_ok_and(|b| b.is_some()) {
            spool.log(0, &mut log, false).expect("logs");
        }
        assert!(bench.logged() == expected);
    }
}
