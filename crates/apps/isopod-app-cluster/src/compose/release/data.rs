//! The releases that save or replace data: `up --backup`, `rollback --data`, and the one that ends
//! the restore of an engine's backup.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use isopod_app_service::data::{self, NOT_BEGUN};
use isopod_app_service::{self as service, Deployment, Proposal, RollbackRequest, StepResult};
use isopod_client::api::apps::{self, Application, Origin, ReleaseBackup};
use isopod_kube_client::{Client, Object, Query};
use isopod_transaction::history::rollback_target;
use isopod_transaction::review;

use super::super::history::{History, Services};
use super::super::review::settle;
use super::super::rollout::Options;
use super::super::volumes;
use super::data_job::{self, Action};
use super::planning::Planner;
use super::site::{self, ClusterSite};
use super::task::{Step, Task};
use super::{Change, Request, Rollback};
use crate::Deployed;
use crate::console::{self, stderr, stdout};

/// The request of `rollback --data`.
#[derive(Clone, Copy)]
pub(crate) struct DataRollback<'a> {
    /// The release that ran when the backup was taken.
    number: u64,
    backup_id: &'a str,
    pub(super) base: Option<u64>,
    pub(super) accepted: &'a BTreeSet<String>,
}

impl Deployed {
    /// Prints the steps of [`Self::roll_back_data`].
    pub async fn plan_data_rollback(&self, number: u64, backup_id: &str) -> Result<()> {
        let client = &self.connection.client;
        rollback_target(&History::read(client, &self.query).await?.application, Some(number), &[])?;

        let action = Action::Plan(backup_id.to_owned());
        let plan =
            data_job::run(client, &self.name, &self.query, &isopod_base::id::full(), &action)
                .await?;
        let plan = plan.map_err(|failure| anyhow!(failure.cause))?;
        Ok(stdout().write_all(format!("{plan}start    release {number}\n").as_bytes())?)
    }

    /// Returns to a backup of `up --backup`, and to the release that ran then.
    pub async fn roll_back_data(
        &self,
        number: u64,
        backup_id: &str,
        base: Option<u64>,
        accepted: &BTreeSet<String>,
        timeout: Option<Duration>,
    ) -> Result<()> {
        let request = Request::Data(DataRollback { number, backup_id, base, accepted });
        let options = Options::new(&self.address, timeout);
        super::submit(&self.connection.client, &self.name, &self.query, &request, &options).await?;

        // Reading the variables also copies them to the node's engine, with the restored passwords.
        self.variables().await.map(drop)
    }
}

/// Saves the application. Call it under the lock, before the transaction begins.
pub(super) async fn back_up(client: &Client, history: &History) -> Result<ReleaseBackup> {
    let History { application, query, .. } = history;
    let saved =
        data_job::run(client, &application.name, query, &isopod_base::id::full(), &Action::Save)
            .await?;
    let id = saved.map_err(|failure| anyhow!("{}\n{NOT_BEGUN}", failure.cause))?.trim().to_owned();

    writeln!(stderr(), "Backup {id:.8}  Saved")?;
    Ok(ReleaseBackup { id, release: application.current })
}

/// Plans a rollback that first restores the data.
pub(super) async fn propose(
    client: &Client,
    site: &ClusterSite<'_>,
    options: &Options,
    DataRollback { number, backup_id, base: _, accepted }: DataRollback<'_>,
) -> Result<Proposal<Services, Task>> {
    // The trash cannot keep what a restore replaces in replicated volumes.
    let History { application, query, .. } = &*site.history;
    let mut claims = volumes::Deployed::read(client, query).await?.claims;
    claims.retain(|claim| claim["spec"]["storageClassName"] == isopod_kube_replicas::CLASS);
    let deleted = claims.iter().map(|claim| claim.name().to_owned()).collect();
    let removal = review::Removal { deleted, ..review::Removal::default() };
    settle(&application.name, review::removal(application, &removal), &mut accepted.clone())?;

    let request = RollbackRequest { to: Some(number), services: &[], restores_data: true };
    let plan = service::plan_rollback(site, &site.history.application, request).await?;
    let rollback = Rollback {
        number: Some(number),
        base: None,
        services: &[],
        is_dry_run: false,
        has_restored_data: true,
        accepted,
    };
    let planned =
        Planner::new(client, site.history, options).await?.rollback(&rollback, plan).await?;
    let mut proposal = planned.context("the rollback has no plan")?;

    // The restore deletes every controller, so the services that have not changed return too.
    let serving = proposal.model.iter().filter(|(_, service)| !service.is_job());
    proposal.applied = serving.clone().map(|(_, it)| it.service.clone()).collect();
    proposal.work.steps = serving.map(|(name, _)| Step::new(name)).collect();
    proposal.work.restore_from = Some(backup_id.to_owned());
    // This release has no fallback, so it runs with the command's options, which keep failed pods.
    proposal.work.options = options.clone();
    Ok(proposal)
}

/// Restores the data that the open transaction still lacks. A failure closes the transaction.
pub(super) async fn restore(
    client: &Client,
    site: &mut ClusterSite<'_>,
    application: &mut Application,
) -> Result<StepResult> {
    let Some(backup_id) = site.history.task.as_ref().and_then(|task| task.restore_from.clone())
    else {
        return Ok(Ok(()));
    };
    let release = application.releases.last().context("the transaction has no release")?;
    let job_id = format!("{}-data", release.request_id);
    let project = application.name.clone();
    let query = site.history.query.clone();

    let action = Action::Restore(backup_id.clone());
    let attempt =
        async || Ok(data_job::run(client, &project, &query, &job_id, &action).await?.map(drop));
    let restored = data::restore(site, application, &backup_id, attempt).await?;
    if restored.is_err() {
        return Ok(restored);
    }

    if let Some(task) = &mut site.history.task {
        task.restore_from = None;
    }
    writeln!(stderr(), "Backup {backup_id:.8}  Restored")?;
    Ok(Ok(()))
}

/// Makes a release on restored data, for a caller that has the lock. It has no fallback: the
/// recorded releases may be newer than the data, and must not start on it.
pub(in crate::compose) async fn adopt(
    client: &Client,
    query: &Query,
    application_id: &str,
    change: &Change,
    options: &Options,
) -> Result<()> {
    let mut history = History::read(client, query).await?;
    let mut application = history.application.clone();
    if application.id.is_empty() {
        application_id.clone_into(&mut application.id);
    }
    if application.transaction.take().is_some()
        && let Some(open) = application.releases.last_mut()
    {
        open.outcome = apps::Outcome::Failed;
        "a restore has replaced it".clone_into(&mut open.cause);
    }
    let mut site = ClusterSite::new(client, &mut history, options);
    let findings = service::assess(&mut site, &mut application).await?;

    let mut proposal = Planner::new(client, site.history, options).await?.up(change).await?;
    proposal.release.origin = Origin::Adopted;
    proposal.release.commit.clone_from(&change.commit);
    proposal.work.options = options.clone();
    if let Some((project, source)) = change.origin.clone() {
        let services = project.services.keys().cloned().collect();
        proposal.deployments.push(Deployment { project, source: Some(source), services });
    }

    service::begin(&mut site, &mut application, &findings, proposal, console::requester("restore"))
        .await?;
    if let Some(open) = &mut application.transaction {
        open.fallback = None;
    }
    history.application = application;
    site::finish(client, &mut history).await
}
