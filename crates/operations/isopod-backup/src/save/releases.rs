//! Notices a release between the inventory and the reading of an application's data.
//!
//! The application's lock keeps releases out only while the data is read, and only those of `isopod
//! up`. A comparison finds the earlier ones, and those of other tools.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use isopod_app_cluster::backups::Listed;
use isopod_client::api::apps::{Application, Lookup};
use isopod_docker_types::{ContainerSummary, Filters};

use super::inventory::Inventory;
use super::pushed::PushedSource;
use super::units::{Scope, Unit};
use crate::cluster::Cluster;
use crate::engine::{CONFIG_HASH_LABEL, Engine, PROJECT_LABEL, TASK_LABEL, is_one_off};

/// The facts about each scope that every release changes. They are only compared.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Releases(BTreeMap<Scope, BTreeSet<String>>);

impl Releases {
    /// Takes an inventory, and returns it with the releases that it describes.
    pub(super) fn around(
        engine: &Engine,
        take: impl FnOnce() -> Result<Inventory>,
    ) -> Result<(Inventory, Self)> {
        let before = Self::observe(engine)?;
        let inventory = take()?;
        let mut after = Self::observe(engine)?;

        // Where a release came between, the inventory may mix the old and the new one. A random fact
        // makes such a scope differ from every later observation.
        let scopes = BTreeSet::from_iter(before.0.keys().chain(after.0.keys()).cloned());
        for scope in scopes {
            if before.0.get(&scope) != after.0.get(&scope) {
                after.add(scope, isopod_base::id::full());
            }
        }

        if let Some(cluster) = inventory.server() {
            after.add_cluster(cluster, "")?;
        }
        Ok((inventory, after))
    }

    /// Returns the present facts of a unit's scopes. It asks only about those, since a site may have
    /// hundreds of units.
    pub(super) fn observe_unit(
        engine: &Engine,
        inventory: &Inventory,
        unit: &Unit,
    ) -> Result<Self> {
        let mut releases = Self::default();
        for scope in &unit.scopes {
            let mut filters = Filters::default();
            match scope {
                Scope::Project(name) => filters.add("label", format!("{PROJECT_LABEL}={name}")),
                // This also matches longer names, whose facts are dropped below.
                Scope::Container(name) => filters.add("name", name),
                Scope::Stack(_) | Scope::Namespace(_) | Scope::Network(_) => continue,
            }
            for container in engine.run(engine.client.containers().list(true, &filters))? {
                releases.add_container(&container);
            }
        }

        for name in unit.projects() {
            // An unreadable record has no facts, here as in the inventory, where it is a gap.
            if let Ok(Lookup::Known(record)) = engine.run(engine.client.apps().find(name)) {
                releases.add_record(&record);
            }
        }

        // Only a server may read the cluster's records, and only it saves the objects that they describe.
        if let Some(cluster) = inventory.server() {
            unit.namespaces().try_for_each(|namespace| releases.add_cluster(cluster, namespace))?;
        }
        Ok(releases.of(&unit.scopes))
    }

    /// Returns the present facts of the whole engine.
    fn observe(engine: &Engine) -> Result<Self> {
        let mut releases = Self::default();
        for container in engine.select_containers(|_| true)? {
            releases.add_container(&container);
        }

        // The error can be dropped here, because the inventory reports a failed listing as a gap.
        if let Ok(listing) = engine.run(engine.client.apps().list_readable()) {
            listing.records.iter().for_each(|application| releases.add_record(application));
        }
        Ok(releases)
    }

    pub(super) fn of(&self, scopes: &BTreeSet<Scope>) -> Self {
        let entries = scopes.iter().filter_map(|scope| self.0.get_key_value(scope));
        Self(entries.map(|(scope, facts)| (scope.clone(), facts.clone())).collect())
    }

    fn add(&mut self, scope: Scope, fact: String) {
        self.0.entry(scope).or_default().insert(fact);
    }

    fn add_container(&mut self, container: &ContainerSummary) {
        let labels = &container.labels;
        if is_one_off(labels) || labels.contains_key(TASK_LABEL) {
            return;
        }

        let scope = match labels.get(PROJECT_LABEL) {
            Some(name) if labels.contains_key(CONFIG_HASH_LABEL) => Scope::Project(name.clone()),
            // `docker run` has taken the label from an image that compose built.
            Some(_) => return,
            None => Scope::Container(crate::engine::summary_name(container).to_owned()),
        };
        // A restore would not start a container that the inventory saw before its first start.
        let has_started = container.state != "created";
        self.add(scope, format!("container {} {has_started}", container.id));
    }

    /// The outcome of a release is left out, because taking the lock may settle it.
    fn add_record(&mut self, application: &Application) {
        let Application { name, place, current, transaction, releases, .. } = application;
        let scope = Scope::Project(name.clone());
        let last = releases.last().map(|release| (release.number, &release.request_id));
        self.add(scope.clone(), format!("record {place:?} {current:?} {last:?} {transaction:?}"));

        // A push changes the project's files before it takes the lock.
        if let Some(source) = PushedSource::of(application) {
            // An unreadable state is compared as `None`. Saving that file reports it as a gap.
            let state = std::fs::read_to_string(source.state()).ok();
            self.add(scope, format!("source {state:?}"));
        }
    }

    /// Adds the facts of a namespace, or of all for an empty name.
    fn add_cluster(&mut self, cluster: &Cluster, only: &str) -> Result<()> {
        for Listed { name, namespace, revision, id: _ } in cluster.applications(only)? {
            self.add(Scope::Namespace(namespace), format!("record {name} {revision}"));
        }
        Ok(())
    }
}
