//! Serves clients: each connection a task, and on it gRPC, the gateway and plain HTTP side by
//! side.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use http::{Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use isopod_http::server::next_client;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio_util::io::{InspectReader, InspectWriter};

use crate::api::Api;
use crate::authority::Forgiving;
use crate::grpc::ResponseBody;
use crate::http::Access;
use crate::listen::{Arrival, Listener};
use crate::loops::Loops;
use crate::metrics::Metrics;
use crate::peer::Peer;
use crate::{gateway, grpc, http as plain};

/// The timeout for a client to send a request's head.
const PATIENCE: Duration = Duration::from_secs(30);
/// Bytes that a client may send on one stream, and on all, before they are asked for.
const STREAM_WINDOW: u32 = 1 << 20;
const CONNECTION_WINDOW: u32 = 4 << 20;

/// Connection settings.
#[derive(Debug, Clone)]
pub(crate) struct Connections {
    pub(crate) max_concurrent_streams: u32,
    /// The interval of pings and the time for their answer, unless they are turned off.
    pub(crate) keep_alive: Option<(Duration, Duration)>,
    /// The event loops that serve them.
    pub(crate) loops: Arc<Loops>,
    /// Whether the JSON gateway is served.
    pub(crate) gateway: bool,
    /// Whether gRPC is served.
    pub(crate) grpc: bool,
    /// Whether anything but gRPC is served.
    pub(crate) http: bool,
    pub(crate) access: Access,
}

/// Accepts clients until `stop` says so, and then lets those that are here finish.
pub(crate) async fn accept(
    listener: Listener,
    api: Arc<Api>,
    connections: Connections,
    mut stop: watch::Receiver<bool>,
) {
    let connections = Arc::new(connections);
    loop {
        let thread = connections.loops.next();
        let arrival = tokio::select! {
            arrival = thread.own(next_client(&listener)) => arrival,
            () = stopped(&mut stop) => return,
        };
        thread.spawn(connection(arrival, api.clone(), connections.clone(), stop.clone()));
    }
}

/// Waits for the end of the process.
pub(crate) async fn stopped(stop: &mut watch::Receiver<bool>) {
    // A closed channel means the end too.
    stop.wait_for(|stop| *stop).await.ok();
}

/// Counts the bytes of a connection, those of HTTP itself included.
fn counted(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    metrics: Arc<Metrics>,
) -> impl AsyncRead + AsyncWrite + Unpin {
    let of_reader = Arc::clone(&metrics);
    let reader = InspectReader::new(stream, move |bytes: &[u8]| {
        of_reader.received_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
    });
    InspectWriter::new(reader, move |bytes: &[u8]| {
        metrics.sent_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
    })
}

async fn connection(
    arrival: Arrival,
    api: Arc<Api>,
    connections: Arc<Connections>,
    mut stop: watch::Receiver<bool>,
) {
    let (stream, peer) = match arrival.enter().await {
        Ok(entered) => entered,
        Err(error) => return tracing::warn!(%error, "rejected connection on client endpoint"),
    };

    let builder = builder(&connections);
    let metrics = api.metrics.clone();
    let peer = Arc::new(peer);
    let service = service_fn(move |request| {
        let api = api.clone();
        let peer = peer.clone();
        let connections = connections.clone();
        async move { Ok::<_, Infallible>(respond(api, &peer, &connections, request).await) }
    });

    let serving =
        builder.serve_connection(TokioIo::new(Forgiving::new(counted(stream, metrics))), service);
    tokio::pin!(serving);
    // At shutdown, the calls in progress may finish.
    let ended = tokio::select! {
        ended = &mut serving => ended,
        () = stopped(&mut stop) => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };

    if let Err(error) = ended {
        tracing::debug!(error = %error, "a connection ended early");
    }
}

fn builder(connections: &Connections) -> auto::Builder<TokioExecutor> {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(PATIENCE);
    builder
        .http2()
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_concurrent_streams(connections.max_concurrent_streams);
    if let Some((interval, timeout)) = connections.keep_alive {
        builder.http2().keep_alive_interval(interval).keep_alive_timeout(timeout);
    }
    builder
}

async fn respond(
    api: Arc<Api>,
    peer: &Peer,
    connections: &Connections,
    request: Request<Incoming>,
) -> Response<ResponseBody> {
    if connections.grpc && grpc::is_grpc(&request) {
        return grpc::serve(api, peer, request).await;
    }
    Box::pin(respond_http(api, peer, connections, request)).await
}

async fn respond_http(
    api: Arc<Api>,
    peer: &Peer,
    connections: &Connections,
    request: Request<Incoming>,
) -> Response<ResponseBody> {
    if !connections.http {
        let text = "this port serves only gRPC; see --listen-client-http-urls\n";
        return plain::text(StatusCode::UNSUPPORTED_MEDIA_TYPE, text.to_owned());
    }

    // The list guards against DNS rebinding, which a client's TLS already prevents.
    if let Some(host) = connections.access.refused_host(&request).filter(|_| !peer.is_tls) {
        let text = format!("the host name {host:?} is not in --host-whitelist\n");
        return plain::text(StatusCode::MISDIRECTED_REQUEST, text);
    }

    let cors = connections.access.cors_headers(request.headers());
    let mut response = if request.method() == Method::OPTIONS {
        // A browser's preflight request, or HAProxy's default health check.
        plain::text(StatusCode::OK, String::new())
    } else if connections.gateway && gateway::is_gateway(request.uri().path()) {
        gateway::serve(api, peer, request).await
    } else {
        plain::serve(api, request.method(), request.uri()).await
    };
    response.headers_mut().extend(cors);
    response
}
