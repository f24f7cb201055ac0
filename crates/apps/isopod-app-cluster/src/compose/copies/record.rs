//! The request and the journal of a migration: one Secret in `kube-system`, so one at a time.
//!
//! It is in that namespace because it makes a server's root process read the machine's files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Result;
use isopod_app_move::mover::Progress;
use isopod_kube_client::{Client, Key, Query, Resource};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{PersistentVolumeClaim, Secret};
use isopod_kube_workload::label_value;
use serde::{Deserialize, Serialize};

use crate::compose::document::{self, Slot};
use crate::lifecycle::view;

/// The type of the Secret, and its label that names the project until the migration has ended.
const KIND: &str = "isopod.io/volume-migration";

/// The move of a project's data into new volumes on the same node.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Migration {
    pub(super) id: String,
    pub(super) project: String,
    pub(super) namespace: String,
    /// The server that has the data.
    pub(crate) node: String,
    /// Its `kubernetes.io/hostname`.
    pub(super) hostname: String,
    pub(super) volumes: Vec<Volume>,
    /// The services to start again, by the names of their objects.
    pub(super) running: BTreeSet<String>,
    /// The old PersistentVolumes that are deleted once the services run on the new ones.
    pub(super) obsolete: BTreeSet<String>,
    pub(super) progress: Progress,
    /// The Secret's `resourceVersion`.
    #[serde(skip)]
    pub(super) revision: String,
}

/// One claim that gets a new volume.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Volume {
    /// The claim as it is to be. From the last copy on, it names its volume.
    pub(super) claim: PersistentVolumeClaim,
    pub(super) source: Source,
}

/// The present place of a volume's data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Source {
    /// The claim of the same name. One that no pod has used has no volume.
    Claim { uid: String },
    /// A directory of the node, such as `./data`.
    Directory(PathBuf),
}

impl Migration {
    pub(super) fn key() -> Key {
        Key::new("kube-system", "isopod-volume-migration")
    }

    /// Returns the cluster's latest migration, which may have ended.
    pub(super) async fn read(client: &Client) -> Result<Option<Self>> {
        let Some(secret) = objects::find::<Secret>(client, &Self::key()).await? else {
            return Ok(None);
        };
        let migration = document::decode(&secret)?;
        Ok(Some(Self { revision: secret.metadata.resource_version, ..migration }))
    }

    /// Returns the latest migration, unless it has ended.
    pub(super) async fn under_way(client: &Client) -> Result<Option<Self>> {
        Ok(Self::read(client).await?.filter(|it| !it.progress.phase.is_final()))
    }

    /// Returns a project's unfinished migration. Another project's record is not decoded, so damage
    /// to it does not block this project.
    pub(super) async fn of_project(client: &Client, project: &str) -> Result<Option<Self>> {
        let secret = match objects::find::<Secret>(client, &Self::key()).await {
            // A user who may not read `kube-system` is still held off by the project's lock, which
            // the driving server has.
            Err(error) if error.code() == 403 => None,
            found => found?,
        };
        let own = secret.filter(|it| it.label(KIND) == Some(&label_value(project)));
        own.as_ref().map(document::decode).transpose()
    }

    /// Reports whether the new volumes have two copies.
    pub(super) fn adds_copy(&self) -> bool {
        self.volumes.iter().all(|volume| super::is_replicated(&volume.claim))
    }

    /// Writes the record. Fails if somebody else has written it since it was read.
    pub(super) async fn save(&mut self, client: &Client) -> Result<()> {
        let project = label_value(&self.project);
        let label = (KIND, if self.progress.phase.is_final() { "" } else { project.as_str() });
        let slot = Slot { key: Self::key(), kind: KIND, label, revision: &self.revision };
        let secret = document::encode(&slot, &self)?;
        let saved = match self.revision.is_empty() {
            true => client.create(&Resource::SECRETS, &secret).await?,
            false => client.update(&Resource::SECRETS, &secret).await?,
        };
        self.revision = view::<Secret>(&saved).metadata.resource_version;
        Ok(())
    }

    /// Selects the project's objects.
    pub(super) fn query(&self) -> Query {
        let labels = format!("{PROJECT_LABEL}={}", label_value(&self.project));
        Query { labels, ..Query::in_namespace(&self.namespace) }
    }

    /// Returns the claim that holds a new volume until the switch.
    pub(super) fn staging_key(&self, volume: &Volume) -> Key {
        Key::new(&self.namespace, &format!("{}--{}", volume.claim.name(), self.id))
    }

    /// Returns the directories of the node, each with the name of its claim.
    pub(super) fn directories(&self) -> impl Iterator<Item = (&Path, &str)> {
        self.volumes.iter().filter_map(|volume| match &volume.source {
            Source::Directory(path) => Some((path.as_path(), volume.claim.name())),
            Source::Claim { .. } => None,
        })
    }
}
