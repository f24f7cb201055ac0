//! The container's log file: appends, rotation by size and age, compression.
//!
//! A rotated file gets the suffix `.1`, and older ones move up by one. With compression it becomes
//! `.1.gz` at once. Its gzip comment then holds its former [`identity`], so that a reader that was
//! in the middle of it can find the next file.

use crate::config::{LogConfig, LogFormat};
use crate::local_log;
use crate::outlet::Outlet;
use crate::record::{RecordWriter, next_record, write_cri};
use flate2::{Compression, GzBuilder, read::GzDecoder};
use isopod_base::files::ignore_missing;
use isopod_base::times::Timestamp;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// A container's log: a file, a collector, both or neither.
#[derive(Debug)]
pub(crate) struct Log {
    target: Option<LogFile>,
    pub(crate) outlet: Option<Outlet>,
    /// The encoded records that wait for [`Log::write_composed`].
    composed: Vec<u8>,
    /// The length of each input line in `composed`.
    pieces: Vec<usize>,
}

/// The current log file.
#[derive(Debug)]
struct LogFile {
    config: LogConfig,
    writer: Writer,
    file: File,
    length: u64,
    /// The time at which the file was created or last emptied.
    started: SystemTime,
}

/// The encoder of a [`LogFormat`].
#[derive(Debug)]
enum Writer {
    Json(RecordWriter),
    Local { attributes: Vec<u8> },
    Cri,
}

impl Writer {
    fn new(config: &LogConfig) -> Self {
        match config.format {
            LogFormat::Json => Self::Json(RecordWriter::new(&config.attributes)),
            LogFormat::Cri => Self::Cri,
            LogFormat::Local => {
                Self::Local { attributes: local_log::attributes(&config.attributes) }
            }
        }
    }

    /// Appends one record. `now` is the time as RFC 3339 text and in nanoseconds.
    fn write(&self, line: &[u8], stream: &str, now: (&str, i64), out: &mut Vec<u8>) {
        match self {
            Self::Json(writer) => writer.write(line, stream, now.0, out),
            Self::Local { attributes } => local_log::encode(line, stream, now.1, attributes, out),
            Self::Cri => write_cri(line, stream, now.0, out),
        }
    }
}

impl Log {
    /// Opens the log. A missing file is created.
    pub(crate) fn open(config: Option<&LogConfig>) -> io::Result<Self> {
        let mut log = Self { target: None, outlet: None, composed: Vec::new(), pieces: Vec::new() };
        if let Some(config) = config {
            log.outlet = config.outlet.clone().map(Outlet::new);
            if !config.path.as_os_str().is_empty() {
                log.target = Some(LogFile::open(config)?);
            }
        }
        Ok(log)
    }

    /// Opens the file again by its path, after another program has renamed it.
    pub(crate) fn reopen(&mut self) -> io::Result<()> {
        if let Some(target) = &mut self.target {
            (target.file, target.length, target.started) = open_file(&target.config.path)?;
        }
        Ok(())
    }

    /// Returns the size of the current file.
    pub(crate) fn length(&self) -> u64 {
        self.target.as_ref().map_or(0, |target| target.length)
    }

    /// Encodes the complete lines at the start of `bytes`, as many as fit in one file, for
    /// [`Log::write_composed`]. With `all`, an incomplete last line is included.
    ///
    /// Returns the number of bytes consumed.
    pub(crate) fn compose(&mut self, bytes: &[u8], stream: &str, all: bool) -> usize {
        self.composed.clear();
        self.pieces.clear();

        let room = self.target.as_ref().map_or(u64::MAX, LogFile::room);
        let now = Timestamp::now();
        let text = now.rfc3339_nanos();
        let nanos = i64::try_from(now.nanos()).unwrap_or(i64::MAX);

        let mut taken = 0;
        while taken < bytes.len() {
            let rest = &bytes[taken..];
            let length = match next_record(rest) {
                Some(length) => length,
                None if all => rest.len(),
                None => break,
            };

            let before = self.composed.len();
            if let Some(target) = &self.target {
                target.writer.write(&rest[..length], stream, (&text, nanos), &mut self.composed);
            }
            // A record that does not fit waits for the next file, unless it is the first.
            if before > 0 && self.composed.len() as u64 > room {
                self.composed.truncate(before);
                break;
            }

            self.pieces.push(length);
            taken += length;
            if self.composed.len() as u64 > room {
                // This record alone fills the file.
                break;
            }
        }
        taken
    }

    /// Writes the composed records to the file, and their lines in `bytes` to the collector.
    ///
    /// A failure of one destination does not keep the lines from the other.
    pub(crate) fn write_composed(&mut self, bytes: &[u8], stream: &str) -> io::Result<()> {
        let written = match &mut self.target {
            Some(target) => target.write(&self.composed),
            None => Ok(()),
        };

        let mut sent = Ok(());
        if let Some(outlet) = &mut self.outlet {
            let mut at = 0;
            for &length in &self.pieces {
                let line = &bytes[at..at + length];
                at += length;
                sent = sent.and(outlet.send(line, stream));
            }
        }

        written.and(sent)
    }

    /// Truncates the file to `length`, if it is longer.
    pub(crate) fn truncate(&mut self, length: u64) -> io::Result<()> {
        if let Some(target) = &mut self.target
            && length < target.length
        {
            target.file.set_len(length)?;
            target.length = length;
        }
        Ok(())
    }

    /// Rotates the file if it is too old, or if the composed records would make it too large.
    pub(crate) fn rotate_if_full(&mut self) -> io::Result<()> {
        let added = self.composed.len() as u64;
        match &mut self.target {
            Some(target) if target.length > 0 && target.is_full(added) => target.rotate(),
            _ => Ok(()),
        }
    }
}

impl LogFile {
    fn open(config: &LogConfig) -> io::Result<Self> {
        let (file, length, started) = open_file(&config.path)?;
        if compressed(&config.path, 1).exists() {
            // A predecessor may have been killed before the last step of `compress`. If both copies
            // were rotated, a kill between the two renames would duplicate the lines.
            remove_if_exists(&numbered(&config.path, 1))?;
        }

        remove_old(&config.path, config);
        Ok(Self { writer: Writer::new(config), config: config.clone(), file, length, started })
    }

    /// Returns the bytes that still fit in the current file, or in the next if this one is full.
    fn room(&self) -> u64 {
        match self.config.max_size_bytes {
            0 => u64::MAX,
            limit if self.length >= limit => limit,
            limit => limit - self.length,
        }
    }

    fn is_full(&self, added: u64) -> bool {
        let limit = self.config.max_size_bytes;
        if limit > 0 && self.length + added > limit {
            return true;
        }

        // Each file covers an equal share of the retention period, so old lines expire file by
        // file.
        let share = self.config.max_age_s / u64::from(self.config.max_files.max(1));
        self.config.max_age_s > 0
            && self.started.elapsed().is_ok_and(|age| age > Duration::from_secs(share.max(1)))
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self.file.write_all(bytes) {
            Ok(()) => {
                self.length += bytes.len() as u64;
                Ok(())
            }
            Err(error) => {
                // Half a record would corrupt the next one. The write's error is the one to report.
                let _ = self.file.set_len(self.length);
                Err(error)
            }
        }
    }

    fn rotate(&mut self) -> io::Result<()> {
        let path = &self.config.path;
        if self.config.max_files <= 1 {
            self.file.set_len(0)?;
            self.length = 0;
            self.started = SystemTime::now();
            return Ok(());
        }

        // Only the files below the first free number move. An interrupted rotation leaves such a
        // gap, and filling it loses no file.
        let last = self.config.max_files - 1;
        let is_free =
            |&number: &u32| !numbered(path, number).exists() && !compressed(path, number).exists();
        let free = (1..=last).find(is_free).unwrap_or(last);
        for name in [numbered(path, free), compressed(path, free)] {
            remove_if_exists(&name)?;
        }
        for number in (1..free).rev() {
            rename_if_exists(&numbered(path, number), &numbered(path, number + 1))?;
            rename_if_exists(&compressed(path, number), &compressed(path, number + 1))?;
        }

        let newest = numbered(path, 1);
        rename_if_exists(path, &newest)?;
        if self.config.compress {
            compress(&newest, &compressed(path, 1))?;
        }

        remove_old(path, &self.config);
        (self.file, self.length, self.started) = open_file(path)?;
        Ok(())
    }
}

fn rename_if_exists(from: &Path, to: &Path) -> io::Result<()> {
    ignore_missing(fs::rename(from, to))
}

fn remove_if_exists(path: &Path) -> io::Result<()> {
    ignore_missing(fs::remove_file(path))
}

/// Compresses a rotated file. The original is removed last, so a crash leaves at least one copy.
fn compress(plain: &Path, packed: &Path) -> io::Result<()> {
    let mut from = File::open(plain)?;
    let mut temporary = packed.as_os_str().to_owned();
    temporary.push(".tmp");
    let to =
        File::options().write(true).create(true).truncate(true).mode(0o640).open(&temporary)?;

    let comment = identity(&from.metadata()?);
    let mut encoder = GzBuilder::new().comment(comment).write(to, Compression::fast());
    io::copy(&mut from, &mut encoder)?;
    encoder.finish()?;

    fs::rename(&temporary, packed)?;
    fs::remove_file(plain)
}

/// Removes the rotated files that are older than the retention period.
fn remove_old(path: &Path, config: &LogConfig) {
    if config.max_age_s == 0 {
        return;
    }
    let limit = Duration::from_secs(config.max_age_s);
    for number in 1..config.max_files {
        for name in [numbered(path, number), compressed(path, number)] {
            let modified = fs::metadata(&name).and_then(|metadata| metadata.modified());
            if modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > limit)) {
                // The next rotation tries again.
                let _ = fs::remove_file(&name);
            }
        }
    }
}

/// Returns the path of a rotated file of the log at `path`.
#[must_use]
pub fn numbered(path: &Path, number: u32) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{number}"));
    name.into()
}

/// Returns the path of a rotated and compressed file of the log at `path`.
#[must_use]
pub fn compressed(path: &Path, number: u32) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{number}.gz"));
    name.into()
}

/// Identifies a log file by its inode and creation time, because inode numbers are reused.
#[must_use]
pub fn identity(metadata: &fs::Metadata) -> String {
    // Some file systems record no creation time. The inode alone must do there.
    let created = metadata.created().ok();
    let since = created.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
    format!("inode {} of {}", metadata.ino(), since.unwrap_or_default().as_nanos())
}

/// Returns the [`identity`] that a file had before it was compressed, or an empty string.
pub fn identity_of_compressed(packed: &Path) -> io::Result<String> {
    let decoder = GzDecoder::new(File::open(packed)?);
    let comment = decoder.header().and_then(|header| header.comment()).unwrap_or_default();
    Ok(String::from_utf8_lossy(comment).into_owned())
}

/// Opens a file for appending, and returns it with its size and creation time.
fn open_file(path: &Path) -> io::Result<(File, u64, SystemTime)> {
    let file =
        File::options().append(true).create(true).mode(0o640).open(path).map_err(|error| {
            io::Error::new(error.kind(), format!("open log {}: {error}", path.display()))
        })?;
    let metadata = file.metadata()?;
    let started = metadata.created().or_else(|_| metadata.modified());
    Ok((file, metadata.len(), started.unwrap_or_else(|_| SystemTime::now())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn print(log: &mut Log, text: &str) {
        let mut bytes = text.as_bytes();
        while !bytes.is_empty() {
            let taken = log.compose(bytes, "stdout", false);
            assert!(taken > 0);
            log.rotate_if_full().expect("rotates");
            log.write_composed(bytes, "stdout").expect("writes");
            bytes = &bytes[taken..];
        }
    }

    fn lines(range: std::ops::Range<u32>) -> String {
        range.map(|number| format!("line {number}\n")).collect()
    }

    #[test]
    fn full_files_are_rotated() {
        let dir = tempfile::tempdir().expect("directory");
        let path = dir.path().join("log");
        let config = LogConfig {
            path: path.clone(),
            max_size_bytes: 200,
            max_files: 3,
            ..LogConfig::default()
        };
        let mut log = Log::open(Some(&config)).expect("opens");
        // At once: a burst is spread over the files as well.
        print(&mut log, &lines(0..20));
        let read = |path: &Path| fs::read_to_string(path).expect("reads");
        assert!(read(&path).contains("line 19"));
        assert!(read(&numbered(&path, 1)).contains("line 17"));
        assert!(read(&numbered(&path, 2)).contains("line 15"));
        assert!(!numbered(&path, 3).exists());
        assert!(read(&path).len() <= 200);
    }

    #[test]
    fn a_rotation_that_was_cut_short_costs_no_file() {
        let dir = tempfile::tempdir().expect("directory");
        let path = dir.path().join("log");
        let config = LogConfig {
            path: path.clone(),
            max_size_bytes: 200,
            max_files: 4,
            ..LogConfig::default()
        };
        let mut log = Log::open(Some(&config)).expect("opens");
        // Number 2 has moved on to 3, and number 1 has not followed.
        fs::write(numbered(&path, 1), "newer").expect("writes");
        fs::write(numbered(&path, 3), "oldest").expect("writes");
        print(&mut log, &lines(0..3));
        let read = |number| fs::read_to_string(numbered(&path, number)).expect("reads");
        assert!(read(1).contains("line 1"));
        assert_eq!((read(2), read(3)), ("newer".to_owned(), "oldest".to_owned()));
    }

    #[test]
    fn rotated_files_are_compressed_and_say_what_they_were() {
        let dir = tempfile::tempdir().expect("directory");
        let path = dir.path().join("log");
        let config = LogConfig {
            path: path.clone(),
            format: LogFormat::Local,
            max_size_bytes: 300,
            max_files: 3,
            compress: true,
            ..LogConfig::default()
        };
        let mut log = Log::open(Some(&config)).expect("opens");
        print(&mut log, "begin\n");
        let first = identity(&fs::metadata(&path).expect("there"));
        let mut number = 0;
        while !compressed(&path, 1).exists() {
            print(&mut log, &lines(number..number + 1));
            number += 1;
        }
        assert!(!numbered(&path, 1).exists());
        assert_eq!(identity_of_compressed(&compressed(&path, 1)).expect("reads"), first);
        print(&mut log, &lines(0..100));
        assert!(compressed(&path, 2).exists() && !compressed(&path, 3).exists());
    }

    #[test]
    fn a_file_whose_compression_was_cut_short_is_there_once() {
        let dir = tempfile::tempdir().expect("directory");
        let path = dir.path().join("log");
        let config = LogConfig {
            path: path.clone(),
            max_size_bytes: 200,
            max_files: 3,
            compress: true,
            ..LogConfig::default()
        };
        fs::write(numbered(&path, 1), "older").expect("writes");
        compress(&numbered(&path, 1), &compressed(&path, 1)).expect("compresses");
        fs::write(numbered(&path, 1), "older").expect("writes");
        Log::open(Some(&config)).expect("opens");
        assert!(!numbered(&path, 1).exists());
        assert!(compressed(&path, 1).exists());
    }

    #[test]
    fn what_is_too_old_goes() {
        let dir = tempfile::tempdir().expect("directory");
        let path = dir.path().join("log");
        let config =
            LogConfig { path: path.clone(), max_files: 4, max_age_s: 60, ..LogConfig::default() };
        fs::write(numbered(&path, 1), "old").expect("writes");
        let long_ago = SystemTime::now() - Duration::from_secs(3600);
        File::options()
            .write(true)
            .open(numbered(&path, 1))
            .and_then(|file| file.set_modified(long_ago))
            .expect("sets the time");
        Log::open(Some(&config)).expect("opens");
        assert!(!numbered(&path, 1).exists());
    }
}
