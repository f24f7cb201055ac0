//! The record of an application on a cluster, with the models of its kept releases.
//!
//! Each is a Secret in the project's namespace. `crates/apps/DESIGN.md` has their formats and order.

mod earlier;
mod per_service;
mod retired;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use isopod_base::times::Timestamp;
use isopod_client::api::apps::{Application, Outcome, Place, Release, Source};
use isopod_kube_client::{Client, Key, Object, Query, Resource};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_types::Json;
use isopod_kube_types::core::Secret;
use isopod_kube_workload::{WORKLOAD_LABEL, object_name};
use isopod_transaction::history::{self, Healths};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(crate) use self::retired::Retired;
use super::document::{self, Slot};
use super::model::identity;
pub(crate) use super::model::{ServiceRelease, Services, summarize};
use super::release::Task;
use super::{rollout, warn};

pub(super) const RECORD_TYPE: &str = "isopod.io/application";
const MODEL_TYPE: &str = "isopod.io/release-model";
pub(crate) const SOURCE_TYPE: &str = "isopod.io/release-source";
const CANCEL_TYPE: &str = "isopod.io/release-cancel";
/// The number of entries beside the kept releases. The record must fit a Secret's 1 MiB.
const EXPIRED_MAX: usize = 20;
const SOURCE_BYTES_MAX: usize = 1000 << 10;

#[derive(Serialize, Deserialize)]
struct Record {
    application: Application,
    /// The work of the open transaction.
    task: Option<Task>,
    retired: Option<Retired>,
}

#[derive(Serialize, Deserialize)]
struct Model {
    number: u64,
    services: Services,
}

/// The releases of a project.
pub(crate) struct History {
    pub(super) query: Query,
    pub(crate) application: Application,
    pub(super) task: Option<Task>,
    pub(crate) retired: Retired,
    models: BTreeMap<u64, Services>,
    /// The numbers of the models that differ from their Secrets.
    unsaved: BTreeSet<u64>,
    storage: Storage,
}

/// The state of the record's Secret.
#[derive(PartialEq, Eq)]
enum Storage {
    Absent,
    /// It has this `resourceVersion`. A driver that has lost the lock therefore cannot write it.
    Stored(String),
    /// The user may not write it, and can still deploy.
    Forbidden,
}

impl History {
    pub(crate) async fn read(client: &Client, query: &Query) -> Result<Self> {
        // The record comes first: a model is written before the record that names it.
        let record = list(client, query, RECORD_TYPE).await?.pop();
        let (models, per_service) = tokio::try_join!(
            list(client, query, MODEL_TYPE),
            list(client, query, per_service::TYPE)
        )?;

        let mut history = Self::new(query);
        let mut earlier = Vec::new();
        if let Some(secret) = record {
            let Record { application, task, retired } = document::decode(&secret)?;
            history.retired = retired.unwrap_or_else(|| Retired::unknown(&application));
            // Nodes do not learn of a deletion, so their earlier lines may be a namesake's.
            let created_s = secret.metadata.creation_timestamp.map_or(0, |time| time.seconds());
            history.retired.since_s = history.retired.since_s.max(created_s);
            history.application = application;
            history.task = task;
            history.storage = Storage::Stored(secret.metadata.resource_version);
            for secret in &models {
                let Model { number, services } = document::decode(secret)?;
                history.models.insert(number, services);
            }
        } else {
            earlier = earlier::decode(&list(client, query, earlier::TYPE).await?)?;
        }

        if earlier.is_empty() {
            earlier = per_service::migrate(&earlier::decode(&per_service)?);
        }
        earlier::adopt(&mut history, earlier);
        Ok(history)
    }

    fn new(query: &Query) -> Self {
        let mut application = Application::new(project(query));
        application.place = Place::Cluster { namespace: query.namespace.clone() };
        Self {
            query: query.clone(),
            application,
            task: None,
            retired: Retired::default(),
            models: BTreeMap::new(),
            unsaved: BTreeSet::new(),
            storage: Storage::Absent,
        }
    }

    /// Returns the names of the services, which their objects may have only in a shortened form.
    pub(crate) fn services(&self) -> impl Iterator<Item = &String> {
        self.application.releases.iter().flat_map(|release| release.services.keys())
    }

    /// Returns the release to go back to if the next one fails.
    pub(super) fn fallback(&self) -> Option<u64> {
        history::fallback(&self.application, &Healths::new())
    }

    /// Returns the services of the last good release, or of the last attempt if none was good.
    pub(crate) fn present(&self) -> Services {
        self.present_model().cloned().unwrap_or_default()
    }

    /// Returns the release that ran at a time, if it is kept, and gave one of some services other
    /// secrets than it has now.
    pub(crate) fn release_with_other_secrets(
        &self,
        time: Timestamp,
        services: &[&str],
    ) -> Option<u64> {
        let ran_by_then = |release: &&Release| {
            let began = Timestamp::parse(&release.author.time);
            release.outcome == Outcome::Good && began.is_ok_and(|it| it.seconds() <= time.seconds())
        };
        let number = self.application.releases.iter().rfind(ran_by_then)?.number;

        let (then, now) = (self.models.get(&number)?, self.present_model()?);
        let differs = |name: &&str| {
            then.get(*name)
                .zip(now.get(*name))
                .is_some_and(|(then, now)| then.has_other_secrets(now))
        };
        services.iter().any(differs).then_some(number)
    }

    /// Reports whether a release gives a service the files and secrets that it has now.
    pub(crate) fn has_present_stores(&self, number: u64, name: &str) -> bool {
        let [then, now] = [self.models.get(&number), self.present_model()].map(|it| it?.get(name));
        then.zip(now)
            .is_some_and(|(then, now)| then.mounted_stores().is_subset(&now.mounted_stores()))
    }

    fn present_model(&self) -> Option<&Services> {
        let last = self.application.releases.last().map(|release| release.number);
        self.models.get(&self.fallback().or(last)?)
    }

    pub(super) fn model(&self, number: u64) -> Result<&Services> {
        let missing = || format!("secret/{} was deleted", self.model_name(number));
        self.models.get(&number).with_context(missing)
    }

    pub(super) fn set_model(&mut self, number: u64, services: Services) {
        self.models.insert(number, services);
        self.unsaved.insert(number);
    }

    /// Marks the services in the models that the record has come to know as jobs.
    pub(super) fn copy_job_marks(&mut self) {
        for release in &self.application.releases {
            for service in
                self.models.get_mut(&release.number).into_iter().flat_map(Services::values_mut)
            {
                let is_job = release.services.get(&service.service).is_some_and(|it| it.is_job);
                if is_job && !service.is_job() && service.controller()["kind"] != "CronJob" {
                    service.has_completed = true;
                    self.unsaved.insert(release.number);
                }
            }
        }
    }

    /// Appends a release that ran on an engine, with its `services` if it can still be reached.
    pub(crate) fn import(&mut self, mut entry: Release, services: Option<Services>) {
        entry.is_kept = services.is_some();
        entry.has_stayed = false;
        entry.copies.clear();
        if let Some(services) = services {
            for (name, converted) in summarize(&services) {
                let Some(own) = entry.services.get_mut(&name) else { continue };
                own.config_hash = converted.config_hash;
                own.image = converted.image;
                own.image_id = converted.image_id;
            }
            self.set_model(entry.number, services);
        }
        self.application.releases.push(entry);
    }

    /// Removes services that `down` has deleted, so that no rollback brings them back.
    pub(super) async fn forget(&mut self, client: &Client, names: &[String]) -> Result<()> {
        for release in &mut self.application.releases {
            release.services.retain(|service, _| !names.contains(&object_name(service)));
        }
        for (number, services) in &mut self.models {
            if services.extract_if(.., |name, _| names.contains(name)).count() > 0 {
                self.unsaved.insert(*number);
            }
        }
        if self.application.releases.is_empty() { Ok(()) } else { self.save(client).await }
    }

    /// Reports whether an object belongs to the present release, or is needed to roll back.
    ///
    /// That includes the objects of a service that no release has, since nothing is known of them.
    pub(super) fn needs(&self, object: &Value) -> bool {
        let wanted = identity(object);
        let kept = || self.application.releases.iter().filter(|release| release.is_kept);
        match object["type"].text() {
            RECORD_TYPE => return true,
            MODEL_TYPE => return kept().any(|it| self.model_name(it.number) == wanted.1),
            SOURCE_TYPE => {
                let mut services = kept().flat_map(|release| release.services.values());
                return services.any(|service| self.source_name(&service.source_id) == wanted.1);
            }
            CANCEL_TYPE => return false,
            earlier::TYPE | per_service::TYPE => return !self.is_stored(),
            _ => {}
        }

        let name = object.label(WORKLOAD_LABEL).unwrap_or_default();
        let mut versions = kept().filter_map(|it| self.models.get(&it.number)?.get(name));
        match self.present_model().and_then(|services| services.get(name)) {
            _ if versions.any(|service| service.stores.contains(&wanted)) => true,
            Some(service) => service.objects.iter().any(|own| identity(own) == wanted),
            None => self.services().all(|service| object_name(service) != name),
        }
    }

    /// Adds the values of the expired sources among `objects` to the record, unless a kept one has them.
    pub(super) async fn retire_values(
        &mut self,
        client: &Client,
        objects: &[(Resource, Value)],
    ) -> Result<()> {
        let (mut kept, mut expired) = (Vec::new(), Vec::new());
        let mut retired = self.retired.clone();
        let now_s = Timestamp::now().seconds();
        for (_, object) in objects.iter().filter(|(_, it)| it["type"] == SOURCE_TYPE) {
            match (document::decode::<Source>(&Secret::from_json(object)?), self.needs(object)) {
                (Ok(source), true) => kept.extend(source.stored),
                (Ok(source), false) => expired.extend(source.stored),
                (Err(_), true) => {}
                // A damaged source is deleted like any other, and its values are then unknown.
                (Err(_), false) => retired.since_s = now_s,
            }
        }
        expired.retain(|(_, old)| kept.iter().all(|(_, it)| it.value != old.value));

        retired.add(expired, now_s);
        if retired == self.retired {
            return Ok(());
        }
        self.retired = retired;
        self.save(client).await
    }

    /// Reports whether another driver could continue from what was saved.
    pub(super) fn is_stored(&self) -> bool {
        matches!(self.storage, Storage::Stored(_))
    }

    /// Stores the changed models, and then the record.
    pub(crate) async fn save(&mut self, client: &Client) -> Result<()> {
        let mut expired = self.application.releases.iter().rev().filter(|it| !it.is_kept);
        if let Some(newest_surplus) = expired.nth(EXPIRED_MAX).map(|release| release.number) {
            self.application.releases.retain(|it| it.is_kept || it.number > newest_surplus);
        }
        if self.storage == Storage::Forbidden {
            return Ok(());
        }

        match self.write(client).await {
            Err(error) if super::status_of(&error) == Some(403) => {
                warn(format!("the release is not recorded: {error:#}"));
                self.storage = Storage::Forbidden;
                Ok(())
            }
            written => written.context("cannot record the release"),
        }
    }

    async fn write(&mut self, client: &Client) -> Result<()> {
        for number in self.unsaved.clone() {
            let model = Model { number, services: self.model(number)?.clone() };
            let slot = self.slot(&self.model_name(number), MODEL_TYPE);
            rollout::apply_object(client, &document::encode(&slot, &model)?).await?;
            self.unsaved.remove(&number);
        }

        let task = self.task.clone().filter(|_| self.application.transaction.is_some());
        let is_restoring = task.as_ref().is_some_and(|task| task.restore_from.is_some());
        let record = Record {
            application: self.application.clone(),
            task,
            retired: Some(self.retired.clone()),
        };
        let slot = self.slot(&self.name("record"), RECORD_TYPE);
        let saved = if let Storage::Stored(revision) = &self.storage {
            let secret =
                document::encode_record(&Slot { revision, ..slot }, &record, is_restoring)?;
            client.update(&Resource::SECRETS, &secret).await?
        } else {
            client.create(&Resource::SECRETS, &document::encode(&slot, &record)?).await?
        };
        self.storage = Storage::Stored(Secret::from_json(&saved)?.metadata.resource_version);
        Ok(())
    }

    pub(crate) async fn source(&self, client: &Client, id: &str) -> Result<Option<Source>> {
        let key = Key::new(&self.query.namespace, &self.source_name(id));
        let Some(secret) = client.find(&Resource::SECRETS, &key).await? else { return Ok(None) };
        document::decode(&Secret::from_json(&secret)?).map(Some)
    }

    /// Stores a source. Returns `false` if it is too large, or the user may not store it.
    pub(crate) async fn add_source(
        &self,
        client: &Client,
        id: &str,
        source: &Source,
    ) -> Result<bool> {
        if serde_json::to_vec(source)?.len() > SOURCE_BYTES_MAX {
            warn("the project's files are too large to store, so `env set` will need them");
            return Ok(false);
        }

        let secret = document::encode(&self.slot(&self.source_name(id), SOURCE_TYPE), source)?;
        match rollout::apply_object(client, &secret).await {
            // Saving the record warns of that.
            Err(error) if super::status_of(&error) == Some(403) => Ok(false),
            stored => stored.map(|()| true).context("cannot store the project's files"),
        }
    }

    /// Asks for the end of the release that a request has begun. A later release is not affected.
    pub(super) async fn cancel(&self, client: &Client, request_id: &str) -> Result<()> {
        let slot = self.slot(&self.name("cancel"), CANCEL_TYPE);
        rollout::apply_object(client, &document::encode(&slot, &request_id)?).await
    }

    pub(super) async fn is_canceled(&self, client: &Client, request_id: &str) -> Result<bool> {
        let key = Key::new(&self.query.namespace, &self.name("cancel"));
        let Some(secret) = client.find(&Resource::SECRETS, &key).await? else { return Ok(false) };
        Ok(document::decode::<String>(&Secret::from_json(&secret)?)? == request_id)
    }

    pub(super) fn record_key(&self) -> Key {
        Key::new(&self.query.namespace, &self.name("record"))
    }

    fn name(&self, suffix: &str) -> String {
        format!("{}--{suffix}", object_name(project(&self.query)))
    }

    fn source_name(&self, id: &str) -> String {
        self.name(&format!("source-{id}"))
    }

    fn model_name(&self, number: u64) -> String {
        self.name(&format!("model-{number}"))
    }

    fn slot<'a>(&'a self, name: &str, kind: &'a str) -> Slot<'a> {
        let key = Key::new(&self.query.namespace, name);
        Slot { key, kind, label: (PROJECT_LABEL, project(&self.query)), revision: "" }
    }
}

/// Returns the records of all applications, and the reason for each that cannot be read.
pub(crate) async fn all_records(client: &Client) -> Result<Vec<Result<Application, String>>> {
    let secrets = list(client, &Query::default(), RECORD_TYPE).await?;
    Ok(secrets
        .iter()
        .map(|secret| decode_record(secret).map_err(|error| format!("{error:#}")))
        .collect())
}

/// Returns the values that the pods of a record have had up to a time, from the project's Secrets. It has
/// none if there is no record, or if it or a source is damaged.
pub(super) fn values_until(stores: &[Value], time: Timestamp) -> Retired {
    let of_type = |kind: &'static str| stores.iter().filter(move |it| it["type"] == kind);
    let read = || {
        let secret = Secret::from_json(of_type(RECORD_TYPE).next()?).ok()?;
        let Record { application, retired, .. } = document::decode(&secret).ok()?;
        let mut retired = retired.unwrap_or_else(|| Retired::unknown(&application));
        retired.since_s = retired.since_s.max(secret.metadata.creation_timestamp?.seconds());

        let mut in_use = Vec::new();
        for source in of_type(SOURCE_TYPE) {
            in_use
                .extend(document::decode::<Source>(&Secret::from_json(source).ok()?).ok()?.stored);
        }
        Some(retired.close(in_use, time.seconds()))
    };
    read().unwrap_or_default()
}

/// The same for the project as it is now.
pub(super) async fn values_until_now(client: &Client, query: &Query) -> Result<Retired> {
    Ok(values_until(&client.list(&Resource::SECRETS, query).await?, Timestamp::now()))
}

pub(super) fn decode_record(secret: &Secret) -> Result<Application> {
    document::decode::<Record>(secret).map(|record| record.application)
}

/// Returns the value of the project's label.
fn project(query: &Query) -> &str {
    query.labels.split_once('=').map_or("", |(_, value)| value)
}

/// Lists the project's Secrets of one type.
async fn list(client: &Client, query: &Query, kind: &str) -> Result<Vec<Secret>> {
    let own = Query { fields: format!("type={kind}"), ..query.clone() };
    let secrets = match client.list(&Resource::SECRETS, &own).await {
        Err(error) if error.code() == 403 => Vec::new(),
        listed => listed.context("cannot read the project's releases")?,
    };
    secrets.iter().map(|secret| Ok(Secret::from_json(secret)?)).collect()
}
