//! `/containerLogs`.

use std::sync::Arc;

use http::StatusCode;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use isopod_base::times::{InvalidTime, Timestamp};
use isopod_kube_pods::{Container, State, reported_status};
use isopod_kube_types::Meta;
use tokio::sync::mpsc;

use super::{Parameters, Refusal, Response, respond};
use crate::config::log_path;
use crate::logs::{Reader, Selection};
use crate::worker::Worker;

/// A request for a log that does not exist. The texts are the kubelet's.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("{0} must be a whole number that is not negative")]
    Number(&'static str),
    #[error(transparent)]
    Time(#[from] InvalidTime),
    #[error("container {container:?} not found in pod {pod:?}")]
    NoContainer { container: String, pod: String },
    #[error("previous terminated container {container:?} in pod {pod:?} not found")]
    NoPreviousRun { container: String, pod: String },
    #[error("container {container:?} in pod {pod:?} is {state}")]
    NoRun { container: String, pod: String, state: String },
    #[error("unable to retrieve container logs for {id}")]
    Unreadable { id: String, source: std::io::Error },
}

pub(super) async fn serve(
    worker: Arc<Worker>,
    name: &str,
    parameters: &Parameters,
) -> Result<Response, Refusal> {
    let selection = selection(parameters).map_err(Refusal::bad_request)?;
    let follow = selection.follow;
    let container =
        choose(&worker, name, parameters.flag("previous")).map_err(Refusal::bad_request)?;
    let path = worker.log_directory.join(log_path(name, container.attempt));
    let unreadable = |source| Error::Unreadable { id: container.id.clone(), source };
    let reader =
        Reader::open(path, selection).await.map_err(unreadable).map_err(Refusal::bad_request)?;

    let (sender, mut receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let runs = || {
            worker
                .observation()
                .containers
                .iter()
                .any(|it| it.id == container.id && it.state == State::Running)
        };
        // The response has begun, so a failure can only end its body.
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

fn selection(parameters: &Parameters) -> Result<Selection, Error> {
    let number = |name| {
        let parsed = parameters.all(name).next().map(str::parse::<u64>).transpose();
        parsed.map_err(|_| Error::Number(name))
    };
    let time = parameters.all("sinceTime").next().map(Timestamp::parse).transpose()?;
    let ago = |seconds| {
        Timestamp::from_nanos(Timestamp::now().nanos() - i128::from(seconds) * 1_000_000_000)
    };
    Ok(Selection {
        tail_lines: number("tailLines")?,
        follow: parameters.flag("follow"),
        limit_bytes: number("limitBytes")?,
        since: number("sinceSeconds")?.map(ago).or(time),
        timestamps: parameters.flag("timestamps"),
        stream: parameters.all("stream").find(|name| *name != "All").map(str::to_lowercase),
    })
}

/// Returns the run that the container's status names: the current one, or that in `lastState`.
fn choose(worker: &Worker, name: &str, previous: bool) -> Result<Container, Error> {
    let known = worker.pod();
    let pod = known.name().to_owned();
    let container = name.to_owned();
    if known.container(name).is_none() {
        return Err(Error::NoContainer { container, pod });
    }

    let status = worker.status();
    let Some(status) = reported_status(&status, name) else {
        return Err(Error::NoRun { container, pod, state: "not available".into() });
    };
    let last = status.last_state.terminated.as_ref().map_or("", |it| &it.container_id);
    let id = if previous { last } else { &status.container_id };
    let (_, id) = id.split_once("://").unwrap_or_default();
    if let Some(run) = worker.observation().runs(name).find(|run| run.id == id) {
        return Ok(run.clone());
    }

    let state = match status.state.waiting.as_ref().map_or("", |it| &it.reason) {
        _ if previous => return Err(Error::NoPreviousRun { container, pod }),
        "" => "terminated".into(),
        "ErrImagePull" => "waiting to start: image can't be pulled".into(),
        "ImagePullBackOff" => "waiting to start: trying and failing to pull image".into(),
        reason => format!("waiting to start: {reason}"),
    };
    Err(Error::NoRun { container, pod, state })
}
