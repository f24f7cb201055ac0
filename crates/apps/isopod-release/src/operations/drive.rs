//! The engine and its store as the target of the open transaction.

use std::collections::BTreeSet;

use isopod_app::{Application, Options, Phase};
use isopod_transaction::{PhaseOutcome, Target, history};
use tracing::Instrument;

use super::Worker;
use crate::error::{Error, Result, for_log};
use crate::store::{Goal, Task};

struct EngineTarget<'a> {
    worker: &'a Worker<'a>,
    task: &'a Task,
    has_changed_containers: bool,
}

impl Target for EngineTarget<'_> {
    type Error = Error;

    async fn save(&mut self, application: &Application) -> Result<()> {
        match self.worker.store.save(application) {
            // A disk that fills up midway must not keep the application half replaced.
            Err(error) if self.has_changed_containers && application.transaction.is_some() => {
                self.worker.peer.warn(isopod_base::chain(&error).to_string());
                Ok(())
            }
            saved => saved,
        }
    }

    async fn perform(&mut self, application: &Application, phase: Phase) -> Result<PhaseOutcome> {
        self.has_changed_containers = true;
        let engine = &self.worker.engine;
        match self.worker.perform(application, self.task, phase).await {
            Ok(()) => {
                tracing::debug!(?phase, "the phase has succeeded");
                Ok(PhaseOutcome::Succeeded)
            }
            Err(error) if engine.was_lost(&error).await => {
                tracing::warn!(?phase, "the engine was lost: {}", error.summary());
                Err(Error::Interrupted)
            }
            Err(error) => {
                tracing::warn!(?phase, "the phase has failed: {}", error.summary());
                Ok(PhaseOutcome::Failed(engine.explain(&self.task.goal, &error).await))
            }
        }
    }

    async fn commit(
        &mut self,
        application: &mut Application,
        begun: u64,
        committed: u64,
    ) -> Result<()> {
        if let Some(inventory) = &self.task.inventory {
            application.inventory = inventory.clone();
        }

        // A release that changed no container may still have new values of secrets.
        let store = &self.worker.store;
        if committed != begun {
            store.save_model(committed, &store.model(begun)?)?;
        }
        Ok(())
    }
}

impl Worker<'_> {
    /// Finishes the transaction of a worker that has died. Its failure is not the caller's.
    pub(super) async fn recover(&self) -> Result<()> {
        // The operations that need the record report its damage, and `down` works without it.
        let Ok(Some(application)) = self.store.find() else { return Ok(()) };
        if application.transaction.is_none() {
            return Ok(());
        }

        let number = history::next_number(&application) - 1;
        tracing::info!(release = number, "continuing an interrupted release");
        self.peer.note(format_args!("Release {number}  Continuing after an interruption"));
        let driven = match self.store.task() {
            Ok(task) => self.drive(application, &task).await,
            Err(error) => Err(error),
        };
        match driven {
            Err(Error::Interrupted) => return Err(Error::Interrupted),
            Err(error) => self.peer.warn(isopod_base::chain(&error).to_string()),
            Ok(()) => {}
        }
        Ok(())
    }

    /// Runs the record's transaction to its end. Fails unless it commits.
    pub(super) async fn drive(&self, application: Application, task: &Task) -> Result<()> {
        let release = application.releases.last().map(|release| release.number);
        let span = tracing::info_span!("release", release);
        self.conclude(application, task).instrument(span).await
    }

    async fn conclude(&self, mut application: Application, task: &Task) -> Result<()> {
        self.restore(&mut application, task).await?;

        let mut target = EngineTarget { worker: self, task, has_changed_containers: false };
        let is_verified = task.goal.options.wait;
        let driven = isopod_transaction::drive(&mut target, &mut application, is_verified).await?;
        let Some(conclusion) = driven else { return Ok(()) };

        let message = conclusion.message();
        let (number, verdict) = (conclusion.number, conclusion.verdict);
        self.remove_copies(conclusion.unused_copies).await;
        match message {
            Ok(line) => {
                tracing::info!(?verdict, "the release is committed");
                self.peer.note(line);
                Ok(())
            }
            Err(text) => {
                let cause = application.release(number).map(|release| for_log(&release.cause));
                tracing::warn!(?verdict, cause, "the release has failed");
                Err(Error::Failed(text))
            }
        }
    }

    async fn perform(&self, application: &Application, task: &Task, phase: Phase) -> Result<()> {
        let (Some(open), Some(release)) = (&application.transaction, application.releases.last())
        else {
            return Ok(());
        };
        tracing::info!(?phase, attempt = open.attempts, "beginning a phase");
        let is_resumed = open.attempts > 1;
        let is_canceled = || self.locks.is_canceled(&release.request_id);
        let has_fallback = open.fallback.is_some();

        match (phase, open.fallback) {
            (Phase::Apply, _) => {
                self.engine.apply(&task.goal, is_resumed, has_fallback, &is_canceled).await
            }
            (Phase::Verify, _) => self.engine.verify(&task.goal, &is_canceled).await,
            (Phase::Revert, None) => Ok(()),
            (Phase::Revert, Some(fallback)) => {
                tracing::info!(
                    to = fallback,
                    cause = release.cause,
                    "returning to the last good release"
                );
                let note = format!("Release {}  Failed: returning to {fallback}", release.number);
                self.peer.note(note);
                let goal = self.plan_revert(application, task, fallback)?;
                self.engine.apply(&goal, true, true, &|| false).await
            }
        }
    }

    fn plan_revert(&self, application: &Application, task: &Task, fallback: u64) -> Result<Goal> {
        let unknown = history::RollbackError::Unknown(fallback);
        let release = application.release(fallback).ok_or(unknown)?;

        // The user's --wait-timeout may be the very cause of the failure.
        let flags = Options { wait_timeout_s: None, ..task.goal.options.clone() };
        // One that had completed may be a job that nobody waits for.
        let returns = |name: &String| task.present.contains(name) && !task.completed.contains(name);
        let mut goal = self.return_to(release, returns, flags)?;

        let attempted = application.releases.last().into_iter().flat_map(|it| &it.services);
        // A failed job's container stays, for its logs.
        let added = attempted.filter(|(name, it)| !it.is_job && !task.present.contains(*name));
        goal.removed = BTreeSet::from_iter(added.map(|(name, _)| name.clone()));
        super::adopt::add_missing_variables(&mut goal.model, &task.goal.model);
        Ok(goal)
    }
}
