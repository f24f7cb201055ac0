//! The releases of a project on a cluster.
//!
//! Each release is a Secret, since it repeats the variables. It has the objects of every service,
//! and names the Secrets and ConfigMaps of the mounts, which never change and stay as long as a
//! release names them.

mod per_service;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_base::times::Timestamp;
use isopod_client::api::apps::{self, Operation};
use isopod_command::output::{ago, align, sanitize};
use isopod_kube_client::{Client, Key, Object, Query, Resource};
use isopod_kube_compose::{Component, PROJECT_LABEL};
use isopod_kube_workload::{WORKLOAD_LABEL, object_name};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{resource_of, rollout, warn};

const VERSION: u32 = 1;
const TYPE: &str = "isopod.io/project-release";
const KEY: &str = "release";
const STORE_KINDS: [&str; 2] = ["ConfigMap", "Secret"];
/// The number of good releases that are kept, and of the others.
const KEPT_MAX: usize = 5;

/// Services by the names of their objects.
pub(in crate::up) type Services = BTreeMap<String, ServiceRelease>;

/// The result of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::up) enum Outcome {
    /// It is under way, or its client was interrupted.
    Pending,
    Good,
    Failed,
}

/// One state of the whole project.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::up) struct Release {
    version: u32,
    pub(in crate::up) number: u64,
    /// In nanoseconds since 1970, by the client's clock.
    deployed_at_ns: u64,
    author: String,
    rollback_to: Option<u64>,
    pub(in crate::up) outcome: Outcome,
    /// The first line of a failure's message.
    cause: String,
    pub(in crate::up) services: Services,
}

/// One service of a release.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::up) struct ServiceRelease {
    pub(in crate::up) service: String,
    /// The objects in the order of applying, without the stores.
    pub(in crate::up) objects: Vec<Value>,
    /// The kinds and names of its Secrets and ConfigMaps.
    stores: BTreeSet<(String, String)>,
    /// The names of the objects of the services that it waits for.
    #[serde(default)]
    pub(in crate::up) dependencies: BTreeSet<String>,
    /// Whether its container, which is not restarted, was seen to end with success.
    #[serde(default)]
    pub(in crate::up) has_completed: bool,
}

/// The releases of a project, the oldest first.
pub(in crate::up) struct History {
    query: Query,
    releases: Vec<Release>,
    /// The numbers of the releases that differ from their Secrets.
    unsaved: BTreeSet<u64>,
}

impl ServiceRelease {
    pub(in crate::up) fn of(component: &Component) -> Self {
        let is_store = |object: &Value| STORE_KINDS.contains(&object["kind"].text());
        let (stores, objects): (Vec<_>, Vec<_>) =
            component.objects.iter().cloned().partition(is_store);
        Self {
            service: component.name.clone(),
            objects,
            stores: stores.iter().map(identity).collect(),
            dependencies: component
                .dependencies
                .iter()
                .map(|it| object_name(&it.service))
                .collect(),
            has_completed: false,
        }
    }

    pub(in crate::up) fn controller(&self) -> &Value {
        self.objects.last().unwrap_or(&Value::Null)
    }

    /// Reports whether applying it would run a one-off task, such as a migration.
    pub(in crate::up) fn is_job(&self) -> bool {
        self.has_completed || self.controller()["kind"] == "Job"
    }

    /// Returns the objects with a controller's number of replicas, which is no part of a release.
    fn scaled_as(&self, controller: &Value) -> Vec<Value> {
        let mut objects = self.objects.clone();
        let replicas = objects.last_mut().and_then(|it| it.pointer_mut("/spec/replicas"));
        if let (Some(own), Some(other)) = (replicas, controller.pointer("/spec/replicas")) {
            own.clone_from(other);
        }
        objects
    }

    pub(in crate::up) fn is_same(&self, other: &Self) -> bool {
        self.scaled_as(other.controller()) == other.objects
    }

    /// Returns it ready to be applied, with the replicas of the controller that runs.
    pub(in crate::up) async fn to_component(
        &self,
        client: &Client,
        running: Option<&Value>,
    ) -> Result<Component> {
        let mut objects = Vec::new();
        for (kind, name) in &self.stores {
            let resource = resource_of(&json!({"apiVersion": "v1", "kind": kind}))?;
            let key = Key::new(self.controller().namespace(), name);
            let Some(mut store) = client.find(&resource, &key).await? else {
                bail!("{}: its previous {kind} {name} was deleted", self.service);
            };

            let labels = store["metadata"]["labels"].take();
            store["metadata"] = json!({"name": name, "namespace": key.namespace, "labels": labels});
            objects.push(store);
        }
        objects.extend(self.scaled_as(running.unwrap_or(&Value::Null)));

        let name = self.service.clone();
        Ok(Component { object_name: object_name(&name), name, objects, dependencies: Vec::new() })
    }
}

impl Release {
    fn new(number: u64, outcome: Outcome, services: Services) -> Self {
        Self {
            version: VERSION,
            number,
            deployed_at_ns: u64::try_from(Timestamp::now().nanos()).unwrap_or_default(),
            author: String::new(),
            rollback_to: None,
            outcome,
            cause: String::new(),
            services,
        }
    }

    pub(in crate::up) fn has(&self, services: &Services) -> bool {
        self.services.keys().eq(services.keys())
            && self.services.values().zip(services.values()).all(|(own, other)| own.is_same(other))
    }

    fn time(&self) -> Timestamp {
        Timestamp::from_nanos(self.deployed_at_ns.into())
    }
}

impl History {
    pub(in crate::up) async fn read(client: &Client, query: &Query) -> Result<Self> {
        let mut releases: Vec<Release> = read_secrets(client, query, TYPE).await?;
        let mut unsaved = BTreeSet::new();
        if releases.is_empty() {
            releases = per_service::migrate(&read_secrets(client, query, per_service::TYPE).await?);
            unsaved.extend(releases.iter().map(|release| release.number));
        }

        releases.sort_by_key(|release| release.number);
        Ok(Self { query: query.clone(), releases, unsaved })
    }

    /// Returns the names of the services, which their objects may have only in a shortened form.
    pub(in crate::up) fn services(&self) -> impl Iterator<Item = &String> {
        self.releases.iter().flat_map(|release| release.services.values()).map(|it| &it.service)
    }

    pub(in crate::up) fn latest(&self) -> Option<&Release> {
        self.releases.last()
    }

    /// Returns the good releases, the newest first.
    pub(in crate::up) fn good(&self) -> impl Iterator<Item = &Release> {
        self.releases.iter().rev().filter(|release| release.outcome == Outcome::Good)
    }

    /// Returns the releases whose objects may be applied: the last good one and those after it.
    pub(in crate::up) fn maybe_applied(&self) -> &[Release] {
        let first = self.releases.iter().rposition(|release| release.outcome == Outcome::Good);
        &self.releases[first.unwrap_or(0)..]
    }

    /// Returns the services of the last good release, or of the last attempt if none was good.
    pub(in crate::up) fn present(&self) -> Services {
        self.good().next().or(self.latest()).map(|it| it.services.clone()).unwrap_or_default()
    }

    /// Notes that a service of the last good release is a one-off task.
    pub(in crate::up) fn note_completed(&mut self, name: &str) {
        let good = self.releases.iter_mut().rfind(|release| release.outcome == Outcome::Good);
        if let Some(release) = good
            && let Some(service) = release.services.get_mut(name).filter(|it| !it.has_completed)
        {
            service.has_completed = true;
            self.unsaved.insert(release.number);
        }
    }

    /// Records a release that is about to be applied. Deploying the same again makes no release.
    pub(in crate::up) async fn begin(
        &mut self,
        client: &Client,
        services: Services,
        rollback_to: Option<u64>,
    ) {
        let is_repeat = |it: &Release| it.outcome == Outcome::Good && it.has(&services);
        if !self.latest().is_some_and(is_repeat) {
            let number = self.latest().map_or(1, |latest| latest.number + 1);
            let author = apps::request("up", Operation::Lock).author.name;
            let release = Release::new(number, Outcome::Pending, services);
            self.releases.push(Release { author, rollback_to, ..release });
            self.unsaved.insert(number);
        }
        self.save(client).await;
    }

    /// Records the result of the release that was begun, and forgets the oldest.
    pub(in crate::up) async fn finish(&mut self, client: &Client, failure: Option<&anyhow::Error>) {
        if let Some(release) = self.releases.last_mut().filter(|it| it.outcome == Outcome::Pending)
        {
            release.outcome = if failure.is_some() { Outcome::Failed } else { Outcome::Good };
            let message = failure.map(|error| format!("{error:#}")).unwrap_or_default();
            message.lines().next().unwrap_or_default().clone_into(&mut release.cause);
            self.unsaved.insert(release.number);
        }

        for is_good in [true, false] {
            let is_of_kind = |release: &Release| (release.outcome == Outcome::Good) == is_good;
            let newest = self.releases.iter().rev().filter(|release| is_of_kind(release));
            let oldest_kept = newest.take(KEPT_MAX).last().map_or(0, |release| release.number);
            self.releases.retain(|release| !is_of_kind(release) || release.number >= oldest_kept);
        }
        self.save(client).await;
    }

    /// Removes services that `down` has deleted, so that no rollback brings them back.
    pub(in crate::up) async fn forget(&mut self, client: &Client, names: &[String]) {
        for release in &mut self.releases {
            if release.services.extract_if(.., |name, _| names.contains(name)).count() > 0 {
                self.unsaved.insert(release.number);
            }
        }
        self.save(client).await;
    }

    /// Reports whether an object belongs to the present release, or is needed to roll back.
    ///
    /// That includes the objects of a service that no release has, since nothing is known of them.
    pub(in crate::up) fn needs(&self, object: &Value) -> bool {
        let wanted = identity(object);
        match object["type"].text() {
            TYPE => return self.releases.iter().any(|it| self.secret_name(it) == wanted.1),
            per_service::TYPE => return !self.unsaved.is_empty(),
            _ => {}
        }

        let name = object.label(WORKLOAD_LABEL).unwrap_or_default();
        let present = self.good().next().or(self.latest()).and_then(|it| it.services.get(name));
        let mut good = self.good().filter_map(|release| release.services.get(name));
        match present {
            _ if good.any(|service| service.stores.contains(&wanted)) => true,
            Some(service) => {
                service.stores.contains(&wanted)
                    || service.objects.iter().any(|own| identity(own) == wanted)
            }
            None => self.releases.iter().all(|release| !release.services.contains_key(name)),
        }
    }

    /// Returns the table of `isopod releases`.
    pub(in crate::up) fn table(&self) -> String {
        let present = self.good().next().map(|release| release.number);
        let mut text = "RELEASE\tCREATED\tBY\tOUTCOME\tNOTE\n".to_owned();
        for release in self.releases.iter().rev() {
            let outcome = match release.outcome {
                Outcome::Good if present == Some(release.number) => "good (current)",
                Outcome::Good => "good",
                Outcome::Failed => "failed",
                Outcome::Pending => "unfinished",
            };
            let note = match release.rollback_to {
                Some(number) if release.cause.is_empty() => format!("rollback to {number}"),
                _ => sanitize(&release.cause),
            };
            let (age, author) = (ago(release.time()), sanitize(&release.author));
            text += &format!("{}\t{age}\t{author}\t{outcome}\t{note}\n", release.number);
        }
        align(&text)
    }

    /// Returns the releases as JSON, without their objects.
    pub(in crate::up) fn summaries(&self) -> Value {
        let present = self.good().next().map(|release| release.number);
        let image = |it: &ServiceRelease| {
            let container = &it.controller()["spec"]["template"]["spec"]["containers"][0];
            (it.service.clone(), json!({"image": container["image"], "is_job": it.is_job()}))
        };
        let summary = |release: &Release| {
            json!({
                "number": release.number,
                "author": {"name": release.author, "time": release.time().rfc3339()},
                "origin": release.rollback_to.map_or(json!("up"), |to| json!({"rollback": to})),
                "outcome": release.outcome,
                "cause": release.cause,
                "is_current": present == Some(release.number),
                "services": Value::from_iter(release.services.values().map(image)),
            })
        };
        self.releases.iter().map(summary).collect()
    }

    /// Returns the value of the project's label.
    fn project(&self) -> &str {
        self.query.labels.split_once('=').map_or("", |(_, value)| value)
    }

    fn secret_name(&self, release: &Release) -> String {
        format!("{}--release-{}", object_name(self.project()), release.number)
    }

    /// Stores the changed releases. A user who may not write Secrets can still deploy.
    async fn save(&mut self, client: &Client) {
        for release in self.releases.iter().filter(|it| self.unsaved.contains(&it.number)) {
            let metadata = json!({
                "name": self.secret_name(release),
                "namespace": self.query.namespace,
                "labels": {PROJECT_LABEL: self.project()},
            });
            let data = json!({KEY: STANDARD.encode(json!(release).to_string())});
            let secret = json!({"apiVersion": "v1", "kind": "Secret", "type": TYPE,
                "metadata": metadata, "data": data});

            if let Err(error) = rollout::apply_object(client, &secret).await {
                return warn(format!("release {} is not recorded: {error:#}", release.number));
            }
        }
        self.unsaved.clear();
    }
}

/// Reads the project's Secrets of one type.
async fn read_secrets<T: DeserializeOwned>(
    client: &Client,
    query: &Query,
    kind: &str,
) -> Result<Vec<T>> {
    #[derive(Deserialize)]
    struct Header {
        version: u32,
    }

    let own = Query { fields: format!("type={kind}"), ..query.clone() };
    let secrets = match client.list(&Resource::SECRETS, &own).await {
        Err(error) if error.code() == 403 => Vec::new(),
        listed => listed.context("cannot read the project's releases")?,
    };

    let mut records = Vec::new();
    for secret in secrets {
        let text = STANDARD.decode(secret["data"][KEY].text()).unwrap_or_default();
        if serde_json::from_slice::<Header>(&text).is_ok_and(|header| header.version > VERSION) {
            bail!("secret/{} was written by a newer isopod", secret.name());
        }
        match serde_json::from_slice(&text) {
            Ok(record) => records.push(record),
            Err(error) => warn(format!("ignoring the damaged secret/{}: {error}", secret.name())),
        }
    }
    Ok(records)
}

fn identity(object: &Value) -> (String, String) {
    (object["kind"].text().to_owned(), object.name().to_owned())
}
