//! `compose stop`, `start`, `restart` and `scale` for a project on a cluster.
//!
//! A pod cannot be stopped, so its controller is told to have none. `restart` does not just delete
//! the pods: their successors would start while they still write to their volumes.

mod controller;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
pub(super) use controller::{Controller, ControllerKind, claim_name, host_path, view};
use isopod_compose_executor::exposure::is_data_image;
use isopod_kube_client::{Client, Patch, Query, Resource};
use isopod_kube_compose::ANONYMOUS_VOLUME;
use isopod_kube_types::{Meta, PartialObject, merge_patch};
use isopod_kube_workload::extension::{RUN_ONCE, SINGLETON};
use isopod_kube_workload::object_name;
use serde_json::Value;

use super::causes::Kubectl;
use super::compose::rollout::Options;
use super::compose::{self, History, lock, removal, unmounted, volumes};
use super::{DEFAULT_WAIT_TIMEOUT, Deployed, jobs, readiness};
use crate::console::stdout;

/// On a stopped Deployment: its replicas. On a DaemonSet, a node selector that no node meets.
const STOPPED: &str = "isopod.io/stopped";

/// A project's controllers by the names of their objects, with their dependencies.
pub(super) struct Controllers {
    query: Query,
    all: BTreeMap<String, Controller>,
    dependencies: BTreeMap<String, BTreeSet<String>>,
    /// The scheduled jobs with a scale of 0, which are suspended without a stop.
    disabled: BTreeSet<String>,
}

/// The services that a command stops or starts, and its terms.
pub struct Selection<'a> {
    /// Their names, or none for all.
    pub services: &'a [String],
    /// Whether the steps are only printed.
    pub is_dry_run: bool,
    /// The user's time for services to become ready.
    pub timeout: Option<Duration>,
}

impl Deployed {
    /// Stops services, dependents first.
    pub async fn stop(&self, selection: &Selection<'_>) -> Result<()> {
        self.act(selection, "stop", async |client, controllers, selected| {
            self.check_no_discard(&selected, "`down`").await?;
            controllers.stop(client, &selected).await
        })
        .await
    }

    /// Starts services with their dependencies.
    pub async fn start(&self, selection: &Selection<'_>) -> Result<()> {
        let options = Options::new(&self.address, selection.timeout);
        self.act(selection, "start", async |client, controllers, selected| {
            controllers.start(client, &controllers.with_dependencies(selected), &options).await
        })
        .await
    }

    /// Stops services, and starts them again.
    pub async fn restart(&self, selection: &Selection<'_>) -> Result<()> {
        let options = Options::new(&self.address, selection.timeout);
        self.act(selection, "restart", async |client, controllers, selected| {
            self.check_no_discard(&selected, "`down`").await?;
            controllers.stop(client, &selected).await?;
            controllers.start(client, &selected, &options).await
        })
        .await
    }

    /// Starts the stopped services among those named, or among all. It runs no job.
    pub(super) async fn start_stopped(
        &self,
        named: &[String],
        timeout: Option<Duration>,
    ) -> Result<()> {
        let Self { connection, query, name, .. } = self;
        let client = &connection.client;
        let controllers = Controllers::read(client, query).await?;

        let named = BTreeSet::from_iter(named.iter().map(|it| object_name(it)));
        let mut stopped = controllers.names();
        stopped.retain(|it| {
            controllers.all[it].is_stopped() && (named.is_empty() || named.contains(it))
        });
        if stopped.is_empty() {
            return Ok(());
        }
        let options = Options::new(&self.address, timeout);
        lock::hold(client, name, query, "start", controllers.start(client, &stopped, &options))
            .await
    }

    /// Sets numbers of replicas.
    pub async fn scale(&self, replicas: &BTreeMap<String, u32>) -> Result<()> {
        let Self { connection, query, name, .. } = self;
        let client = &connection.client;
        let is_guarded = isopod_app::parent_of(name).is_none();
        let work = async {
            let controllers = Controllers::read(client, query).await?;
            let claims = volumes::Deployed::read(client, query).await?.claims;
            let claims = claims.iter().map(view::<PartialObject>);
            let anonymous =
                Vec::from_iter(claims.filter(|it| it.annotation(ANONYMOUS_VOLUME).is_some()));

            let mut changes = Vec::new();
            for (service, &count) in replicas {
                let controller = controllers.get(service)?;
                ensure!(
                    controller.kind() == ControllerKind::Deployment,
                    "{service} is a job or a global service"
                );
                let is_singleton =
                    controller.template().metadata.annotations.get_str(SINGLETON) == Some("true");
                ensure!(
                    count <= 1 || !is_singleton,
                    "{service} has the label {SINGLETON}, which allows only one replica"
                );
                let has_anonymous =
                    controller.claims().any(|name| anonymous.iter().any(|it| it.name() == name));
                ensure!(
                    i64::from(count) <= controller.replicas().max(1) || !has_anonymous,
                    "{service} has an anonymous volume, which replicas cannot share: name the \
                     volume, or use `up --scale` to give each an empty one"
                );
                let is_database = is_data_image(controller.image())
                    && controller
                        .written_volumes()
                        .any(|it| claim_name(it).or(host_path(it)).is_some());
                ensure!(
                    count <= 1 || controller.replicas() > 1 || !is_database || !is_guarded,
                    "several replicas of {service} would write to its data, and destroy it: use \
                     `up --scale`, which names the consent"
                );
                changes.push((controller, count));
            }

            let shrinking = changes.iter().filter(|(it, count)| i64::from(*count) < it.replicas());
            let shrinking = shrinking.map(|(it, _)| it.workload().to_owned()).collect();
            self.check_no_discard(&shrinking, "`up --scale`").await?;

            let mut scaled = Vec::new();
            for (controller, count) in changes {
                let mut new = controller.clone();
                new.metadata.annotations.remove(STOPPED);
                new.spec.replicas = Some(count.into());
                scaled.push((Resource::DEPLOYMENTS, controller.change_to(client, &new).await?));
                writeln!(stdout(), "deployment/{} scaled to {count}", controller.name())?;
            }
            readiness::wait(client, &mut scaled, DEFAULT_WAIT_TIMEOUT, Kubectl::of(&self.address))
                .await
        };
        lock::hold(client, name, query, "scale", work).await
    }

    /// Fails if the pods of some services have data outside any volume. `alternative` takes a consent.
    async fn check_no_discard(&self, services: &BTreeSet<String>, alternative: &str) -> Result<()> {
        let losses =
            unmounted::losses_of(&self.connection.client, &self.name, &self.query, services);
        unmounted::refuse(&Box::pin(losses).await?, alternative)
    }

    /// Runs an action on the selected services, with the project's lock.
    async fn act(
        &self,
        selection: &Selection<'_>,
        verb: &str,
        action: impl AsyncFnOnce(&Client, &Controllers, BTreeSet<String>) -> Result<()>,
    ) -> Result<()> {
        let Self { connection, query, name, .. } = self;
        let client = &connection.client;
        let work = async {
            let controllers = Controllers::read(client, query).await?;
            ensure!(!controllers.all.is_empty(), "{name} is not deployed: run `isopod up`");
            for service in selection.services {
                controllers.get(service)?;
            }

            let mut selected =
                BTreeSet::from_iter(selection.services.iter().map(|it| object_name(it)));
            if selected.is_empty() {
                selected = controllers.names();
            }
            if selection.is_dry_run {
                return selected.iter().try_for_each(|it| Ok(writeln!(stdout(), "{verb} {it}")?));
            }
            action(client, &controllers, selected).await
        };
        lock::hold(client, name, query, verb, work).await
    }
}

impl Controllers {
    pub(super) async fn read(client: &Client, query: &Query) -> Result<Self> {
        let named = |it: Controller| (it.workload().to_owned(), it);
        let controllers = volumes::Deployed::read(client, query).await?.controllers;
        let services = History::read(client, query).await?.present();
        let disabled = services.iter().filter(|(_, it)| it.controller()["spec"]["suspend"] == true);
        Ok(Self {
            disabled: disabled.map(|(name, _)| name.clone()).collect(),
            query: query.clone(),
            all: controllers
                .iter()
                .map(view)
                .map(named)
                .filter(|(name, _)| !name.is_empty())
                .collect(),
            dependencies: services.into_iter().map(|(name, it)| (name, it.dependencies)).collect(),
        })
    }

    pub(super) fn names(&self) -> BTreeSet<String> {
        self.all.keys().cloned().collect()
    }

    pub(super) fn get(&self, service: &str) -> Result<&Controller> {
        self.all.get(&object_name(service)).with_context(|| {
            format!("service {service:?} is not deployed on the cluster: run `isopod up {service}`")
        })
    }

    /// Stops services, dependents first, and waits until their pods have ended.
    pub(super) async fn stop(&self, client: &Client, selected: &BTreeSet<String>) -> Result<()> {
        for layer in self.layers(selected).iter().rev() {
            for name in layer {
                self.all[*name].suspend(client).await?;
            }

            let mut active = compose::of_services(&self.query, layer);
            // The pods of a finished Job stay.
            "status.phase!=Succeeded,status.phase!=Failed".clone_into(&mut active.fields);
            removal::await_absence(client, &Resource::PODS, &active).await?;
            layer.iter().try_for_each(|name| writeln!(stdout(), "{name} stopped"))?;
        }
        Ok(())
    }

    /// Starts services, each once those that it depends on are ready.
    pub(super) async fn start(
        &self,
        client: &Client,
        selected: &BTreeSet<String>,
        options: &Options,
    ) -> Result<()> {
        let selected = selected - &self.disabled;
        for layer in self.layers(&selected) {
            let mut started = Vec::new();
            for name in &layer {
                let controller = &self.all[*name];
                let resumed = controller.resume_now(client).await?;
                // A container that runs once is never ready again after its end.
                let runs_once = controller.spec.template.metadata.annotation(RUN_ONCE).is_some();
                let is_job =
                    matches!(controller.kind(), ControllerKind::Job | ControllerKind::CronJob);
                if !is_job && !runs_once {
                    started.push((controller.resource(), resumed));
                }
            }

            readiness::wait(client, &mut started, options.timeout, options.kubectl.clone()).await?;
            layer.iter().try_for_each(|name| writeln!(stdout(), "{name} started"))?;
        }
        Ok(())
    }

    fn with_dependencies(&self, mut selected: BTreeSet<String>) -> BTreeSet<String> {
        loop {
            let needed = selected.iter().filter_map(|name| self.dependencies.get(name)).flatten();
            let missing = needed.filter(|it| self.all.contains_key(*it) && !selected.contains(*it));
            let missing = Vec::from_iter(missing.cloned());
            if missing.is_empty() {
                return selected;
            }
            selected.extend(missing);
        }
    }

    /// Groups services so that each depends only on those of earlier groups.
    pub(super) fn layers<'a>(&self, selected: &'a BTreeSet<String>) -> Vec<Vec<&'a String>> {
        let mut rest = Vec::from_iter(selected.iter().filter(|it| self.all.contains_key(*it)));
        let mut layers = Vec::new();
        while !rest.is_empty() {
            let is_free = |name: &&String| {
                self.dependencies.get(*name).into_iter().flatten().all(|it| !rest.contains(&it))
            };
            let (free, waiting): (Vec<_>, Vec<_>) = rest.iter().copied().partition(is_free);
            // Services of different releases can form a cycle.
            if free.is_empty() {
                layers.push(waiting);
                break;
            }
            layers.push(free);
            rest = waiting;
        }
        layers
    }
}

/// Undoes a stop, and returns the controller as it is then.
pub(super) async fn resume(client: &Client, object: &Value) -> Result<Value> {
    let old: Controller = view(object);
    let mut new = old.clone();
    let replicas = old.annotation(STOPPED).and_then(|count| count.parse::<u32>().ok());
    if let Some(replicas) = replicas.filter(|_| old.spec.replicas == Some(0)) {
        new.metadata.annotations.remove(STOPPED);
        new.spec.replicas = Some(replicas.into());
    }
    new.spec.template.spec.node_selector.remove(STOPPED);
    new.spec.suspend = old.spec.suspend.map(|_| false);
    if old.kind() == ControllerKind::CronJob && old.spec.suspend == Some(true) {
        jobs::skip_past_times(client, &old.key()).await;
    }

    if new == old { Ok(object.clone()) } else { old.change_to(client, &new).await }
}

impl Controller {
    async fn suspend(&self, client: &Client) -> Result<()> {
        let mut new = self.clone();
        match self.kind() {
            ControllerKind::Deployment if self.replicas() > 0 => {
                new.metadata.annotations.insert(STOPPED, self.replicas().to_string());
                new.spec.replicas = Some(0);
            }
            ControllerKind::DaemonSet => {
                new.spec.template.spec.node_selector.insert(STOPPED, "true")
            }
            ControllerKind::Job if !self.has_ended() => new.spec.suspend = Some(true),
            ControllerKind::CronJob => {
                new.spec.suspend = Some(true);
                self.change_to(client, &new).await?;
                return jobs::stop_runs(client, &self.key()).await;
            }
            _ => return Ok(()),
        }
        self.change_to(client, &new).await.map(drop)
    }

    /// Reports whether it is a service or a schedule that `stop` has suspended.
    pub(super) fn is_stopped(&self) -> bool {
        match self.kind() {
            ControllerKind::Deployment => {
                self.replicas() == 0 && self.annotation(STOPPED).is_some()
            }
            ControllerKind::DaemonSet => {
                self.spec.template.spec.node_selector.get(STOPPED).is_some()
            }
            ControllerKind::CronJob => self.spec.suspend == Some(true),
            _ => false,
        }
    }

    /// Returns the number of replicas that a Deployment has, or had before it was stopped.
    pub(super) fn replicas_when_started(&self) -> Option<u32> {
        let before_stop = self.annotation(STOPPED).filter(|_| self.is_stopped());
        before_stop.and_then(|count| count.parse().ok()).or(self.spec.replicas?.try_into().ok())
    }

    /// Reads it again, and undoes a stop.
    pub(super) async fn resume_now(&self, client: &Client) -> Result<Value> {
        resume(client, &client.get(&self.resource(), &self.key()).await?).await
    }

    /// Patches the fields that differ in `new`, and returns the whole object as it is then.
    async fn change_to(&self, client: &Client, new: &Self) -> Result<Value> {
        let patch = merge_patch(self, new).unwrap_or_else(|| serde_json::Map::new().into());
        let patched = client.patch(&self.resource().path(&self.key()), Patch::Merge, &patch).await;
        patched
            .with_context(|| format!("cannot change {}/{}", self.kind.to_lowercase(), self.name()))
    }
}
