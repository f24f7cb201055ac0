//! The operations on an application. Each reads the record, asks `history`, and saves the record.

mod adopt;
mod data;
mod drive;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;

use isopod_app::{
    Application, Author, Inventory, Message, Operation, Options, Origin, Place, Release, Request,
    Submission,
};
use isopod_compose_executor::{Model, remove_copies};
use isopod_transaction::history::{self, Health, Survey};

use crate::client::Peer;
use crate::engine::{Engine, summarize};
use crate::error::{Error, Result};
use crate::lock::{LockFiles, POLL_INTERVAL};
use crate::store::{Goal, Store, Task};

pub(crate) struct Worker<'a> {
    pub(crate) engine: Engine<'a>,
    pub(crate) store: Store,
    pub(crate) locks: LockFiles,
    pub(crate) peer: &'a Peer,
}

/// A release that is ready to begin.
struct Candidate {
    origin: Origin,
    goal: Goal,
    /// The services that it brings up, with their numbers of containers.
    replicas: BTreeMap<String, u32>,
    inventory: Option<Inventory>,
}

impl Worker<'_> {
    pub(crate) async fn serve(&self, request: Request) -> Result<()> {
        let Request { id, author, operation } = request;
        match operation {
            Operation::Check(submission) => self.check(&submission).await.map(drop),
            Operation::Release(submission) => {
                let _lock = self.lock_in_place(&author).await?;
                self.release(id, author, *submission).await
            }
            Operation::Rollback { to, options, variables, is_dry_run } => {
                let _lock = self.lock_in_place(&author).await?;
                let hints = Model { variables, ..Model::default() };
                let (application, survey) = self.assess(&author, &hints).await?;
                let candidate = self.plan_rollback(&application, &survey, to, options, &hints)?;
                if is_dry_run {
                    self.peer.send(&Message::Output(self.plan(&candidate.goal).await?));
                    return Ok(());
                }
                self.transact(application, &survey, candidate, id, author).await
            }
            Operation::Cancel => self.cancel(&author).await,
            Operation::Lock => {
                let _lock = self.lock(&author).await?;
                // `down` must work with a damaged record, and on a full disk.
                if let Err(error) = self.assess_for_client().await {
                    tracing::warn!(error = error.summary(), "cannot update the record");
                }
                self.peer.send(&Message::Locked);
                while !self.peer.has_left() {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                Ok(())
            }
            Operation::Record(submission) => {
                let _lock = self.lock(&author).await?;
                self.record(&author, submission.map(|it| *it)).await
            }
            Operation::Down { has_deleted_volumes } => {
                let _lock = self.lock(&author).await?;
                self.down(has_deleted_volumes).await
            }
            Operation::SetPlace(place) => self.store.set_place(place),
            Operation::Recover => {
                let _lock = self.locks.acquire(&author, self.peer, || true).await?;
                self.recover().await
            }
        }
    }

    /// Takes the lock, and finishes the transaction of a worker that has died.
    async fn lock(&self, author: &Author) -> Result<File> {
        let lock = self.locks.acquire(author, self.peer, || !self.peer.has_left()).await?;
        self.recover().await?;
        if self.peer.has_left() {
            return Err(Error::Abandoned);
        }
        Ok(lock)
    }

    /// Like [`Self::lock`], but fails if the holder has moved the application meanwhile. Its data
    /// on this engine is then out of date.
    async fn lock_in_place(&self, author: &Author) -> Result<File> {
        let before = self.store.load()?.place;
        let lock = self.lock(author).await?;

        let Application { name, place, .. } = self.store.load()?;
        if place != before && place != Place::Engine {
            return Err(Error::Failed(format!(
                "{name} has just been moved: run the command again"
            )));
        }
        Ok(lock)
    }

    /// Checks a submission against the server, and returns its goal.
    async fn check(&self, submission: &Submission) -> Result<Goal> {
        let goal = Goal {
            model: model_of(submission)?,
            options: submission.options.clone(),
            removed: BTreeSet::new(),
            is_return: false,
        };
        self.engine.check_host(&goal, submission).await?;
        Ok(goal)
    }

    async fn release(&self, id: String, author: Author, submission: Submission) -> Result<()> {
        let goal = self.check(&submission).await?;
        let (application, survey) = self.assess(&author, &goal.model).await?;

        let replicas = self.engine.replicas(&goal);
        let inventory = Some(submission.inventory);
        let candidate = Candidate { origin: Origin::Up, goal, replicas, inventory };
        self.transact(application, &survey, candidate, id, author).await
    }

    fn plan_rollback(
        &self,
        application: &Application,
        survey: &Survey,
        to: Option<u64>,
        options: Options,
        hints: &Model,
    ) -> Result<Candidate> {
        let named = options.services.clone();
        let target = history::rollback_target(application, to, &named)?;
        let is_selected = |name: &String| named.is_empty() || named.contains(name);
        let restore_from = options.restore_from.clone();
        let mut goal = self.return_to(target, is_selected, options)?;
        goal.options.restore_from = restore_from;

        // Scaling is no release, so a rollback leaves the present numbers.
        for (name, count) in &mut goal.options.scale {
            *count = survey.get(name).map_or(*count, |observed| observed.replicas);
        }
        if let Some(current) = application.current_release().filter(|_| named.is_empty()) {
            goal.removed = history::added_since(current, target);
        }
        adopt::add_missing_variables(&mut goal.model, hints);
        // Restored data has the passwords of its release.
        if goal.options.restore_from.is_none() {
            self.warn_about_old_secrets(application, &goal, target.number);
        }

        let replicas = goal.options.scale.clone();
        Ok(Candidate { origin: Origin::Rollback(target.number), goal, replicas, inventory: None })
    }

    fn warn_about_old_secrets(&self, application: &Application, goal: &Goal, number: u64) {
        // A rollback must also lead away from a release whose model is damaged.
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

    /// Returns the goal that brings back the selected services of a release, without its jobs.
    fn return_to(
        &self,
        release: &Release,
        is_selected: impl Fn(&String) -> bool,
        flags: Options,
    ) -> Result<Goal> {
        let mut model = self.store.model(release.number)?;
        // Services that the release does not know are none of its business.
        model.variables.insert("COMPOSE_IGNORE_ORPHANS".to_owned(), "true".to_owned());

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
        Ok(Goal { model, options, removed: BTreeSet::new(), is_return: true })
    }

    /// Journals a release, and runs its transaction.
    async fn transact(
        &self,
        mut application: Application,
        survey: &Survey,
        candidate: Candidate,
        request_id: String,
        author: Author,
    ) -> Result<()> {
        let Candidate { origin, goal, replicas, inventory } = candidate;
        self.engine.check_goal(&goal).await?;
        let (model, services) = self.result_of(&application, survey, &goal, &replicas, origin)?;

        let completed = survey.iter().filter(|(_, it)| it.health == Health::Completed);
        let task = Task {
            goal,
            inventory,
            present: survey.keys().cloned().collect(),
            completed: completed.map(|(name, _)| name.clone()).collect(),
        };
        // A release that fails may have written to its volumes too.
        if let Some(inventory) = &task.inventory {
            adopt::widen(&mut application.inventory, inventory);
        }

        let backup = self.back_up(&application, &task.goal).await?;
        let copies = model.copies();
        let release =
            Release { request_id, author, origin, services, copies, backup, ..Release::default() };
        let fallback = history::fallback(&application, survey);
        let number = history::next_number(&application);
        tracing::info!(release = number, ?origin, fallback, "beginning a release");
        self.store.save_model(number, &model)?;
        self.store.save_task(&task)?;
        isopod_transaction::begin(&mut application, release, fallback);
        self.drive(application, &task).await
    }

    /// Returns the model and the summary of all services after a goal is reached.
    fn result_of(
        &self,
        application: &Application,
        survey: &Survey,
        goal: &Goal,
        replicas: &BTreeMap<String, u32>,
        origin: Origin,
    ) -> Result<(Model, BTreeMap<String, isopod_app::ServiceSummary>)> {
        let mut model = goal.model.clone();
        model.services.retain(|name, _| replicas.contains_key(name));
        let mut services = summarize(&application.name, &goal.model, replicas);

        let mut inherit = |release: &Release, stays: &dyn Fn(&String) -> bool| -> Result<()> {
            let earlier = self.store.model(release.number)?;
            for (name, summary) in release.services.iter().filter(|(name, _)| stays(name)) {
                let Some(definition) = earlier.services.get(name) else { continue };
                services.insert(name.clone(), summary.clone());
                model.services.insert(name.clone(), definition.clone());
            }
            adopt::add_missing_variables(&mut model, &earlier);
            Ok(())
        };

        // The services that the command leaves alone keep their definitions.
        if let Some(current) = application.current_release().filter(|it| it.is_kept) {
            let Options { no_recreate, remove_orphans, .. } = goal.options;
            inherit(current, &|name| {
                let is_orphan = !goal.model.services.contains_key(name);
                let goes = goal.removed.contains(name) || remove_orphans && is_orphan;
                survey.contains_key(name) && !goes && (no_recreate || !replicas.contains_key(name))
            })?;
        }
        // A whole rollback equals its target, though it runs none of its jobs.
        if let Origin::Rollback(number) = origin
            && let Some(target) = application.release(number)
            && target.services.iter().all(|(name, it)| it.is_job || replicas.contains_key(name))
        {
            inherit(target, &|name| !replicas.contains_key(name))?;
        }
        Ok((model, services))
    }

    async fn cancel(&self, author: &Author) -> Result<()> {
        let application = self.store.load()?;
        let open = application.releases.last().filter(|_| application.transaction.is_some());
        let Some(release) = open else {
            return Err(Error::Failed(format!("no release of {} is under way", application.name)));
        };
        tracing::info!(release = release.number, "canceling the release");
        self.locks.cancel(&release.request_id)?;

        let _lock = self.lock(author).await?;
        let after = self.store.load()?;
        if after.release(release.number).is_none_or(|it| it.outcome != isopod_app::Outcome::Failed)
        {
            let number = release.number;
            return Err(Error::Failed(format!("release {number} was done before it was canceled")));
        }
        self.peer.note(format_args!("Release {}  Canceled", release.number));
        Ok(())
    }

    async fn record(&self, author: &Author, submission: Option<Submission>) -> Result<()> {
        let hints = submission.as_ref().map(model_of).transpose()?.unwrap_or_default();
        let (mut application, _) = self.adopt(author, &hints).await?;
        if let Some(submission) = submission {
            application.inventory = submission.inventory;
        }
        let unused = history::expire(&mut application);
        self.store.save(&application)?;
        self.remove_copies(unused).await;
        Ok(())
    }

    async fn down(&self, has_deleted_volumes: bool) -> Result<()> {
        let Some(mut application) = self.store.find()? else { return Ok(()) };
        if !self.engine.survey().await?.is_empty() {
            return Ok(());
        }

        let unused = history::expire_all(&mut application);
        let mut binds = application.inventory.binds.iter();
        let has_data = binds.any(|bind| bind.is_writable && bind.source.exists());
        if has_deleted_volumes && !has_data && application.place == Place::Engine {
            self.store.forget()?;
        } else {
            self.store.save(&application)?;
        }
        self.remove_copies(unused).await;
        Ok(())
    }

    /// A copy that stays costs only space, so a failure does not fail the operation.
    async fn remove_copies(&self, names: BTreeSet<String>) {
        if let Err(error) = remove_copies(self.engine.client, names).await {
            self.peer.warn(format!("cannot remove old files: {}", isopod_base::chain(&error)));
        }
    }
}

fn model_of(submission: &Submission) -> Result<Model> {
    serde::Deserialize::deserialize(&submission.model).map_err(Error::Request)
}
