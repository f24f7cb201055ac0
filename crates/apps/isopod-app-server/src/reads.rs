//! The answers of the routes that change nothing.
//!
//! Each takes the result of [`Search::find`] with [`EFFECT`].

use anyhow::{Context, Result};
use isopod_app::{Application, Place, Release};
use isopod_app_api::{App, AppList, AppSummary, Output, VariableSummary};
use isopod_app_service::Error::NoOutput;
use isopod_app_service::kept_equivalent;
use isopod_client::Client;
use isopod_client::api::apps::Lookup;
use isopod_compose::jobs::JobHistory;

use crate::place::{Effect, OnCluster, Search};

/// A read is as careful as a start: a cluster that is down must not read as "no such application".
pub const EFFECT: Effect = Effect::Starts;

/// Lists the applications of the engine and of the cluster.
pub async fn apps(search: &Search<'_>) -> Result<AppList> {
    let mut records = Vec::new();
    let mut problems = Vec::new();
    if search.scope.cluster != Some(true) {
        let listing = search.engine.apps().list_readable().await?;
        // The engine's record of an application on the cluster only points there.
        let own =
            listing.records.into_iter().filter(|it| !matches!(it.place, Place::Cluster { .. }));
        records.extend(own);
        problems.extend(listing.unreadable.into_values());
    }
    if let Some((reach, address)) = &search.cluster {
        let all = Box::pin(reach.records(address)).await;
        let failed = |error| vec![Err(format!("the cluster cannot be asked: {error:#}"))];
        for record in all.unwrap_or_else(failed) {
            match record {
                Ok(record) => records.push(record),
                Err(problem) => problems.push(problem),
            }
        }
    }

    if let Some(namespace) = search.scope.namespace.clone() {
        let place = Place::Cluster { namespace };
        records.retain(|record| record.place == place);
    }
    let mut applications = Vec::from_iter(records.iter().map(AppSummary::from));
    applications
        .sort_by_key(|it| (it.preview_of.as_ref().unwrap_or(&it.name).clone(), it.name.clone()));
    Ok(AppList { applications, problems })
}

/// Returns an application, unless the engine has no record of it.
pub async fn app(engine: &Client, found: Option<&OnCluster>, name: &str) -> Result<Option<App>> {
    if let Some(found) = found {
        return Ok(Some(App { place: found.deployed.place(), ..describe(found.record()?) }));
    }
    Ok(match engine.apps().find(name).await? {
        Lookup::Known(application) => Some(describe(*application)),
        Lookup::Unknown | Lookup::Unsupported => None,
    })
}

fn describe(application: Application) -> App {
    let is_kept = |it: &&Release| it.is_kept || kept_equivalent(&application, it.number).is_some();
    let kept = application.releases.iter().filter(is_kept).map(|it| it.number).collect();

    let Application { name, place, current, releases, inventory, .. } = application;
    App {
        name,
        place,
        current,
        releases,
        kept,
        named_files: inventory.named_files,
        domains: inventory.domains,
        lacks_backups: false,
    }
}

/// Returns what a release on the cluster has printed.
pub async fn cluster_output(found: &OnCluster, number: u64) -> Result<Output> {
    let outputs = found.deployed.outputs().await?;
    let text = found.record()?.release(number).and_then(|release| outputs.of(release));
    Ok(Output { text: text.ok_or(NoOutput(number))?.to_owned() })
}

/// Lists the stored variables of an application, or those of its previews.
pub async fn variables(
    engine: &Client,
    found: Option<&OnCluster>,
    name: &str,
    of_previews: bool,
) -> Result<Vec<VariableSummary>> {
    let variables = match found {
        Some(found) => found.deployed.variables().await?,
        None => engine.apps().variables(name).await?.context(NO_VARIABLES)?,
    };

    let stored = if of_previews { variables.previews } else { variables.own };
    let summaries = stored.into_iter().map(|(name, variable)| VariableSummary {
        name,
        changed: variable.time,
        is_password: variable.is_password,
    });
    Ok(summaries.collect())
}

/// Lists the scheduled services, with their runs.
pub async fn jobs(
    engine: &Client,
    found: Option<&OnCluster>,
    name: &str,
) -> Result<Vec<JobHistory>> {
    match found {
        Some(found) => found.deployed.jobs().await,
        None => isopod_compose_executor::jobs::list(engine, name).await?.context(NO_JOBS),
    }
}

pub(crate) const NO_JOBS: &str = "this engine or socket runs no scheduled jobs";
pub(crate) const NO_VARIABLES: &str = "this engine or socket stores no variables: use --env-file";
