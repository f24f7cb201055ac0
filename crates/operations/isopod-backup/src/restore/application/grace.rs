//! Keeps what a restore replaces of an application on a cluster.
//!
//! Each node moves its replaced directories to its engine's trash. Unless one is replicated,
//! the cluster's trash gets an entry of the same ID, with which `trash restore` undoes the restore.

use anyhow::{Context, Result};
use isopod_app_cluster::trash::{self, Entry};
use isopod_client::api::apps;
use isopod_trash::{OpenEntry, Origin, Trash};
use serde::{Deserialize, Serialize};

use super::workloads::Deployed;
use crate::cluster::{Cluster, REPLICAS_DIRECTORY};
use crate::engine::Engine;
use crate::output::{say, warn};
use crate::restore::transfer::Replaced;

/// The entry of the trash that a node is to begin.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct NodeEntry {
    id: String,
    application: String,
    /// Whether the cluster has the rest of it.
    is_whole: bool,
}

/// The server's part.
pub(super) struct Grace {
    cluster: Cluster,
    namespace: String,
    /// The nodes with the data that is replaced, or none if the trash cannot keep all of it.
    nodes: Vec<String>,
    pub(super) entry: NodeEntry,
}

impl Grace {
    pub(super) fn new(deployed: &Deployed, nodes: Vec<String>) -> Self {
        let (id, application) = (isopod_trash::new_id(), deployed.project.clone());
        Self {
            cluster: deployed.cluster.clone(),
            namespace: deployed.namespace.clone(),
            entry: NodeEntry { id, application, is_whole: !nodes.is_empty() },
            nodes,
        }
    }

    /// Saves the record. Call it while the application still has its controllers.
    pub(super) fn begin(&self) -> Result<()> {
        let Self { cluster, namespace, nodes, entry } = self;
        let NodeEntry { id, application, is_whole: true } = entry else { return Ok(()) };
        cluster.run(Entry::before_restore(&cluster.client, application, namespace, nodes, id))
    }

    /// Deletes the saved record, since nothing was replaced after all.
    pub(super) fn cancel(&self) {
        let Self { cluster, namespace, entry, .. } = self;
        if let Err(error) = cluster.run(trash::erase(&cluster.client, namespace, &entry.id)) {
            warn(format!("the trash keeps the needless entry {}: {error:#}", entry.id));
        }
    }
}

impl NodeEntry {
    /// Begins it on this machine, unless that is short of space.
    pub(super) fn open(&self, engine: &Engine) -> Result<Option<OpenEntry>> {
        let trash = Trash::of(&engine.data_root()?);
        if trash.is_disk_short() {
            warn("the disk is short of space, so nothing goes to the trash");
            return Ok(None);
        }
        let entry = trash.create_for_cluster(&self.id, &self.application, &apps::author("restore"));
        entry.map(Some).context("cannot use the trash; --now does without it")
    }

    /// Tells the user the way back.
    pub(super) fn announce(&self, entry: &OpenEntry) {
        if self.is_whole {
            say(format!("For a week, `isopod trash restore {}` undoes this", self.id));
            return;
        }
        for item in &entry.items {
            let (name, place) = (item.origin.name(), item.location.display());
            say(format!("For a week, the previous files of {name} are kept in {place}"));
        }
    }
}

/// Moves a previous tree into a node's entry.
pub(super) fn keep(entry: &mut OpenEntry, replaced: Replaced<'_>) -> Result<()> {
    // It would wait inside the volume, and stay there for good if that failed over.
    if replaced.target.starts_with(REPLICAS_DIRECTORY) {
        warn(format!("the trash cannot keep {}, which is replicated", replaced.data.name()));
        return Ok(());
    }
    let previous = replaced.previous.context("it is a mount point")?;
    Ok(entry.add(Origin::Path(replaced.target.to_owned()), previous)?)
}
