//! Exec, attach and port-forward: the client's connection is spliced to the runtime's streaming
//! server, so the agent needs to know none of the protocols.

use http::header::{AUTHORIZATION, HOST};
use http::{HeaderValue, StatusCode, Uri};
use http_body_util::{BodyExt, Empty};
use hyper_util::rt::TokioIo;
use isopod_cri::v1;
use isopod_kube_pods::State;

use super::{Parameters, Refusal, Request, Response, respond};
use crate::describe;
use crate::runtime::call;
use crate::worker::Worker;

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("container not found ({0:?})")]
    NotRunning(String),
    #[error("you must specify at least 1 of stdin, stdout, stderr")]
    NoStreams,
    #[error("invalid port")]
    Port(#[source] std::num::ParseIntError),
}

/// A failure to reach the runtime's streaming server.
#[derive(Debug, thiserror::Error)]
enum ForwardError {
    #[error(transparent)]
    Url(#[from] http::uri::InvalidUri),
    #[error("its URL is not plain HTTP")]
    NotPlain,
    #[error(transparent)]
    Host(#[from] http::header::InvalidHeaderValue),
    #[error(transparent)]
    Connect(#[from] isopod_http::RequestError),
    #[error(transparent)]
    Http(#[from] hyper::Error),
}

/// Returns the runtime's URL for an `exec` or an `attach`.
pub(super) async fn container_url(
    worker: &Worker,
    verb: &str,
    name: &str,
    parameters: &Parameters,
) -> Result<String, Refusal> {
    let running = worker
        .observation()
        .runs(name)
        .find(|run| run.state == State::Running)
        .map(|run| run.id.clone());
    let container_id =
        running.ok_or_else(|| Refusal::internal(Error::NotRunning(name.to_owned())))?;

    let stdin = parameters.flag("input");
    let stdout = parameters.flag("output");
    let mut tty = parameters.flag("tty");
    if verb == "attach" {
        tty = worker.pod().container(name).is_some_and(|(_, spec)| spec.tty);
    }
    let stderr = parameters.flag("error") && !tty;
    if !(stdin || stdout || stderr) {
        return Err(Refusal::bad_request(Error::NoStreams));
    }

    let mut runtime = worker.agent.runtime.pods();
    let url = if verb == "attach" {
        call(runtime.attach(v1::AttachRequest { container_id, stdin, tty, stdout, stderr }))
            .await
            .map(|it| it.url)
    } else {
        let cmd = parameters.all("command").map(str::to_owned).collect();
        call(runtime.exec(v1::ExecRequest { container_id, cmd, tty, stdin, stdout, stderr }))
            .await
            .map(|it| it.url)
    };
    url.map_err(Refusal::internal)
}

pub(super) async fn port_forward_url(
    worker: &Worker,
    parameters: &Parameters,
) -> Result<String, Refusal> {
    let sandbox = worker.observation().ready_sandbox().map(|sandbox| sandbox.id.clone());
    let pod_sandbox_id =
        sandbox.ok_or_else(|| Refusal::new(StatusCode::NOT_FOUND, "pod is not running"))?;
    let ports = parameters
        .all("port")
        .flat_map(|list| list.split(','))
        .map(|port| port.parse::<u16>().map(i32::from));
    let port = ports
        .collect::<Result<_, _>>()
        .map_err(|error| Refusal::bad_request(Error::Port(error)))?;
    let response = call(
        worker.agent.runtime.pods().port_forward(v1::PortForwardRequest { pod_sandbox_id, port }),
    )
    .await;
    Ok(response.map_err(Refusal::internal)?.url)
}

/// Repeats an upgrade request at `url`, and then copies bytes both ways.
pub(super) async fn splice(url: &str, request: Request) -> Result<Response, Refusal> {
    let failed = |error: ForwardError| {
        let message = format!("cannot reach the runtime's streaming server: {}", describe(&error));
        Refusal::new(StatusCode::BAD_GATEWAY, message)
    };
    forward(url, request).await.map_err(failed)
}

async fn forward(url: &str, mut request: Request) -> Result<Response, ForwardError> {
    let url: Uri = url.parse()?;
    let authority = url
        .authority()
        .filter(|_| url.scheme_str() == Some("http"))
        .ok_or(ForwardError::NotPlain)?;
    let host = authority.host().trim_matches(['[', ']']);
    let stream = isopod_http::connect(host, authority.port_u16().unwrap_or(80)).await?;

    let mut outgoing = http::Request::new(Empty::<bytes::Bytes>::new());
    *outgoing.method_mut() = request.method().clone();
    *outgoing.uri_mut() = url.path_and_query().cloned().map(Uri::from).unwrap_or_default();
    *outgoing.headers_mut() = request.headers().clone();
    outgoing.headers_mut().remove(AUTHORIZATION);
    outgoing.headers_mut().insert(HOST, HeaderValue::try_from(authority.as_str())?);

    let mut reply = isopod_http::http1::exchange(stream, outgoing).await?;
    let status = reply.status();
    if status != StatusCode::SWITCHING_PROTOCOLS {
        let body = reply.into_body().collect().await?.to_bytes();
        return Ok(respond(status, "text/plain", String::from_utf8_lossy(&body).into_owned()));
    }

    let client = hyper::upgrade::on(&mut request);
    let runtime = hyper::upgrade::on(&mut reply);
    tokio::spawn(async move {
        if let (Ok(client), Ok(runtime)) = tokio::join!(client, runtime) {
            // Either side may hang up at any time, and the other then sees the end.
            tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(runtime))
                .await
                .ok();
        }
    });
    Ok(reply.map(|_| Empty::new().boxed_unsync()))
}
