//! Refuses the name of a compose project that the page has not deployed.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use http::{HeaderMap, Method};
use isopod_app_api::AppSource;
use isopod_client::api::apps::{Lookup, Place};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::record::Application;
use crate::reply::Failure;
use crate::server::Dashboard;
use crate::site;

const PROJECT_LABEL: &str = "com.docker.compose.project";
const DIRECTORY_LABEL: &str = "com.docker.compose.project.working_dir";
/// Selects the cluster's record of the application whose name follows.
const CLUSTER_RECORDS: &str = "/api/v1/secrets?fieldSelector=type%3Disopod.io%2Fapplication\
    &labelSelector=isopod.io%2Fproject%3D";

#[derive(Deserialize)]
struct SecretList {
    items: Option<Vec<IgnoredAny>>,
}

/// Fails if a deployment under the application's name would take over something else.
pub(super) async fn refuse(
    dashboard: &Dashboard,
    application: &Application,
    is_new: bool,
) -> Result<(), Failure> {
    let name = &application.name;
    let engine = &dashboard.engine.0;
    let taken = |reason: String| Err(Failure::refused(format!("{reason}: choose another name")));

    if let Lookup::Known(record) = engine.apps().find(name).await? {
        let source: AppSource = site::get(dashboard, &format!("/v1/apps/{name}/source")).await?;
        let directory = source.checkout.map_or(record.inventory.directory.clone(), PathBuf::from);
        // The server forgets the files of an application that is down, or whose first release has failed.
        let is_remains = record.current.is_none() && source.files.is_empty();
        let is_own =
            directory.starts_with(&application.folder) || is_remains && application.is_known();
        match record.place {
            Place::Cluster { .. } => return taken(format!("{name} runs on the cluster")),
            Place::Elsewhere { host } => return taken(format!("{name} has moved to {host}")),
            Place::Engine if is_own && is_new && record.current.is_some() => {
                return Err(taken_by_page(name));
            }
            Place::Engine if is_own => return Ok(()),
            // It only has stored variables.
            Place::Engine if record.releases.is_empty() => {}
            Place::Engine => return taken(format!("{name} was deployed from {directory:?}")),
        }
    }
    if is_on_cluster(dashboard, name).await? {
        return taken(format!("{name} runs on the cluster"));
    }

    let containers = engine.containers().list(true, &Default::default()).await?;
    let members = containers.iter().filter(|it| it.labels.get(PROJECT_LABEL) == Some(name));
    let mut directories =
        members.map(|it| it.labels.get(DIRECTORY_LABEL).map_or("", String::as_str));
    if let Some(other) = directories.find(|it| !Path::new(it).starts_with(&application.folder)) {
        return taken(format!("the project {name} runs from {other:?}, and would be replaced"));
    }

    let volumes = engine.volumes().list(&Default::default()).await?;
    let left = volumes.iter().find(|it| it.labels.get(PROJECT_LABEL) == Some(name));
    match left.filter(|_| application.revisions.is_empty()) {
        Some(volume) => {
            taken(format!("the volume {} of another project {name} would be reused", volume.name))
        }
        None => Ok(()),
    }
}

/// Returns the refusal of a new application whose name the page has deployed already.
pub(super) fn taken_by_page(name: &str) -> Failure {
    Failure::refused(format!("{name} exists already: open it in the list, or choose another name"))
}

async fn is_on_cluster(dashboard: &Dashboard, name: &str) -> Result<bool, Failure> {
    let path = format!("{CLUSTER_RECORDS}{name}");
    let listed = dashboard.cluster.send(Method::GET, &path, HeaderMap::new(), Bytes::new()).await;
    // Most machines have no cluster. One that is down comes to no harm, since the deployment is
    // confined to the engine.
    let Ok(response) = listed else { return Ok(false) };

    let body = response.into_body().bytes().await?;
    let list: SecretList =
        serde_json::from_slice(&body).map_err(|error| Failure::unavailable(&error))?;
    Ok(list.items.is_some_and(|records| !records.is_empty()))
}
