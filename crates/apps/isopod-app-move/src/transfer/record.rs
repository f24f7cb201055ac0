//! The request and the journal of a transfer: one Secret in `kube-system`, so one at a time.
//!
//! It is in that namespace because it makes a server's root process act on the machine's files.

use isopod_base::stored;
use isopod_kube_client::{Client, Key, Resource};
use isopod_kube_operations::objects;
use isopod_kube_types::core::{PersistentVolume, Secret};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Bytes, Json, Meta};
use serde::{Deserialize, Serialize};

use super::plan::{Inventory, uses};
use super::{Directory, Error, ProjectPaths, Result};
use crate::Kind;
use crate::mover::Progress;

/// Version 2 adds the paths. A transfer without any keeps version 1, which earlier servers can finish.
const VERSION: u32 = 2;
const FIELD: &str = "transfer";

/// A transfer with its progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Transfer {
    version: u32,
    /// It marks the volume objects that this transfer creates, and names what it sets aside.
    pub id: String,
    /// The origin of the data.
    pub kind: Kind,
    /// The node that has the volumes.
    pub source: String,
    /// The server that gets them.
    pub target: String,
    /// The volumes.
    pub volumes: Vec<Volume>,
    /// The directories of projects.
    #[serde(default)]
    pub paths: Vec<ProjectPaths>,
    /// The phase that it has reached.
    #[serde(flatten)]
    pub progress: Progress,
    /// The Secret's `resourceVersion`.
    #[serde(skip)]
    pub(super) revision: String,
}

/// A volume of the local provisioner.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Volume {
    /// Its object, as it was on the source.
    pub object: PersistentVolume,
    /// The size of its file system, if it has its own.
    pub size_bytes: Option<u64>,
    /// The ID of the backup that fills it. Without one, a replacement is empty.
    pub backup: Option<String>,
    /// The size of its files in that backup.
    #[serde(default)]
    pub backup_bytes: u64,
    /// Its directory on the target, once that exists.
    pub(super) directory: Option<std::path::PathBuf>,
}

impl Volume {
    /// Returns its claim.
    pub fn claim(&self) -> Key {
        let claim = self.object.spec.claim_ref.as_deref();
        claim.map_or_else(|| Key::new("", ""), |it| Key::new(&it.namespace, &it.name))
    }

    /// Returns the directory that pods mount on the source.
    pub fn source_path(&self) -> &str {
        self.object.spec.local.as_ref().map_or("", |local| &local.path)
    }

    /// Returns its path in a backup.
    pub fn backup_path(&self) -> String {
        let claim = self.claim();
        format!("claim/{}/{}", claim.namespace, claim.name)
    }
}

impl Transfer {
    /// Returns a transfer that has not begun.
    pub fn new(kind: Kind, source: &str, target: &str, inventory: &Inventory) -> Self {
        Self {
            version: if inventory.paths.is_empty() { 1 } else { VERSION },
            id: isopod_base::id::full()[..12].to_owned(),
            kind,
            source: source.to_owned(),
            target: target.to_owned(),
            volumes: inventory.volumes.clone(),
            paths: inventory.paths.clone(),
            progress: Progress::new(kind),
            revision: String::new(),
        }
    }

    /// Returns the directories of all projects.
    pub fn directories(&self) -> impl Iterator<Item = &Directory> {
        self.paths.iter().flat_map(|project| &project.directories)
    }

    /// Reports whether a pod has not ended, and mounts data that moves.
    pub fn is_used_by(&self, pod: &Pod) -> bool {
        uses(pod, &self.volumes) || self.paths.iter().any(|it| it.is_used_by(pod))
    }

    /// Returns the key of the Secret that holds it.
    pub fn key() -> Key {
        Key::new("kube-system", "isopod-transfer")
    }

    /// Returns the last transfer.
    pub async fn read(client: &Client) -> Result<Option<Self>> {
        let Some(secret) = objects::find::<Secret>(client, &Self::key()).await? else {
            return Ok(None);
        };
        let text = secret.data.get(FIELD).map_or(&[][..], |bytes| &bytes.0);
        let name = secret.key();
        let unreadable = |error| Error::Refused(format!("cannot read the Secret {name}: {error}"));
        let transfer = stored::decode(text, VERSION).map_err(unreadable)?;
        Ok(Some(Self { revision: secret.metadata.resource_version, ..transfer }))
    }

    /// Hands it to the servers, in the place of the last transfer as it was before the plan.
    pub async fn submit(&mut self, client: &Client, last: Option<&Self>) -> Result<()> {
        self.revision = last.map(|last| last.revision.clone()).unwrap_or_default();
        match self.save(client).await {
            Err(Error::Api(error)) if error.code() == 409 => {
                Err(Error::Refused("another drain or replacement has begun meanwhile".into()))
            }
            saved => saved,
        }
    }

    /// Writes it, unless somebody else has done so since it was read.
    pub(super) async fn save(&mut self, client: &Client) -> Result<()> {
        let text = serde_json::to_vec(self).map_err(isopod_kube_client::Error::from)?;
        let mut secret = Secret {
            metadata: ObjectMeta::named(&Self::key().namespace, &Self::key().name),
            r#type: "isopod.io/transfer".into(),
            data: [(FIELD, Bytes(text))].into(),
            ..Secret::default()
        };
        secret.metadata.resource_version.clone_from(&self.revision);

        let saved: Secret = if self.revision.is_empty() {
            objects::create(client, &secret).await?
        } else {
            objects::decode(&client.update(&Resource::SECRETS, &secret.to_json()).await?)?
        };
        self.revision = saved.metadata.resource_version;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use isopod_testkit::assert_keeps;

    use super::*;

    /// `released.jsonl` has a record as 0.2.0 wrote it, and one as 0.3.0 did.
    #[test]
    fn released_records_are_read_whole() {
        for line in include_str!("released.jsonl").lines() {
            let transfer: Transfer = serde_json::from_str(line).unwrap();
            assert!(transfer.version <= VERSION);
            assert_keeps(line, &serde_json::to_value(transfer).unwrap());
        }
    }
}
