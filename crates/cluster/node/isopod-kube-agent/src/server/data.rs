//! `/containerChanges` and `/trash`: an application's data that only this node can see or move.

use http::{Method, StatusCode};
use isopod_kube_pods::State;
use isopod_trash::{Error, Trash};
use serde_json::Value;

use super::{Parameters, Refusal, Response, json};
use crate::agent::Agent;
use crate::worker::Worker;

/// Returns the changes that a pod's running containers have made to their images' files.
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
    Ok(all)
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
