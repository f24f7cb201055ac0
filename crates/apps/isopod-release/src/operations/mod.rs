//! The operations on an application: each takes the lock, and hands a plan to the service.

mod adopt;
mod checkpoint;
mod data;
mod fork;
mod lifecycle;
mod plan;
mod postgres;
mod rehearsal;
mod review;
mod scrub;
mod transact;
mod trash;
mod undo;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::time::Duration;

use isopod_app::{
    Author, Message, Operation, Options, Origin, Place, Request, Submission, VariableUpdate,
};
use isopod_app_service::{
    self as service, DataSource, DataTarget, Deployment, Requester, RollbackRequest, StandIn,
};
use isopod_client::Client;
use isopod_compose_executor::{Model, remove_copies};
use isopod_transaction::history;

pub(crate) use self::adopt::add_missing_variables;
pub(crate) use self::plan::goal_of;
use self::plan::{Situation, defined_by};
pub(crate) use self::postgres::{Upgrade, upgrade};
pub use self::review::is_anonymous;
use self::undo::Jobs;
use crate::action::{Action, Directories, Rollback};
use crate::client::Peer;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::lock::{LockFiles, POLL_INTERVAL};
use crate::site::EngineSite;
use crate::store::{Goal, Store};

/// The state with which one operation on one application runs.
pub(crate) struct Worker<'a> {
    pub(crate) engine: Engine<'a>,
    pub(crate) store: Store,
    pub(crate) locks: LockFiles,
    pub(crate) peer: &'a Peer<'a>,
    directories: Directories<'a>,
}

impl<'a> Worker<'a> {
    pub(crate) fn new(
        client: &'a Client,
        directories: Directories<'a>,
        name: &'a str,
        peer: &'a Peer<'a>,
    ) -> Result<Self> {
        Ok(Self {
            store: directories.store(name)?,
            engine: Engine { client, name, data_root: directories.data_root, peer },
            locks: LockFiles::new(directories.run_directory, name),
            peer,
            directories,
        })
    }

    /// Makes a change for the site's server.
    pub(crate) async fn perform(
        &self,
        requester: Requester,
        action: Action,
        accepted: &BTreeSet<String>,
    ) -> Result<()> {
        let author = requester.author.clone();
        let _lock = match &action {
            Action::Check(submission) => {
                let goal = self.check(submission, accepted).await?;
                return self.review_upgrades(&self.store.load()?, &goal, accepted).await.map(drop);
            }
            Action::Fork(request) => {
                return Box::pin(self.fork(requester, request, accepted)).await;
            }
            Action::Cancel => return self.cancel(&author).await,
            Action::Erase(id) => return self.erase(id).await,
            Action::TakeCheckpoint(reason) => {
                return self.checkpoint(&author, *reason).await.map(drop);
            }
            Action::ReplayTo(time) => return Box::pin(self.take_at(&requester, *time)).await,
            Action::EraseCheckpoint(id) => {
                return Ok(self.checkpoints().erase(self.engine.name, id)?);
            }
            Action::Lifecycle(change) => return self.change_state(&author, change, accepted).await,
            _ => self.lock_in_place(&author).await?,
        };

        // An earlier worker may have begun this request, and taking the lock has finished it.
        let releases = self.store.load()?.releases;
        if releases.iter().any(|release| release.request_id == requester.id) {
            return service::recorded_result(&releases, &requester.id).map_err(Error::Failed);
        }

        match action {
            Action::Release(submission) => {
                self.release(requester, submission, accepted).await?;
                self.remind_of_backups(&author);
                Ok(())
            }
            Action::Rollback(rollback) => self.roll_back(requester, rollback, accepted).await,
            Action::ChangeVariables(update) => self.change_variables(requester, &update).await,
            Action::Scale(options) => self.scale(requester, options).await,
            Action::Undelete(id) => self.undelete(requester, &id, accepted).await,
            Action::ImportCommits(commits) => {
                let mut application = self.store.load()?;
                history::import_commits(&mut application, commits).map_err(Error::Failed)?;
                self.store.save(&application)
            }
            Action::Check(_)
            | Action::Fork(_)
            | Action::Cancel
            | Action::Erase(_)
            | Action::TakeCheckpoint(_)
            | Action::ReplayTo(_)
            | Action::EraseCheckpoint(_)
            | Action::Lifecycle(_) => {
                unreachable!("they have returned")
            }
        }
    }

    /// Answers a request of the engine's protocol.
    pub(crate) async fn serve(&self, Request { author, operation }: Request) -> Result<()> {
        match operation {
            Operation::ReadSources => self.send_sources(),
            Operation::Review { request_id, elapsed } => {
                self.review(&author, &request_id, elapsed).await
            }
            Operation::Lock => self.lock_for_client(&author).await,
            Operation::Record(submission) => {
                let _lock = self.lock(&author).await?;
                self.record(&author, submission.map(|it| *it)).await
            }
            Operation::SetPlace(place) => self.store.set_place(place),
            Operation::Recover => {
                let _lock = self.locks.acquire(&author, self.peer, || true).await?;
                self.recover().await
            }
        }
    }

    /// Warns of missing or late backups. Only a user on another machine is warned, since
    /// a developer's own engine needs no backups.
    fn remind_of_backups(&self, author: &Author) {
        let here = format!("@{}", rustix::system::uname().nodename().to_string_lossy());
        let is_remote = author.name.contains('@') && !author.name.ends_with(&here);
        if is_remote && let Some(text) = crate::backup_warning(self.engine.data_root) {
            self.peer.warn(text);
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

    /// Like [`Self::lock`], but fails if the application was moved away during the wait. Its data
    /// on this engine is then out of date.
    async fn lock_in_place(&self, author: &Author) -> Result<File> {
        let before = self.store.load()?.place;
        let lock = self.lock(author).await?;

        let place = self.store.load()?.place;
        if place != before && place != Place::Engine {
            return Err(self.just_moved());
        }
        Ok(lock)
    }

    fn just_moved(&self) -> Error {
        Error::Failed(format!("{} has just been moved: run the command again", self.engine.name))
    }

    /// Holds the lock until the client leaves.
    async fn lock_for_client(&self, author: &Author) -> Result<()> {
        let _lock = self.lock(author).await?;
        // A backup or a restore must work with a damaged record, and on a full disk.
        if let Err(error) = self.assess_for_client().await {
            tracing::warn!(error = error.summary(), "cannot update the record");
        }

        self.peer.send(&Message::Locked);
        while !self.peer.has_left() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Checks a submission against the server, and returns its goal.
    async fn check(&self, submission: &Submission, accepted: &BTreeSet<String>) -> Result<Goal> {
        self.store.check_complete()?;
        let mut goal = Goal {
            model: model_of(submission)?,
            options: submission.options.clone(),
            removed: BTreeSet::new(),
            idle: BTreeMap::new(),
            is_return: false,
        };
        if goal.model.services.is_empty() {
            return Err(Error::Failed("no service selected".to_owned()));
        }
        self.check_visitors(&goal.model)?;
        self.review_release(&mut goal, submission, accepted).await?;
        self.review_logs(&goal).await?;
        self.engine.check_host(&goal, submission).await?;
        Ok(goal)
    }

    async fn release(
        &self,
        requester: Requester,
        submission: Submission,
        accepted: &BTreeSet<String>,
    ) -> Result<()> {
        let goal = self.check(&submission, accepted).await?;
        let (mut application, survey, mut findings) =
            self.assess(&requester.author, &goal.model).await?;
        application.was_sent = application.is_guarded() || submission.is_sent;
        // A release must work on a full disk, and the site's server tries this again.
        if application.is_guarded()
            && let Err(error) = self.checkpoints().enable()
        {
            tracing::warn!("cannot prepare for checkpoints: {}", isopod_base::chain(&error));
        }

        let situation = Situation { application: &application, survey: &survey };
        let upgrades = self.review_upgrades(&application, &goal, accepted).await?;
        let mut proposal = self.plan_release(&situation, goal, submission).await?;
        proposal.work.upgrades = upgrades;

        // A rehearsal may take an hour, after which the baseline is out of date.
        if self.rehearse(&application, &proposal, &requester).await? {
            findings = service::assess(&mut EngineSite::new(self), &mut application).await?;
        }
        self.transact(application, &findings, proposal, requester).await
    }

    async fn roll_back(
        &self,
        requester: Requester,
        mut rollback: Rollback,
        accepted: &BTreeSet<String>,
    ) -> Result<()> {
        let before = self.store.load()?;
        service::check_base(&before, rollback.base)?;
        if rollback.has_data {
            let kept = self.checkpoints().of_application(self.engine.name)?;
            let source = match rollback.checkpoint.take() {
                Some(id) => DataSource::Checkpoint(id),
                None => service::data_source(&before, &kept, rollback.to)?,
            };
            match source {
                DataSource::Checkpoint(id) => {
                    let returned =
                        self.return_to_checkpoint(requester, &id, rollback, Jobs::Skip, accepted);
                    return Box::pin(returned).await;
                }
                DataSource::Backup(DataTarget { backup_id, release }) => {
                    rollback.to = Some(release);
                    rollback.options.restore_from = Some(backup_id);
                }
            }
        } else {
            self.store.check_complete()?;
        }

        let Rollback { to, has_data, options, variables, is_dry_run, .. } = rollback;
        // A rollback may be the cure for a release that has filled the disk.
        self.engine.client.apps().make_room().await?;

        let hints = &Model { variables, ..Model::default() };
        let (application, survey, findings) = self.assess(&requester.author, hints).await?;
        let situation = Situation { application: &application, survey: &survey };
        let request = RollbackRequest { to, services: &options.services, restores_data: has_data };
        let plan = service::plan_rollback(&EngineSite::new(self), &application, request).await?;
        let goal = self.rollback_goal(&situation, &plan, options, hints).await?;
        if is_dry_run {
            let mut text = self.plan(&goal).await?;
            text.extend(
                to.filter(|_| has_data).map(|number| format!("start    release {number}\n")),
            );
            self.peer.send(&Message::Output(text));
            return Ok(());
        }

        service::consent(self.discarded_data(&application, &goal).await?, accepted)?;

        let replicas = goal.options.scale.clone();
        let origin = Origin::Rollback(plan.target.number);
        let mut proposal = self.propose(&situation, goal, &replicas, origin).await?;
        plan.complete(&mut proposal);
        self.transact(application, &findings, proposal, requester).await?;

        // After a failed `up`, the services were those of the target already.
        let after = self.store.load()?;
        let same = before.current.and_then(|number| service::kept_equivalent(&after, number));
        let has_changed = same.is_none() || same != after.current;
        if has_changed && !has_data {
            self.peer.warn(service::DATA_STAYS);
        }
        Ok(())
    }

    async fn scale(&self, requester: Requester, options: Options) -> Result<()> {
        self.store.check_complete()?;
        let (application, survey, findings) =
            self.assess(&requester.author, &Model::default()).await?;
        let goal = self.scale_goal(&application, options)?;
        if application.is_guarded() {
            self.review_scale(&goal).await?;
        }
        self.check_no_discard(&application, &goal, "`up --scale`").await?;

        let situation = Situation { application: &application, survey: &survey };
        let replicas = goal.options.scale.clone();
        let proposal = self.propose(&situation, goal, &replicas, Origin::Up).await?;
        self.transact(application, &findings, proposal, requester).await
    }

    async fn change_variables(&self, requester: Requester, update: &VariableUpdate) -> Result<()> {
        let hints = update.stand_in.as_ref().map(model_of).transpose()?.unwrap_or_default();
        let (application, _, findings) = self.assess(&requester.author, &hints).await?;

        let source = update.stand_in.as_ref().and_then(|stand_in| stand_in.source.clone());
        let hashes = hints.services.into_iter().map(|(name, it)| (name, it.config_hash)).collect();
        let stand_in = source.map(|source| StandIn { source, hashes });

        let mut site = EngineSite::new(self);
        let planned = service::plan_variables(&mut site, &application, &findings, update, stand_in);
        let Some(proposal) = planned.await? else { return Ok(()) };

        if update.is_limited {
            let check = isopod_app::ImageCheck {
                applications: vec![application.name.clone()],
                images: service::new_images(&application, &proposal.release),
                on_cluster: None,
            };
            let checked = service::check_images(self.engine.client, &check).await;
            checked.map_err(|error| Error::Failed(isopod_base::chain(&error).to_string()))?;
        }

        let alternative = "`env set --no-release`, and then `up`";
        self.check_no_discard(&application, &proposal.work.goal, alternative).await?;
        self.transact(application, &findings, proposal, requester).await
    }

    fn send_sources(&self) -> Result<()> {
        let application = self.store.load()?;
        let kept = application.releases.iter().filter(|release| release.is_kept);
        let mut sources = BTreeMap::new();
        for id in kept.flat_map(|it| it.services.values()).map(|it| &it.source_id) {
            sources.extend(self.store.source(id)?.map(|source| (id, source)));
        }

        let text =
            serde_json::to_string(&sources).map_err(|error| Error::Failed(error.to_string()))?;
        self.peer.send(&Message::Output(text));
        Ok(())
    }

    async fn review(&self, author: &Author, request_id: &str, elapsed: Duration) -> Result<()> {
        let site = EngineSite::new(self);
        // A first pass runs without the lock, so that a healthy release blocks no command. Only if
        // it finds a failure is the review repeated under the lock.
        if !service::review(&site, &mut self.store.load()?, request_id, elapsed).await? {
            return Ok(());
        }

        let _lock = self.lock(author).await?;
        let mut application = self.store.load()?;
        if service::review(&site, &mut application, request_id, elapsed).await? {
            tracing::warn!(
                release = application.current,
                "the release has failed after its commit"
            );
            self.store.save(&application)?;
        }
        Ok(())
    }

    async fn cancel(&self, author: &Author) -> Result<()> {
        let application = self.store.load()?;
        if application.transaction.is_none() && self.cancel_rehearsal(author).await? {
            return Ok(());
        }
        let release = service::open_release(&application).map_err(Error::Failed)?;
        tracing::info!(release = release.number, "canceling the release");
        self.locks.cancel(&release.request_id)?;

        let _lock = self.lock(author).await?;
        let ending = service::recorded_cancellation(&self.store.load()?, release.number);
        self.peer.note(ending.map_err(Error::Failed)?);
        Ok(())
    }

    /// Brings the record up to date with containers that the client has changed itself.
    async fn record(&self, author: &Author, submission: Option<Submission>) -> Result<()> {
        let hints = submission.as_ref().map(model_of).transpose()?.unwrap_or_default();
        let (mut application, _) = self.adopt(author, &hints).await?;
        if let Some(Submission { inventory, source, .. }) = submission {
            crate::site::update_inventory(&mut application.inventory, inventory);
            let project = hints.project(self.engine.name, &[]);
            let services = application.current_release().map(|it| defined_by(&hints, &it.services));
            let deployment = services.map(|services| Deployment { project, source, services });
            self.describe_current(&mut application, Vec::from_iter(deployment)).await?;
        }
        let unused = history::expire(&mut application);
        self.store.save(&application)?;
        self.remove_copies(unused).await;
        Ok(())
    }

    /// Deletes volumes with copies of project files. A leftover costs only space, so a failure is
    /// only a warning.
    pub(crate) async fn remove_copies(&self, names: BTreeSet<String>) {
        if let Err(error) = remove_copies(self.engine.client, names).await {
            self.peer.warn(format!("cannot remove old files: {}", isopod_base::chain(&error)));
        }
    }
}

fn model_of(submission: &Submission) -> Result<Model> {
    serde::Deserialize::deserialize(&submission.model).map_err(Error::Request)
}
