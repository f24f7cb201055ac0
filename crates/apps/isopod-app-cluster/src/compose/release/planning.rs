//! Turns a command into a proposal for the application service, and plans the return after a failure.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use anyhow::{Context, Result, bail};
use isopod_app_service::{Proposal, RollbackPlan};
use isopod_client::api::apps::{Application, Origin, Release};
use isopod_command::output::stdout;
use isopod_kube_client::{Client, Object, Resource};
use isopod_kube_compose::Component;
use isopod_kube_workload::{WORKLOAD_LABEL, object_name};
use isopod_transaction::history;
use serde_json::Value;

use super::super::history::{History, ServiceRelease, Services};
use super::super::model::{ControllerSpec, is_store, summarize};
use super::super::rollout::{self, Options};
use super::super::volumes::{Deployed, shared_storage};
use super::super::warn;
use super::revise::{Revised, convert_revisions};
use super::task::{self, Step, Task};
use super::{Change, Rollback, domains};
use crate::lifecycle::{Controller, view};
use crate::manifests::label;

/// The restarts after which a service counts as failed, while a good release waits to return.
const RESTARTS_MAX_WITH_FALLBACK: i64 = 2;

/// The way back to the services of an earlier release.
pub(super) struct Return {
    /// The services that it lacks, by the names of their objects.
    pub(super) removed: Vec<String>,
    pub(super) steps: Vec<Step>,
    /// Its services, with the present numbers of replicas.
    pub(super) services: Services,
}

pub(super) struct Planner<'a> {
    client: &'a Client,
    history: &'a History,
    options: &'a Options,
    /// The project's controllers.
    controllers: Vec<Value>,
}

impl<'a> Planner<'a> {
    pub(super) async fn new(
        client: &'a Client,
        history: &'a History,
        options: &'a Options,
    ) -> Result<Self> {
        let controllers = Deployed::read(client, &history.query).await?.controllers;
        Ok(Self { client, history, options, controllers })
    }

    /// Plans an `up`, and creates its stores, which the record is too small for.
    pub(super) async fn up(&self, change: &Change) -> Result<Proposal<Services, Task>> {
        let components = &change.application.services;
        let mut services = self.history.present();
        services.extend(change.idle.clone());
        let release =
            |it: &Component| (it.object_name.clone(), ServiceRelease::among(it, components));
        services.extend(components.iter().map(release));

        let is_orphan = |name: &&str| {
            let is_deployed = components.iter().any(|it| it.object_name == *name);
            !is_deployed && !change.disabled.contains(*name) && !change.idle.contains_key(*name)
        };
        let known =
            self.controllers.iter().map(workload).chain(services.keys().map(String::as_str));
        let orphans = BTreeSet::from_iter(known.filter(is_orphan).map(str::to_owned));

        let mut task = self.task(components.iter().map(Step::of).collect());
        task.removed_first = self.rivals(change, &orphans)?;
        task.built_images.clone_from(&change.built_images);
        task.image_node.clone_from(&change.image_node);
        task.new_hosts =
            domains::new_hosts(self.client, &self.history.query, &change.application).await?;
        if change.removes_orphans {
            services.retain(|name, _| !orphans.contains(name));
            task.removed_last.extend(orphans);
        } else if !orphans.is_empty() {
            let names = Vec::from_iter(orphans).join(", ");
            warn(format!("the compose file no longer has {names}; --remove-orphans deletes them"));
        }

        self.create_stores(components).await?;
        Ok(self.propose(Origin::Up, services, task))
    }

    /// Plans a change of variables to the release with this number.
    pub(super) async fn revise(
        &self,
        number: u64,
        revised: Revised,
    ) -> Result<Proposal<Services, Task>> {
        let mut services = self.history.model(number)?.clone();
        self.redefine(&mut services, &revised).await?;
        let Revised { application, idle, .. } = revised;

        let mut task = self.task(application.services.iter().map(Step::of).collect());
        task.idle = idle.iter().map(|component| component.object_name.clone()).collect();
        task.new_hosts = domains::new_hosts(self.client, &self.history.query, &application).await?;

        Ok(self.propose(Origin::Up, services, task))
    }

    /// Gives services their revised definitions, and creates the stores of those.
    async fn redefine(&self, services: &mut Services, revised: &Revised) -> Result<()> {
        let mut replicas = self.replicas();
        replicas.extend(revised.replicas.clone());

        for component in revised.application.services.iter().chain(&revised.idle) {
            let name = &component.object_name;
            let mut service = ServiceRelease::of(component);
            if let Some(old) = services.get(name) {
                service.dependencies.clone_from(&old.dependencies);
                service.is_worker = old.is_worker;
            }
            services.insert(name.clone(), service.scaled(replicas.get(name).copied()));
        }

        self.create_stores(&revised.application.services).await?;
        self.create_stores(&revised.idle).await
    }

    async fn create_stores(&self, components: &[Component]) -> Result<()> {
        for store in components.iter().flat_map(|it| &it.objects).filter(|it| is_store(it)) {
            let applied = rollout::apply_object(self.client, store).await;
            applied.with_context(|| format!("cannot apply {}", label(store)))?;
        }
        Ok(())
    }

    fn propose(&self, origin: Origin, services: Services, task: Task) -> Proposal<Services, Task> {
        let applied = task.steps.iter().filter_map(|step| services.get(&step.name));
        let options = self.options;
        Proposal {
            release: Release { origin, services: summarize(&services), ..Release::default() },
            applied: applied.map(|service| service.service.clone()).collect(),
            deployments: Vec::new(),
            timeout_s: options.is_timeout_given.then_some(options.timeout.as_secs()),
            variables: None,
            model: services,
            work: task,
        }
    }

    /// Plans a rollback. A dry run prints the plan, and returns none.
    pub(super) async fn rollback(
        &self,
        request: &Rollback<'_>,
        plan: RollbackPlan<'_>,
    ) -> Result<Option<Proposal<Services, Task>>> {
        let application = &self.history.application;
        let number = plan.target.number;
        let mut wanted = self.history.model(number)?.clone();
        if request.is_dry_run {
            for name in plan.revisions.iter().flat_map(|revision| &revision.changed) {
                writeln!(stdout(), "keep the present passwords of {name}")?;
            }
        } else if !plan.revisions.is_empty() {
            let revised = convert_revisions(self.client, self.history, &plan.revisions).await?;
            self.redefine(&mut wanted, &revised).await?;
        }
        if !request.services.is_empty() {
            wanted.retain(|_, service| request.services.contains(&service.service));
            wanted = self.history.present().into_iter().chain(wanted).collect();
        }

        let present = self.history.present();
        let changed = wanted.iter().filter(|(name, service)| {
            !service.is_job()
                && present.get(*name).is_some_and(|now| service.has_other_secrets(now))
        });
        let changed = Vec::from_iter(changed.map(|(_, it)| it.service.as_str()));
        if !changed.is_empty() && !request.has_restored_data {
            warn(history::old_secrets_warning(number, &changed));
        }

        let Return { removed, mut steps, services } =
            Return::plan(application, &wanted, &self.replicas());
        // A service that returns may need a stopped one, and would fail the rollback without it.
        for name in self.stopped() {
            let Some(service) = services.get(name) else { continue };
            let is_selected =
                request.services.is_empty() || request.services.contains(&service.service);
            let is_job = service.is_job() || present.get(name).is_some_and(ServiceRelease::is_job);
            if is_selected && !is_job && steps.iter().all(|step| step.name != name) {
                steps.push(Step::new(name));
            }
        }

        // This fails if a store is gone, before anything has changed.
        let namespace = &self.history.query.namespace;
        let applied = task::assemble(self.client, namespace, &services, &steps).await?;
        if request.is_dry_run {
            removed.iter().try_for_each(|name| writeln!(stdout(), "delete {name}"))?;
            for object in applied.services.iter().flat_map(|it| &it.objects) {
                writeln!(stdout(), "apply {}", label(object))?;
            }
            return Ok(None);
        }

        let task = Task { removed_first: removed, ..self.task(steps) };
        let mut proposal = self.propose(Origin::Rollback(number), services, task);
        plan.complete(&mut proposal);
        Ok(Some(proposal))
    }

    fn task(&self, steps: Vec<Step>) -> Task {
        let mut options = self.options.clone();
        // Without a fallback, giving up early gains nothing.
        if self.history.fallback().is_some() {
            options.keeps_failed_pods = false;
            options.restarts_max = RESTARTS_MAX_WITH_FALLBACK;
        }
        Task {
            removed_first: Vec::new(),
            steps,
            removed_last: Vec::new(),
            replicas: self.replicas(),
            built_images: BTreeSet::new(),
            image_node: None,
            new_hosts: BTreeSet::new(),
            idle: BTreeSet::new(),

            restore_from: None,
            options,
        }
    }

    /// Returns the present numbers of replicas. A stopped service has those that a start gives it.
    fn replicas(&self) -> BTreeMap<String, u32> {
        let count = |it: &Value| {
            Some((workload(it).to_owned(), view::<Controller>(it).replicas_when_started()?))
        };
        self.controllers.iter().filter_map(count).collect()
    }

    /// Returns the stopped services, by the names of their objects.
    fn stopped(&self) -> Vec<&str> {
        let stopped = self.controllers.iter().filter(|it| view::<Controller>(it).is_stopped());
        stopped.map(workload).collect()
    }

    /// Returns the orphans that write where a service of the release does, as a renamed one would.
    fn rivals(&self, change: &Change, orphans: &BTreeSet<String>) -> Result<Vec<String>> {
        let mut rivals = Vec::new();
        for old in self.controllers.iter().filter(|old| orphans.contains(workload(old))) {
            let has_ended = old.is_condition_true("Complete") || old.is_condition_true("Failed");
            if has_ended || ControllerSpec::of(old).replicas == Some(0) {
                continue;
            }

            for component in &change.application.services {
                let Some(volume) = shared_storage(old, rollout::controller(component)) else {
                    continue;
                };
                let is_new =
                    self.controllers.iter().all(|it| workload(it) != component.object_name);
                if change.removes_orphans {
                    rivals.push(workload(old).to_owned());
                } else if is_new {
                    bail!(
                        "{} would write to {volume} beside {}, which the compose file no longer has\n\
                         Add --remove-orphans, which stops that one first.",
                        component.name,
                        workload(old)
                    );
                }
            }
        }
        Ok(rivals)
    }
}

impl Return {
    /// Compares the wanted services with each release that may be applied: the last good one, and
    /// those after it. No job runs, and a failed one stays for its log.
    pub(super) fn plan(
        application: &Application,
        wanted: &Services,
        replicas: &BTreeMap<String, u32>,
    ) -> Self {
        let last_good = application.releases.iter().rposition(history::is_usable);
        let applied = &application.releases[last_good.unwrap_or(0)..];

        let all = applied.iter().flat_map(|release| &release.services);
        let serving = all.filter(|(_, summary)| !summary.is_job).map(|(name, _)| object_name(name));
        let removed = BTreeSet::from_iter(serving.filter(|name| !wanted.contains_key(name)));

        let mut plan =
            Self { removed: Vec::from_iter(removed), steps: Vec::new(), services: Services::new() };
        for (name, service) in wanted {
            let hash = service.summary().config_hash;
            let has_ended =
                |it: &Release| it.services.get(&service.service).is_some_and(|it| it.is_job);
            let differs = |it: &Release| {
                it.services.get(&service.service).is_none_or(|it| it.config_hash != hash)
            };

            let is_job = service.is_job() || applied.first().is_some_and(has_ended);
            if !is_job && applied.iter().any(differs) {
                plan.steps.push(Step::new(name));
            }
            plan.services.insert(name.clone(), service.scaled(replicas.get(name).copied()));
        }
        plan
    }
}

/// Notes the services of the current release that have turned out to be one-off tasks. Only its end
/// shows that a service without a restart policy is a migration, and no worker.
pub(super) async fn note_completed(client: &Client, history: &mut History) -> Result<()> {
    let pods = client.list(&Resource::PODS, &history.query).await?;
    for pod in pods.iter().filter(|pod| rollout::final_exit_code(pod) == Some(0)) {
        history.note_completed(workload(pod));
    }

    let present = history.present();
    for job in client.list(&Resource::JOBS, &history.query).await? {
        if job.is_condition_true("Complete")
            && present.get(workload(&job)).is_some_and(|it| it.is_worker)
        {
            history.note_completed(workload(&job));
        }
    }
    Ok(())
}

fn workload(object: &Value) -> &str {
    object.label(WORKLOAD_LABEL).unwrap_or_default()
}
