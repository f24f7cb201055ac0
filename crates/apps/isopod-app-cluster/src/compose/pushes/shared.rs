//! The cluster's copy of an application's pushes. It admits SSH keys to the servers, so its Secrets
//! are in `kube-system`, out of the reach of the namespace's users.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use isopod_app_source::Snapshot;
use isopod_base::Digest;
use isopod_kube_client::{Client, Key, Query, Resource};
use isopod_kube_operations::objects;
use isopod_kube_types::core::Secret;
use isopod_kube_types::meta::ObjectMeta;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::compose::document::{self, Slot};

const NAMESPACE: &str = "kube-system";
const TYPE: &str = "isopod.io/pushes";
const PART_TYPE: &str = "isopod.io/pushed-files";
const PART_KEY: &str = "part";
/// A Secret holds at most 1 MiB.
const PART_BYTES: usize = 768 << 10;

pub(super) struct Shared {
    pub(super) content: Content,
    /// The `resourceVersion`, which is empty if it is not stored.
    revision: String,
    /// The parts that the stored content names, if an upload has replaced them.
    replaced: Option<Vec<String>>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Content {
    name: String,
    /// The number of its changes.
    pub(super) generation: u64,
    pub(super) snapshot: Snapshot,
    /// The names of the Secrets with the pieces of the last deployment's archive.
    parts: Vec<String>,
}

/// Returns the `resourceVersion` of each application's copy.
pub(super) async fn revisions(client: &Client) -> Result<BTreeMap<String, String>> {
    let query = Query { labels: TYPE.to_owned(), ..Query::in_namespace(NAMESPACE) };
    let all: Vec<Secret> = objects::list(client, &query).await?;
    // A damaged Secret is skipped here. A server that has the application reports it on reading it.
    let entry = |secret: Secret| {
        Some((document::decode::<Content>(&secret).ok()?.name, secret.metadata.resource_version))
    };
    Ok(all.into_iter().filter_map(entry).collect())
}

/// Returns the key of an application's Secret. The name is hashed, since it may be invalid for an object.
fn key(name: &str) -> Key {
    Key::new(NAMESPACE, &format!("isopod-pushes-{:.16}", Digest::sha256(name.as_bytes()).hex()))
}

impl Shared {
    pub(super) async fn read(client: &Client, name: &str) -> Result<Self> {
        let found: Option<Secret> = objects::find(client, &key(name)).await?;
        let content = found.as_ref().map(document::decode).transpose()?;
        Ok(Self {
            content: Content { name: name.to_owned(), ..content.unwrap_or_default() },
            revision: found.map(|it| it.metadata.resource_version).unwrap_or_default(),
            replaced: None,
        })
    }

    pub(super) fn is_stored(&self) -> bool {
        !self.revision.is_empty()
    }

    /// Stores an archive, which counts once [`Self::save`] has succeeded.
    pub(super) async fn upload(&mut self, client: &Client, archive: &[u8]) -> Result<()> {
        self.replaced = Some(std::mem::take(&mut self.content.parts));
        for bytes in archive.chunks(PART_BYTES) {
            // With a name from its content, a second attempt leaves no second copy.
            let name =
                format!("{}-{:.16}", key(&self.content.name).name, Digest::sha256(bytes).hex());
            let metadata = ObjectMeta::named(NAMESPACE, &name);
            let mut part = Secret { metadata, r#type: PART_TYPE.to_owned(), ..Secret::default() };
            part.data.insert(PART_KEY, bytes.to_vec());
            match objects::create(client, &part).await {
                Err(error) if error.code() != 409 => {
                    return Err(error).context("cannot store the pushed files");
                }
                _ => self.content.parts.push(name),
            }
        }
        Ok(())
    }

    pub(super) async fn download(&self, client: &Client) -> Result<Option<Vec<u8>>> {
        let mut archive = Vec::new();
        for name in &self.content.parts {
            let part: Secret = objects::get(client, &Key::new(NAMESPACE, name)).await?;
            archive.extend(
                &part.data.get(PART_KEY).with_context(|| format!("secret/{name} is damaged"))?.0,
            );
        }
        Ok((!archive.is_empty()).then_some(archive))
    }

    /// Writes the content, unless another server has changed it since it was read.
    pub(super) async fn save(&mut self, client: &Client) -> Result<()> {
        let slot = Slot {
            key: key(&self.content.name),
            kind: TYPE,
            label: (TYPE, "true"),
            revision: &self.revision,
        };
        let secret = document::encode(&slot, &self.content)?;
        match self.is_stored() {
            true => client.update(&Resource::SECRETS, &secret).await?,
            false => client.create(&Resource::SECRETS, &secret).await?,
        };

        for name in
            self.replaced.take().iter().flatten().filter(|it| !self.content.parts.contains(it))
        {
            delete(client, &Key::new(NAMESPACE, name)).await?;
        }
        Ok(())
    }

    /// Deletes the copy of a preview, which has no parts.
    pub(super) async fn delete(&self, client: &Client) -> Result<()> {
        delete(client, &key(&self.content.name)).await
    }
}

async fn delete(client: &Client, key: &Key) -> Result<()> {
    match client.delete(&Resource::SECRETS, key, &Value::Null).await {
        Err(error) if error.code() != 404 => Err(error.into()),
        _ => Ok(()),
    }
}
