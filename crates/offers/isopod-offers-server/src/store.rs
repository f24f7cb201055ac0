//! Keeps the master's records as Secrets, because a task's environment may hold passwords.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use isopod_kube_client::{Client, Error, Key, Object, Query, Resource};
use isopod_offers_wire::{decode_bytes, encode_bytes};
use serde_json::{Value, json};

use crate::lock;

pub(crate) const NAMESPACE: &str = "isopod-offers";
const LABEL: &str = "offers.isopod.io/record";
/// The annotation with the epoch of the master that wrote a record. Each new master's is higher.
const EPOCH_ANNOTATION: &str = "offers.isopod.io/epoch";
const ROLE_BINDINGS: Resource =
    Resource::fixed("rbac.authorization.k8s.io/v1", "RoleBinding", "rolebindings", true);
const PARALLEL_WRITES: usize = 24;
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A newer master has written a record.
pub(crate) struct Deposed;

pub(crate) struct Store {
    client: Client,
    epoch: u64,
    /// The `resourceVersion` of each record, on which every write is conditional.
    versions: Mutex<HashMap<String, Value>>,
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
        let epoch = secrets
            .iter()
            .map(|secret| epoch(secret) + 1)
            .fold(revision.parse().unwrap_or_default(), u64::max);
        let versions = secrets
            .iter()
            .map(|it| (it.name().to_owned(), it["metadata"]["resourceVersion"].clone()));
        let records = secrets.iter().map(|it| {
            (it.name().to_owned(), decode_bytes(it["data"]["record"].text()).unwrap_or_default())
        });
        (
            Self { client: client.clone(), epoch, versions: Mutex::new(versions.collect()) },
            records.collect(),
        )
    }

    /// Stores records, and then removes others. It tries until it succeeds.
    pub(crate) async fn write(
        &self,
        puts: Vec<(String, Vec<u8>)>,
        deletes: Vec<String>,
    ) -> Result<(), Deposed> {
        let puts: Vec<_> =
            puts.into_iter().map(|(name, bytes)| (name, Some(encode_bytes(bytes)))).collect();
        for phase in [puts, deletes.into_iter().map(|name| (name, None)).collect()] {
            let writes = stream::iter(phase).map(Ok);
            writes
                .try_for_each_concurrent(PARALLEL_WRITES, |(name, data)| self.write_one(name, data))
                .await?;
        }
        Ok(())
    }

    async fn write_one(&self, name: String, data: Option<Value>) -> Result<(), Deposed> {
        let key = Key::new(NAMESPACE, &name);
        loop {
            let error = match self.attempt(&key, data.as_ref()).await {
                Ok(secret) => break self.remember(&name, secret.as_ref()),
                Err(error) => error,
            };
            if !error.is_conflict() {
                if matches!(error, Error::Transport { .. }) || error.code() >= 500 {
                    tracing::debug!(%key, "cannot store: {error}");
                } else {
                    tracing::warn!(%key, "cannot store: {error}");
                    prepare(&self.client).await.ok();
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            // The failed attempt may have been written, although its response was lost.
            match self.client.find(&Resource::SECRETS, &key).await {
                Ok(Some(secret)) if epoch(&secret) > self.epoch => return Err(Deposed),
                Ok(secret) => self.remember(&name, secret.as_ref()),
                Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
        Ok(())
    }

    async fn attempt(&self, key: &Key, data: Option<&Value>) -> Result<Option<Value>, Error> {
        let version = lock(&self.versions).get(&key.name).cloned();
        let Some(data) = data else {
            if version.is_some() {
                self.client
                    .delete(
                        &Resource::SECRETS,
                        key,
                        &json!({"preconditions": {"resourceVersion": version}}),
                    )
                    .await?;
            }
            return Ok(None);
        };
        let metadata = json!({"name": key.name, "namespace": NAMESPACE, "resourceVersion": version,
            "labels": {LABEL: "true"}, "annotations": {EPOCH_ANNOTATION: self.epoch.to_string()}});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "type": LABEL, "metadata": metadata, "data": {"record": data}});
        match version {
            Some(_) => self.client.update(&Resource::SECRETS, &secret).await.map(Some),
            None => self.client.create(&Resource::SECRETS, &secret).await.map(Some),
        }
    }

    fn remember(&self, name: &str, secret: Option<&Value>) {
        match secret {
            Some(secret) => lock(&self.versions)
                .insert(name.to_owned(), secret["metadata"]["resourceVersion"].clone()),
            None => lock(&self.versions).remove(name),
        };
    }
}

fn epoch(secret: &Value) -> u64 {
    secret.annotation(EPOCH_ANNOTATION).and_then(|text| text.parse().ok()).unwrap_or_default()
}

async fn list(client: &Client) -> Result<(Vec<Value>, String), Error> {
    prepare(client).await?;
    let query = Query { labels: LABEL.into(), ..Query::in_namespace(NAMESPACE) };
    client.list_with_version(&Resource::SECRETS, &query).await
}

/// Creates the namespace of the records, and the bindings that a cluster without Mesos does not need.
async fn prepare(client: &Client) -> Result<(), Error> {
    const RBAC: &str = "rbac.authorization.k8s.io";
    let binding = |namespace: &str, role: &str, user: &str| {
        let binding = json!({"apiVersion": ROLE_BINDINGS.api_version, "kind": "RoleBinding", "metadata": {"name": role, "namespace": namespace},
            "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": role}, "subjects": [{"apiGroup": RBAC, "kind": "User", "name": user}]});
        (ROLE_BINDINGS, binding)
    };
    let objects = [
        (
            Resource::NAMESPACES,
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}),
        ),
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
