//! `trash restore` and `trash erase` on a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use http::Method;
use isopod_app::{Application, Outcome};
use isopod_base::times::Timestamp;
use isopod_kube_client::{Client, Key, Object, Query, Resource};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{PersistentVolumeClaim, Pod, Secret};
use isopod_kube_workload::label_value;
use isopod_transaction::review;
use serde_json::Value;

use super::{Doomed, ENTRY_TYPE, Entry, LABEL, OBJECT_TYPE, STORES, erase, parts_of};
use crate::Deployed;
use crate::compose::history::{Retired, values_until, values_until_now};
use crate::compose::release::Request;
use crate::compose::remains::Remains;
use crate::compose::review::settle;
use crate::compose::{
    History, backups, data, document, is_outage, lock, removal, resource_of, variables, volumes,
    warn,
};
use crate::console::stderr;
use crate::lifecycle::host_path;

impl Deployed {
    /// Deletes an entry of the trash for good.
    pub async fn erase(&self, id: &str) -> Result<()> {
        let client = &self.connection.client;
        let work = async {
            let entry = Entry::read(client, &self.query.namespace, id).await?;
            self.erase_entry(&entry).await
        };
        lock::hold(client, &self.name, &self.query, "trash erase", work).await
    }

    /// Brings back an entry's data, record and variables, and starts its release. Whatever that replaces
    /// goes to the trash. After an interruption, a second call goes on with the data that is left.
    pub async fn undelete(&self, id: &str, accepted: &BTreeSet<String>) -> Result<()> {
        let client = &self.connection.client;
        let work = async {
            let entry = Entry::read(client, &self.query.namespace, id).await?;
            let release = self.put_back(&entry, accepted.clone()).await?;
            Ok((entry, release))
        };
        let (entry, release) =
            lock::hold(client, &self.name, &self.query, "trash restore", work).await?;
        // The node's engine has a copy of the variables.
        self.variables().await?;

        let started = match release {
            Some(number) => self.submit(&Request::Undelete(number, &entry.running), None).await,
            None => Ok(writeln!(stderr(), "The application was down: `isopod up` starts it")?),
        };
        if started.as_ref().is_err_and(is_outage) {
            return started;
        }
        if started.is_err() {
            warn("the data is back, but its release has not started: use `isopod up`");
        }
        // `put_back` has seen each volume bound to its own claim, so the entry holds no data any more.
        self.erase_entry(&entry).await.and(started)
    }

    /// Exchanges the application's state for the entry's. Returns the release that ran then.
    async fn put_back(&self, entry: &Entry, mut accepted: BTreeSet<String>) -> Result<Option<u64>> {
        let Self { connection, query, name, .. } = self;
        let client = &connection.client;

        // These checks come before the first change.
        let stores = saved_stores(client, entry).await?;
        let claims = claims_in_the_way(client, entry).await?;
        let mut replaced = Vec::from_iter(claims.iter().map(|claim| claim.name().to_owned()));
        for node in &entry.nodes {
            let targets = entry.call_node(client, Method::GET, node, "").await?;
            for (target, has_data) in serde_json::from_value::<BTreeMap<PathBuf, bool>>(targets)? {
                self.ensure_unshared(node, &target).await?;
                replaced.extend(has_data.then(|| target.display().to_string()));
            }
        }
        let controllers = volumes::Deployed::read(client, query).await?.controllers;
        let is_running = !controllers.is_empty();
        let mut losses = review::undeletion(name, is_running, &replaced);
        losses.extend(Box::pin(crate::compose::unmounted::losses(client, name, query)).await?);
        settle(name, losses, &mut accepted)?;

        let mut past_values = values_until_now(client, query).await?;
        if let Ok(time) = Timestamp::parse(&entry.author.time) {
            past_values.merge(values_until(&stores, time), Timestamp::now().seconds());
        }

        let unfinished = self.unfinished_successor(entry, &controllers, &claims).await?;
        let is_resumed = unfinished.is_some();
        let present = match unfinished {
            Some(present) => present,
            None => {
                let replacement = Some(entry.id.as_str());
                let doomed = Doomed { claims: &claims, nodes: &entry.nodes, replacement };
                let id = isopod_trash::new_id();
                Entry::create(client, name, &query.namespace, &id, "trash restore", doomed).await?
            }
        };
        let author = serde_json::to_string(&present.author)?;
        let parameters = isopod_client::query(&[("successor", &present.id), ("author", &author)]);
        // With a part on every node, the new entry can be brought back however far the exchange gets.
        for node in &entry.nodes {
            present.call_node(client, Method::PUT, node, &parameters).await?;
        }
        removal::remove_objects(client, query).await?;
        removal::await_absence(client, &Resource::PODS, query).await?;
        present.take_claims(client).await?;

        for pair in entry.pairs() {
            pair.put_back(client).await?;
        }
        for node in &entry.nodes {
            let exchanged = entry.call_node(client, Method::POST, node, &parameters).await;
            exchanged.with_context(|| format!("{name} is stopped: run this command again"))?;
        }
        for store in &stores {
            client.create(&resource_of(store)?, store).await?;
        }
        if stores.is_empty() && Remains::read(client, name, query).await?.is_none() {
            let sources = entry.data().iter().map(|claim| data::claim_source(claim)).collect();
            Remains::new(&Application::new(name), sources).save(client, name, query).await?;
        }
        backups::restore_variables(client, name, &query.namespace, &entry.variables).await?;

        if is_resumed || is_running || !replaced.is_empty() || present.variables != entry.variables
        {
            present.announce()?;
        } else {
            self.erase_entry(&present).await?;
        }
        let release = resume_record(client, query, past_values).await?;
        Ok(release.filter(|_| !entry.running.is_empty()))
    }

    /// Returns the entry that an interrupted return of `entry` has made, if that still has all of the
    /// application's state. A second one would get only the rest of the data, and none of its releases.
    async fn unfinished_successor(
        &self,
        entry: &Entry,
        controllers: &[Value],
        claims: &[Value],
    ) -> Result<Option<Entry>> {
        let client = &self.connection.client;
        let query = Query { labels: LABEL.into(), ..Query::in_namespace(&entry.namespace) };
        let query = Query { fields: format!("type={ENTRY_TYPE}"), ..query };
        let secrets = objects::list::<Secret>(client, &query).await?;
        let successors = secrets.iter().filter_map(|secret| {
            let found = Entry::decode(secret).ok()?;
            let is_successor = found.made_by_return_of.as_ref() == Some(&entry.id)
                && found.application == entry.application;
            is_successor.then_some((secret.metadata.creation_timestamp?.seconds(), found))
        });
        let Some((created_s, last)) = successors.max_by_key(|(created_s, _)| *created_s) else {
            return Ok(None);
        };

        let is_older = |controller: &Value| {
            let created = Timestamp::parse(controller["metadata"]["creationTimestamp"].text());
            created.is_ok_and(|time| time.seconds() < created_s)
        };
        let is_held = |claim: &Value| {
            last.claims.iter().any(|it| it["spec"]["volumeName"] == claim["spec"]["volumeName"])
        };
        let store = variables::Store::new(client, &self.name, &entry.namespace);
        let variables = store.read().await?.variables;
        let has_everything = controllers.iter().all(is_older)
            && claims.iter().all(is_held)
            && [&last.variables, &entry.variables].contains(&&variables)
            && saved_stores(client, &last).await.is_ok();
        Ok(has_everything.then_some(last))
    }

    async fn erase_entry(&self, entry: &Entry) -> Result<()> {
        let client = &self.connection.client;
        for node in &entry.nodes {
            match entry.call_node(client, Method::DELETE, node, "").await {
                Err(error) if !is_gone(&error) => warn(format!("{error:#}; it expires there")),
                _ => {}
            }
        }
        erase(client, &entry.namespace, &entry.id).await
    }

    /// Fails if a pod of another application on a node mounts a path within `target`.
    async fn ensure_unshared(&self, node: &str, target: &Path) -> Result<()> {
        let running = Query::with_fields(format!("spec.nodeName={node},status.phase=Running"));
        for pod in objects::list::<Pod>(&self.connection.client, &running).await? {
            let is_own = pod.namespace() == self.query.namespace
                && pod.label(PROJECT_LABEL) == Some(&label_value(&self.name));
            let mut paths = pod.spec.volumes.iter().filter_map(host_path);
            let uses_it = paths.any(|path| Path::new(path).starts_with(target));
            ensure!(
                is_own || !uses_it,
                "{} uses {} too: stop it first",
                pod.key(),
                target.display()
            );
        }
        Ok(())
    }
}

impl Entry {
    /// Calls a node's agent about its part of this entry.
    async fn call_node(
        &self,
        client: &Client,
        method: Method,
        node: &str,
        parameters: &str,
    ) -> Result<Value> {
        // Any user of the namespace can have written these, and a server calls with all rights.
        let is_plain = |name: &str| {
            name.starts_with(char::is_alphanumeric)
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        };
        let Self { id, application, .. } = self;
        ensure!([node, application, id].into_iter().all(is_plain), "the entry is damaged");

        let path = format!("/api/v1/nodes/{node}/proxy/trash/{application}/{id}{parameters}");
        let answer = client.send(method, &path, &Value::Null).await;
        answer.with_context(|| format!("cannot use the data on the node {node}"))
    }
}

fn is_gone(error: &anyhow::Error) -> bool {
    error.downcast_ref::<isopod_kube_client::Error>().is_some_and(|it| it.code() == 410)
}

/// Returns the entry's Secrets and ConfigMaps. A server creates them with all rights, so they are held
/// to those kinds and to the entry's namespace.
async fn saved_stores(client: &Client, entry: &Entry) -> Result<Vec<Value>> {
    let query =
        Query { fields: format!("type={OBJECT_TYPE}"), ..parts_of(&entry.namespace, &entry.id) };
    let mut stores = Vec::new();
    for secret in objects::list::<Secret>(client, &query).await? {
        let mut store: Value = document::decode(&secret)?;
        let is_store = STORES.contains(&resource_of(&store)?) && store["metadata"].is_object();
        ensure!(is_store, "secret/{} is damaged", secret.name());
        store["metadata"]["namespace"] = entry.namespace.as_str().into();
        stores.push(store);
    }
    ensure!(stores.len() == entry.object_count, "the entry {} is incomplete", entry.id);
    Ok(stores)
}

/// Returns the present claims that have the names of the entry's. Fails if the services of that time
/// would lack a volume.
async fn claims_in_the_way(client: &Client, entry: &Entry) -> Result<Vec<Value>> {
    for (name, volume) in &entry.mounted {
        let key = Key::new(&entry.namespace, name);
        let claim = objects::find::<PersistentVolumeClaim>(client, &key).await?;
        // A replaced directory belongs into the very volume that it came from.
        ensure!(
            claim.is_some_and(|it| entry.nodes.is_empty() || it.spec.volume_name == *volume),
            "the volume {name} has been deleted since: bring it back first, if `isopod trash ls` has it"
        );
    }

    let mut in_the_way = Vec::new();
    for pair in entry.pairs() {
        let volume = &pair.own.spec.volume_name;
        let present = client.find(&Resource::PERSISTENT_VOLUME_CLAIMS, &pair.own.key()).await?;
        let is_back = present.as_ref().is_some_and(|it| it["spec"]["volumeName"].text() == volume);
        if is_back || volume.is_empty() {
            continue;
        }
        ensure!(
            pair.is_in_trash(client).await?,
            "this entry no longer has {}: bring it back first, if `isopod trash ls` shows it in a later one",
            pair.own.name()
        );
        in_the_way.extend(present);
    }
    Ok(in_the_way)
}

/// Ends the release that was under way in a restored record, and returns the one that ran. That of a
/// `rollback --data` would otherwise replace the data again. The record gets the values to mask in earlier logs.
async fn resume_record(client: &Client, query: &Query, past: Retired) -> Result<Option<u64>> {
    let history = History::read(client, query).await;
    let mut history = history.context("the data is back, but its record cannot be read")?;
    if history.application.transaction.take().is_some() {
        let open =
            history.application.releases.iter_mut().filter(|it| it.outcome == Outcome::Pending);
        open.for_each(|release| release.outcome = Outcome::Failed);
    }
    if !history.application.releases.is_empty() {
        history.retired.merge(past, Timestamp::now().seconds());
        history.save(client).await?;
    }
    Ok(history.application.current)
}
