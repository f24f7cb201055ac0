//! Finds the backup of a claim or a directory, through the JSON output of `isopod backup`.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_move::transfer::backup_command;
use isopod_base::times::Timestamp;
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// The file that names the repository for `isopod backup`.
pub(super) const SETTINGS: &str = "/etc/isopod/backup.yaml";
/// The backups that are opened in search of a claim.
const SEARCHED_MAX: usize = 200;

#[derive(Clone)]
pub(super) struct Backup {
    pub(super) id: String,
    pub(super) time: Timestamp,
    pub(super) host: String,
    is_complete: bool,
}

/// This machine's repository.
pub(super) struct Repository {
    /// The candidates, the newest first.
    backups: Vec<Backup>,
    /// Whether the user has named the only candidate.
    is_named: bool,
    /// The size of the data at each path, in each backup that has been opened.
    contents: HashMap<String, HashMap<String, u64>>,
}

#[derive(Deserialize)]
struct BackupRow {
    id: String,
    time: String,
    host: String,
    complete: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FileRow {
    path: String,
    size_bytes: u64,
}

impl Backup {
    pub(super) fn short_id(&self) -> &str {
        self.id.get(..8).unwrap_or(&self.id)
    }
}

impl Repository {
    /// Lists the backups, or only the one whose ID begins with `prefix`. If it `is_optional`, a
    /// machine without the file `settings` has none.
    pub(super) fn open(settings: &Path, prefix: Option<&str>, is_optional: bool) -> Result<Self> {
        let shown = settings.display();
        let has_settings = settings.try_exists().with_context(|| format!("cannot read {shown}"))?;
        let rows: Vec<BackupRow> = match has_settings {
            true => run(&["list"])?,
            false if is_optional => Vec::new(),
            false => bail!(
                "this server has no {shown}; name the repository and its password there, or pass \
                 --adopt for directories that you have brought here, or --allow-empty to begin with \
                 empty volumes"
            ),
        };

        let mut backups = Vec::new();
        for BackupRow { id, time, host, complete } in rows.into_iter().rev() {
            if prefix.is_none_or(|prefix| id.starts_with(prefix)) {
                backups.push(Backup {
                    id,
                    host,
                    time: Timestamp::parse(&time)?,
                    is_complete: complete,
                });
            }
        }
        if let Some(prefix) = prefix {
            ensure!(
                backups.len() == 1,
                "{prefix:?} names no single backup; see `isopod backup list`"
            );
        }
        Ok(Self { backups, is_named: prefix.is_some(), contents: HashMap::new() })
    }

    /// Returns the size of a path's files in a backup that [`Self::newest_with`] has returned.
    pub(super) fn size_bytes(&self, backup: &Backup, path: &str) -> u64 {
        self.contents[&backup.id][path]
    }

    /// Returns the newest backup that has a path, among those that `fit`, unless the user has named one.
    pub(super) fn newest_with(
        &mut self,
        path: &str,
        fits: impl Fn(&Backup) -> bool,
    ) -> Result<Option<Backup>> {
        let mut incomplete = None;
        let candidates = self.backups.iter().filter(|it| self.is_named || fits(it));
        for (index, backup) in candidates.enumerate() {
            ensure!(
                index < SEARCHED_MAX,
                "the last {SEARCHED_MAX} backups lack {path}; pass --backup"
            );

            if !self.contents.contains_key(&backup.id) {
                let rows: Vec<FileRow> = run(&["files", &format!("--backup={}", backup.id)])?;
                self.contents.insert(
                    backup.id.clone(),
                    rows.into_iter().map(|it| (it.path, it.size_bytes)).collect(),
                );
            }
            let saved = self.contents.entry(backup.id.clone()).or_default();
            if !saved.contains_key(path) {
                saved.extend(size_within(backup, saved, path)?.map(|size| (path.to_owned(), size)));
            }
            if !saved.contains_key(path) {
                continue;
            }

            match (backup.is_complete || self.is_named, incomplete) {
                (true, None) => return Ok(Some(backup.clone())),
                (true, Some(newest)) => bail!(
                    "the newest backup of {path} is incomplete; name it with --backup {newest}, or \
                     the newest complete one, {}",
                    backup.short_id()
                ),
                (false, _) => incomplete = incomplete.or(Some(backup.short_id())),
            }
        }

        match incomplete {
            Some(id) => {
                bail!("every backup of {path} is incomplete; name the newest with --backup {id}")
            }
            None => Ok(None),
        }
    }
}

/// Looks for a directory within a saved one, and returns the size of that as an upper bound.
fn size_within(backup: &Backup, saved: &HashMap<String, u64>, path: &str) -> Result<Option<u64>> {
    let path = Path::new(path);
    let outer = saved.iter().find(|(outer, _)| path.is_absolute() && path.starts_with(outer));
    let Some((outer, size_bytes)) = outer else { return Ok(None) };

    // Each level is listed, since a missing one could not be told from a failure.
    let mut reached = PathBuf::from(outer);
    for name in path.strip_prefix(outer)? {
        let rows: Vec<FileRow> =
            run(&["files", &format!("--backup={}", backup.id), &reached.to_string_lossy()])?;
        reached.push(name);
        if rows.iter().all(|row| Path::new(&row.path) != reached) {
            return Ok(None);
        }
    }
    Ok(Some(*size_bytes))
}

fn run<T: DeserializeOwned>(words: &[&str]) -> Result<T> {
    let mut command = backup_command();
    command.args(words).arg("--format=json").stderr(std::process::Stdio::inherit());
    let output = command.output().context("cannot run `isopod backup`")?;
    ensure!(output.status.success(), "cannot read the backups");
    serde_json::from_slice(&output.stdout).context("unexpected output of `isopod backup`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_settings_do_not_mean_that_there_is_no_backup() {
        let root = tempfile::tempdir().unwrap();
        let settings = root.path().join("backup.yaml");
        assert!(Repository::open(&settings, None, true).unwrap().backups.is_empty());

        // A link to itself cannot be read, even by root.
        std::os::unix::fs::symlink(&settings, &settings).unwrap();
        assert!(Repository::open(&settings, None, true).is_err());
    }
}
