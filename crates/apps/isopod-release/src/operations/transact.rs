//! Runs a proposal's transaction through the service, and continues one that was interrupted.

use isopod_app::Application;
use isopod_app_service::{self as service, Proposal, Requester, Secrets};
use isopod_compose_executor::Model;
use isopod_transaction::baseline::Findings;

use super::{Worker, adopt};
use crate::error::{Error, Result};
use crate::site::EngineSite;
use crate::store::Task;

impl Worker<'_> {
    /// Journals a release, and runs its transaction. Fails unless it commits.
    pub(super) async fn transact(
        &self,
        mut application: Application,
        findings: &Findings,
        mut proposal: Proposal<Model, Task>,
        requester: Requester,
    ) -> Result<()> {
        self.check_visitors(&proposal.model)?;

        // A release that fails may have written to its volumes too.
        if let Some(inventory) = &proposal.work.inventory {
            adopt::widen(&mut application.inventory, inventory);
        }
        proposal.release.backup = self.back_up(&application, &proposal.work.goal).await?;

        let mut site = EngineSite::new(self);
        service::begin(&mut site, &mut application, findings, proposal, requester).await?;
        // The release is in the record by now, so its new values are among these.
        self.peer.conceal(Secrets::read(&site, &application).await?);
        match service::finish(&mut site, &mut application).await {
            Ok(result) => result.map_err(Error::Failed),
            Err(error) => Err(self.classify(error).await),
        }
    }

    /// Finishes the transaction of a worker that has died. If that fails, the caller's own
    /// operation goes on after a warning, unless the engine was lost.
    pub(super) async fn recover(&self) -> Result<()> {
        if let Err(error) = self.end_abandoned_pause().await {
            self.peer.warn(isopod_base::chain(&error).to_string());
        }
        // The operations that need the record report its damage, and `down` works without it.
        let Ok(Some(mut application)) = self.store.find() else { return Ok(()) };
        let mut site = EngineSite::new(self);

        let recovery = async {
            if application.transaction.is_some() {
                site.task = Some(self.store.task()?);
                self.peer.conceal(Secrets::read(&site, &application).await?);
            }
            service::recover(&mut site, &mut application).await
        };
        if let Err(error) = recovery.await {
            match self.classify(error).await {
                Error::Interrupted => return Err(Error::Interrupted),
                error => self.peer.warn(isopod_base::chain(&error).to_string()),
            }
        }
        Ok(())
    }

    /// Turns an error that comes from the loss of the engine into an interruption.
    async fn classify(&self, error: Error) -> Error {
        if !self.engine.was_lost(&error).await {
            return error;
        }
        tracing::warn!("the engine was lost: {}", error.summary());
        Error::Interrupted
    }

    /// Stores what the last release has printed, with its `ending`.
    pub(crate) fn keep_output(&self, application: &Application, ending: &str) -> Result<()> {
        let Some(release) = application.releases.last() else { return Ok(()) };
        let mut transcript = self.peer.take_transcript();
        transcript.push(&format!("{ending}\n"));

        let mut outputs = self.store.outputs()?;
        outputs.add(release, transcript);
        self.store.save_outputs(&outputs)
    }
}
