//! The server's backup repository, and the journals of the restores that have begun.
//!
//! An operation ends with the boot, and a restore replaces its application's record. So a restore has a
//! journal of its own, from which the next server submits it again.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use isopod_app::RESTORES_DIRECTORY;
use isopod_app_api::{Caller, Request};
use isopod_backup::service::{Backups, Progress};
use isopod_base::{files, stored};
use serde::{Deserialize, Serialize};

use crate::Machine;
use crate::operations::Stored;
use crate::operations::queue::Queue;

const VERSION: u32 = 1;

/// A restore whose plan was agreed to, and which has no verdict yet.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Journal {
    version: u32,
    id: String,
    caller: Caller,
    request: Request,
    pub(crate) progress: Progress,
    /// The cause, once it has failed and is being undone.
    pub(crate) failure: Option<String>,
}

/// Opens the settings of the machine's own backups.
pub(crate) fn open(machine: &Machine) -> Result<Backups> {
    ensure!(
        machine.is_system,
        "only the system's engine makes backups for its clients: use `isopod backup` and `isopod restore`"
    );
    Backups::open(isopod_site::backup_variables()?)
}

/// Stores an operation for each journal that has none, which is so after a reboot.
pub(crate) fn resume(queue: &Queue) {
    let paths = match files::list(&queue.machine.data_root.join(RESTORES_DIRECTORY)) {
        Ok(paths) => paths,
        Err(error) => return tracing::error!("{}", isopod_base::chain(&error)),
    };
    let submit = |path: PathBuf| {
        let Some(Journal { id, caller, request, .. }) = Journal::read(&path)? else {
            return Ok(());
        };
        let stored = Stored::at(&queue.root, &id)?;
        if stored.header()?.is_none() {
            queue.accept(&stored, &request, &serde_json::to_vec(&request)?, caller)?;
        }
        anyhow::Ok(())
    };
    for path in paths.into_iter().filter(|path| path.extension().is_some_and(|it| it == "json")) {
        if let Err(error) = submit(path) {
            tracing::error!("cannot go on with a restore: {error:#}");
        }
    }
}

impl Journal {
    pub(crate) fn new(id: &str, caller: &Caller, request: &Request) -> Self {
        // Nobody follows the events after a reboot.
        let request = Request { is_attached: false, ..request.clone() };
        let (id, caller) = (id.to_owned(), caller.clone());
        Self { version: VERSION, id, caller, request, progress: Progress::default(), failure: None }
    }

    /// Returns an operation's journal, if it has one.
    pub(crate) fn find(machine: &Machine, id: &str) -> Result<Option<Self>> {
        Self::read(&path_of(machine, id))
    }

    pub(crate) fn write(&self, machine: &Machine) -> Result<()> {
        let directory = machine.data_root.join(RESTORES_DIRECTORY);
        std::fs::create_dir_all(&directory)?;
        files::sync_directory(directory.parent().unwrap_or(&directory))?;
        Ok(files::replace(&path_of(machine, &self.id), &serde_json::to_vec(self)?, 0o600)?)
    }

    /// Removes an operation's journal. That precedes its verdict, after which nothing may be applied.
    pub(crate) fn remove(machine: &Machine, id: &str) -> std::io::Result<()> {
        match std::fs::remove_file(path_of(machine, id)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
            Ok(()) => std::fs::File::open(machine.data_root.join(RESTORES_DIRECTORY))?.sync_all(),
        }
    }

    fn read(path: &Path) -> Result<Option<Self>> {
        Ok(stored::read(path, VERSION)?)
    }
}

fn path_of(machine: &Machine, id: &str) -> PathBuf {
    machine.data_root.join(RESTORES_DIRECTORY).join(format!("{id}.json"))
}
