//! Exec, attach and port-forward: the client's connection is spliced to the runtime's streaming
//! server, so the agent needs to know none of the protocols.

use http::header::{AUTHORIZATION, HOST};
use http::{HeaderValue, StatusCode, Uri};
use http_body_util::{BodyExt, Empty};
use hyper_util::rt::TokioIo;
use isopod_cri::v1;
use isopod_kube_pods::State;
use tokio::net::TcpStream;

use super::{Parameters, Refusal, Request, Response, internal, respond};
use crate::describe;
use crate::runtime::call;
use crate::worker::Worker;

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
        running.ok_or_else(|| internal(format!("container not found ({name:?})")))?;
    let (stdin, stdout, mut tty) =
        (parameters.flag("input"), parameters.flag("output"), parameters.flag("tty"));
    if verb == "attach" {
        tty = worker.pod().container(name).is_some_and(|(_, spec)| spec["tty"] == true);
    }
    let stderr = parameters.flag("error") && !tty;
    if !(stdin || stdout || stderr) {
        return Err((
            StatusCode::BAD_REQUEST,
            "you must specify at least 1 of stdin, stdout, stderr".into(),
        ));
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
    url.map_err(internal)
}

pub(super) async fn port_forward_url(
    worker: &Worker,
    parameters: &Parameters,
) -> Result<String, Refusal> {
    let sandbox = worker.observation().ready_sandbox().map(|sandbox| sandbox.id.clone());
    let pod_sandbox_id = sandbox.ok_or((StatusCode::NOT_FOUND, "pod is not running".to_owned()))?;
    let ports = parameters
        .all("port")
        .flat_map(|list| list.split(','))
        .map(|port| port.parse::<u16>().map(i32::from));
    let port = ports
        .collect::<Result<_, _>>()
        .map_err(|error| (StatusCode::BAD_REQUEST, format!("invalid port: {error}")))?;
    let response = call(
        worker.agent.runtime.pods().port_forward(v1::PortForwardRequest { pod_sandbox_id, port }),
    )
    .await;
    Ok(response.map_err(internal)?.url)
}

/// Repeats an upgrade request at `url`, and then copies bytes both ways.
pub(super) async fn splice(url: &str, request: Request) -> Result<Response, Refusal> {
    let failed = |error| {
        (StatusCode::BAD_GATEWAY, format!("cannot reach the runtime's streaming server: {error}"))
    };
    forward(url, request).await.map_err(failed)
}

async fn forward(url: &str, mut request: Request) -> Result<Response, String> {
    let url: Uri = url.parse().map_err(describe)?;
    let authority = url
        .authority()
        .filter(|_| url.scheme_str() == Some("http"))
        .ok_or("its URL is not plain HTTP")?;
    let stream = TcpStream::connect(authority.as_str()).await.map_err(describe)?;
    stream.set_nodelay(true).ok();
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(describe)?;
    tokio::spawn(connection.with_upgrades());
    let mut outgoing = http::Request::new(Empty::<bytes::Bytes>::new());
    *outgoing.method_mut() = request.method().clone();
    *outgoing.uri_mut() = url.path_and_query().cloned().map(Uri::from).unwrap_or_default();
    *outgoing.headers_mut() = request.headers().clone();
    outgoing.headers_mut().remove(AUTHORIZATION);
    outgoing
        .headers_mut()
        .insert(HOST, HeaderValue::try_from(authority.as_str()).map_err(describe)?);
    let mut reply = sender.send_request(outgoing).await.map_err(describe)?;
    let status = reply.status();
    if status != StatusCode::SWITCHING_PROTOCOLS {
        let body = reply.into_body().collect().await.map_err(describe)?.to_bytes();
        return Ok(respond(status, "text/plain", String::from_utf8_lossy(&body).into_owned()));
    }
    let (client, runtime) = (hyper::upgrade::on(&mut request), hyper::upgrade::on(&mut reply));
    tokio::spawn(async move {
        if let (Ok(client), Ok(runtime)) = tokio::join!(client, runtime) {
            tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(runtime))
                .await
                .ok();
        }
    });
    Ok(reply.map(|_| Empty::new().boxed_unsync()))
}
