//! Turns a command into a proposal for the application service.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use anyhow::{Context, Result};
use isopod_app_service::{Proposal, Revision, RollbackPlan};
use isopod_client::api::apps::{Action, Application, Origin, Plan, Release};
use isopod_kube_client::{Client, Object};
use isopod_kube_compose::Component;
use isopod_kube_workload::{WORKLOAD_LABEL, object_name};
use isopod_transaction::history;
use serde_json::Value;

use super::super::history::{History, ServiceRelease, Services};
use super::super::model::{is_store, summarize};
use super::super::rollout::{self, Options};
use super::super::volumes::{Deployed, shared_storage};
use super::super::warn;
use super::revise::convert_revisions;
use super::task::{self, Step, Task};
use super::{Change, Rollback, domains};
use crate::console::stdout;
use crate::lifecycle::{Controller, view};
use crate::manifests::label;

/// The objects that `rollback` changes.
struct RollbackSteps {
    /// The services that its release lacks, by the names of their objects.
    removed: Vec<String>,
    steps: Vec<Step>,
    /// That release's services, with the present numbers of replicas.
    services: Services,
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
        let mut orphans = BTreeSet::from_iter(known.filter(is_orphan).map(str::to_owned));

        let mut task = self.task(components.iter().map(Step::of).collect());
        task.removed_first = self.rivals(change, &orphans);
        if !change.removes_orphans {
            services.retain(|name, _| !task.removed_first.contains(name));
            orphans.retain(|name| !task.removed_first.contains(name));
        }
        task.built_images.clone_from(&change.built_images);
        task.image_node.clone_from(&change.image_node);
        task.named_files.clone_from(&change.named_files);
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

    /// Translates a change of variables to the release with this number.
    pub(super) async fn translate(
        &self,
        number: u64,
        revisions: &[Revision],
        plan: &Plan,
    ) -> Result<Proposal<Services, Task>> {
        let mut services = self.history.model(number)?.clone();
        let mut components = self.redefine(&mut services, revisions).await?;

        // A service waits only for those that are applied with it.
        let running = plan.with(&[Action::Run]);
        components.retain(|component| running.contains_key(&component.name));
        for component in &mut components {
            component.dependencies.retain(|dependency| running.contains_key(&dependency.service));
        }

        let mut task = self.task(components.iter().map(Step::of).collect());
        task.idle = objects_with(plan, Action::Redefine);
        let applied =
            isopod_kube_compose::Application { services: components, ..Default::default() };
        task.new_hosts = domains::new_hosts(self.client, &self.history.query, &applied).await?;
        Ok(self.propose(Origin::Up, scaled(&services, plan), task))
    }

    /// Gives services their revised definitions, creates the stores of those, and returns them.
    async fn redefine(
        &self,
        services: &mut Services,
        revisions: &[Revision],
    ) -> Result<Vec<Component>> {
        let components = convert_revisions(self.client, self.history, revisions).await?;
        for component in &components {
            let mut service = ServiceRelease::of(component);
            if let Some(old) = services.get(&component.object_name) {
                service.dependencies.clone_from(&old.dependencies);
                service.is_worker = old.is_worker;
            }
            services.insert(component.object_name.clone(), service);
        }

        self.create_stores(&components).await?;
        Ok(components)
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
            data_return: None,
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
            self.redefine(&mut wanted, &plan.revisions).await?;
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

        let RollbackSteps { removed, mut steps, services } =
            RollbackSteps::new(application, &wanted, &self.replicas());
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

    /// Plans the start of a release whose objects are gone. No job runs.
    pub(super) fn undelete(
        &self,
        number: u64,
        running: &BTreeMap<String, Option<u32>>,
    ) -> Result<Proposal<Services, Task>> {
        let mut services = Services::new();
        let mut steps = Vec::new();
        for (name, service) in self.history.model(number)? {
            let replicas = running.get(name);
            if replicas.is_some() && !service.is_job() {
                steps.push(Step::new(name));
            }
            services.insert(name.clone(), service.scaled(replicas.copied().flatten()));
        }
        Ok(self.propose(Origin::Rollback(number), services, self.task(steps)))
    }

    fn task(&self, steps: Vec<Step>) -> Task {
        let mut options = self.options.clone();
        if self.history.fallback().is_some() {
            options.keeps_failed_pods = false;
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
            named_files: None,
            options,
        }
    }

    /// Returns the present numbers of replicas. A stopped service has those that a start gives it.
    pub(super) fn replicas(&self) -> BTreeMap<String, u32> {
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
    /// Two database servers on one volume destroy it, so these go first.
    fn rivals(&self, change: &Change, orphans: &BTreeSet<String>) -> Vec<String> {
        let mut rivals = Vec::new();
        for old in self.controllers.iter().filter(|old| orphans.contains(workload(old))) {
            let controller: Controller = view(old);
            if controller.has_ended() || controller.spec.replicas == Some(0) {
                continue;
            }

            let is_successor = |component: &Component| {
                let is_new =
                    self.controllers.iter().all(|it| workload(it) != component.object_name);
                (is_new || change.removes_orphans)
                    && shared_storage(old, rollout::controller(component)).is_some()
            };
            if change.application.services.iter().any(is_successor) {
                rivals.push(workload(old).to_owned());
            }
        }
        rivals
    }
}

impl RollbackSteps {
    /// Compares the wanted services with each release that may be applied: the last good one, and
    /// those after it. No job runs, and a failed one stays for its log.
    fn new(application: &Application, wanted: &Services, replicas: &BTreeMap<String, u32>) -> Self {
        let applied = history::possibly_applied(application);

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

/// Returns the services of which a release ends pods, by the names of their objects.
pub(super) fn ending_services(
    present: &Services,
    proposal: &Proposal<Services, Task>,
) -> BTreeSet<String> {
    let task = &proposal.work;
    let keeps_pods = |name: &String| {
        let (Some(old), Some(new)) = (present.get(name), proposal.model.get(name)) else {
            return false;
        };
        let (old, new) = (old.controller(), new.controller());
        let replicas = new["spec"]["replicas"].as_u64().zip(task.replicas.get(name));
        task.restore_from.is_none()
            && old["kind"] == new["kind"]
            && old["spec"]["template"] == new["spec"]["template"]
            && replicas.is_none_or(|(new, old)| new >= u64::from(*old))
    };

    let replaced = task.steps.iter().map(|step| &step.name).filter(|name| !keeps_pods(name));
    replaced.chain(&task.removed_first).chain(&task.removed_last).cloned().collect()
}

/// Returns the services that a plan gives an action, by the names of their objects.
pub(super) fn objects_with(plan: &Plan, action: Action) -> BTreeSet<String> {
    plan.with(&[action]).keys().map(|name| object_name(name)).collect()
}

/// Returns a model with the numbers of replicas of a plan.
pub(super) fn scaled(services: &Services, plan: &Plan) -> Services {
    let replicas = plan.replicas();
    let scale = |it: &ServiceRelease| it.scaled(replicas.get(&it.service).copied());
    services.iter().map(|(name, service)| (name.clone(), scale(service))).collect()
}

fn workload(object: &Value) -> &str {
    object.label(WORKLOAD_LABEL).unwrap_or_default()
}
