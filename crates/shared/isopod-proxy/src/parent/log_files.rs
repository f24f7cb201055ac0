//! The files of the access log. The worker writes the lines, and this process only passes them on.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{Failure, LogLine};

/// The size at which the file becomes the old one.
const FILE_BYTES_MAX: u64 = 32 << 20;
const PAGE_BYTES_MAX: u64 = 4 << 20;
/// The pages that one look for failures reads. Only a log of every request has more in a minute.
const FAILURE_PAGES_MAX: usize = 4;

/// Lines of the log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LogPage {
    /// JSON documents, oldest first.
    pub lines: Vec<String>,
    /// The place after the last.
    pub end: LogCursor,
}

/// A place in the log, which stays valid when its file is rotated.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct LogCursor {
    /// The file's inode number.
    pub file: u64,
    /// The number of bytes before the place.
    pub offset: u64,
}

/// The current file, and the one before it.
#[derive(Debug)]
pub struct AccessLog {
    current: PathBuf,
    old: PathBuf,
}

impl AccessLog {
    /// Describes the log at a path, which need not exist.
    pub fn new(current: PathBuf) -> Self {
        Self { old: current.with_added_extension("1"), current }
    }

    /// Opens the file for the worker, and first rotates it if it is full.
    pub fn open(&self) -> io::Result<File> {
        if self.current.metadata().is_ok_and(|file| file.len() >= FILE_BYTES_MAX) {
            std::fs::rename(&self.current, &self.old)?;
        }
        File::options().create(true).append(true).mode(0o600).open(&self.current)
    }

    /// Returns the place after the last line.
    pub fn end(&self) -> LogCursor {
        // Without a file, all lines are yet to come.
        let file = self.current.metadata();
        file.map(|it| LogCursor { file: it.ino(), offset: it.len() }).unwrap_or_default()
    }

    /// Returns the failures after a cursor, and moves that to the end.
    pub fn failures(&self, cursor: &mut LogCursor) -> io::Result<Vec<Failure>> {
        let mut failures = Vec::new();
        for _ in 0..FAILURE_PAGES_MAX {
            let LogPage { lines, end } = self.read(Some(*cursor), 0)?;
            if lines.is_empty() {
                return Ok(failures);
            }
            failures.extend(lines.iter().filter_map(|json| LogLine::failure(json)));
            *cursor = end;
        }
        *cursor = self.end();
        Ok(failures)
    }

    /// Returns the lines after a cursor, or else the last `tail`, as far as they fit a page.
    pub fn read(&self, after: Option<LogCursor>, tail: usize) -> io::Result<LogPage> {
        // The old file comes first, and a cursor into one that is gone starts there.
        let mut files = Vec::new();
        for file in [&self.old, &self.current].into_iter().filter_map(|path| File::open(path).ok())
        {
            files.push((file.metadata()?, file));
        }
        let total_bytes: u64 = files.iter().map(|(metadata, _)| metadata.len()).sum();
        let mut skipped_bytes = total_bytes.saturating_sub(PAGE_BYTES_MAX);
        if let Some(cursor) = after {
            let index = files.iter().position(|(metadata, _)| metadata.ino() == cursor.file);
            files.drain(..index.unwrap_or(0));
            skipped_bytes = index.map_or(0, |_| cursor.offset.min(files[0].0.len()));
        }

        let mut page = LogPage::default();
        let mut room = PAGE_BYTES_MAX;
        let mut starts_within_line = after.is_none() && skipped_bytes > 0;
        for (metadata, mut file) in files {
            let start = skipped_bytes.min(metadata.len());
            skipped_bytes -= start;
            let mut bytes = Vec::new();
            file.seek(SeekFrom::Start(start))?;
            room -= file.take(room).read_to_end(&mut bytes)? as u64;

            // The last line may still be incomplete.
            bytes.truncate(bytes.iter().rposition(|&byte| byte == b'\n').map_or(0, |end| end + 1));
            let cut_lines =
                usize::from(!bytes.is_empty() && std::mem::take(&mut starts_within_line));
            page.lines
                .extend(String::from_utf8_lossy(&bytes).lines().skip(cut_lines).map(String::from));
            page.end = LogCursor { file: metadata.ino(), offset: start + bytes.len() as u64 };
            if room == 0 {
                break;
            }
        }

        if after.is_none() {
            page.lines.drain(..page.lines.len().saturating_sub(tail));
        }
        Ok(page)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn each_failure_is_read_once_and_has_no_id() {
        let directory = isopod_testkit::temp_dir("proxy").unwrap();
        let log = AccessLog::new(directory.path().join("access.log"));
        let mut cursor = log.end();
        let sent = format!("10.0.0.2:80: {}", crate::forward::SENT_BY_BACKEND);
        for (status, error) in
            [(500, Some(&*sent)), (503, None), (200, Some("cut")), (502, Some("refused"))]
        {
            let line = serde_json::json!({"time": "1970-01-01T00:01:00Z", "method": "PUT",
                "host": "a.test", "path": "/orders/17", "status": status, "error": error});
            writeln!(log.open().unwrap(), "{line}").unwrap();
        }

        let found = log.failures(&mut cursor).unwrap().into_iter().map(|it| it.description);
        let expected = ["500 PUT a.test/orders/*", "502 PUT a.test/orders/* (refused)"];
        assert_eq!(Vec::from_iter(found), expected);
        assert_eq!(log.failures(&mut cursor).unwrap(), []);
    }

    #[test]
    fn a_reader_gets_each_whole_line_once_across_a_rotation() {
        let directory = isopod_testkit::temp_dir("proxy").unwrap();
        let log = AccessLog::new(directory.path().join("access.log"));
        let nothing = log.read(None, 9).unwrap();
        assert!(nothing.lines.is_empty());

        let mut file = log.open().unwrap();
        file.write_all(b"a\nb\nc").unwrap();
        assert_eq!(log.read(Some(nothing.end), 0).unwrap().lines, ["a", "b"]);
        let first = log.read(None, 1).unwrap();
        assert_eq!(first.lines, ["b"]);

        file.write_all(b"c\n").unwrap();
        std::fs::rename(&log.current, &log.old).unwrap();
        log.open().unwrap().write_all(b"d\n").unwrap();
        let second = log.read(Some(first.end), 0).unwrap();
        assert_eq!(second.lines, ["cc", "d"]);
        assert!(log.read(Some(second.end), 0).unwrap().lines.is_empty());
        assert_eq!(log.read(None, 3).unwrap().lines, ["b", "cc", "d"]);
    }
}
