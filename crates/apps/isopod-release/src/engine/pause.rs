//! Freezes the containers that write an application's data, for the last pass of a checkpoint.
//!
//! They are listed in a file before they are paused, and the process that pauses holds a lock on that.
//! So whoever finds the file unlocked knows that this process has died, and ends the pause.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Read, Write};
use std::path::Path;

use isopod_base::files::{self, FileError};
use isopod_client::api::optional;
use isopod_client::{Client, ClientError};
use isopod_compose_executor::{Labeled, all_containers};
use isopod_docker_types::ContainerSummary;

use super::Engine;
use super::survey::is_writable_data;
use crate::error::Result;

/// The label by which a container refuses the pause of a backup, and so that of a checkpoint.
pub(super) const PAUSE_LABEL: &str = "isopod.io/backup-pause";

/// The last start of each container, by ID.
type Starts = BTreeMap<String, String>;

impl Engine<'_> {
    /// Runs `work` while the application's writers are paused. Returns `None` if one of them may have
    /// run meanwhile, as when its restart policy has started it.
    pub(crate) async fn while_paused<T>(
        &self,
        journal: &Path,
        work: impl AsyncFnOnce() -> T,
    ) -> Result<Option<T>> {
        let (before, running) = self.writers().await?;
        let _lock = write_journal(journal, &running).map_err(FileError::at("write", journal))?;

        let paused = pause(self.client, &running).await;
        let result = match paused {
            Ok(_) => Some(work().await),
            Err(_) => None,
        };
        let resumed = unpause(self.client, &running).await?;
        fs::remove_file(journal).map_err(FileError::at("delete", journal))?;

        let was_held = paused? == resumed;
        let (after, _) = self.writers().await?;
        let has_none_started = after.iter().all(|(id, start)| before.get(id) == Some(start));
        Ok(result.filter(|_| was_held && has_none_started))
    }

    /// Returns the last starts of the containers that write data, and the IDs of those that run.
    async fn writers(&self) -> Result<(Starts, Vec<String>)> {
        let (mut starts, mut running) = (Starts::new(), Vec::new());
        for summary in all_containers(self.client, self.name).await? {
            if !summary.mounts.iter().any(is_writable_data) || refuses_pause(&summary) {
                continue;
            }
            let Some(container) = optional(self.client.containers().inspect(&summary.id).await)?
            else {
                continue;
            };
            if container.state.running && !container.state.paused {
                running.push(summary.id.clone());
            }
            starts.insert(summary.id, container.state.started_at);
        }
        Ok((starts, running))
    }
}

pub(super) fn refuses_pause(container: &ContainerSummary) -> bool {
    container.label(PAUSE_LABEL) == "false"
}

/// Ends the pause of a process that has died, if there is one.
pub(crate) async fn end_abandoned_pause(client: &Client, journal: &Path) -> Result<()> {
    let mut file = match File::open(journal) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        file => file.map_err(FileError::at("open", journal))?,
    };
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Ok(()),
        Err(TryLockError::Error(error)) => return Err(FileError::at("lock", journal)(error).into()),
    }
    // Its process may have ended the pause just now, and the path may be that of the next one.
    let is_deleted = rustix::fs::fstat(&file).is_ok_and(|stat| stat.st_nlink == 0);
    if is_deleted {
        return Ok(());
    }

    let mut text = String::new();
    file.read_to_string(&mut text).map_err(FileError::at("read", journal))?;
    tracing::warn!("ending the pause of an interrupted checkpoint");
    unpause(client, &Vec::from_iter(text.lines().map(str::to_owned))).await?;
    Ok(files::ignore_missing(fs::remove_file(journal)).map_err(FileError::at("delete", journal))?)
}

/// The file is whole and locked before anyone can find it.
fn write_journal(path: &Path, ids: &[String]) -> std::io::Result<File> {
    let temporary = path.with_extension("pausing");
    let mut file = File::create(&temporary)?;
    file.write_all(ids.join("\n").as_bytes())?;
    file.lock()?;
    fs::rename(temporary, path)?;
    Ok(file)
}

/// Returns the containers that it has paused.
async fn pause<'a>(client: &Client, ids: &'a [String]) -> Result<Vec<&'a String>> {
    let mut paused = Vec::new();
    for id in ids {
        if has_acted(client.containers().pause(id).await)? {
            paused.push(id);
        }
    }
    Ok(paused)
}

/// Tries all containers, whichever fails. Returns those that were paused.
async fn unpause<'a>(client: &Client, ids: &'a [String]) -> Result<Vec<&'a String>> {
    let mut resumed = Vec::new();
    let mut result = Ok(());
    for id in ids {
        match has_acted(client.containers().unpause(id).await) {
            Ok(was_paused) => resumed.extend(was_paused.then_some(id)),
            Err(error) => result = Err(error),
        }
    }
    result.map(|()| resumed)
}

/// A container that is gone, or in another state, needs no pause and has none to end.
fn has_acted(result: std::result::Result<(), ClientError>) -> Result<bool> {
    match result {
        Err(error) if error.is_not_found() || error.status() == Some(409) => Ok(false),
        result => Ok(result.map(|()| true)?),
    }
}
