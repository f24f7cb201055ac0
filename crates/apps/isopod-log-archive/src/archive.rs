//! One application's directory of logs, each in a file `NANOSECONDS.log` that is named after the
//! time at which it was stored.

use std::fs::DirBuilder;
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use isopod_base::files;
use isopod_base::times::Timestamp;

use crate::Log;

const BYTES_MAX: u64 = 32 << 20;
/// A file counts as at least one block, which bounds the number of files.
const FILE_BYTES_MIN: u64 = 4096;
const AGE_MAX: Duration = Duration::from_hours(30 * 24);

/// The stored logs of one application on one machine.
#[derive(Debug)]
pub struct Archive {
    directory: PathBuf,
}

impl Archive {
    /// Names an archive, which need not exist.
    #[must_use]
    pub fn at(directory: PathBuf) -> Self {
        Self { directory }
    }

    /// Stores a log, and deletes the oldest ones beyond the limits.
    ///
    /// # Errors
    /// Fails if the directory cannot be written.
    pub fn store(&self, log: Log, now: Timestamp) -> io::Result<()> {
        let Some(text) = log.finish() else { return Ok(()) };
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;

        // Releases wait for the removal of containers, so the file is not synced.
        let path = self.directory.join(format!("{}.log", now.nanos()));
        files::replace_volatile(&path, &text, 0o600).map_err(|error| error.source)?;
        self.trim(now)
    }

    /// Deletes the logs beyond the limits of size and age.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub fn trim(&self, now: Timestamp) -> io::Result<()> {
        let mut total_bytes = 0;
        for (stored, path) in self.list()?.into_iter().rev() {
            total_bytes += path.metadata().map_or(0, |file| file.len().max(FILE_BYTES_MIN));
            if total_bytes > BYTES_MAX || stored.elapsed_at(now) > AGE_MAX {
                // Another process may have trimmed it. One that stays is tried again next time.
                std::fs::remove_file(path).ok();
            }
        }
        Ok(())
    }

    /// Returns the logs that may have lines from `since` on, for [`crate::parse`].
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn read(&self, since: Option<Timestamp>, now: Timestamp) -> io::Result<Vec<u8>> {
        self.trim(now)?;

        let mut text = Vec::new();
        for (_, path) in self.list()?.into_iter().filter(|(stored, _)| Some(*stored) >= since) {
            match std::fs::read(path) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                // A power cut may have left the file short or zeroed.
                Ok(bytes) if !bytes.ends_with(b"\n") || bytes.starts_with(b"\0") => {}
                bytes => text.extend(bytes?),
            }
        }
        Ok(text)
    }

    /// Returns the files, oldest first.
    fn list(&self) -> io::Result<Vec<(Timestamp, PathBuf)>> {
        let entries = match self.directory.read_dir() {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let paths = entries.flatten().map(|entry| entry.path());
        let mut files = Vec::from_iter(paths.filter_map(|path| Some((stored_at(&path)?, path))));
        files.sort();
        Ok(files)
    }
}

fn stored_at(path: &Path) -> Option<Timestamp> {
    let nanos = path.file_name()?.to_str()?.strip_suffix(".log")?;
    nanos.parse().ok().map(Timestamp::from_nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: i128) -> Timestamp {
        Timestamp::from_nanos(number * 86_400 * 1_000_000_000)
    }

    fn store(archive: &Archive, number: i128, bytes: usize) {
        let mut log = Log::new("web", &number.to_string());
        log.extend(format!("2030-01-01T00:00:00Z stdout {}\n", "x".repeat(bytes)).as_bytes());
        archive.store(log, day(number)).unwrap();
    }

    fn names(archive: &Archive, since: Option<i128>, now: i128) -> String {
        let text = archive.read(since.map(day), day(now)).unwrap();
        Vec::from_iter(crate::parse(&text).unwrap().iter().map(|it| it.container)).join(" ")
    }

    #[test]
    fn the_oldest_logs_go_at_the_limits_of_size_and_age() {
        let directory = tempfile::tempdir().unwrap();
        let archive = Archive::at(directory.path().join("logs"));
        assert_eq!(names(&archive, None, 0), "");

        (1..=12).for_each(|number| store(&archive, number, 3 << 20));
        assert_eq!(names(&archive, None, 12), "3 4 5 6 7 8 9 10 11 12");
        assert_eq!(names(&archive, Some(11), 12), "11 12");
        assert_eq!(names(&archive, None, 40), "10 11 12");
    }

    #[test]
    fn a_file_that_a_power_cut_damaged_hides_no_other() {
        let directory = tempfile::tempdir().unwrap();
        let archive = Archive::at(directory.path().into());
        std::fs::write(directory.path().join("1.log"), [0; 100]).unwrap();
        std::fs::write(directory.path().join("2.log"), "isopod-l").unwrap();
        store(&archive, 1, 1);
        assert_eq!(names(&archive, None, 1), "1");
    }
}
