//! The cluster's trash: what `down` deletes or a restore replaces stays for a week, with the record,
//! the releases and the variables. `crates/apps/DESIGN.md` has the objects and their order.

mod claims;
mod undelete;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result};
use isopod_app::{Author, Variables};
use isopod_base::times::Timestamp;
use isopod_kube_client::{Client, Key, Object, Query, Resource};
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{PersistentVolumeClaim, Secret};
use isopod_kube_workload::object_name;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::document::{self, Slot};
use super::volumes::Deployed;
use super::{lock, variables};
use crate::Address;
use crate::commands::delete_quietly;
use crate::console::{self, stderr};
use crate::lifecycle::view;

/// The annotation of a claim in the trash with its earlier name, by which backups may exclude it.
pub const FORMER_NAME: &str = "isopod.io/former-name";
const NAME_PREFIX: &str = "isopod-trash-";
const ENTRY_TYPE: &str = "isopod.io/trash";
const OBJECT_TYPE: &str = "isopod.io/trash-object";
/// The label of all objects of an entry, with its ID. They lack the project's, so no command of the
/// project takes them for its own.
const LABEL: &str = isopod_kube_replicas::TRASH_LABEL;
/// The kinds that hold the record, the releases and their files. A release creates all others.
const STORES: [Resource; 2] = [Resource::SECRETS, Resource::CONFIG_MAPS];
const TIDY_INTERVAL: Duration = Duration::from_secs(30);
/// The time for which a taken lock is watched. It suffices to break that of a dead holder.
const LOCK_PATIENCE: Duration = Duration::from_secs(25);

/// What one command has deleted or replaced.
#[derive(Serialize, Deserialize)]
pub struct Entry {
    /// Its random ID.
    pub id: String,
    /// The application's name.
    pub application: String,
    /// The namespace of the entry's Secret. Any user of it can write the document.
    #[serde(skip)]
    pub namespace: String,
    /// The command that made it.
    pub author: Author,
    /// The nodes whose engines have the replaced directories, each in an entry of the same ID.
    #[serde(rename = "node", deserialize_with = "one_or_several")]
    nodes: Vec<String>,
    /// The deleted claims, as they are created again.
    claims: Vec<Value>,
    /// The volumes of the other claims that the services mounted, by the claims' names.
    mounted: BTreeMap<String, String>,
    /// The services that had a controller, by the names of their objects, with their replicas.
    running: BTreeMap<String, Option<u32>>,
    /// The number of Secrets with a saved object each.
    object_count: usize,
    variables: Variables,
    /// The ID of the entry whose return has made it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    made_by_return_of: Option<String>,
}

/// The data that a command is about to lose.
#[derive(Default)]
pub(super) struct Doomed<'a> {
    pub(super) claims: &'a [Value],
    /// The nodes on which it replaces directories.
    pub(super) nodes: &'a [String],
    /// The ID of the entry that takes its place.
    pub(super) replacement: Option<&'a str>,
}

impl Entry {
    /// Saves an application's present state before a restore replaces its data on `nodes`. The caller
    /// has its lock, and gives the replaced directories to each node's trash under the entry's ID.
    pub async fn before_restore(
        client: &Client,
        project: &str,
        namespace: &str,
        nodes: &[String],
        id: &str,
    ) -> Result<()> {
        let doomed = Doomed { nodes, ..Doomed::default() };
        Self::create(client, project, namespace, id, "restore", doomed).await.map(drop)
    }

    /// Saves an application's present state, and changes nothing of it. The caller has its lock.
    pub(super) async fn create(
        client: &Client,
        project: &str,
        namespace: &str,
        id: &str,
        command: &str,
        doomed: Doomed<'_>,
    ) -> Result<Self> {
        let create = async {
            let query = query_of(project, namespace);
            let stores = list_stores(client, &query).await?;
            let deployed = Deployed::read(client, &query).await?;
            let controllers = deployed.typed_controllers();
            let mut mounted = BTreeMap::new();
            for claim in deployed.claims.iter().map(view::<PersistentVolumeClaim>) {
                let is_mounted =
                    controllers.iter().any(|it| it.claims().any(|it| it == claim.name()));
                if is_mounted && doomed.claims.iter().all(|it| it.name() != claim.name()) {
                    mounted.insert(claim.name().to_owned(), claim.spec.volume_name);
                }
            }

            let author = console::requester(command).author;
            let running =
                controllers.iter().map(|it| (it.workload().into(), it.replicas_when_started()));
            let entry = Self {
                id: id.to_owned(),
                application: project.to_owned(),
                namespace: namespace.to_owned(),
                author: Author { time: Timestamp::now().rfc3339(), ..author },
                nodes: doomed.nodes.to_vec(),
                claims: doomed.claims.iter().map(claims::definition).collect(),
                mounted,
                running: running.collect(),
                object_count: stores.len(),
                made_by_return_of: doomed.replacement.map(str::to_owned),
                variables: variables::Store::new(client, project, namespace)
                    .read()
                    .await?
                    .variables,
            };

            entry.check_volumes(client).await?;

            // The entry comes first, so that no secret of a release can outlast the grace.
            entry.store(client, &name(id), ENTRY_TYPE, &entry).await?;
            for (number, object) in stores.iter().enumerate() {
                entry.store(client, &entry.part_name(number), OBJECT_TYPE, object).await?;
            }
            anyhow::Ok(entry)
        };
        create.await.context("cannot use the trash; --now does without it")
    }

    /// Returns the time at which it is erased.
    #[must_use]
    pub fn expires(&self) -> Timestamp {
        isopod_trash::expiry(&self.author)
    }

    /// Returns the names of the claims that it holds.
    #[must_use]
    pub fn data(&self) -> Vec<String> {
        self.claims.iter().map(|claim| claim.name().to_owned()).collect()
    }

    /// Returns the namespace that its application has unless another is chosen.
    #[must_use]
    pub fn default_namespace(&self) -> String {
        object_name(&self.application)
    }

    pub(super) fn announce(&self) -> Result<()> {
        Ok(writeln!(stderr(), "For a week, `isopod trash restore {}` undoes this", self.id)?)
    }

    async fn store(
        &self,
        client: &Client,
        name: &str,
        kind: &str,
        content: &impl Serialize,
    ) -> Result<()> {
        let key = Key::new(&self.namespace, name);
        let slot = Slot { key, kind, label: (LABEL, &self.id), revision: "" };
        client.create(&Resource::SECRETS, &document::encode(&slot, content)?).await?;
        Ok(())
    }

    /// Returns the name of the Secret of a saved object, or of the claim that holds a volume.
    fn part_name(&self, number: usize) -> String {
        format!("{}-{number}", name(&self.id))
    }

    fn decode(secret: &Secret) -> Result<Self> {
        let entry: Self = document::decode(secret)?;
        let is_valid =
            secret.name() == name(&entry.id) && Timestamp::parse(&entry.author.time).is_ok();
        anyhow::ensure!(is_valid, "secret/{} in {} is damaged", secret.name(), secret.namespace());
        Ok(Self { namespace: secret.namespace().to_owned(), ..entry })
    }

    async fn read(client: &Client, namespace: &str, id: &str) -> Result<Self> {
        let secret = objects::find(client, &Key::new(namespace, &name(id))).await?;
        Self::decode(&secret.ok_or_else(|| isopod_trash::Error::Unknown(id.to_owned()))?)
    }
}

/// Lists the entries of all namespaces, the oldest first, after the reasons why others cannot be read.
pub(crate) async fn list(client: &Client) -> Result<Vec<Result<Entry>>> {
    let query = Query { labels: LABEL.into(), ..Query::with_fields(format!("type={ENTRY_TYPE}")) };
    let secrets: Vec<Secret> = objects::list(client, &query).await?;
    let mut entries = Vec::from_iter(secrets.iter().map(Entry::decode));
    entries.sort_by_key(|entry| entry.as_ref().ok().map(|it| it.expires().nanos()));
    Ok(entries)
}

/// Deletes an entry's objects, and with its claims their data. The entry itself goes last. The caller
/// has the application's lock.
pub async fn erase(client: &Client, namespace: &str, id: &str) -> Result<()> {
    let own = parts_of(namespace, id);
    for resource in [Resource::PERSISTENT_VOLUME_CLAIMS, Resource::SECRETS] {
        let mut all = client.list(&resource, &own).await?;
        all.sort_by_key(|object| object["type"] == ENTRY_TYPE);
        for object in &all {
            delete_quietly(client, &resource, object).await?;
        }
    }
    Ok(())
}

/// Erases the entries whose time has passed, and the oldest one on a node that is short of space.
pub(super) async fn maintain(client: &Client) -> Infallible {
    loop {
        tokio::time::sleep(TIDY_INTERVAL).await;
        match Box::pin(tidy(client, Timestamp::now())).await {
            // The server reports an outage of its own API.
            Err(error) if !super::is_outage(&error) => {
                tracing::warn!("cannot erase old data: {error:#}");
            }
            _ => {}
        }
    }
}

async fn tidy(client: &Client, now: Timestamp) -> Result<()> {
    // An entry that cannot be read may be a newer isopod's, and `trash ls` reports it.
    for entry in list(client).await?.into_iter().flatten() {
        let has_expired = entry.expires().nanos() <= now.nanos();
        let Entry { id, application, namespace, .. } = &entry;
        match Box::pin(erase_if_due(client, &entry, has_expired)).await {
            Ok(true) => {}
            Ok(false) => continue,
            Err(error) if super::is_outage(&error) => return Err(error),
            Err(error) => {
                tracing::warn!(namespace, id, "cannot erase an entry of the trash: {error:#}");
                continue;
            }
        }
        if !has_expired {
            tracing::warn!(application, id, "erased an entry of the trash to free the disk");
            // The node needs time to delete the files, and to report its disk again.
            return Ok(());
        }
        tracing::info!(application, id, "an entry of the trash has expired");
    }
    Ok(())
}

/// Erases an entry that has expired or fills a short disk, and reports whether it has done so.
async fn erase_if_due(client: &Client, entry: &Entry, has_expired: bool) -> Result<bool> {
    if !has_expired && !entry.fills_a_short_disk(client).await? {
        return Ok(false);
    }

    let Entry { id, application, namespace, .. } = entry;
    let query = query_of(application, namespace);
    let work = erase(client, namespace, id);
    if lock::hold_if_free(client, application, &query, "trash erase", work).await?.is_some() {
        return Ok(true);
    }

    // No other command may ever come for an application that is down. The next round tries again.
    let free = lock::await_free(client, application, namespace);
    tokio::time::timeout(LOCK_PATIENCE, free).await.unwrap_or(Ok(()))?;
    Ok(false)
}

/// Lists a project's Secrets and ConfigMaps, as they can be created again.
async fn list_stores(client: &Client, query: &Query) -> Result<Vec<Value>> {
    let mut stores = Vec::new();
    for resource in STORES {
        for mut object in client.list(&resource, query).await? {
            // A record's creation is the start of the logs that it can mask.
            let lasting = ["name", "labels", "annotations", "creationTimestamp"];
            object["metadata"] =
                Value::from_iter(lasting.map(|key| (key, object["metadata"][key].clone())));
            object["apiVersion"] = "v1".into();
            object["kind"] = resource.kind.to_string().into();
            stores.push(object);
        }
    }
    Ok(stores)
}

/// Reads a list of nodes. An entry of an earlier isopod has one name, or `null`.
fn one_or_several<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::Null => Ok(Vec::new()),
        Value::String(node) => Ok(vec![node]),
        list => serde_json::from_value(list).map_err(serde::de::Error::custom),
    }
}

fn name(id: &str) -> String {
    format!("{NAME_PREFIX}{id}")
}

fn parts_of(namespace: &str, id: &str) -> Query {
    Query { labels: format!("{LABEL}={id}"), ..Query::in_namespace(namespace) }
}

fn query_of(project: &str, namespace: &str) -> Query {
    Address { namespace: Some(namespace.to_owned()), ..Address::default() }.query(project)
}
