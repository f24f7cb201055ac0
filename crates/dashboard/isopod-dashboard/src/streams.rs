//! WebSocket streams: followed responses, and terminals.
//!
//! A browser opens only six HTTP connections to a server, so every endless response travels on a
//! WebSocket. Its first message is JSON with the `status` and `message` of the request, because a
//! page cannot read why a handshake failed. The later messages are the response's bytes.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_PROTOCOL, UPGRADE};
use http::header::{SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use isopod_client::{Hijacked, Payload, next_piece};
use isopod_http::websocket;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::reply::{self, Failure, Request, Response};
use crate::server::Dashboard;
use crate::site;

const STREAM_PROTOCOL: &str = "isopod";
const EXEC_PROTOCOL: &str = "v4.channel.k8s.io";

type Receiver = websocket::Receiver<TokioIo<Upgraded>>;
type Sender = websocket::Sender<TokioIo<Upgraded>>;

/// The request that feeds a stream.
pub(crate) enum Source {
    /// A `GET` of the site's API.
    Site(String),
    /// A `GET` of the engine.
    Engine(String),
    /// A `GET` of the API server.
    Cluster(String),
    /// The start of an exec instance with a terminal. Messages from the page are its input.
    EngineExec(String),
}

/// Accepts a WebSocket handshake and streams the source's response over it.
pub(crate) fn follow(
    dashboard: Arc<Dashboard>,
    source: Source,
    request: Request,
) -> Result<Response, Failure> {
    let response = switch_protocols(request.headers(), STREAM_PROTOCOL)?;
    tokio::spawn(async move {
        let Ok(connection) = hyper::upgrade::on(request).await else { return };
        let (mut receiver, mut sender) = websocket::split(TokioIo::new(connection), &[]).await;
        // Sending and closing fail if the page has gone, and nobody is left to inform.
        if let Err(failure) = relay(&dashboard, source, &mut receiver, &mut sender).await {
            sender.send(failure.to_json().to_string().into()).await.ok();
        }
        sender.close().await.ok();
    });
    Ok(response)
}

/// Joins the page's WebSocket to that of a pod's `exec`. Frames pass through unchanged.
pub(crate) async fn pod_exec(
    dashboard: &Dashboard,
    path: &str,
    request: Request,
) -> Result<Response, Failure> {
    tunnel(request, |headers| dashboard.cluster.send(Method::GET, path, headers, Bytes::new()))
        .await
}

/// Joins the page's WebSocket to that of a terminal of the site's API, which has the same protocol.
pub(crate) async fn site_terminal(
    dashboard: &Dashboard,
    route: &str,
    request: Request,
) -> Result<Response, Failure> {
    tunnel(request, |headers| site::send(dashboard, Method::GET, route, headers, Bytes::new()))
        .await
}

async fn tunnel<B, F>(
    request: Request,
    send: impl FnOnce(HeaderMap) -> F,
) -> Result<Response, Failure>
where
    F: Future<Output = Result<http::Response<B>, Failure>>,
{
    let response = switch_protocols(request.headers(), EXEC_PROTOCOL)?;
    let mut headers = upgrade_headers(EXEC_PROTOCOL);
    for name in [SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION] {
        headers.extend(request.headers().get(&name).map(|value| (name, value.clone())));
    }
    let shell = hyper::upgrade::on(send(headers).await?);
    let shell = shell.await.map_err(|error| Failure::unavailable(&error))?;
    tokio::spawn(async move {
        let Ok(page) = hyper::upgrade::on(request).await else { return };
        // An error ends the tunnel like a close, which both sides see.
        tokio::io::copy_bidirectional(&mut TokioIo::new(page), &mut TokioIo::new(shell)).await.ok();
    });
    Ok(response)
}

/// Relays until either side ends. Only the failure of the request itself is an error.
async fn relay(
    dashboard: &Dashboard,
    source: Source,
    receiver: &mut Receiver,
    sender: &mut Sender,
) -> Result<(), Failure> {
    let engine = &dashboard.engine.0;
    let mut body = match source {
        Source::Site(route) => Body::Engine(
            site::send(dashboard, Method::GET, &route, HeaderMap::new(), Bytes::new())
                .await?
                .into_body(),
        ),
        Source::Engine(path) => {
            Body::Engine(engine.stream(Method::GET, &path, &[], Payload::Empty).await?.into_body())
        }
        Source::Cluster(path) => {
            let response =
                dashboard.cluster.send(Method::GET, &path, HeaderMap::new(), Bytes::new());
            Body::Cluster(response.await?.into_body())
        }
        Source::EngineExec(path) => {
            let terminal = engine.hijack(&path, Payload::json(&json!({"Tty": true}))?).await?;
            relay_terminal(terminal, receiver, sender).await;
            return Ok(());
        }
    };
    tokio::select! {
        () = send_all(&mut body, sender) => {}
        () = async { while receiver.next().await.is_some() {} } => {}
    }
    Ok(())
}

async fn relay_terminal(terminal: Hijacked, receiver: &mut Receiver, sender: &mut Sender) {
    let (output, mut input) = tokio::io::split(terminal);
    let mut output = Body::Terminal(output);
    let typing = async {
        while let Some(keys) = receiver.next().await {
            if input.write_all(&keys).await.is_err() {
                break;
            }
        }
    };
    tokio::select! {
        () = send_all(&mut output, sender) => {}
        () = typing => {}
    }
}

async fn send_all(body: &mut Body, sender: &mut Sender) {
    let mut message = Some(Bytes::from_static(br#"{"status":200}"#));
    while let Some(bytes) = message {
        if sender.send(bytes).await.is_err() {
            return;
        }
        message = body.next().await;
    }
}

enum Body {
    Engine(hyper::body::Incoming),
    Cluster(isopod_kube_client::Body),
    Terminal(tokio::io::ReadHalf<Hijacked>),
}

impl Body {
    /// Returns the next bytes. A broken response ends like a complete one: the page reconnects.
    async fn next(&mut self) -> Option<Bytes> {
        match self {
            Self::Engine(body) => next_piece(body).await.ok()?,
            Self::Cluster(body) => body.chunk().await.ok()?,
            Self::Terminal(output) => {
                let mut buffer = Vec::with_capacity(16 << 10);
                (output.read_buf(&mut buffer).await.ok()? > 0).then(|| buffer.into())
            }
        }
    }
}

fn switch_protocols(headers: &HeaderMap, protocol: &'static str) -> Result<Response, Failure> {
    let accept = websocket::accept_key(headers).map_err(Failure::bad_request)?;
    let mut response = reply::opaque(Bytes::new());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.extend(upgrade_headers(protocol));
    headers.insert(SEC_WEBSOCKET_ACCEPT, accept.parse().map_err(Failure::bad_request)?);
    Ok(response)
}

fn upgrade_headers(protocol: &'static str) -> HeaderMap {
    [(CONNECTION, "Upgrade"), (UPGRADE, "websocket"), (SEC_WEBSOCKET_PROTOCOL, protocol)]
        .into_iter()
        .map(|(name, value)| (name, HeaderValue::from_static(value)))
        .collect()
}
