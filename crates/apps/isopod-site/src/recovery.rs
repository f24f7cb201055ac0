//! Brings a lost server back. The restored record may name an older address or credential than the
//! recovery file. So a journal keeps the values of the recovery file until the record has them.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Result, ensure};
use isopod_base::files;
use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;
use crate::record::{Access, Backups};
use crate::repository::{self, Need};
use crate::{
    CONFIG_DIRECTORY, STATE_DIRECTORY, backup_files, block_on, document, engine, launcher,
    rehearsal, store,
};

/// The part that a recovered server plays.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Production,
    Rehearsal,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Journal {
    access: Access,
    is_restored: bool,
}

fn path() -> PathBuf {
    Path::new(STATE_DIRECTORY).join("recovery.json")
}

/// Runs `isopod restore` with the `arguments`, and waits for the agent of the restored site.
pub(crate) fn recover(access: Access, arguments: &[String], role: Role) -> Result<()> {
    let directory = Path::new(CONFIG_DIRECTORY);
    if let Some(own) = backup_files::adopt(directory)? {
        ensure!(
            own.access.repository == access.repository,
            "this server backs up to another repository; recover on a new one, or use `isopod restore --repo`"
        );
    }
    repository::test(&access, Need::Read)?;
    block_on(engine(true).version())?;
    if role == Role::Rehearsal {
        rehearsal::begin()?;
    }

    // The agent starts as soon as the record is restored, and the journal suspends backups until the
    // restore has ended. A site that is set up gets no journal: if this command was a mistake, the
    // restore refuses it, and the site's backups must go on.
    if store::local()?.is_none() {
        document::write(&path(), &Journal { access: access.clone(), is_restored: false })?;
    }
    backup_files::apply_access(directory, &access)?;
    let mut restore = repository::command("restore", &access)?;
    let status = restore.args(arguments).stdin(Stdio::null()).stdout(std::io::stderr()).status()?;
    // This second call merges in the lost machine's own keys, which the restore has brought back.
    backup_files::apply_access(directory, &access)?;

    ensure!(
        status.success(),
        "the restore has failed; correct the cause above, and run this again"
    );

    document::write(&path(), &Journal { access, is_restored: true })?;
    conclude(None)?;
    if role == Role::Production {
        rehearsal::end()?;
    }
    launcher::await_agent()
}

/// Copies the journal's address and credentials to the record, if there is a journal. It fails
/// while the machine is half restored, when no backup may start.
pub(crate) fn conclude(cluster: Option<&Cluster>) -> Result<()> {
    let Some(Journal { access, is_restored }) = document::read(&path())? else { return Ok(()) };
    ensure!(
        is_restored,
        "no backups run until `isopod site recover` has succeeded, or you delete {}",
        path().display()
    );

    store::update(cluster, |record| {
        let backups = record.backups.get_or_insert_with(|| Backups::new(access.clone()));
        backups.access = access;
        Ok(())
    })?;

    // A restored cluster has a record of its own, which can be changed only once it runs.
    // The journal stays until then.
    let has_server = isopod_kube_client::default_data_directory().join("server").try_exists()?;
    let awaits_cluster = has_server && cluster.is_none();
    if !awaits_cluster {
        discard()?;
    }
    Ok(())
}

/// Removes the journal, if there is one.
pub(crate) fn discard() -> Result<()> {
    Ok(files::remove(&path())?)
}
