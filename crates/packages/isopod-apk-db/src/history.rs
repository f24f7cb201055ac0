//! The history of transactions, in `lib/apk/db/history/NUMBER`. An entry holds what is needed to
//! undo it.
//!
//! ```text
//! isopod-apk-history 1
//! time SECONDS
//! command add curl
//! world THE WORLD BEFORE
//! installed NAME VERSION      (once for each package that it installed)
//!
//! records, as in APKINDEX, of the packages that it removed or replaced
//! ```

use std::fmt::Write;
use std::io;

use isopod_apk_format::{PackageInfo, records};
use isopod_apk_solver::Change;

use crate::lock::{parse_document, words};
use crate::{Database, Directory, Error, Lock};

const HEADER: &str = "isopod-apk-history 1";
const DIRECTORY: &str = "history";
/// Older entries are removed.
const ENTRIES_KEPT: u64 = 100;

/// One transaction.
#[derive(Debug, Clone)]
pub struct HistoryEntry {
    /// Its number; the first is 1.
    pub number: u64,
    /// Its time in seconds since 1970.
    pub time: u64,
    /// The arguments of the command.
    pub command: String,
    /// The world before it.
    pub world_before: Vec<String>,
    /// The names and versions of the packages that it installed.
    pub installed: Vec<(String, String)>,
    /// The packages that it removed or replaced.
    pub removed: Vec<PackageInfo>,
}

impl Database<'_> {
    /// Returns the recorded transactions, the oldest first.
    pub fn history(&self) -> Result<Vec<HistoryEntry>, Error> {
        let Ok(directory) = self.directory().and_then(|database| database.child(DIRECTORY)) else {
            return Ok(Vec::new());
        };
        let read = |number: u64| {
            let what = format!("history entry {number}");
            let text = directory.read_text(&number.to_string()).map_err(Error::io(&what))?;
            let (header, removed) = parse_document(&text, HEADER).map_err(Error::format(&what))?;
            let installed = header
                .iter()
                .filter(|(key, _)| *key == "installed")
                .filter_map(|(_, value)| value.split_once(' '));
            Ok(HistoryEntry {
                number,
                time: words(&header, "time").concat().parse().unwrap_or(0),
                command: words(&header, "command").join(" "),
                world_before: words(&header, "world"),
                installed: installed
                    .map(|(name, version)| (name.to_owned(), version.to_owned()))
                    .collect(),
                removed,
            })
        };
        numbers(&directory).into_iter().map(read).collect()
    }

    /// Returns the state before the transaction `number`, or before the last one.
    pub fn state_before(&self, number: Option<u64>) -> Result<Lock, Error> {
        let history = self.history()?;
        let position = match number {
            Some(number) => history.iter().position(|entry| entry.number == number),
            None => history.len().checked_sub(1),
        };
        let position = position
            .ok_or_else(|| Error::Refused("No such transaction. See 'apk history'.".to_owned()))?;
        let mut lock = self.current_lock();
        for entry in history.into_iter().skip(position).rev() {
            let names = entry
                .installed
                .iter()
                .map(|(name, _)| name.as_str())
                .chain(entry.removed.iter().map(|info| &*info.name));
            let names: std::collections::HashSet<_> = names.collect();
            lock.packages.retain(|info| !names.contains(&*info.name));
            lock.packages.extend(entry.removed);
            lock.world = entry.world_before;
        }
        Ok(lock)
    }

    /// Returns the number and text of the entry for a transaction, if it changes anything.
    pub(crate) fn history_entry(
        &self,
        world: &[String],
        changes: &[Change],
    ) -> Result<Option<(u64, String)>, Error> {
        let changes: Vec<_> = changes.iter().filter(|change| change.old != change.new).collect();
        if changes.is_empty() && world == self.world {
            return Ok(None);
        }
        let command = self.options.commit.command.replace('\n', " ");
        let mut text = format!(
            "{HEADER}\ntime {}\ncommand {command}\nworld {}\n",
            crate::now(),
            self.world.join(" ")
        );
        for info in changes.iter().filter_map(|change| Some(&self.universe[change.new?].info)) {
            let _ = writeln!(text, "installed {} {}", info.name, info.version);
        }
        let removed = records::to_text(
            changes.iter().filter_map(|change| Some(&self.universe[change.old?].info)),
        );
        let directory = self.directory().map_err(Error::io(DIRECTORY))?.child(DIRECTORY);
        let last = directory.ok().and_then(|directory| numbers(&directory).pop());
        Ok(Some((last.unwrap_or(0) + 1, format!("{text}\n{removed}"))))
    }
}

pub(crate) fn store(database: &Directory, number: u64, text: &str) -> io::Result<()> {
    let directory = database.create_child(DIRECTORY, 0o755)?;
    directory.replace(&number.to_string(), text.as_bytes(), false)?;
    directory.remove(&number.saturating_sub(ENTRIES_KEPT).to_string())
}

fn numbers(directory: &Directory) -> Vec<u64> {
    let mut numbers: Vec<_> =
        directory.names().unwrap_or_default().iter().filter_map(|name| name.parse().ok()).collect();
    isopod_sort::sort(&mut numbers);
    numbers
}
