//! Turns what a worker and its children print into events.
//!
//! The standard streams become files in memory. With pipes, the order between them and the worker's
//! own events would be lost, and a daemon that a child starts could hold up the end.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use isopod_app_api::EventKind;
use rustix::fs::{FallocateFlags, MemfdFlags, OFlags};

use crate::LIMITS;

/// The part of a stream that is passed on as it comes. The rest of the limit is for the release.
const LIVE_BYTES: u64 = LIMITS.event_bytes as u64 / 8;
/// The end of a longer stream, which has the cause of a failed build.
const TAIL_BYTES: u64 = 32 << 10;

/// The standard streams of this process, from now on.
pub(super) struct Capture {
    streams: [Stream; 2],
    /// The top of the uploaded files, with a slash. It means nothing to the sender.
    prefix: Option<String>,
}

struct Stream {
    kind: EventKind,
    file: File,
    /// The end of what was passed on.
    offset: u64,
}

impl Capture {
    pub(super) fn begin(top: Option<&Path>) -> io::Result<Self> {
        let output = Stream::new(EventKind::Output)?;
        let error = Stream::new(EventKind::Notice)?;
        rustix::stdio::dup2_stdout(&output.file)?;
        rustix::stdio::dup2_stderr(&error.file)?;
        Ok(Self { streams: [error, output], prefix: top.map(|it| format!("{}/", it.display())) })
    }

    /// Passes on the whole lines that are new.
    pub(super) fn drain(&mut self, send: &mut dyn FnMut(EventKind, &str)) {
        self.pass_on(send, Stream::new_lines);
    }

    /// Passes on all that is left, or its end.
    pub(super) fn finish(&mut self, send: &mut dyn FnMut(EventKind, &str)) {
        self.drain(send);
        self.pass_on(send, Stream::rest);
    }

    /// Makes the paths in a text relative to the top of the sender's files.
    pub(super) fn shorten(&self, text: &str) -> String {
        self.prefix.as_ref().map_or_else(|| text.to_owned(), |prefix| text.replace(prefix, ""))
    }

    fn pass_on(
        &mut self,
        send: &mut dyn FnMut(EventKind, &str),
        take: fn(&mut Stream) -> io::Result<String>,
    ) {
        for index in 0..self.streams.len() {
            match take(&mut self.streams[index]) {
                Ok(text) if text.is_empty() => {}
                Ok(text) => send(self.streams[index].kind, &self.shorten(&text)),
                Err(error) => tracing::warn!(%error, "cannot read a build's output"),
            }
        }
    }
}

impl Stream {
    fn new(kind: EventKind) -> io::Result<Self> {
        let file = rustix::fs::memfd_create("output", MemfdFlags::CLOEXEC)?;
        rustix::fs::fcntl_setfl(&file, OFlags::APPEND)?;
        Ok(Self { kind, file: file.into(), offset: 0 })
    }

    fn new_lines(&mut self) -> io::Result<String> {
        let length = self.file.metadata()?.len();
        let mut bytes = self.read(length.min(LIVE_BYTES))?;
        bytes.truncate(bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1));
        self.offset += bytes.len() as u64;

        // The middle of an endless build would fill the memory.
        if let Some(unused @ 1..) = length.checked_sub(LIVE_BYTES + TAIL_BYTES) {
            let mode = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            rustix::fs::fallocate(&self.file, mode, LIVE_BYTES, unused)?;
        }
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    fn rest(&mut self) -> io::Result<String> {
        let length = self.file.metadata()?.len();
        let skipped = length.saturating_sub(TAIL_BYTES).saturating_sub(self.offset);
        self.offset += skipped;

        let note =
            if skipped > 0 { format!("[{skipped} bytes are left out]\n") } else { String::new() };
        Ok(note + &String::from_utf8_lossy(&self.read(length)?))
    }

    /// Returns the bytes from the offset up to `end`.
    fn read(&self, end: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; end.saturating_sub(self.offset) as usize];
        self.file.read_exact_at(&mut bytes, self.offset).map(|()| bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_long_output_keeps_its_beginning_and_its_end() {
        let mut stream = Stream::new(EventKind::Notice).unwrap();
        write!(stream.file, "first\nhal").unwrap();
        assert_eq!(stream.new_lines().unwrap(), "first\n");

        write!(stream.file, "f\n{}the cause", "noise\n".repeat(200_000)).unwrap();
        let live = stream.new_lines().unwrap();
        assert!(live.starts_with("half\nnoise\n") && live.len() as u64 <= LIVE_BYTES);
        assert_eq!(stream.new_lines().unwrap(), "");

        let rest = stream.rest().unwrap();
        assert!(rest.contains("bytes are left out") && rest.ends_with("noise\nthe cause"));
        assert!(!rest.contains('\0'));
    }
}
