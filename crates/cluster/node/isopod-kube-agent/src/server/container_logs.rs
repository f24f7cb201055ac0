//! `/containerLogs`.

use std::sync::Arc;

use http::StatusCode;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use isopod_base::times::Timestamp;
use isopod_kube_client::Object;
use isopod_kube_pods::{Container, Fields, State};
use tokio::sync::mpsc;

use super::{Parameters, Refusal, Response, respond};
use crate::config::log_path;
use crate::logs::{Reader, Selection};
use crate::worker::Worker;

pub(super) async fn serve(
    worker: Arc<Worker>,
    name: &str,
    parameters: &Parameters,
) -> Result<Response, Refusal> {
    let bad_request = |message| (StatusCode::BAD_REQUEST, message);
    let selection = selection(parameters).map_err(bad_request)?;
    let container = choose(&worker, name, parameters.flag("previous")).map_err(bad_request)?;
    let path = worker.log_directory.join(log_path(name, container.attempt));
    let unreadable =
        |error| format!("unable to retrieve container logs for {}: {error}", container.id);
    let reader = Reader::open(path, selection).await.map_err(unreadable).map_err(bad_request)?;
    let (sender, mut receiver) = mpsc::channel(1);
    let follow = parameters.flag("follow");
    tokio::spawn(async move {
        let runs = || {
            worker
                .observation()
                .containers
                .iter()
                .any(|it| it.id == container.id && it.state == State::Running)
        };
        reader.send(&sender, || follow && runs()).await.ok();
    });
    let frames = futures_util::stream::poll_fn(move |context| {
        receiver
            .poll_recv(context)
            .map(|chunk| chunk.map(|chunk: Vec<u8>| Ok(Frame::data(chunk.into()))))
    });
    Ok(respond(StatusCode::OK, "text/plain", String::new())
        .map(|_| StreamBody::new(frames).boxed_unsync()))
}

fn selection(parameters: &Parameters) -> Result<Selection, String> {
    let number = |name| {
        let parsed = parameters.all(name).next().map(str::parse::<u64>).transpose();
        parsed.map_err(|_| format!("{name} must be a whole number that is not negative"))
    };
    let time = parameters
        .all("sinceTime")
        .next()
        .map(Timestamp::parse)
        .transpose()
        .map_err(crate::describe)?;
    let ago = |seconds| {
        Timestamp::from_nanos(Timestamp::now().nanos() - i128::from(seconds) * 1_000_000_000)
    };
    Ok(Selection {
        tail_lines: number("tailLines")?,
        limit_bytes: number("limitBytes")?,
        since: number("sinceSeconds")?.map(ago).or(time),
        timestamps: parameters.flag("timestamps"),
        stream: parameters.all("stream").find(|name| *name != "All").map(str::to_lowercase),
    })
}

/// Returns the run that the container's status names: the current one, or that in `lastState`.
fn choose(worker: &Worker, name: &str, previous: bool) -> Result<Container, String> {
    let (pod, status, observed) = (worker.pod(), worker.status(), worker.observation());
    let subject = format!("container {name:?} in pod {:?}", pod.name());
    let (role, _) = pod
        .container(name)
        .ok_or(format!("container {name:?} not found in pod {:?}", pod.name()))?;
    let status = status
        .find(role.status_field(), "name", name)
        .ok_or(format!("{subject} is not available"))?;
    let id = if previous {
        &status["lastState"]["terminated"]["containerID"]
    } else {
        &status["containerID"]
    };
    let (_, id) = id.text().split_once("://").unwrap_or_default();
    let run = observed.runs(name).find(|run| run.id == id).cloned();
    run.ok_or_else(|| match status["state"]["waiting"]["reason"].text() {
        _ if previous => format!("previous terminated {subject} not found"),
        "" => format!("{subject} is terminated"),
        "ErrImagePull" => format!("{subject} is waiting to start: image can't be pulled"),
        "ImagePullBackOff" => {
            format!("{subject} is waiting to start: trying and failing to pull image")
        }
        reason => format!("{subject} is waiting to start: {reason}"),
    })
}
