//! Keeps the master's records as Secrets, because a task's environment may hold passwords.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use isopod_kube_client::{Client, Error, Key, Query, Resource};
use isopod_kube_types::core::{Namespace, Secret};
use isopod_kube_types::meta::{DeleteOptions, ObjectMeta, Preconditions};
use isopod_kube_types::{Bytes, DecodeError, Json, Map, Meta, PartialObject};
use serde_json::{Value, json};

use crate::lock;

pub(crate) const NAMESPACE: &str = "isopod-offers";
/// The key of the Secret that holds the record.
const DATA_KEY: &str = "record";
const LABEL: &str = "offers.isopod.io/record";
/// The annotation with the epoch of the master that wrote a record. Each new master's is higher.
const EPOCH_ANNOTATION: &str = "offers.isopod.io/epoch";
const ROLE_BINDINGS: Resource =
    Resource::fixed("rbac.authorization.k8s.io/v1", "RoleBinding", "rolebindings", true);
const PARALLEL_WRITES: usize = 24;
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A reason why the records cannot be read.
#[derive(Debug, thiserror::Error)]
enum ListError {
    #[error(transparent)]
    Request(#[from] Error),
    #[error("a Secret is malformed: {0}")]
    Malformed(#[from] DecodeError),
}

/// A newer master has written a record.
pub(crate) struct Deposed;

pub(crate) struct Store {
    client: Client,
    epoch: u64,
    /// The `resourceVersion` of each record, on which every write is conditional.
    versions: Mutex<HashMap<String, String>>,
}

impl Store {
    /// Reads all records, and tries until it succeeds.
    pub(crate) async fn open(client: &Client) -> (Self, Vec<(String, Vec<u8>)>) {
        let (secrets, revision) = loop {
            match list(client).await {
                Ok(listed) => break listed,
                Err(error) => tracing::warn!("cannot read the state of the Mesos master: {error}"),
            }
            tokio::time::sleep(RETRY_PAUSE * 4).await;
        };

        // After a snapshot has been restored, revisions may be lower than the stored epochs.
        let later_epochs = secrets.iter().map(|secret| epoch(secret) + 1);
        let epoch = later_epochs.fold(revision.parse().unwrap_or_default(), u64::max);

        let mut versions = HashMap::new();
        let mut records = Vec::new();
        for Secret { metadata, mut data, .. } in secrets {
            versions.insert(metadata.name.clone(), metadata.resource_version);
            records.push((metadata.name, data.remove(DATA_KEY).unwrap_or_default().0));
        }
        (Self { client: client.clone(), epoch, versions: Mutex::new(versions) }, records)
    }

    /// Stores records, and then removes others. It tries until it succeeds.
    pub(crate) async fn write(
        &self,
        puts: Vec<(String, Vec<u8>)>,
        deletes: Vec<String>,
    ) -> Result<(), Deposed> {
        let puts: Vec<_> =
            puts.into_iter().map(|(name, bytes)| (name, Some(Bytes(bytes)))).collect();
        for phase in [puts, deletes.into_iter().map(|name| (name, None)).collect()] {
            let writes = stream::iter(phase).map(Ok);
            writes
                .try_for_each_concurrent(PARALLEL_WRITES, |(name, data)| self.write_one(name, data))
                .await?;
        }
        Ok(())
    }

    async fn write_one(&self, name: String, data: Option<Bytes>) -> Result<(), Deposed> {
        let key = Key::new(NAMESPACE, &name);
        loop {
            let error = match self.attempt(&key, data.as_ref()).await {
                Ok(secret) => break self.remember(&name, secret.as_ref().map(metadata)),
                Err(error) => error,
            };
            if !error.is_conflict() {
                if matches!(error, Error::Transport { .. }) || error.code() >= 500 {
                    tracing::debug!(%key, "cannot store: {error}");
                } else {
                    tracing::warn!(%key, "cannot store: {error}");
                    // If this fails too, the next write does, and is logged above.
                    prepare(&self.client).await.ok();
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            // The failed attempt may have been written, although its response was lost.
            let found = self.client.find(&Resource::SECRETS, &key).await;
            match found.map(|secret| secret.as_ref().map(metadata)) {
                Ok(Some(secret)) if epoch(&secret) > self.epoch => return Err(Deposed),
                Ok(secret) => self.remember(&name, secret),
                Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
        Ok(())
    }

    /// Writes a record, or without `data` removes it. Returns the Secret that now holds it.
    async fn attempt(&self, key: &Key, data: Option<&Bytes>) -> Result<Option<Value>, Error> {
        let version = lock(&self.versions).get(&key.name).cloned();
        let Some(data) = data else {
            if version.is_some() {
                let preconditions =
                    Preconditions { resource_version: version, ..Default::default() };
                let options = DeleteOptions {
                    preconditions: Some(preconditions.into()),
                    ..Default::default()
                };
                self.client.delete(&Resource::SECRETS, key, &options.to_json()).await?;
            }
            return Ok(None);
        };

        let metadata = ObjectMeta {
            resource_version: version.clone().unwrap_or_default(),
            labels: Map::from([(LABEL, "true")]),
            annotations: Map::from([(EPOCH_ANNOTATION, self.epoch.to_string())]),
            ..ObjectMeta::named(NAMESPACE, &key.name)
        };
        let data = Map::from([(DATA_KEY, data.clone())]);
        let secret = Secret { metadata, data, r#type: LABEL.into(), ..Secret::default() }.to_json();
        match version {
            Some(_) => self.client.update(&Resource::SECRETS, &secret).await.map(Some),
            None => self.client.create(&Resource::SECRETS, &secret).await.map(Some),
        }
    }

    fn remember(&self, name: &str, secret: Option<ObjectMeta>) {
        let mut versions = lock(&self.versions);
        match secret {
            Some(secret) => versions.insert(name.to_owned(), secret.resource_version),
            None => versions.remove(name),
        };
    }
}

/// Returns the metadata of a Secret, without decoding its data.
fn metadata(secret: &Value) -> ObjectMeta {
    PartialObject::from_json(secret).unwrap_or_default().metadata
}

fn epoch(secret: &dyn Meta) -> u64 {
    secret.annotation(EPOCH_ANNOTATION).and_then(|text| text.parse().ok()).unwrap_or_default()
}

async fn list(client: &Client) -> Result<(Vec<Secret>, String), ListError> {
    prepare(client).await?;
    let query = Query { labels: LABEL.into(), ..Query::in_namespace(NAMESPACE) };
    let (secrets, revision) = client.list_with_version(&Resource::SECRETS, &query).await?;
    Ok((secrets.iter().map(Secret::from_json).collect::<Result<_, _>>()?, revision))
}

/// Creates the namespace of the records, and the bindings that a cluster without Mesos does not need.
async fn prepare(client: &Client) -> Result<(), Error> {
    const RBAC: &str = "rbac.authorization.k8s.io";
    let binding = |namespace: &str, role: &str, user: &str| {
        let binding = json!({
            "apiVersion": ROLE_BINDINGS.api_version,
            "kind": ROLE_BINDINGS.kind,
            "metadata": ObjectMeta::named(namespace, role),
            "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": role},
            "subjects": [{"apiGroup": RBAC, "kind": "User", "name": user}],
        });
        (ROLE_BINDINGS, binding)
    };
    let namespace = Namespace { metadata: ObjectMeta::named("", NAMESPACE), ..Default::default() };
    let objects = [
        (Resource::NAMESPACES, namespace.to_json()),
        binding(NAMESPACE, "system:offers:records", "system:offers:master"),
        binding("default", "system:offers:tasks", isopod_offers_master::LOCAL_USER),
    ];
    for (resource, object) in objects {
        match client.create(&resource, &object).await {
            Err(error) if !error.is_conflict() => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
