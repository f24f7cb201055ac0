//! Runs a proposal's transaction through the service, and continues one that was interrupted.

use isopod_app::{Application, Author};
use isopod_app_service::{self as service, Proposal, without_checks};
use isopod_compose_executor::Model;
use isopod_transaction::baseline::Findings;
use isopod_transaction::history;
use tracing::Instrument;

use super::{Worker, adopt};
use crate::error::{Error, Result};
use crate::site::EngineSite;
use crate::store::Task;

/// The sender of a request, and its ID.
pub(super) struct Requester {
    pub(super) id: String,
    pub(super) author: Author,
}

impl Worker<'_> {
    /// Journals a release, and runs its transaction. Fails unless it commits.
    pub(super) async fn transact(
        &self,
        mut application: Application,
        findings: &Findings,
        mut proposal: Proposal<Model, Task>,
        Requester { id, author }: Requester,
    ) -> Result<()> {
        // A release that fails may have written to its volumes too.
        if let Some(inventory) = &proposal.work.inventory {
            adopt::widen(&mut application.inventory, inventory);
        }
        proposal.release.backup = self.back_up(&application, &proposal.work.goal).await?;
        proposal.release.request_id = id;
        proposal.release.author = author;

        let mut site = EngineSite::new(self);
        service::begin(&mut site, &mut application, findings, proposal).await?;
        self.drive(site, application).await
    }

    /// Finishes the transaction of a worker that has died. Its failure is not the caller's.
    pub(super) async fn recover(&self) -> Result<()> {
        // The operations that need the record report its damage, and `down` works without it.
        let Ok(Some(application)) = self.store.find() else { return Ok(()) };
        let mut site = EngineSite::new(self);

        let recovered = if application.transaction.is_none() {
            // The worker may have died between the end of its release and storing its variables.
            service::settle_variables(&mut site, &application).await
        } else {
            let number = history::next_number(&application) - 1;
            tracing::info!(release = number, "continuing an interrupted release");
            self.peer.note(format_args!("Release {number}  Continuing after an interruption"));
            async {
                site.task = Some(self.store.task()?);
                self.drive(site, application).await
            }
            .await
        };
        match recovered {
            Err(Error::Interrupted) => return Err(Error::Interrupted),
            Err(error) => self.peer.warn(isopod_base::chain(&error).to_string()),
            Ok(()) => {}
        }
        Ok(())
    }

    /// Stores what the last release has printed, with its `ending`.
    fn keep_output(&self, application: &Application, ending: &str) -> Result<()> {
        let Some(release) = application.releases.last() else { return Ok(()) };
        let mut transcript = self.peer.take_transcript();
        transcript.push(&format!("{ending}\n"));

        let mut outputs = self.store.outputs()?;
        outputs.add(release, transcript);
        self.store.save_outputs(&outputs)
    }

    async fn drive(&self, site: EngineSite<'_>, application: Application) -> Result<()> {
        let release = application.releases.last().map(|release| release.number);
        let span = tracing::info_span!("release", release);
        self.conclude(site, application).instrument(span).await
    }

    async fn conclude(&self, mut site: EngineSite<'_>, mut application: Application) -> Result<()> {
        self.restore(&mut application, site.task()?).await?;

        let is_verified = site.task()?.goal.options.wait;
        let conclusion = match service::conclude(&mut site, &mut application, is_verified).await {
            Ok(Some(conclusion)) => conclusion,
            Ok(None) => return Ok(()),
            Err(error) if self.engine.was_lost(&error).await => {
                tracing::warn!("the engine was lost: {}", error.summary());
                return Err(Error::Interrupted);
            }
            Err(error) => return Err(error),
        };

        let message = conclusion.message();
        let verdict = &conclusion.verdict;
        let (Ok(ending) | Err(ending)) = &message;
        if let Err(error) = self.keep_output(&application, ending) {
            self.peer.warn(format!("the release's output is not kept: {}", error.summary()));
        }
        self.remove_copies(conclusion.unused_copies.clone()).await;
        match message {
            Ok(line) => {
                tracing::info!(?verdict, "the release is committed");
                self.peer.note(line);
                Ok(())
            }
            Err(text) => {
                let failed = application.release(conclusion.number);
                let cause = failed.map(|release| without_checks(&release.cause));
                tracing::warn!(?verdict, cause, "the release has failed");
                Err(Error::Failed(text))
            }
        }
    }
}
