//! `/containerChanges` and `/trash`: an application's data that only this node can see or move.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use http::{Method, StatusCode};
use isopod_kube_pods::{Pod, State};
use isopod_kube_types::{Meta, Time};
use isopod_kube_volumes::PodDirectory;
use isopod_trash::{Error, Trash};
use serde_json::{Value, json};
use walkdir::WalkDir;

use super::{Parameters, Refusal, Response, json};
use crate::agent::Agent;
use crate::volumes::GROUP_VOLUME;
use crate::worker::Worker;

/// The entries of an `emptyDir` that are examined.
const ENTRIES_MAX: usize = 100_000;
/// The kind of an added file, in the Engine API.
const ADDED: u8 = 1;

/// Returns the changes that a pod's running containers have made to their images' files, and the files
/// that they have written to an `emptyDir`, which also ends with the pod.
pub(super) async fn changes(worker: &Worker) -> Result<Vec<Value>, Refusal> {
    let endpoint = worker.agent.options.engine_endpoint.clone().ok_or_else(no_engine)?;
    let engine = isopod_client::Client::new(endpoint, false, None);

    let mut all = Vec::new();
    for container in worker.observation().containers.iter().filter(|it| it.state == State::Running)
    {
        let changes = engine.get(&format!("/containers/{}/changes", container.id)).await;
        let changes: Option<Vec<Value>> = changes.map_err(Refusal::internal)?;
        all.extend(changes.into_iter().flatten());
    }

    let (pod, directory) = (worker.pod(), worker.directory.clone());
    let written = tokio::task::spawn_blocking(move || written_files(&pod, &directory)).await;
    let written = written.map_err(Refusal::internal)?.into_iter();
    all.extend(written.map(|path| json!({"Kind": ADDED, "Path": path.to_string_lossy()})));
    Ok(all)
}

/// Returns the containers' paths of the files in a pod's own `emptyDir` volumes on disk. Those that were
/// copied from an image are older than the pod.
fn written_files(pod: &Pod, directory: &PodDirectory) -> Vec<PathBuf> {
    let created_s = pod.meta().creation_timestamp.map_or(0, Time::seconds);
    let is_own_directory = |name: &str| {
        let volume = pod.spec().volumes.iter().find(|volume| volume.name == name);
        let source = volume.and_then(|volume| volume.empty_dir.as_ref());
        name != GROUP_VOLUME && source.is_some_and(|source| source.medium.is_empty())
    };

    let mut files = Vec::new();
    let mounts = pod.spec().containers.iter().flat_map(|container| &container.volume_mounts);
    for mount in mounts.filter(|mount| !mount.read_only && is_own_directory(&mount.name)) {
        let top = directory.volume("empty-dir", &mount.name);
        // Files come and go meanwhile.
        for entry in WalkDir::new(&top).into_iter().flatten().take(ENTRIES_MAX) {
            if entry.metadata().is_ok_and(|it| it.is_file() && it.mtime() >= created_s) {
                let inner = entry.path().strip_prefix(&top).expect("the walk stays below its top");
                files.push(Path::new(&mount.mount_path).join(inner));
            }
        }
    }
    files
}

/// Serves this node's part of an entry of the cluster's trash. `GET` lists its targets, `DELETE` erases it,
/// and `POST` puts it back. That takes the ID of the `successor`, and its `author` as JSON. `PUT` with an
/// `author` begins an empty part, unless there is one.
pub(super) async fn trash(
    agent: &Agent,
    method: &Method,
    (application, id): (&str, &str),
    parameters: &Parameters,
) -> Result<Response, Refusal> {
    let trash = Trash::of(agent.options.engine_data_root.as_deref().ok_or_else(no_engine)?);
    let parameter = |name| parameters.all(name).next().unwrap_or_default().to_owned();
    let (successor, author) = (parameter("successor"), parameter("author"));
    let (method, application, id) = (method.clone(), application.to_owned(), id.to_owned());

    let refuse = |error| match error {
        Error::Unknown(_) => Refusal::new(StatusCode::GONE, "its trash no longer has the data"),
        error => Refusal::internal(error),
    };
    let work = move || match method {
        Method::GET => json(&trash.targets(&application, &id).map_err(refuse)?),
        Method::POST => {
            let author = serde_json::from_str(&author).map_err(Refusal::bad_request)?;
            json(&trash.exchange(&application, &id, &successor, &author).map_err(refuse)?)
        }
        Method::PUT => {
            let author = serde_json::from_str(&author).map_err(Refusal::bad_request)?;
            json(&trash.open_for_cluster(&id, &application, &author).map(drop).map_err(refuse)?)
        }
        Method::DELETE => {
            json(&trash.open(&application, &id).and_then(|it| it.erase()).map_err(refuse)?)
        }
        _ => Err(Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "expected GET, PUT, POST or DELETE")),
    };
    tokio::task::spawn_blocking(work).await.map_err(Refusal::internal)?
}

fn no_engine() -> Refusal {
    Refusal::new(StatusCode::NOT_FOUND, "this node has no engine")
}
