//! The present and the previous release of each service, for `rollback` and for a failed update.
//!
//! A service's record is a Secret, since it repeats the variables. It names the Secrets and
//! ConfigMaps of the mounts, which never change and stay as long as a release names them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_base::times::Timestamp;
use isopod_command::output::stderr;
use isopod_kube_client::{Client, Key, Object, Query, Resource};
use isopod_kube_compose::{Application, Component};
use isopod_kube_workload::{WORKLOAD_LABEL, object_name};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::super::delete;
use super::{removal, resource_of, rollout, warn};

const VERSION: u32 = 1;
const TYPE: &str = "isopod.io/release";
const KEY: &str = "release";
const STORE_KINDS: [&str; 2] = ["ConfigMap", "Secret"];

#[derive(Deserialize)]
struct Header {
    version: u32,
}

#[derive(Clone, Serialize, Deserialize)]
struct Record {
    version: u32,
    current: Release,
    /// Whether `current` has become ready. Only then can it become `previous`.
    is_confirmed: bool,
    previous: Option<Release>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Release {
    service: String,
    /// The time of the command that deployed it, in nanoseconds since 1970.
    deployed_at_ns: u64,
    /// The objects in the order of applying, without the stores.
    objects: Vec<Value>,
    /// The kinds and names of its Secrets and ConfigMaps.
    stores: BTreeSet<(String, String)>,
}

/// The records of a project, by the name of each service's objects.
pub(in crate::up) struct History {
    query: Query,
    records: BTreeMap<String, Record>,
    /// The records as they were before this command, of the services that are not ready yet.
    unconfirmed: BTreeMap<String, Option<Record>>,
    deployed_at_ns: u64,
}

impl Release {
    fn of(component: &Component, deployed_at_ns: u64) -> Self {
        let is_store = |object: &Value| STORE_KINDS.contains(&object["kind"].text());
        let (stores, objects): (Vec<_>, Vec<_>) =
            component.objects.iter().cloned().partition(is_store);
        let stores = stores.iter().map(identity).collect();
        Self { service: component.name.clone(), deployed_at_ns, objects, stores }
    }

    fn controller(&self) -> &Value {
        self.objects.last().unwrap_or(&Value::Null)
    }

    /// Returns the objects with another release's number of replicas, which is no part of a release.
    fn scaled_as(&self, other: &Self) -> Vec<Value> {
        let mut objects = self.objects.clone();
        let replicas = objects.last_mut().and_then(|it| it.pointer_mut("/spec/replicas"));
        if let (Some(own), Some(other)) = (replicas, other.controller().pointer("/spec/replicas")) {
            own.clone_from(other);
        }
        objects
    }

    /// Reports whether the old pods stay until the new ones are ready.
    fn starts_first(&self) -> bool {
        let spec = &self.controller()["spec"];
        ["strategy", "updateStrategy"]
            .iter()
            .any(|field| spec[field]["rollingUpdate"]["maxUnavailable"] == 0)
    }
}

impl Record {
    /// Returns the record after a deployment. Deploying the same again makes no release.
    fn advance(old: Option<&Self>, mut new: Release) -> Self {
        let is_same = |other: &Release| other.scaled_as(&new) == new.objects;
        if let Some(old) = old.filter(|old| is_same(&old.current)) {
            new.deployed_at_ns = old.current.deployed_at_ns;
            return Self { current: new, ..old.clone() };
        }

        let previous = old.and_then(Self::last_ready).map(|ready| ready.current);
        let previous = previous.filter(|previous| !is_same(previous));
        Self { version: VERSION, current: new, is_confirmed: false, previous }
    }

    /// Returns the record without a release that has not become ready.
    fn last_ready(&self) -> Option<Self> {
        if self.is_confirmed {
            return Some(self.clone());
        }
        let current = self.previous.clone()?;
        Some(Self { version: VERSION, current, is_confirmed: true, previous: None })
    }

    fn changed_at_ns(&self) -> Option<u64> {
        self.previous.as_ref().map(|_| self.current.deployed_at_ns)
    }
}

impl History {
    pub(in crate::up) async fn read(client: &Client, query: &Query) -> Result<Self> {
        let own = Query { fields: format!("type={TYPE}"), ..query.clone() };
        let secrets = match client.list(&Resource::SECRETS, &own).await {
            Err(error) if error.code() == 403 => Vec::new(),
            listed => listed.context("cannot read the project's releases")?,
        };

        let mut records = BTreeMap::new();
        for secret in secrets {
            let text = STANDARD.decode(secret["data"][KEY].text()).unwrap_or_default();
            let header = serde_json::from_slice::<Header>(&text);
            if header.is_ok_and(|header| header.version > VERSION) {
                bail!("secret/{} was written by a newer isopod", secret.name());
            }
            match serde_json::from_slice::<Record>(&text) {
                Ok(record) => drop(records.insert(object_name(&record.current.service), record)),
                Err(error) => {
                    warn(format!("ignoring the damaged secret/{}: {error}", secret.name()))
                }
            }
        }

        // Another client's clock may be ahead.
        let latest = records.values().map(|record| record.current.deployed_at_ns).max();
        let now = u64::try_from(Timestamp::now().nanos()).unwrap_or_default();
        let deployed_at_ns = now.max(latest.unwrap_or(0).saturating_add(1));
        Ok(Self { query: query.clone(), records, unconfirmed: BTreeMap::new(), deployed_at_ns })
    }

    /// Returns the names of the services, which their objects may have only in a shortened form.
    pub(in crate::up) fn services(&self) -> impl Iterator<Item = &String> {
        self.records.values().map(|record| &record.current.service)
    }

    /// Records a service that is about to be applied.
    pub(super) async fn begin(&mut self, client: &Client, component: &Component) {
        let name = &component.object_name;
        let release = Release::of(component, self.deployed_at_ns);
        let record = Record::advance(self.records.get(name), release);
        let is_confirmed = record.is_confirmed;

        self.save(client, name, &record).await;
        let old = self.records.insert(name.clone(), record);
        if !is_confirmed {
            self.unconfirmed.insert(name.clone(), old);
        }
    }

    /// Notes that a service's release has become ready.
    pub(super) async fn confirm(&mut self, client: &Client, component: &Component) {
        let name = &component.object_name;
        if self.unconfirmed.remove(name).is_some() {
            self.records.entry(name.clone()).and_modify(|record| record.is_confirmed = true);
            self.save(client, name, &self.records[name]).await;
        }
    }

    /// Reports whether [`Self::withdraw`] would take back a service's release.
    pub(super) fn would_withdraw(&self, name: &str) -> bool {
        let old = self.unconfirmed.get(name).cloned().flatten();
        old.and_then(|old| old.last_ready()).is_some() && self.records[name].current.starts_first()
    }

    /// Withdraws the releases that start first and have not become ready. Their old pods still run.
    pub(super) async fn withdraw(&mut self, client: &Client) -> Result<()> {
        for (name, old) in std::mem::take(&mut self.unconfirmed) {
            let starts_first = self.records[&name].current.starts_first();
            let was_confirmed = old.as_ref().is_some_and(|old| old.is_confirmed);
            let Some(old) = old.and_then(|old| old.last_ready()).filter(|_| starts_first) else {
                continue;
            };

            for object in &old.current.objects {
                rollout::apply_object(client, object).await?;
            }
            self.save(client, &name, &old).await;
            writeln!(stderr(), "{} keeps its previous release", old.current.service)?;
            self.records.insert(name.clone(), old);

            // A release whose `up` was interrupted may be serving, and its pods mount its Secrets.
            if was_confirmed {
                self.delete_stale(client, &name).await?;
            }
        }
        Ok(())
    }

    /// Deletes the objects of a service that no release needs.
    pub(super) async fn delete_stale(&self, client: &Client, name: &str) -> Result<()> {
        let labels = format!("{},{WORKLOAD_LABEL}={name}", self.query.labels);
        let own = Query { labels, ..self.query.clone() };
        for (resource, object) in removal::objects(client, &own).await? {
            if !self.needs(name, &object) {
                delete(client, &resource, &object).await?;
            }
        }
        Ok(())
    }

    /// Reports whether an object belongs to a service's release, or is needed to roll it back.
    pub(super) fn needs(&self, name: &str, object: &Value) -> bool {
        let Some(Record { current, previous, .. }) = self.records.get(name) else { return true };
        let wanted = identity(object);
        object["type"] == TYPE
            || current.objects.iter().any(|own| identity(own) == wanted)
            || previous.iter().chain([current]).any(|release| release.stores.contains(&wanted))
    }

    /// Returns the previous releases of the named services, or of those that changed last.
    pub(super) async fn previous(&self, client: &Client, named: &[String]) -> Result<Application> {
        let last = self.records.values().filter_map(Record::changed_at_ns).max();
        let mut selected = Vec::new();
        for name in named {
            let record = self.records.get(&object_name(name)).filter(|it| it.previous.is_some());
            selected.push(record.with_context(|| format!("{name} has no previous release"))?);
        }
        if named.is_empty() {
            ensure!(last.is_some(), "the project has no previous release: no `up` has changed it");
            selected.extend(self.records.values().filter(|it| it.changed_at_ns() == last));
        }

        let mut application = Application::default();
        for Record { current, previous, .. } in selected {
            let Some(previous) = previous else { continue };
            let mut objects = self.fetch_stores(client, previous).await?;
            objects.extend(previous.scaled_as(current));

            let name = previous.service.clone();
            let object_name = object_name(&name);
            let dependencies = Vec::new();
            application.services.push(Component { name, object_name, objects, dependencies });
        }
        Ok(application)
    }

    async fn fetch_stores(&self, client: &Client, release: &Release) -> Result<Vec<Value>> {
        let mut stores = Vec::new();
        for (kind, name) in &release.stores {
            let resource = resource_of(&json!({"apiVersion": "v1", "kind": kind}))?;
            let key = Key::new(&self.query.namespace, name);
            let Some(mut store) = client.find(&resource, &key).await? else {
                bail!("{}: its previous {kind} {name} was deleted", release.service);
            };

            let labels = store["metadata"]["labels"].take();
            store["metadata"] = json!({"name": name, "namespace": key.namespace, "labels": labels});
            stores.push(store);
        }
        Ok(stores)
    }

    /// Stores a record. A user who may not write Secrets can still deploy.
    async fn save(&self, client: &Client, name: &str, record: &Record) {
        let metadata = json!({
            "name": format!("{name}--release"),
            "namespace": self.query.namespace,
            "labels": record.current.controller()["metadata"]["labels"],
        });
        let data = json!({KEY: STANDARD.encode(json!(record).to_string())});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "type": TYPE,
            "metadata": metadata, "data": data});

        if let Err(error) = rollout::apply_object(client, &secret).await {
            warn(format!("{} cannot be rolled back: {error:#}", record.current.service));
        }
    }
}

fn identity(object: &Value) -> (String, String) {
    (object["kind"].text().to_owned(), object.name().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn release(image: &str, replicas: u32, deployed_at_ns: u64) -> Release {
        let objects = vec![json!({"spec": {"replicas": replicas, "image": image}})];
        Release { service: "web".to_owned(), deployed_at_ns, objects, stores: BTreeSet::new() }
    }

    #[test]
    fn the_previous_release_is_the_last_other_one_that_was_ready() {
        let mut record = None;
        for (time, image, replicas, previous, changed_at) in [
            (1, "a", 1, "", None),
            (2, "a", 3, "", None),
            (3, "b", 3, "a", Some(3)),
            (4, "b", 3, "a", Some(3)),
            (5, "b", 2, "a", Some(3)),
            (6, "a", 2, "b", Some(6)),
            (7, "broken", 2, "a", Some(7)),
            (8, "broken again", 2, "a", Some(8)),
            (9, "c", 2, "a", Some(9)),
            (10, "broken", 2, "c", Some(10)),
            (11, "c", 2, "", None),
        ] {
            let next = Record::advance(record.as_ref(), release(image, replicas, time));
            let before =
                next.previous.as_ref().map_or("", |it| it.controller()["spec"]["image"].text());
            assert_eq!((before, next.changed_at_ns()), (previous, changed_at), "at {time}");
            record = Some(Record { is_confirmed: !image.starts_with("broken"), ..next });
        }
    }
}
