//! One application's backups and restores, as the site's server calls them. They use the machine's
//! own settings and the system's engine, block, and print their progress on the standard streams.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use isopod_app_api::{BackupSummary, Restore, SetVariables};
use isopod_client::SYSTEM_SOCKET;
use isopod_client::api::apps::Author;
use isopod_kube_client::Key;
use isopod_restic::Variables;

use crate::catalog::{self, Backup};
use crate::cluster::Cluster;
use crate::engine::Engine;
use crate::lease::Lease;
use crate::manifest::Scope;
use crate::output::{note, say};
use crate::settings::Settings;
use crate::state::State;
use crate::{restore, save};

/// The stored operation within which a restore runs.
pub trait Operation: Send + Sync {
    /// Returns the progress that was last recorded, also by a process that was interrupted.
    fn progress(&self) -> Option<Progress>;
    /// Stores the progress durably.
    fn record(&self, progress: Progress) -> Result<()>;
    /// Changes the application's variables. A new operation would wait for this one.
    fn set_variables(&self, terms: SetVariables) -> Result<()>;
}

/// The state of a restore whose plan was agreed to.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The entry of the trash that has the application's earlier record and data.
    pub trash_entry: Option<String>,
    /// The trees that the last attempt was about to replace.
    pub(crate) replaced: Vec<ReplacedTree>,
    /// Whether that entry cannot undo the restore, or must not.
    pub is_irreversible: bool,
    /// Whether all data is in place. Services may have written to it since.
    pub has_data: bool,
}

/// The earlier data of one volume or path.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct ReplacedTree {
    pub(crate) origin: isopod_trash::Origin,
    pub(crate) target: PathBuf,
    /// It tells the earlier tree from the restored one, wherever each of them lies.
    pub(crate) inode: u64,
}

/// The refusal of a plan that replaces something, for lack of a terminal to ask on.
#[derive(Debug, thiserror::Error)]
#[error(
    "nothing was changed; pass --yes to lose the current state of what is marked REPLACE or REMOVE"
)]
pub struct NeedsConsent;

/// The request for a restore.
pub struct RestoreOrder<'a> {
    /// The application's name.
    pub application: &'a str,
    /// The terms.
    pub terms: &'a Restore,
    /// Whether the application goes to the cluster, wherever it was saved.
    pub is_for_cluster: bool,
    /// Whether the plan is only printed.
    pub is_dry_run: bool,
    /// Whether the sender has agreed to lose the present state.
    pub is_confirmed: bool,
}

/// The repository of this machine's settings.
pub struct Backups(Settings);

impl Backups {
    /// Reads the settings. `variables` are those that the machine's scheduled backups have.
    pub fn open(variables: BTreeMap<String, String>) -> Result<Self> {
        let mut settings = Settings::of_server(Variables(variables))?;
        settings.host = Some(format!("unix://{SYSTEM_SOCKET}"));
        Ok(Self(settings))
    }

    /// Lists the backups that are known to have an application, the oldest first.
    pub fn list(&self, application: &str) -> Result<Vec<BackupSummary>> {
        let has_it = |backup: &Backup| {
            backup.applications.contains_key(application)
                || backup.project.as_deref() == Some(application)
        };
        let describe = |backup: Backup| BackupSummary {
            time: backup.snapshot.time().rfc3339(),
            size_bytes: backup.snapshot.size_bytes(),
            is_complete: backup.is_complete,
            host: backup.machine.host,
            id: backup.id,
        };
        Ok(catalog::list(&self.0.open()?)?.into_iter().filter(has_it).map(describe).collect())
    }

    /// Saves one application. `namespace` is its place on this machine's cluster, if it runs there.
    pub fn save(&self, application: &str, namespace: Option<String>) -> Result<()> {
        let settings = &self.0;
        let engine = Engine::connect(settings)?;

        // As in a release, the application's lock comes before the machine's turn.
        let (mut _lease, mut _lock) = (None, None);
        if let Some(namespace) = &namespace {
            let cluster = Cluster::of_server(settings, &engine)?;
            let cluster = cluster.context("this machine is no server of a cluster")?;
            let key = Key::new(namespace, application);
            let lease = Lease::take(&cluster, &key, "backup", settings.retry_lock)?;
            _lease = Some(lease.context("another command keeps the application's lock")?);
        } else {
            let on_wait =
                |it: &Author| note(format!("Waiting for `{}` of {}", it.command, it.name));
            _lock = engine.run(engine.client.apps().lock(application, "backup", on_wait))?;
        }
        let state = State::wait_for_turn(settings.retry_lock)?;

        let scope = Scope { project: application.to_owned(), namespace, ..Scope::default() };
        let id = save::before_release::run(settings, &state, &engine, &scope)?;
        say(format!("Saved backup {id:.8}"));
        Ok(())
    }

    /// Restores one application, or goes on with the restore that `operation` has recorded.
    ///
    /// # Errors
    /// [`NeedsConsent`], among others.
    pub fn restore(
        mut self,
        order: &RestoreOrder<'_>,
        operation: Arc<dyn Operation>,
    ) -> Result<()> {
        self.0.operation = Some(operation);
        restore::operation::carry_out(&self.0, order)
    }
}

/// Moves the trees that an interrupted exchange has left beside their targets to the restore's entry of
/// the trash. Returns whether each earlier tree is then there, or still in its place.
pub fn secure_replaced(data_root: &Path, application: &str, progress: &Progress) -> Result<bool> {
    restore::grace::secure(data_root, application, progress)
}

/// Removes the notes of an application's failed restore, after its earlier data is back.
pub fn forget_restore(application: &str) -> Result<()> {
    restore::operation::forget(application)
}
