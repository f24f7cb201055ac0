//! A change of an application on a cluster.

use anyhow::{Result, bail};
use isopod_app::parent_of;
use isopod_app_api::{Caller, Change, Down, Request, Verdict};
use isopod_app_cluster::console::warn;
use isopod_app_cluster::{Removal, Rollback, Selection, Volumes};
use isopod_app_service::{DataTarget, data_target};
use isopod_compose::jobs::Run;

use super::{NO_BACKUPS, refuse_on_cluster, timeout, variable_update};
use crate::checkpoints::NONE_ON_CLUSTER;
use crate::place::OnCluster;
use crate::problem_of;

/// Makes a change. Its messages go to the cluster runtime's console.
pub async fn on_cluster(found: &OnCluster, request: &Request, caller: &Caller) -> Verdict {
    let place = Some(found.deployed.place());
    // This future is large, and would otherwise be part of every caller's.
    match Box::pin(change(found, request, caller)).await {
        Ok(run) => Verdict { problem: None, place, run },
        Err(error) => Verdict { place, ..problem_of(&error).into() },
    }
}

async fn change(found: &OnCluster, request: &Request, caller: &Caller) -> Result<Option<Run>> {
    let deployed = &found.deployed;
    let is_dry_run = request.is_dry_run;
    let services = request.change.services();
    let selection = |seconds| Selection { services, is_dry_run, timeout: timeout(seconds) };

    match &request.change {
        Change::Up(_) | Change::Fetch(_) | Change::Deploy(_) => {
            bail!("{} runs on the cluster: run `up` again", request.application)
        }
        Change::Rollback(terms) => roll_back(found, terms, request).await?,
        Change::SetVariables(terms) => {
            deployed.change_variables(&variable_update(terms, caller)).await?;
        }
        Change::Scale(terms) => deployed.scale(&terms.replicas).await?,
        Change::Start(terms) => deployed.start(&selection(terms.wait_timeout_s)).await?,
        Change::Stop(terms) => {
            refuse_on_cluster("timeout", terms.stop_timeout_s.is_some())?;
            deployed.stop(&selection(None)).await?;
        }
        Change::Restart(terms) => {
            refuse_on_cluster("timeout", terms.stop_timeout_s.is_some())?;
            deployed.restart(&selection(None)).await?;
        }
        Change::Down(terms) => {
            refuse_on_cluster("rmi", terms.images.is_some())?;
            refuse_on_cluster("timeout", terms.stop_timeout_s.is_some())?;
            let removal = Removal {
                named: services,
                is_dry_run,
                volumes: volumes_of(found, request, terms),
                skips_trash: terms.now,
                accepted: request.accepted_losses.clone(),
            };
            deployed.remove(removal).await?;
        }
        Change::RunJob(terms) => {
            return deployed.run_job(&terms.service, terms.detach).await.map(Some);
        }
        Change::Undelete(entry) => deployed.undelete(&entry.id, &request.accepted_losses).await?,
        Change::Erase(entry) => deployed.erase(&entry.id).await?,
        Change::Fork(_) => bail!(crate::forks::NONE_ON_CLUSTER),
        Change::TakeCheckpoint(_) | Change::EraseCheckpoint(_) => bail!(NONE_ON_CLUSTER),
        Change::Backup | Change::Restore(_) => bail!(NO_BACKUPS),
        Change::ImportCommits(_) => bail!("only an engine's releases take a commit afterwards"),
        Change::Cancel => deployed.cancel().await?,
    }
    Ok(None)
}

/// Returns the fate of the claims in a `down`. Production's are deleted only by a request that names
/// the cluster, and the application as a whole.
fn volumes_of(found: &OnCluster, request: &Request, terms: &Down) -> Volumes {
    let is_meant = request.scope.cluster == Some(true) || parent_of(&request.application).is_some();
    if terms.volumes && is_meant && request.checkout.is_none() {
        return Volumes::DeleteAll;
    }
    if terms.volumes && found.listing.has_volumes {
        warn("the project's volumes on the cluster stay: `down --cluster --volumes` deletes them");
    }
    Volumes::Keep { flags: "--cluster --volumes" }
}

async fn roll_back(
    found: &OnCluster,
    terms: &isopod_app_api::Rollback,
    request: &Request,
) -> Result<()> {
    let (is_dry_run, accepted) = (request.is_dry_run, &request.accepted_losses);
    refuse_on_cluster("timeout", terms.stop_timeout_s.is_some())?;
    let deployed = &found.deployed;
    let timeout = timeout(terms.wait_timeout_s);
    if !terms.data {
        let rollback = Rollback {
            number: terms.to,
            base: terms.base,
            services: &terms.services,
            is_dry_run,
            has_restored_data: terms.passwords,
            accepted,
        };
        return deployed.roll_back(rollback, timeout).await;
    }

    anyhow::ensure!(terms.checkpoint.is_none(), NONE_ON_CLUSTER);
    let DataTarget { backup_id, release } = data_target(&found.record()?, terms.to)?;
    if is_dry_run {
        return deployed.plan_data_rollback(release, &backup_id).await;
    }
    deployed.roll_back_data(release, &backup_id, terms.base, accepted, timeout).await
}
