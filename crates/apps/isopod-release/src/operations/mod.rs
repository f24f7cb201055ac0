//! The operations on an application: each takes the lock, and hands a plan to the service.

mod adopt;
mod data;
mod plan;
mod transact;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::time::Duration;

use isopod_app::{
    Application, Author, Bind, Message, Operation, Options, Origin, Place, Request, Submission,
    VariableUpdate,
};
use isopod_app_service::{self as service, Deployment, Requester, RollbackRequest, StandIn};
use isopod_compose_executor::{Model, remove_copies};
use isopod_transaction::history;

pub(crate) use self::adopt::add_missing_variables;
pub(crate) use self::plan::goal_of;
use self::plan::{Situation, defined_by};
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
    pub(crate) peer: &'a Peer,
}

impl Worker<'_> {
    pub(crate) async fn serve(&self, request: Request) -> Result<()> {
        let Request { id, author, operation } = request;
        let requester = Requester { id, author: author.clone() };
        match operation {
            Operation::Check(submission) => self.check(&submission).await.map(drop),
            Operation::Release(submission) => {
                let _lock = self.lock_in_place(&author).await?;
                self.release(requester, *submission).await?;
                self.remind_of_backups(&author);
                Ok(())
            }
            Operation::Rollback { to, options, variables, is_dry_run } => {
                let _lock = self.lock_in_place(&author).await?;
                let hints = Model { variables, ..Model::default() };
                self.roll_back(requester, to, options, &hints, is_dry_run).await
            }
            Operation::ChangeVariables(update) => {
                let _lock = self.lock_in_place(&author).await?;
                self.change_variables(requester, &update).await
            }
            Operation::Scale(options) => {
                let _lock = self.lock_in_place(&author).await?;
                self.scale(requester, options).await
            }
            Operation::NoteStop(services) => self.note_stop(&services).await,
            Operation::ReadSources => self.send_sources(),
            Operation::ReadOutput(number) => self.send_output(number),
            Operation::Review { request_id, elapsed } => {
                self.review(&author, &request_id, elapsed).await
            }
            Operation::Cancel => self.cancel(&author).await,
            Operation::Lock => self.lock_for_client(&author).await,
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

        let Application { name, place, .. } = self.store.load()?;
        if place != before && place != Place::Engine {
            return Err(Error::Failed(format!(
                "{name} has just been moved: run the command again"
            )));
        }
        Ok(lock)
    }

    /// Holds the lock until the client leaves.
    async fn lock_for_client(&self, author: &Author) -> Result<()> {
        let _lock = self.lock(author).await?;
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

    /// Checks a submission against the server, and returns its goal.
    async fn check(&self, submission: &Submission) -> Result<Goal> {
        let goal = Goal {
            model: model_of(submission)?,
            options: submission.options.clone(),
            removed: BTreeSet::new(),
            idle: BTreeMap::new(),
            is_return: false,
        };
        self.engine.check_host(&goal, submission).await?;
        Ok(goal)
    }

    async fn release(&self, requester: Requester, submission: Submission) -> Result<()> {
        let goal = self.check(&submission).await?;
        let (application, survey, findings) = self.assess(&requester.author, &goal.model).await?;

        let situation = Situation { application: &application, survey: &survey };
        let proposal = self.plan_release(&situation, goal, submission).await?;
        self.transact(application, &findings, proposal, requester).await
    }

    async fn roll_back(
        &self,
        requester: Requester,
        to: Option<u64>,
        options: Options,
        hints: &Model,
        is_dry_run: bool,
    ) -> Result<()> {
        let (application, survey, findings) = self.assess(&requester.author, hints).await?;
        let situation = Situation { application: &application, survey: &survey };
        let restores_data = options.restore_from.is_some();
        let request = RollbackRequest { to, services: &options.services, restores_data };
        let plan = service::plan_rollback(&EngineSite::new(self), &application, request).await?;
        let goal = self.rollback_goal(&situation, &plan, options, hints).await?;
        if is_dry_run {
            self.peer.send(&Message::Output(self.plan(&goal).await?));
            return Ok(());
        }

        let replicas = goal.options.scale.clone();
        let origin = Origin::Rollback(plan.target.number);
        let mut proposal = self.propose(&situation, goal, &replicas, origin).await?;
        plan.complete(&mut proposal);
        self.transact(application, &findings, proposal, requester).await
    }

    async fn scale(&self, requester: Requester, options: Options) -> Result<()> {
        let (application, survey, findings) =
            self.assess(&requester.author, &Model::default()).await?;
        let goal = self.scale_goal(&application, options)?;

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
        match service::plan_variables(&mut site, &application, &findings, update, stand_in).await? {
            Some(proposal) => self.transact(application, &findings, proposal, requester).await,
            None => Ok(()),
        }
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

    fn send_output(&self, number: u64) -> Result<()> {
        let outputs = self.store.outputs()?;
        let text = self.store.load()?.release(number).and_then(|release| outputs.of(release));
        self.peer.send(&Message::Output(text.ok_or(service::Error::NoOutput(number))?.to_owned()));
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

    /// Remembers the present runs of services that the client has just stopped.
    async fn note_stop(&self, services: &BTreeSet<String>) -> Result<()> {
        let earlier = self.store.stops();
        let mut stops = BTreeSet::new();
        for (service, instances) in self.engine.observe(&earlier).await? {
            // Earlier stops are kept only for runs that still exist.
            let runs = instances.into_iter().map(|instance| instance.run);
            stops.extend(runs.filter(|run| services.contains(&service) || earlier.contains(run)));
        }
        self.store.save_stops(&stops)
    }

    async fn cancel(&self, author: &Author) -> Result<()> {
        let application = self.store.load()?;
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

    /// Records that the application is down, unless containers are left.
    async fn down(&self, has_deleted_volumes: bool) -> Result<()> {
        let Some(mut application) = self.store.find()? else { return Ok(()) };
        if !self.engine.survey().await?.is_empty() {
            return Ok(());
        }

        let unused = history::expire_all(&mut application);
        let has_data = application.inventory.binds.iter().any(may_hold_data);
        // The record is needed for as long as it locates data, or an application that has moved.
        let is_gone = has_deleted_volumes && !has_data && application.place == Place::Engine;
        if is_gone {
            self.store.forget()?;
        } else {
            self.store.save(&application)?;
        }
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

/// Reports whether a bind mount may have data, whose location only the record knows. A path that
/// cannot be examined, as by a rootless engine, counts as having data.
fn may_hold_data(bind: &Bind) -> bool {
    bind.is_writable && !matches!(bind.source.try_exists(), Ok(false))
}

fn model_of(submission: &Submission) -> Result<Model> {
    serde::Deserialize::deserialize(&submission.model).map_err(Error::Request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_path_is_known_to_have_no_data() {
        let root = tempfile::tempdir().expect("a directory");
        // Even root cannot examine a link to itself.
        std::os::unix::fs::symlink("closed", root.path().join("closed")).expect("a link");

        for (name, expected) in [(".", true), ("closed", true), ("missing", false)] {
            let source = root.path().join(name);
            let bind = Bind { source, service: "db".to_owned(), is_writable: true };
            assert_eq!(may_hold_data(&bind), expected, "{name}");
        }
    }
}
