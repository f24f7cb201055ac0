//! Turns an `up`, a rollback, a scaling or a change of variables into a proposal for the service.

use std::collections::{BTreeMap, BTreeSet};

use isopod_app::{
    Action, Application, Inventory, Message, Options, Origin, Plan, Release, ServiceSummary,
    Submission,
};
use isopod_app_service::{Deployment, Proposal, Revision, RollbackPlan, logins};
use isopod_client::api::optional;
use isopod_compose::ordered;
use isopod_compose_executor::{Model, ServiceModel, data, routes};
use isopod_transaction::history;

use super::{Worker, add_missing_variables};
use crate::engine::{Survey, summarize};
use crate::error::{Error, Result};
use crate::store::{Goal, Task};

/// The variable that keeps a plan from warning of services that its goal does not know.
const IGNORE_ORPHANS: &str = "COMPOSE_IGNORE_ORPHANS";

/// The application as an operation finds it.
pub(super) struct Situation<'a> {
    pub(super) application: &'a Application,
    pub(super) survey: &'a Survey,
}

impl Situation<'_> {
    /// A rollback restores definitions, and keeps the present numbers of replicas.
    pub(super) fn keep_replicas(&self, goal: &mut Goal) {
        for (name, count) in &mut goal.options.scale {
            *count = self.survey.get(name).map_or(*count, |deployed| deployed.replicas);
        }
    }
}

impl Worker<'_> {
    /// Plans `up`.
    pub(super) async fn plan_release(
        &self,
        situation: &Situation<'_>,
        goal: Goal,
        submission: Submission,
    ) -> Result<Proposal<Model, Task>> {
        let replicas = self.engine.replicas(&goal);
        let mut proposal = self.propose(situation, goal, &replicas, Origin::Up).await?;

        let sent = &proposal.work.goal.model;
        let services = defined_by(sent, &proposal.release.services);
        let project = sent.project(self.engine.name, &[]);
        proposal.deployments.push(Deployment { project, source: submission.source, services });
        proposal.release.commit = submission.commit;
        proposal.work.inventory = Some(submission.inventory);
        Ok(proposal)
    }

    /// Returns the goal of `rollback`.
    pub(super) async fn rollback_goal(
        &self,
        situation: &Situation<'_>,
        plan: &RollbackPlan<'_>,
        options: Options,
        hints: &Model,
    ) -> Result<Goal> {
        let application = situation.application;
        let named = options.services.clone();
        let target = plan.target;
        let is_selected = |name: &String| named.is_empty() || named.contains(name);
        let restore_from = options.restore_from.clone();
        let mut goal = return_goal(target, self.store.model(target.number)?, is_selected, options);
        goal.options.restore_from = restore_from;

        situation.keep_replicas(&mut goal);
        if named.is_empty()
            && let Some(current) = application.current_release()
        {
            goal.removed = history::added_since(current, target);
        }
        add_missing_variables(&mut goal.model, hints);
        for revision in &plan.revisions {
            for name in &revision.changed {
                self.revise(&mut goal.model, revision, name).await?;
            }
        }
        // With `--data`, the old mounts are about to be filled, and the old secrets match that data.
        if goal.options.restore_from.is_none() {
            self.refuse_upgrades(application, &goal).await?;
            self.engine.check_data(&goal).await?;
            self.warn_about_old_secrets(application, &goal, target.number);
        }
        Ok(goal)
    }

    /// Returns the goal of `compose scale`: the release that runs, with other numbers of replicas.
    pub(super) fn scale_goal(&self, application: &Application, options: Options) -> Result<Goal> {
        let current = application.current_release().filter(|release| release.is_kept);
        // If no release runs, every named service is unknown.
        let is_known = |name: &&String| current.is_some_and(|it| it.services.contains_key(*name));
        if let Some(name) = options.scale.keys().find(|name| !is_known(name)) {
            return Err(Error::Failed(format!("the release that runs has no service {name}")));
        }
        let current = current.ok_or_else(|| Error::Failed("name a service to scale".to_owned()))?;

        let model = self.store.model(current.number)?;
        let project = model.project(self.engine.name, &[]);
        let needed = ordered(&project, &options.services, options.no_deps);
        let is_needed = |name: &String| needed.iter().any(|service| service.name == *name);
        let mut goal = return_goal(current, model, is_needed, options.clone());
        goal.options.scale.extend(options.scale);
        goal.options.services = goal.options.scale.keys().cloned().collect();
        goal.options.no_recreate = true;
        Ok(goal)
    }

    /// Returns the proposal for a change of variables: release `current`, with `revisions` applied.
    pub(crate) async fn translate(
        &self,
        application: &Application,
        current: u64,
        revisions: &[Revision],
        plan: &Plan,
    ) -> Result<Proposal<Model, Task>> {
        self.store.check_complete()?;
        let mut model = self.store.model(current)?;
        for revision in revisions {
            for name in &revision.changed {
                self.revise(&mut model, revision, name).await?;
            }
        }

        let goal = goal_of(model, plan);
        self.engine.check_host(&goal, &Submission::default()).await?;
        self.refuse_upgrades(application, &goal).await?;
        self.engine.check_data(&goal).await?;
        let situation = Situation { application, survey: &self.engine.survey().await? };
        let mut proposal = self.propose(&situation, goal, &plan.replicas(), Origin::Up).await?;

        let project = proposal.model.project(self.engine.name, &[]);
        let mut inventory: Inventory = application.inventory.clone();
        inventory.volumes.extend(data::volumes(&project));
        inventory.binds.extend(data::binds(&project));
        inventory.domains = routes::domains(&project)?;
        proposal.work.inventory = Some(inventory);
        Ok(proposal)
    }

    /// Gives one service of a model the definition that it has in a revision.
    async fn revise(&self, model: &mut Model, revision: &Revision, name: &String) -> Result<()> {
        let mut project = model.project(self.engine.name, std::slice::from_ref(name));
        revision.carry_over(name, &mut project)?;
        let (Some(service), Some(old)) = (project.service(name), model.services.get(name)) else {
            return Ok(());
        };

        let mut new = ServiceModel::of(&project, service);
        new.image_id = match revision.new_image(name) {
            Some(image) => self.fetch(&image, project.platform_of(service)).await?,
            None => old.image_id.clone(),
        };
        new.mounted_images.clone_from(&old.mounted_images);
        for variable in new.needed_variables() {
            match revision.after.environment.get(&variable) {
                Some(value) => model.variables.insert(variable, value.clone()),
                None => model.variables.remove(&variable),
            };
        }
        model.services.insert(name.clone(), new);
        Ok(())
    }

    /// Returns the ID of an image, and pulls it if the engine lacks it.
    async fn fetch(&self, image: &str, platform: Option<&str>) -> Result<String> {
        let images = self.engine.client.images();
        if let Some(known) = optional(images.inspect(image).await)? {
            return Ok(known.id);
        }

        self.peer.note(format_args!("Image {image} Pulling"));
        let platform = platform.unwrap_or_default();
        let pull = async {
            match logins::pull(self.engine.client, self.engine.name, image, platform).await? {
                logins::Pull::Done => Ok(()),
                logins::Pull::NoLogin => {
                    images.pull(image, platform, "").await?.finish().await.map(drop)
                }
            }
        };
        pull.await.map_err(|error| {
            Error::Failed(format!(
                "cannot pull {image}: {}: pull it with your login first, or add --no-release and \
                 deploy as usual",
                isopod_base::chain(&error)
            ))
        })?;
        Ok(images.inspect(image).await?.id)
    }

    /// Warns if a rollback to release `number` gives services other secrets than they have now.
    fn warn_about_old_secrets(&self, application: &Application, goal: &Goal, number: u64) {
        // A damaged model costs only the warning, since it must not prevent a rollback.
        let Some(Ok(present)) = application.current.map(|current| self.store.model(current)) else {
            return;
        };
        let differs = |variable: String| {
            let values = present.variables.get(&variable).zip(goal.model.variables.get(&variable));
            values.is_some_and(|(now, then)| now != then)
        };
        let has_other_secrets = |name: &&str| {
            goal.model.services.get(*name).is_some_and(|it| it.needed_variables().any(differs))
        };

        let selected = goal.options.services.iter().map(String::as_str);
        let changed = Vec::from_iter(selected.filter(has_other_secrets));
        if !changed.is_empty() {
            self.peer.send(&Message::Warning(history::old_secrets_warning(number, &changed)));
        }
    }

    /// Checks a goal, and describes the release that it makes. `replicas` has the services that
    /// take their definitions from the goal.
    pub(super) async fn propose(
        &self,
        situation: &Situation<'_>,
        goal: Goal,
        replicas: &BTreeMap<String, u32>,
        origin: Origin,
    ) -> Result<Proposal<Model, Task>> {
        self.engine.check_goal(&goal).await?;
        let (model, services) = self.result_of(situation, &goal, replicas, origin)?;

        Ok(Proposal {
            release: Release { origin, services, copies: model.copies(), ..Release::default() },
            model,
            applied: self.engine.replicas(&goal).into_keys().collect(),
            deployments: Vec::new(),
            timeout_s: goal.options.wait_timeout_s,
            variables: None,
            data_return: None,
            work: Task {
                goal,
                inventory: None,
                present: None,
                completed: BTreeSet::new(),
                upgrades: Vec::new(),
            },
        })
    }

    /// Returns the model and the summary of all services after a goal is reached.
    fn result_of(
        &self,
        Situation { application, survey }: &Situation<'_>,
        goal: &Goal,
        replicas: &BTreeMap<String, u32>,
        origin: Origin,
    ) -> Result<(Model, BTreeMap<String, ServiceSummary>)> {
        let mut model = goal.model.clone();
        model.services.retain(|name, _| replicas.contains_key(name));
        let mut services = summarize(&application.name, &goal.model, replicas);

        // Copies the definitions of the services for which `stays` holds from an earlier release.
        let mut inherit = |release: &Release, stays: &dyn Fn(&String) -> bool| -> Result<()> {
            let earlier = self.store.model(release.number)?;
            for (name, summary) in release.services.iter().filter(|(name, _)| stays(name)) {
                let Some(definition) = earlier.services.get(name) else { continue };
                let replicas = replicas.get(name).copied().unwrap_or(summary.replicas);
                services.insert(name.clone(), ServiceSummary { replicas, ..summary.clone() });
                model.services.insert(name.clone(), definition.clone());
            }
            add_missing_variables(&mut model, &earlier);
            Ok(())
        };

        // The services that the command leaves alone keep their definitions.
        if let Some(current) = application.current_release().filter(|it| it.is_kept) {
            inherit(current, &|name| is_left_alone(name, goal, survey, replicas))?;
        }
        // A rollback of all services also takes its target's job definitions, without running them.
        if let Origin::Rollback(number) = origin
            && let Some(target) = application.release(number)
            && target.services.iter().all(|(name, it)| it.is_job || replicas.contains_key(name))
        {
            inherit(target, &|name| !replicas.contains_key(name))?;
        }
        Ok((model, services))
    }
}

/// Returns the goal that brings back the selected services of a release, without its jobs.
pub(super) fn return_goal(
    release: &Release,
    mut model: Model,
    is_selected: impl Fn(&String) -> bool,
    flags: Options,
) -> Goal {
    // Services that were added after this release must not be reported as orphans.
    model.variables.insert(IGNORE_ORPHANS.to_owned(), "true".to_owned());

    let services = release.services.iter().filter(|(name, it)| !it.is_job && is_selected(name));
    let scale = BTreeMap::from_iter(services.map(|(name, it)| (name.clone(), it.replicas)));
    let options = Options {
        services: scale.keys().cloned().collect(),
        scale,
        no_deps: true,
        wait: flags.wait,
        wait_timeout_s: flags.wait_timeout_s,
        stop_timeout_s: flags.stop_timeout_s,
        ..Options::default()
    };
    Goal { model, options, removed: BTreeSet::new(), idle: BTreeMap::new(), is_return: true }
}

/// Reports whether a service of the current release outlasts a goal with its definition unchanged.
fn is_left_alone(
    name: &str,
    goal: &Goal,
    survey: &Survey,
    replicas: &BTreeMap<String, u32>,
) -> bool {
    let Options { no_recreate, remove_orphans, .. } = goal.options;
    let is_orphan = !goal.model.services.contains_key(name);
    let is_removed = goal.removed.contains(name) || (remove_orphans && is_orphan);
    // Only `scale_goal` sets both flags. Scaling also keeps a service that has no containers.
    let is_scaling = goal.is_return && no_recreate;
    let exists = survey.contains_key(name) || is_scaling;
    let is_redefined = !no_recreate && replicas.contains_key(name);
    exists && !is_removed && !is_redefined
}

/// Returns the goal that carries out one of the service's plans with the definitions of `model`.
pub(crate) fn goal_of(mut model: Model, plan: &Plan) -> Goal {
    model.variables.insert(IGNORE_ORPHANS.to_owned(), "true".to_owned());

    // Compose's planner restarts a kept service if its dependency's change requires that.
    let scale = plan.with(&[Action::Run, Action::Keep]);
    let services = Vec::from_iter(scale.keys().cloned());
    // For a goal that is no return, naming no service would mean all of them.
    let is_return = services.is_empty();
    let options = Options { services, scale, no_deps: true, wait: true, ..Options::default() };
    Goal {
        model,
        options,
        removed: BTreeSet::new(),
        idle: plan.with(&[Action::Redefine]),
        is_return,
    }
}

/// Returns the services of a release that have exactly the definitions of a client's model.
pub(super) fn defined_by(
    model: &Model,
    services: &BTreeMap<String, ServiceSummary>,
) -> BTreeSet<String> {
    let is_same = |name: &String, summary: &ServiceSummary| {
        model.services.get(name).is_some_and(|it| it.config_hash == summary.config_hash)
    };
    services.iter().filter(|(name, it)| is_same(name, it)).map(|(name, _)| name.clone()).collect()
}
