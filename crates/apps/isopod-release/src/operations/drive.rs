//! Drives the open transaction: saves the record, performs a phase on the engine, and repeats.

use std::collections::BTreeSet;

use isopod_app::{Application, Options, Origin, Phase};

use super::Worker;
use crate::error::{Error, Result};
use crate::history;
use crate::store::{Goal, Task};
use crate::transaction::{self, Next, Verdict};

impl Worker<'_> {
    /// Finishes the transaction of a worker that has died. Its failure is not the caller's.
    pub(super) async fn recover(&self) -> Result<()> {
        // The operations that need the record report its damage, and `down` works without it.
        let Ok(Some(application)) = self.store.find() else { return Ok(()) };
        if application.transaction.is_none() {
            return Ok(());
        }

        let number = history::next_number(&application) - 1;
        tracing::info!(number, "continuing an interrupted release");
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
    pub(super) async fn drive(&self, mut application: Application, task: &Task) -> Result<()> {
        let number = history::next_number(&application) - 1;
        let mut failures = Vec::new();
        let mut has_changed = false;

        let verdict = loop {
            let Some(next) = transaction::start(&mut application) else { return Ok(()) };
            if let Err(error) = self.store.save(&application) {
                // A disk that fills up midway must not keep the application half replaced.
                if !has_changed {
                    return Err(error);
                }
                self.peer.warn(isopod_base::chain(&error).to_string());
            }
            has_changed = true;

            let result = match next {
                Next::Perform(phase) => self.perform(&application, task, phase).await,
                Next::GiveUp(_) => Err(Error::Failed("it was interrupted three times".to_owned())),
            };
            let failure = match result {
                Ok(()) => None,
                Err(error) if self.engine.was_lost(&error).await => return Err(Error::Interrupted),
                Err(error) => Some(self.engine.explain(&task.goal, &error).await),
            };

            let result = failure.as_deref().map_or(Ok(()), Err);
            let verdict = transaction::finish(&mut application, result, task.goal.options.wait);
            failures.extend(failure);
            if let Some(verdict) = verdict {
                break verdict;
            }
        };

        if let Verdict::Committed(committed) = verdict {
            if let Some(inventory) = &task.inventory {
                application.inventory = inventory.clone();
            }
            // A release that changed no container may still have new values of secrets.
            if committed != number {
                self.store.save_model(committed, &self.store.model(number)?)?;
            }
        }
        let unused = history::expire(&mut application);
        self.store.save(&application)?;
        self.remove_copies(unused).await;
        self.conclude(&application, number, verdict, &failures)
    }

    async fn perform(&self, application: &Application, task: &Task, phase: Phase) -> Result<()> {
        let (Some(open), Some(release)) = (&application.transaction, application.releases.last())
        else {
            return Ok(());
        };
        tracing::info!(number = release.number, ?phase, attempt = open.attempts, "release phase");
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

    fn conclude(
        &self,
        application: &Application,
        number: u64,
        verdict: Verdict,
        failures: &[String],
    ) -> Result<()> {
        // After an interruption, only the record has the cause.
        let recorded = application.release(number).map_or("", |release| &release.cause);
        let is_revert_failure = matches!(verdict, Verdict::RevertFailed(_));
        let (own, revert) = failures.split_at(failures.len() - usize::from(is_revert_failure));
        let cause = own.first().map_or(recorded, String::as_str);

        let ending = match verdict {
            Verdict::Committed(committed) => {
                tracing::info!(number = committed, "the release is committed");
                let origin = application.release(committed).map(|release| release.origin);
                match origin {
                    _ if committed != number => {
                        self.peer.note(format_args!("Release {committed}  Unchanged"))
                    }
                    Some(Origin::Rollback(to)) => {
                        self.peer.note(format_args!("Release {committed}  Returned to {to}"));
                    }
                    _ => self.peer.note(format_args!("Release {committed}  Deployed")),
                }
                return Ok(());
            }
            Verdict::Failed => {
                format!("Release {number} has failed, and there is none to return to.")
            }
            Verdict::Reverted(to) => format!(
                "Release {number} has failed, and the services run release {to}. Data is not rolled back."
            ),
            Verdict::RevertFailed(to) => format!(
                "Release {number} has failed, and so has the return to release {to}: {}\n\
                 `isopod rollback` tries that again.",
                revert.concat()
            ),
        };
        tracing::warn!(number, ?verdict, cause = recorded, "the release has failed");
        Err(Error::Failed(format!("{cause}\n{ending}")))
    }
}
