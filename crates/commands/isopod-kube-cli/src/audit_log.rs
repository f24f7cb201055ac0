//! The audit log's file, and its rotation by size.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::UNIX_EPOCH;

use isopod_kube_apiserver::AuditSink;

const DAY_MS: u128 = 24 * 3600 * 1000;
/// The length of the time in a rotated file's name. It tells these files from those of other
/// programs, such as logrotate's `PATH.1`, which would count as rotated in 1970.
const TIME_DIGITS: usize = 13;

/// The limits of the log and of its rotated files. Zero `backups` or `age_days` is no limit.
#[derive(Debug)]
pub(crate) struct Rotation {
    pub(crate) size_bytes: u64,
    pub(crate) backups: u64,
    pub(crate) age_days: u64,
}

/// A log whose rotated files are named `PATH.MILLISECONDS`, by the Unix time of their rotation.
#[derive(Debug)]
pub(crate) struct AuditLog {
    path: PathBuf,
    rotation: Rotation,
    /// `None` for standard output.
    file: Option<Mutex<File>>,
}

impl AuditLog {
    pub(crate) fn open(path: &Path, rotation: Rotation) -> io::Result<Self> {
        let is_file = path != Path::new("-");
        let path = std::path::absolute(path)?;
        let file = is_file.then(|| open(&path)).transpose()?;
        Ok(Self { path, rotation, file: file.map(Mutex::new) })
    }

    fn append(&self, line: &[u8]) -> io::Result<()> {
        let Some(file) = &self.file else { return io::stdout().write_all(line) };
        let mut file = isopod_base::lock(file);
        file.write_all(line)?;
        if file.metadata()?.len() < self.rotation.size_bytes {
            return Ok(());
        }
        let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let rotated = self.path.with_added_extension(format!("{now_ms:0TIME_DIGITS$}"));
        match fs::rename(&self.path, rotated) {
            // Another program has moved it, or the last rotation could not open its successor.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed?,
        }
        *file = open(&self.path)?;
        self.remove_old(now_ms)
    }

    fn remove_old(&self, now_ms: u128) -> io::Result<()> {
        let entries = fs::read_dir(self.path.parent().unwrap_or(&self.path))?
            .flatten()
            .map(|entry| entry.path());
        let mut rotated: Vec<(u128, PathBuf)> = entries
            .filter(|path| path.with_extension("") == self.path)
            .filter(|path| path.extension().is_some_and(|time| time.len() == TIME_DIGITS))
            .filter_map(|path| Some((path.extension()?.to_str()?.parse().ok()?, path)))
            .collect();
        rotated.sort();
        let Rotation { backups, age_days, .. } = self.rotation;
        for (newer, (time_ms, path)) in (0..).zip(rotated.iter().rev()) {
            let is_old =
                age_days > 0 && now_ms.saturating_sub(*time_ms) > u128::from(age_days) * DAY_MS;
            if is_old || (backups > 0 && newer >= backups) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}

impl AuditSink for AuditLog {
    fn write(&self, line: &[u8]) {
        if let Err(error) = self.append(line) {
            tracing::error!(%error, path = %self.path.display(), "cannot write the audit log");
        }
    }
}

fn open(path: &Path) -> io::Result<File> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    File::options().append(true).create(true).mode(0o600).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_was_moved_away_returns_at_the_next_rotation() -> anyhow::Result<()> {
        let directory = isopod_testkit::temp_dir("audit")?;
        let path = directory.path().join("audit.log");
        let log = AuditLog::open(&path, Rotation { size_bytes: 4, backups: 0, age_days: 0 })?;
        fs::rename(&path, directory.path().join("moved"))?;

        log.append(b"full\n")?;
        log.append(b"a\n")?;
        assert_eq!(fs::read(&path)?, b"a\n");
        Ok(())
    }

    #[test]
    fn only_its_own_rotated_files_expire() -> anyhow::Result<()> {
        let directory = isopod_testkit::temp_dir("audit")?;
        let path = directory.path().join("audit.log");
        let files = ["1", "20260101", "1000000000000"].map(|end| path.with_added_extension(end));
        for file in &files {
            fs::write(file, "event\n")?;
        }

        let log = AuditLog::open(&path, Rotation { size_bytes: 4, backups: 0, age_days: 30 })?;
        log.append(b"full\n")?;
        assert_eq!(files.map(|file| file.exists()), [true, true, false]);
        Ok(())
    }
}
