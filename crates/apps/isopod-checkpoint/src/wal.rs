//! The write-ahead logs of PostgreSQL, which lead from a checkpoint to any later second.
//!
//! A log is copied from the files of a running server, which needs no setting and never waits for it.
//! `crates/apps/DESIGN.md` has the files, and the reasons.

mod data_directory;
mod frames;
mod log;
mod record;
mod retention;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use isopod_app::{WAL_DIRECTORY, WAL_PROBLEMS_FILE};
use isopod_base::files;

pub use self::log::{Log, Replay, Run};
pub use self::record::count_records;
use crate::{Checkpoints, Error, Result, create_directory};

impl Checkpoints {
    /// Returns the log of an application's service, which need not exist yet.
    pub fn log(&self, application: &str, service: &str) -> Result<Log> {
        // The names may come from a container's labels.
        let is_odd = |name: &&str| name.is_empty() || name.starts_with('.') || name.contains('/');
        if let Some(name) = [application, service].into_iter().find(is_odd) {
            return Err(Error::Wal(format!("{name:?} cannot name a log")));
        }
        let directory = self.wal_directory().join(application).join(service);
        Ok(Log { service: service.to_owned(), directory, store: self.clone() })
    }

    /// Returns the logs that an application has.
    pub fn logs(&self, application: &str) -> Result<Vec<Log>> {
        let services = files::names(&self.wal_directory().join(application))?;
        services.iter().map(|service| self.log(application, service)).collect()
    }

    /// Returns a line for each log that is falling behind. It begins with `APPLICATION: `.
    pub fn log_problems(&self) -> Result<Vec<String>> {
        let text = files::read_text(&self.wal_directory().join(WAL_PROBLEMS_FILE))?;
        Ok(text.unwrap_or_default().lines().map(str::to_owned).collect())
    }

    /// Replaces those lines.
    pub fn set_log_problems(&self, lines: &[String]) -> Result<()> {
        if self.log_problems()? == lines {
            return Ok(());
        }
        create_directory(&self.wal_directory())?;
        let path = self.wal_directory().join(WAL_PROBLEMS_FILE);
        Ok(files::replace_volatile(&path, lines.join("\n").as_bytes(), 0o600)?)
    }

    pub(crate) fn wal_directory(&self) -> PathBuf {
        self.directory().join(WAL_DIRECTORY)
    }
}
