//! Finds the known kinds of data that applications have outside any volume, and that no backup saves.
//!
//! Such data is no gap: a restore refuses an incomplete backup for all applications. The search follows
//! the backup, and none of its failures is the backup's.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use isopod_app_cluster::backups::unmounted_data;
use isopod_app_service::data_in_layer;
use isopod_kube_client::Object;

use super::inventory::matches;
use crate::cluster::{self, Cluster};
use crate::engine::{Engine, PROJECT_LABEL, SERVICE_LABEL, is_one_off};
use crate::hooks::COMMAND_KEY;
use crate::output::warn;
use crate::settings::Settings;
use crate::state::Unsaved;

/// The prefix of an `--exclude` pattern for a project's data outside its volumes.
pub(super) const PREFIX: &str = "layer/";
const SEARCH_LIMIT: Duration = Duration::from_secs(120);

/// A project, one of its services, and that one's data.
type Finding = (String, String, BTreeSet<PathBuf>);

/// Warns of each service's data, and returns it. Returns `None` if that is not known.
pub(super) fn report(settings: &Settings, engine: &Engine) -> Option<BTreeSet<Unsaved>> {
    let search = || anyhow::Ok([on_engine(engine)?, on_cluster(settings, engine)?].concat());
    let found = search()
        .inspect_err(|error| warn(format!("cannot look for data outside volumes: {error:#}")));

    let mut all = BTreeSet::new();
    for (project, service, paths) in found.ok()? {
        let name = format!("{PREFIX}{project}");
        if paths.is_empty() || settings.exclude.iter().any(|pattern| matches(pattern, &name)) {
            continue;
        }
        let paths = Vec::from_iter(paths.iter().map(|path| path.display().to_string())).join(", ");
        let message = format!(
            "{project}: no backup has {paths} of {service}, which is in no volume: save it with \
             `isopod compose cp`, mount a volume there and back up again, or exclude {name}"
        );
        all.insert(Unsaved { project, service, message });
    }
    all.iter().for_each(|it| warn(&it.message));
    Some(all)
}

/// Examines the services of a server's applications, apart from jobs and those that dump their data.
fn on_engine(engine: &Engine) -> Result<Vec<Finding>> {
    let mut records = engine.run(engine.client.apps().list_readable())?.records;
    records.retain(|it| it.is_guarded());
    let containers = engine
        .select_containers(|it| !is_one_off(&it.labels) && !it.labels.contains_key(COMMAND_KEY))?;

    let search = async {
        let mut found = Vec::new();
        for container in &containers {
            let label = |key: &str| container.labels.get(key).cloned().unwrap_or_default();
            let (project, service) = (label(PROJECT_LABEL), label(SERVICE_LABEL));
            let release = records.iter().find(|it| it.name == project);
            let summary = release.and_then(|it| it.current_release()?.services.get(&service));
            if summary.is_some_and(|it| !it.is_job) {
                match data_in_layer(&engine.client, container).await {
                    Ok(paths) => found.push((project, service, paths)),
                    Err(error) => warn(format!(
                        "cannot look for data outside the volumes of {service} of {project}: {}",
                        isopod_base::chain(&error)
                    )),
                }
            }
        }
        found
    };
    engine.run(in_time(search))
}

/// Examines the pods of all nodes, unless the server that has started this backup does.
fn on_cluster(settings: &Settings, engine: &Engine) -> Result<Vec<Finding>> {
    let data_dir = crate::places::cluster_directory(settings, engine)?;
    let is_excluded = settings.exclude.iter().any(|pattern| matches(pattern, "cluster"));
    if !cluster::is_server(&data_dir) || settings.is_relayed() || is_excluded {
        return Ok(Vec::new());
    }
    let cluster = Cluster::connect(&data_dir, None, engine.runtime.clone())?;
    let search = unmounted_data(&cluster.client, |pod| pod.annotation(COMMAND_KEY).is_none());
    cluster.run(in_time(search))?
}

async fn in_time<T>(search: impl Future<Output = T>) -> Result<T> {
    tokio::time::timeout(SEARCH_LIMIT, search).await.context("the search takes too long")
}
