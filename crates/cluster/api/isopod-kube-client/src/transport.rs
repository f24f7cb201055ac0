//! Connections to the server: shared HTTP/2 ones, and HTTP/1.1 for upgrades and older proxies.

use std::net::Shutdown;
use std::os::fd::AsFd;
use std::sync::{Arc, Once};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use isopod_http::http1;
use isopod_tls::Followed;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use crate::dialer::{Dialer, Endpoint, Protocols};
use crate::error::TransportError;
use crate::failover::Need;
use crate::{Config, Error, failover};

/// Servers allow at least 100 streams on a connection. A watch keeps its stream open, so a request
/// opens another connection rather than wait for a free stream.
const STREAMS_PER_CONNECTION: usize = 90;
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(15);

/// The stream of a connection after `101 Switching Protocols`.
pub type Upgraded = TokioIo<hyper::upgrade::Upgraded>;

/// The body of a response.
pub struct Body {
    incoming: Incoming,
    server: Arc<str>,
    /// Counts this stream against its connection.
    _load: Option<Arc<()>>,
}

impl Body {
    /// Returns the next bytes, or `None` at the end.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        while let Some(frame) = self.incoming.frame().await {
            let failed = |error: hyper::Error| Error::Transport {
                server: self.server.to_string(),
                source: error.into(),
            };
            if let Ok(data) = frame.map_err(failed)?.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    /// Reads the rest.
    pub async fn bytes(mut self) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    }
}

/// An HTTP/2 connection that many requests share.
#[derive(Clone)]
struct Shared {
    sender: http2::SendRequest<Full<Bytes>>,
    endpoint: Arc<Endpoint>,
    /// The dialer that opened the connection. Once a renewed certificate has replaced this dialer,
    /// the connection takes no new streams.
    dialer: Arc<Dialer>,
    /// Each open stream holds a clone.
    load: Arc<()>,
    /// A duplicate of the socket, for `close`: hyper keeps a connection open while it has streams.
    socket: Arc<std::net::TcpStream>,
}

impl Shared {
    fn streams(&self) -> usize {
        Arc::strong_count(&self.load) - 1
    }
}

pub(crate) struct Transport {
    pub(crate) server: Arc<str>,
    pub(crate) dialer: Followed<Arc<Dialer>>,
    shared: tokio::sync::Mutex<Vec<Shared>>,
    /// Starts the failover's monitor with the first request, when there is a runtime.
    monitor: Option<Once>,
}

impl Transport {
    pub(crate) fn new(config: &Config) -> Result<Self, TransportError> {
        Ok(Self {
            server: config.server.as_str().into(),
            dialer: Dialer::following(config)?,
            shared: tokio::sync::Mutex::default(),
            monitor: config.source.is_some().then(Once::new),
        })
    }

    /// Starts the task that fails over to another server, if the kubeconfig lists any.
    pub(crate) fn start_monitor(self: &Arc<Self>) {
        if let Some(monitor) = &self.monitor {
            monitor.call_once(|| drop(tokio::spawn(failover::monitor(Arc::downgrade(self)))));
        }
    }

    /// Sends a request whose URI is a path. One with an `Upgrade` header gets its own connection.
    pub(crate) async fn send(
        &self,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Body>, TransportError> {
        let dialer = self.dialer.get();
        if request.headers().contains_key(http::header::UPGRADE) {
            let endpoint = choose(&dialer).await;
            let stream = dialer.connect(&endpoint, Protocols::Http1).await?;
            return send_alone(stream, &endpoint, request).await;
        }

        let mut all = self.shared.lock().await;
        let is_current = |shared: &Shared| Arc::ptr_eq(&shared.dialer, &dialer);
        all.retain(|shared| {
            !shared.sender.is_closed() && (is_current(shared) || shared.streams() > 0)
        });

        let has_room = |it: &&Shared| is_current(it) && it.streams() < STREAMS_PER_CONNECTION;
        let mut shared = match all.iter().find(has_room) {
            Some(shared) => shared.clone(),
            None => {
                let endpoint = match server_in_use(&all, &dialer).await {
                    Some(endpoint) => endpoint,
                    None => choose(&dialer).await,
                };
                let stream = dialer.connect(&endpoint, Protocols::Any).await?;
                if stream.get_ref().1.alpn_protocol() != Some(b"h2") {
                    drop(all);
                    return send_alone(stream, &endpoint, request).await;
                }
                // The monitor checks one server, so all connections go to the same one.
                close(&mut all, |other| other.endpoint.base != endpoint.base);
                let shared = share(stream, endpoint, Arc::clone(&dialer)).await?;
                all.push(shared.clone());
                shared
            }
        };
        drop(all);

        let server = Arc::clone(&shared.endpoint.base);
        *request.uri_mut() = format!("{server}{}", request.uri()).parse()?;
        let response = shared.sender.send_request(request).await?;
        Ok(response.map(|incoming| Body { incoming, server, _load: Some(shared.load) }))
    }

    /// Returns whether a connection is open.
    pub(crate) async fn is_busy(&self) -> bool {
        self.shared.lock().await.iter().any(|shared| !shared.sender.is_closed())
    }

    /// Closes the connections to servers other than `ready`, or all connections if `are_hanging`.
    /// The next request then dials again.
    pub(crate) async fn switch_to(&self, ready: Arc<Endpoint>, are_hanging: bool) {
        let is_left = |shared: &Shared| are_hanging || shared.endpoint.base != ready.base;
        let mut all = self.shared.lock().await;
        if all.iter().any(is_left) {
            tracing::info!(server = &*ready.base, "failing over");
            close(&mut all, is_left);
        }
    }
}

/// Returns the server that has open streams, if it is still listed and ready. A further connection
/// must go there too: one to a server that merely answers sooner would cut those streams off.
async fn server_in_use(all: &[Shared], dialer: &Arc<Dialer>) -> Option<Arc<Endpoint>> {
    let busy = all.iter().find(|shared| shared.streams() > 0)?;
    let endpoint = dialer.endpoints.iter().find(|it| it.base == busy.endpoint.base)?;
    let is_only_server = dialer.endpoints.len() == 1;
    let is_usable = is_only_server || failover::is_ready(dialer, endpoint).await;
    is_usable.then(|| Arc::clone(endpoint))
}

/// Returns the server to dial: a ready one, or else a reachable one, or else the first.
///
/// During a leader election no server is ready, but a reachable server at least answers with the
/// reason. Dialling the lost leader would hold up all requests until long after the election.
async fn choose(dialer: &Arc<Dialer>) -> Arc<Endpoint> {
    if dialer.endpoints.len() > 1 {
        for need in [Need::Ready, Need::Reachable] {
            if let Some(found) = failover::find(dialer, need).await {
                return found;
            }
        }
    }
    Arc::clone(&dialer.endpoints[0])
}

fn close(all: &mut Vec<Shared>, is_unwanted: impl Fn(&Shared) -> bool) {
    for shared in all.extract_if(.., |shared| is_unwanted(shared)) {
        // This fails only if the connection has already ended.
        shared.socket.shutdown(Shutdown::Both).ok();
    }
}

/// Sends one request over HTTP/1.1.
pub(crate) async fn send_alone(
    stream: TlsStream<TcpStream>,
    endpoint: &Endpoint,
    mut request: Request<Full<Bytes>>,
) -> Result<Response<Body>, TransportError> {
    let uri: Uri = format!("{}{}", endpoint.base, request.uri()).parse()?;
    *request.uri_mut() = uri.path_and_query().map_or("/", |path| path.as_str()).parse()?;
    request.headers_mut().insert(http::header::HOST, endpoint.url.authority().parse()?);

    let response = http1::exchange(stream, request).await?;
    Ok(response.map(|incoming| Body { incoming, server: Arc::clone(&endpoint.base), _load: None }))
}

async fn share(
    stream: TlsStream<TcpStream>,
    endpoint: Arc<Endpoint>,
    dialer: Arc<Dialer>,
) -> Result<Shared, TransportError> {
    let socket = Arc::new(stream.get_ref().0.as_fd().try_clone_to_owned()?.into());
    let (sender, connection) = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .handshake(TokioIo::new(stream))
        .await?;
    // If the connection fails, its open streams get the error, and `send` drops the closed sender.
    tokio::spawn(connection);
    Ok(Shared { sender, endpoint, dialer, load: Arc::default(), socket })
}
