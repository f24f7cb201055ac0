//! Deletes the files of the logs that no checkpoint needs, or for which the disk has no room.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use isopod_base::files::{self, FileError};
use isopod_base::times::Timestamp;
use isopod_transaction::checkpoints::time_of;

use crate::{Checkpoints, Result};

pub(super) const FRAMES_EXTENSION: &str = "frames";
/// The part of the disk that all logs may take.
const BUDGET_PERCENT: u64 = 10;
/// A checkpoint's time is noted after its pause, so the records that follow it may be a little older.
const MARGIN: Duration = Duration::from_secs(60);
/// The age up to which a log waits for its application's first checkpoint.
const FIRST_CHECKPOINT_WAIT: Duration = Duration::from_secs(3600);

struct StoredFile {
    modified: Timestamp,
    size_bytes: u64,
    path: PathBuf,
}

impl Checkpoints {
    /// Deletes the files from before each application's oldest checkpoint, and those over the budget.
    pub(crate) fn tidy_logs(&self, now: Timestamp) -> Result<()> {
        for application in self.logged_applications()? {
            let oldest = self.of_application(&application)?.first().map(time_of);
            let is_expired = |file: &StoredFile| match oldest {
                Some(oldest) => file.modified.elapsed_at(oldest) > MARGIN,
                None => file.modified.elapsed_at(now) > FIRST_CHECKPOINT_WAIT,
            };
            for file in self.log_files(&application)?.into_iter().take_while(is_expired) {
                remove(&file.path)?;
            }
        }

        let Some(disk) = self.disk() else { return Ok(()) };
        self.shorten_logs_while(|used_bytes| used_bytes > disk.size_bytes / 100 * BUDGET_PERCENT)
    }

    /// Deletes the oldest file of the application with the most, for as long as all take `too_much`.
    pub(crate) fn shorten_logs_while(&self, too_much: impl Fn(u64) -> bool) -> Result<()> {
        let mut all = Vec::new();
        for application in self.logged_applications()? {
            all.push(self.log_files(&application)?);
        }

        while too_much(all.iter().map(|files| size_bytes(files)).sum()) {
            let remaining = all.iter_mut().filter(|files| !files.is_empty());
            let Some(largest) = remaining.max_by_key(|files| size_bytes(files)) else { break };
            let oldest = largest.remove(0).path;
            tracing::warn!(file = %oldest.display(), "erased a part of a write-ahead log, for the disk");
            remove(&oldest)?;
        }
        Ok(())
    }

    /// Deletes an application's logs once it has no checkpoint. They have its rows too.
    pub(crate) fn erase_orphaned_logs(&self, application: &str) -> Result<()> {
        let directory = self.wal_directory().join(application);
        if directory.is_dir() && self.of_application(application)?.is_empty() {
            files::remove_tree(&directory)?;
        }
        Ok(())
    }

    /// Returns the space that all logs take.
    pub(crate) fn log_bytes(&self) -> Result<u64> {
        let mut bytes = 0;
        for application in self.logged_applications()? {
            bytes += size_bytes(&self.log_files(&application)?);
        }
        Ok(bytes)
    }

    /// Returns the applications of which any records are stored.
    pub(crate) fn applications_with_records(&self) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for name in self.logged_applications()? {
            if !self.log_files(&name)?.is_empty() {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn logged_applications(&self) -> Result<Vec<String>> {
        let mut names = files::names(&self.wal_directory())?;
        names.retain(|name| self.wal_directory().join(name).is_dir());
        Ok(names)
    }

    /// Returns the files of all of an application's logs, the oldest first.
    fn log_files(&self, application: &str) -> Result<Vec<StoredFile>> {
        let mut all = Vec::new();
        for log in self.logs(application)? {
            for run in files::list(&log.directory)? {
                for path in frame_files(&run)? {
                    let size_bytes =
                        path.metadata().map_err(FileError::at("examine", &path))?.len();
                    all.push(StoredFile { modified: modified(&path)?, size_bytes, path });
                }
            }
        }
        all.sort_by_key(|file| file.modified);
        Ok(all)
    }
}

/// Returns the files of a run, in the order of their records.
pub(super) fn frame_files(run: &Path) -> Result<Vec<PathBuf>> {
    let mut all = files::list(run)?;
    all.retain(|path| path.extension().is_some_and(|extension| extension == FRAMES_EXTENSION));
    all.sort();
    Ok(all)
}

pub(super) fn modified(path: &Path) -> Result<Timestamp> {
    let file = path.metadata().map_err(FileError::at("examine", path))?;
    Ok(Timestamp::from_nanos(
        i128::from(file.mtime()) * 1_000_000_000 + i128::from(file.mtime_nsec()),
    ))
}

fn size_bytes(files: &[StoredFile]) -> u64 {
    files.iter().map(|file| file.size_bytes).sum()
}

/// Deletes a file, and with the last one its run.
fn remove(file: &Path) -> Result<()> {
    files::remove(file)?;
    if let Some(run) = file.parent()
        && frame_files(run)?.is_empty()
    {
        files::remove_tree(run)?;
    }
    Ok(())
}
