//! `up --rehearse`: runs a release on a fork, reports on it, and deletes the fork.

use std::time::Duration;

use isopod_app::{Application, Author, CheckpointReason, REHEARSAL_LABEL, Rehearsal, fork_name};
use isopod_app_service::checkpoint::{Capture, Order};
use isopod_app_service::{self as service, Proposal, Requester};
use isopod_base::times::Timestamp;
use isopod_base::units::go_duration;
use isopod_compose_executor::{Labeled, Model, containers};
use isopod_transaction::checkpoints::is_covered;

use super::Worker;
use super::fork::Blueprint;
use crate::error::{Error, Result};
use crate::store::Task;

const SKIP_ADVICE: &str = "\nIf only the rehearsal is in the way, as for a service that needs the \
    network to start, `--rehearse=false` upgrades without one.";

impl Worker<'_> {
    /// Rehearses a release if it asks for that, or converts a database. Fails unless that succeeds.
    /// Returns whether there was a rehearsal.
    pub(super) async fn rehearse(
        &self,
        application: &Application,
        proposal: &Proposal<Model, Task>,
        requester: &Requester,
    ) -> Result<bool> {
        let Task { goal, upgrades, .. } = &proposal.work;
        let name = self.engine.name;
        match goal.options.rehearsal {
            Some(Rehearsal::Declined) => return Ok(false),
            _ if !upgrades.is_empty() => {}
            None => return Ok(false),
            Some(_) if is_covered(application) => {}
            Some(_) if application.is_guarded() => {
                self.peer.note("Rehearsal  Skipped: this is the first release");
                return Ok(false);
            }
            Some(Rehearsal::ByFile) => return Ok(false),
            Some(Rehearsal::ByFlag) => {
                return Err(Error::Failed(format!(
                    "--rehearse needs checkpoints, and {name} gets none: only an application that is \
                     deployed from another machine or by a push does, and no preview"
                )));
            }
        }

        // Nobody has asked for the rehearsal of an upgrade.
        let advice = if upgrades.is_empty() { "" } else { SKIP_ADVICE };
        match Box::pin(self.run_rehearsal(application, proposal, requester)).await {
            Ok(()) => {
                self.peer.note("Rehearsal  Passed");
                Ok(true)
            }
            Err(error) if self.engine.was_lost(&error).await => Err(Error::Interrupted),
            Err(error @ (Error::Interrupted | Error::Abandoned)) => Err(error),
            Err(error) => Err(Error::Failed(format!(
                "the rehearsal has failed, and {name} is untouched: {}{advice}",
                isopod_base::chain(&error)
            ))),
        }
    }

    async fn run_rehearsal(
        &self,
        application: &Application,
        proposal: &Proposal<Model, Task>,
        requester: &Requester,
    ) -> Result<()> {
        let author = &requester.author;
        let name = fork_name(self.engine.name, REHEARSAL_LABEL);
        let peer = self.peer_of_fork().await?;
        let copy = Worker::new(self.engine.client, self.directories, &name, &peer)?;
        let _lock = copy.locks.acquire(author, &peer, || true).await?;
        // An interrupted worker may have left one.
        copy.erase_fork().await?;

        self.peer.note(format_args!("Rehearsal  Starting {name}"));
        let order = Order { reason: CheckpointReason::Fork, author, covering: None };
        let checkpoint = match self.take_checkpoint(application, &order).await? {
            Capture::Taken(taken) => Some(self.checkpoints().open(self.engine.name, &taken.id)?),
            Capture::Needless => None,
            Capture::Missed(cause) => {
                return Err(Error::Failed(format!("no checkpoint was taken: {cause}")));
            }
            Capture::Unsupported(text) => return Err(Error::Failed(text.to_owned())),
        };

        let blueprint = Blueprint {
            application: self.engine.name,
            checkpoint: checkpoint.as_ref(),
            release: &proposal.release,
            model: &proposal.model,
            applied: Some(&proposal.applied),
            upgrades: &proposal.work.upgrades,
            wait_timeout_s: proposal.work.goal.options.wait_timeout_s,
            has_routes: true,
            // It lasts for as long as its lock is held.
            expires: Timestamp::now(),
        };
        let result = copy.start_fork(requester.clone(), &blueprint).await;
        copy.report_services(result.is_ok()).await?;
        copy.erase_fork().await?;

        if result.is_ok() && self.locks.is_canceled(&requester.id) {
            return Err(Error::Failed(service::CANCELED.to_owned()));
        }
        result.map(drop)
    }

    /// Reports how long each job has run, and the state of each other service.
    async fn report_services(&self, has_passed: bool) -> Result<()> {
        let client = self.engine.client;
        for container in containers(client, self.engine.name).await? {
            let state = client.containers().inspect(&container.id).await?.state;
            let times = Timestamp::parse(&state.started_at).ok();
            let times = times.zip(Timestamp::parse(&state.finished_at).ok());
            let duration = times.map(|(start, end)| start.elapsed_at(end)).unwrap_or_default();
            let duration = go_duration(Duration::new(
                duration.as_secs(),
                duration.subsec_millis() * 1_000_000,
            ));

            let health = state.health.map(|it| it.status);
            let verdict = match (state.status.as_str(), health.as_deref()) {
                ("exited", _) if state.exit_code == 0 => format!("Completed in {duration}"),
                ("exited", _) => format!("Exited with {} after {duration}", state.exit_code),
                ("created", _) => "Not started".to_owned(),
                ("running", _) if has_passed => "Came up".to_owned(),
                ("running", Some(health)) => format!("Running, {health}"),
                ("running", None) => "Running".to_owned(),
                (status, _) => format!("Not up: {status}"),
            };
            self.peer.note(format_args!("Rehearsal {}  {verdict}", container.service()));
        }
        Ok(())
    }

    /// Cancels the rehearsal that is under way, and waits for its end. Returns whether there was one.
    pub(super) async fn cancel_rehearsal(&self, author: &Author) -> Result<bool> {
        let name = fork_name(self.engine.name, REHEARSAL_LABEL);
        let copy = Worker::new(self.engine.client, self.directories, &name, self.peer)?;
        let Some(fork) = copy.store.load()?.fork.filter(|_| copy.locks.is_held()) else {
            return Ok(false);
        };

        // It may pass at this very moment, and its release has the same ID.
        self.locks.cancel(&fork.request_id)?;
        copy.locks.cancel(&fork.request_id)?;
        let _lock = self.lock(author).await?;
        self.peer.note("Rehearsal  Canceled");
        Ok(true)
    }
}
