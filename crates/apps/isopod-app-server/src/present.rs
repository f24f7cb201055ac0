//! The answers about the present state of applications: their health, their data, and the causes of
//! their faults.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;
use futures_util::{StreamExt, stream};
use isopod_app::{Application, Place};
use isopod_app_api::timeline::TimelineQuery;
use isopod_app_api::{AppHealth, AppOverview, Finding, Role, VolumeKind, VolumeSummary};
use isopod_app_cluster::console::warn;
use isopod_client::Client;
use isopod_client::api::apps::Lookup;
use isopod_compose::labels;
use isopod_docker_types::{DiskUsage, Filters, Volume};
use isopod_log_archive::Mask;

use crate::authorize::covers;
use crate::collector::Collector;
use crate::past::{Past, stored_values};
use crate::place::Search;
use crate::reads::EFFECT;

const CONCURRENT_APPLICATIONS: usize = 16;
const FAILED_REQUESTS_MAX: usize = 10;
/// The proxy's words after the path of some requests.
const FAILING_PATH: &str = " keeps failing";
/// Stands for a cause that may name another application, or the server's files.
pub(crate) const WITHHELD: &str = "it cannot be examined: the site's admin sees the cause";

/// Judges the applications that a role covers, or only one of them.
pub(crate) async fn health(
    search: &Search<'_>,
    data_root: &Path,
    role: &Role,
    only: Option<&str>,
) -> Result<Vec<AppHealth>> {
    let is_wanted = |name: &str| covers(role, name) && only.is_none_or(|only| only == name);
    let mut all = Vec::new();
    if search.scope.cluster != Some(true) {
        all = isopod_status::engine_health(search.engine, &is_wanted, only).await?;
        for health in &mut all {
            conceal_paths(search.engine, data_root, health).await;
        }
    }
    match on_cluster(search, &is_wanted).await {
        Ok(judged) => all.extend(judged),
        // Nothing must pass for the answer that there is no such application.
        Err(error) if all.is_empty() => return Err(error),
        Err(error) => {
            warn("the cluster cannot be asked, so the list is incomplete");
            let gaps = vec![format!("the cluster cannot be asked: {error:#}")];
            let mut records = search.engine.apps().list_readable().await?.records;
            records.retain(|it| matches!(it.place, Place::Cluster { .. }) && is_wanted(&it.name));
            all.extend(records.into_iter().map(|it| {
                let gaps = gaps.clone();
                AppHealth { name: it.name, place: it.place, gaps, ..AppHealth::default() }
            }));
        }
    }

    if *role != Role::Admin {
        all = without_namesakes(search, all).await;
        for health in all.iter_mut().filter(|health| !health.gaps.is_empty()) {
            health.gaps = vec![WITHHELD.to_owned()];
        }
    }
    all.sort_by(|left, right| left.name.cmp(&right.name));
    Ok(all)
}

/// Returns an application's volumes, with the sizes and the failed requests that its timeline has.
pub(crate) async fn overview(
    search: &Search<'_>,
    data_root: &Path,
    name: &str,
    (collector, role): (&Collector, &Role),
) -> Result<AppOverview> {
    let mut volumes = match search.find(name, &[], EFFECT).await? {
        Some(found) => found.deployed.volumes().await?,
        None => match search.engine.apps().find(name).await? {
            Lookup::Known(record) => recorded_volumes(search.engine, &record).await?,
            Lookup::Unknown | Lookup::Unsupported => {
                let volumes = measure_volumes(search.engine, name).await?;
                return Ok(AppOverview { volumes, ..AppOverview::default() });
            }
        },
    };

    let past = Past::find(search, data_root, name).await?;
    let timeline = past.timeline(&TimelineQuery::default(), collector, role).await?;
    for volume in &mut volumes {
        let series = timeline.volumes.iter().find(|series| series.name == volume.name);
        volume.size_bytes = series.and_then(|it| it.size_bytes.iter().rev().find_map(|size| *size));
    }
    let failed_requests = timeline.failed_requests.into_iter().rev().take(FAILED_REQUESTS_MAX);
    Ok(AppOverview { volumes, failed_requests: failed_requests.collect(), gaps: timeline.gaps })
}

/// Explains the problems of an application's services. The diagnoses conceal its stored variables.
pub(crate) async fn findings(search: &Search<'_>, name: &str) -> Result<Vec<Finding>> {
    match search.find(name, &[], EFFECT).await? {
        Some(found) => Box::pin(isopod_status::cluster_findings(&found.deployed)).await,
        None => isopod_status::engine_findings(search.engine, name).await,
    }
}

async fn on_cluster(
    search: &Search<'_>,
    is_wanted: &dyn Fn(&str) -> bool,
) -> Result<Vec<AppHealth>> {
    let Some((reach, address)) = &search.cluster else { return Ok(Vec::new()) };
    let all = Box::pin(reach.applications(address, is_wanted)).await?;
    let judged = stream::iter(&all).map(isopod_status::cluster_health);
    Ok(judged.buffered(CONCURRENT_APPLICATIONS).collect().await)
}

/// Keeps of each name only the application that the other routes find. One in another namespace may be
/// somebody else's.
async fn without_namesakes(search: &Search<'_>, all: Vec<AppHealth>) -> Vec<AppHealth> {
    let mut places = BTreeMap::new();
    for health in all.iter().filter(|it| it.place != Place::Engine) {
        // The engine's record names the place even while the cluster does not answer.
        let place = match search.recorded(&health.name).await {
            Ok(Some(place @ Place::Cluster { .. })) if search.scope.cluster.is_none() => {
                Some(place)
            }
            _ => match search.find(&health.name, &[], EFFECT).await {
                Ok(found) => Some(found.map_or(Place::Engine, |it| it.deployed.place())),
                Err(_) => None,
            },
        };
        places.insert(health.name.clone(), place);
    }
    let is_own = |health: &AppHealth| {
        places.get(&health.name).is_none_or(|place| place.as_ref() == Some(&health.place))
    };
    all.into_iter().filter(is_own).collect()
}

/// Masks the stored values in the paths that keep failing.
async fn conceal_paths(engine: &Client, data_root: &Path, health: &mut AppHealth) {
    for fault in health.faults.iter_mut().filter(|fault| fault.text.contains(FAILING_PATH)) {
        fault.text = match stored_values(engine, data_root, &health.name).await {
            Ok(values) => Mask::for_paths(values.iter().flatten()).conceal(&fault.text),
            Err(_) => format!("a path{FAILING_PATH}"),
        };
    }
}

/// Lists the data under the names that the collector gives it.
async fn recorded_volumes(engine: &Client, record: &Application) -> Result<Vec<VolumeSummary>> {
    let inventory = &record.inventory;
    // The inventory also has the volumes of inactive profiles, and those that were deleted.
    let mut named = engine.volumes().list(&Filters::default()).await?;
    named.retain(|volume| inventory.volumes.iter().any(|it| it.name == volume.name));

    let data = inventory.data_paths();
    let relative = data.keys().map(|path| format!("./{}", path.display()));
    let written = inventory.binds.iter().filter(|bind| bind.is_writable).map(|bind| &bind.source);
    let others = written.filter(|source| !data.values().any(|path| path == *source));
    let paths = BTreeSet::from_iter(relative.chain(others.map(|it| it.display().to_string())));

    let named = named.into_iter().map(|volume| (volume.name, VolumeKind::Volume));
    let all = named.chain(paths.into_iter().map(|path| (path, VolumeKind::Path)));
    Ok(all.map(|(name, kind)| VolumeSummary { name, kind, size_bytes: None }).collect())
}

/// Lists the volumes of a project that has no record, and so no timeline, as on Docker's engine.
async fn measure_volumes(engine: &Client, project: &str) -> Result<Vec<VolumeSummary>> {
    let is_own =
        |volume: &Volume| volume.labels.get(labels::PROJECT).is_some_and(|label| label == project);
    // Measuring walks every volume of the engine.
    if !engine.volumes().list(&Filters::default()).await?.iter().any(is_own) {
        return Ok(Vec::new());
    }

    let usage: DiskUsage = engine.get("/system/df?type=volume").await?;
    let own = usage.volumes.into_iter().flatten().filter(is_own).map(|volume| VolumeSummary {
        size_bytes: volume.usage_data.and_then(|usage| usage.size.try_into().ok()),
        name: volume.name,
        kind: VolumeKind::Volume,
    });
    Ok(own.collect())
}
