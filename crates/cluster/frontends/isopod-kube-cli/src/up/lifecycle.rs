//! `compose stop`, `start`, `restart` and `scale` for a project on a cluster.
//!
//! A pod cannot be stopped, so its controller is told to have none. `restart` does not just delete
//! the pods: their successors would start while they still write to their volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use anyhow::{Context, Result, ensure};
use isopod_command::Parsed;
use isopod_command::output::stdout;
use isopod_compose::MAX_SCALE;
use isopod_kube_client::{Client, Object, Patch, Query, Resource};
use isopod_kube_workload::{WORKLOAD_LABEL, object_name};
use serde_json::{Value, json};

use super::causes::Kubectl;
use super::compose::{self, History, lock, removal, resource_of, volumes};
use super::follow::Deployed;
use super::manifests::label;
use super::{readiness, wait_timeout};

/// On a stopped Deployment: its replicas. On a DaemonSet, a node selector that no node meets.
const STOPPED: &str = "isopod.io/stopped";

/// A project's controllers by the names of their objects, with their dependencies.
pub(super) struct Controllers {
    query: Query,
    all: BTreeMap<String, Value>,
    dependencies: BTreeMap<String, BTreeSet<String>>,
}

pub(super) async fn stop(flags: &Parsed) -> Result<()> {
    act(flags, "stop", async |client, controllers, selected| {
        controllers.stop(client, &selected).await
    })
    .await
}

pub(super) async fn start(flags: &Parsed) -> Result<()> {
    act(flags, "start", async |client, controllers, selected| {
        controllers.start(client, &controllers.with_dependencies(selected), flags).await
    })
    .await
}

pub(super) async fn restart(flags: &Parsed) -> Result<()> {
    act(flags, "restart", async |client, controllers, selected| {
        controllers.stop(client, &selected).await?;
        controllers.start(client, &selected, flags).await
    })
    .await
}

pub(super) async fn scale(flags: &Parsed) -> Result<()> {
    let Deployed { connection, query, name, .. } = Deployed::connect(flags).await?;
    let client = &connection.client;
    let work = async {
        let controllers = Controllers::read(client, &query).await?;
        let mut changes = Vec::new();
        for entry in &flags.operands {
            let parsed =
                entry.split_once('=').and_then(|(name, it)| Some((name, it.parse().ok()?)));
            let parsed = parsed.filter(|(_, count): &(_, u32)| *count <= MAX_SCALE);
            let (service, count) = parsed.with_context(|| {
                format!("invalid {entry:?}: expected SERVICE=COUNT, at most {MAX_SCALE}")
            })?;
            let controller = controllers.get(service)?;
            ensure!(controller["kind"] == "Deployment", "{service} is a job or a global service");
            changes.push((controller, count));
        }

        let mut scaled = Vec::new();
        for (controller, count) in changes {
            let change =
                json!({"metadata": {"annotations": {STOPPED: null}}, "spec": {"replicas": count}});
            scaled.push((Resource::DEPLOYMENTS, patch(client, controller, &change).await?));
            writeln!(stdout(), "{} scaled to {count}", label(controller))?;
        }
        readiness::wait(client, &mut scaled, wait_timeout(flags), Kubectl::from_flags(flags)).await
    };
    lock::hold(client, &name, &query, "scale", work).await
}

/// Runs an action on the services that the operands name, or on all.
async fn act(
    flags: &Parsed,
    verb: &str,
    action: impl AsyncFnOnce(&Client, &Controllers, BTreeSet<String>) -> Result<()>,
) -> Result<()> {
    let Deployed { connection, query, name, .. } = Deployed::connect(flags).await?;
    let client = &connection.client;
    let work = async {
        let controllers = Controllers::read(client, &query).await?;
        ensure!(!controllers.all.is_empty(), "{name} is not deployed: run `isopod up`");
        for service in &flags.operands {
            controllers.get(service)?;
        }

        let mut selected = BTreeSet::from_iter(flags.operands.iter().map(|it| object_name(it)));
        if selected.is_empty() {
            selected = controllers.names();
        }
        if flags.on("dry-run") {
            return selected.iter().try_for_each(|it| Ok(writeln!(stdout(), "{verb} {it}")?));
        }
        action(client, &controllers, selected).await
    };
    lock::hold(client, &name, &query, verb, work).await
}

impl Controllers {
    pub(super) async fn read(client: &Client, query: &Query) -> Result<Self> {
        let named = |it: Value| Some((it.label(WORKLOAD_LABEL)?.to_owned(), it));
        let controllers = volumes::Deployed::read(client, query).await?.controllers;
        let services = History::read(client, query).await?.present();
        Ok(Self {
            query: query.clone(),
            all: controllers.into_iter().filter_map(named).collect(),
            dependencies: services.into_iter().map(|(name, it)| (name, it.dependencies)).collect(),
        })
    }

    pub(super) fn names(&self) -> BTreeSet<String> {
        self.all.keys().cloned().collect()
    }

    pub(super) fn get(&self, service: &str) -> Result<&Value> {
        self.all.get(&object_name(service)).with_context(|| {
            format!("service {service:?} is not deployed on the cluster: run `isopod up {service}`")
        })
    }

    /// Stops services, dependents first, and waits until their pods have ended.
    pub(super) async fn stop(&self, client: &Client, selected: &BTreeSet<String>) -> Result<()> {
        for layer in self.layers(selected).iter().rev() {
            for name in layer {
                suspend(client, &self.all[*name]).await?;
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
        flags: &Parsed,
    ) -> Result<()> {
        for layer in self.layers(selected) {
            let mut started = Vec::new();
            for name in &layer {
                let resource = resource_of(&self.all[*name])?;
                let controller = client.get(&resource, &self.all[*name].key()).await?;
                let resumed = resume(client, &controller).await?;
                // A container that runs once is never ready again after its end.
                if resource != Resource::JOBS && !runs_once(&resumed) {
                    started.push((resource, resumed));
                }
            }

            let kubectl = Kubectl::from_flags(flags);
            readiness::wait(client, &mut started, wait_timeout(flags), kubectl).await?;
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
    fn layers<'a>(&self, selected: &'a BTreeSet<String>) -> Vec<Vec<&'a String>> {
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

fn runs_once(controller: &Value) -> bool {
    controller["spec"]["template"].annotation(isopod_kube_workload::extension::RUN_ONCE).is_some()
}

async fn suspend(client: &Client, controller: &Value) -> Result<()> {
    let replicas = controller["spec"]["replicas"].int();
    let has_ended = ["Complete", "Failed"].iter().any(|it| controller.is_condition_true(it));
    let change = match controller["kind"].text() {
        "Deployment" if replicas > 0 => json!({
            "metadata": {"annotations": {STOPPED: replicas.to_string()}}, "spec": {"replicas": 0}}),
        "DaemonSet" => json!({"spec": {"template": {"spec": {"nodeSelector": {STOPPED: "true"}}}}}),
        "Job" if !has_ended => json!({"spec": {"suspend": true}}),
        _ => return Ok(()),
    };
    patch(client, controller, &change).await.map(drop)
}

/// Undoes a stop, and returns the controller as it is then.
pub(super) async fn resume(client: &Client, controller: &Value) -> Result<Value> {
    let spec = &controller["spec"];
    let replicas = controller.annotation(STOPPED).and_then(|count| count.parse::<u32>().ok());
    let change = if let Some(replicas) = replicas.filter(|_| spec["replicas"] == 0) {
        json!({"metadata": {"annotations": {STOPPED: null}}, "spec": {"replicas": replicas}})
    } else if spec["template"]["spec"]["nodeSelector"][STOPPED].is_string() {
        json!({"spec": {"template": {"spec": {"nodeSelector": {STOPPED: null}}}}})
    } else if spec["suspend"] == true {
        json!({"spec": {"suspend": false}})
    } else {
        return Ok(controller.clone());
    };
    patch(client, controller, &change).await
}

async fn patch(client: &Client, controller: &Value, change: &Value) -> Result<Value> {
    let path = resource_of(controller)?.path(&controller.key());
    let patched = client.patch(&path, Patch::Merge, change).await;
    patched.with_context(|| format!("cannot change {}", label(controller)))
}
