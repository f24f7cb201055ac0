//! Accepts connections, and holds the state that their requests share.

use std::convert::Infallible;
use std::fmt;
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use isopod_http::listener::{self, Established, Listener, ServerTls};
use isopod_http::server::{Http, next_client, serve_forever};
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::admission::{self, Activity, Admission, Admissions};
use crate::clock::now_ms;
use crate::exchange::Refusal;
use crate::health::{Health, Limit};
use crate::interim::Interim;
use crate::lenient::{HEAD_BYTES_MAX, Lenient};
use crate::metrics::Metrics;
use crate::password::Verifier;
use crate::socket::{self, ClientStream};
use crate::table::Table;
use crate::threads::Thread;
use crate::upstream::{Dialer, Pool, Stream};
use crate::visitor::{self, Origin};
use crate::{
    Body, Cause, Config, HEADERS_MAX, body_of, certificates, http2, lock, proxy_protocol, upload,
};

/// They do not count against the routes' limit, so that monitoring works when that is reached.
const METRICS_CONNECTIONS: usize = 64;
/// The time for a request's head, and the life of an idle connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(90);
/// The idle time after which a draining proxy closes an HTTP/1 connection. Closing at once would
/// cut off a request that is on its way; a busy client is told in its next response.
const DRAIN_IDLE_TIME: Duration = Duration::from_secs(2);
/// The time that a draining proxy gives a new connection for its handshake.
const DRAIN_HANDSHAKE_TIME: Duration = Duration::from_secs(10);
/// The time for a client to read the buffered end of its last response, once the close has begun.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(600);
/// The same for a connection that has to make room.
const EVICTED_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
const ACME_PROTOCOL: &[u8] = b"acme-tls/1";

/// The reverse proxy.
#[derive(Default)]
pub struct Proxy {
    table: Mutex<Arc<Table>>,
    pub(crate) dialer: Dialer,
    /// The connections to endpoints on the runtime that accepts.
    pool: Arc<Pool>,
    /// The further threads that take turns with that runtime.
    threads: Vec<Thread>,
    admissions: Arc<Admissions>,
    pub(crate) verifier: Verifier,
    pub(crate) metrics: Metrics,
    access_log: Mutex<Option<Arc<File>>>,
    fallback_certificate: OnceLock<Option<Arc<CertifiedKey>>>,
    probe_secret: OnceLock<String>,
    is_draining: AtomicBool,
    /// Wakes the connections when `is_draining` is set.
    drain_signal: watch::Sender<bool>,
    /// Each [`Client`] holds a receiver.
    open: watch::Sender<()>,
}

/// A client's connection, as its requests see it. It outlasts an upgrade.
pub(crate) struct Session {
    pub(crate) proxy: Arc<Proxy>,
    /// The connections to endpoints on this connection's runtime.
    pub(crate) pool: Arc<Pool>,
    pub(crate) origin: Origin,
    pub(crate) activity: Arc<Activity>,
    _place: Place,
}

/// A connection before its handshake.
struct Client {
    proxy: Arc<Proxy>,
    pool: Arc<Pool>,
    port: u16,
    activity: Arc<Activity>,
    place: Place,
}

/// Keeps a connection counted, for the limit and for [`Proxy::drain`].
struct Place {
    _admission: Admission,
    _open: watch::Receiver<()>,
}

impl Proxy {
    /// Creates a proxy without routes.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Creates a proxy that spreads its connections over `count` threads, the caller's among them.
    pub(crate) fn with_threads(count: usize) -> io::Result<Arc<Self>> {
        let threads = (1..count).map(|_| Thread::start()).collect::<io::Result<_>>()?;
        Ok(Arc::new(Self { threads, ..Self::default() }))
    }

    /// Replaces the configuration. Requests in progress continue.
    pub fn configure(&self, mut config: Config) {
        *lock(&self.dialer.sources) = std::mem::take(&mut config.sources);
        let connections_max = config.connections_max.unwrap_or_else(admission::own_limit);
        self.admissions.set_limit(connections_max);
        let table = Table::new(config, connections_max, &self.table());
        let endpoints = table.endpoints();
        *lock(&self.table) = Arc::new(table);
        for pool in self.threads.iter().map(|thread| &thread.pool).chain([&self.pool]) {
            pool.retain(|address| endpoints.contains(&address));
        }
    }

    /// Returns the TLS settings for a listener, which choose the certificate by SNI.
    pub fn tls(self: &Arc<Self>) -> ServerTls {
        let mut config = ServerConfig::builder_with_provider(isopod_tls::provider())
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .with_no_client_auth()
            .with_cert_resolver(self.clone());
        config.alpn_protocols =
            [&b"h2"[..], b"http/1.1", b"http/1.0", ACME_PROTOCOL].map(Vec::from).into();
        ServerTls::fixed(Arc::new(config))
    }

    /// Sets a file, opened for appending, that gets a line of JSON for each failure, and with
    /// [`Config::logs_requests`] for each request.
    pub fn set_access_log(&self, file: File) {
        *lock(&self.access_log) = Some(Arc::new(file));
    }

    /// Returns the recent fate of each route's requests.
    pub fn health(&self) -> Health {
        let now_ms = now_ms();
        let is_recent = |limit: &Limit| self.metrics.limits.is_recent(*limit, now_ms);
        Health {
            routes: self.table().routes.iter().map(|active| active.state.health(now_ms)).collect(),
            limits: Limit::ALL.into_iter().filter(is_recent).collect(),
        }
    }

    /// Takes the counts of the routes, in the order of the configuration.
    pub(crate) fn take_traffic(&self) -> Vec<u64> {
        self.table().routes.iter().flat_map(|active| active.state.traffic.take()).collect()
    }

    /// Serves a listener. Dropping the future closes the port and lets open connections finish.
    pub async fn serve(self: Arc<Self>, listener: Listener) {
        let port = listener.address().port();
        // `None` is the turn of this runtime.
        for thread in self.threads.iter().map(Some).chain([None]).cycle() {
            let incoming = next_client(&listener).await;
            let activity = Activity::new();
            let admission = self.admissions.admit(&activity, &self.metrics.limits).await;
            let client = Client {
                proxy: Arc::clone(&self),
                pool: Arc::clone(thread.map_or(&self.pool, |thread| &thread.pool)),
                port,
                activity,
                place: Place { _admission: admission, _open: self.open.subscribe() },
            };

            let Some(thread) = thread else {
                tokio::spawn(log_error(incoming.peer, client.serve(incoming)));
                continue;
            };
            // A socket belongs to the runtime that has registered it.
            let listener::Incoming { stream, peer, tls } = incoming;
            let stream = stream.into_std();
            thread.runtime.spawn(log_error(peer, async move {
                let stream = TcpStream::from_std(stream?)?;
                client.serve(listener::Incoming { stream, peer, tls }).await
            }));
        }
    }

    /// Serves `/metrics` on a listener.
    pub async fn serve_metrics(self: Arc<Self>, listener: Listener) {
        serve_forever(listener, METRICS_CONNECTIONS, |incoming: listener::Incoming| {
            let proxy = Arc::clone(&self);
            async move {
                let Ok(stream) = incoming.establish().await else { return };
                let page = move |request| std::future::ready(proxy.metrics_page(&request));
                Http::new().serve_with_http2(stream, page).await;
            }
        })
        .await;
    }

    /// Closes idle connections, and waits until the others have finished their requests.
    pub async fn drain(&self) {
        tracing::debug!(connections = self.open.receiver_count(), "the proxy is draining");
        self.is_draining.store(true, Ordering::Relaxed);
        self.drain_signal.send_replace(true);
        self.open.closed().await;
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Relaxed)
    }

    async fn drain_begins(&self) {
        // The sender is a field of the proxy, so the channel cannot close.
        self.drain_signal.subscribe().wait_for(|&is_draining| is_draining).await.ok();
    }

    pub(crate) fn table(&self) -> Arc<Table> {
        Arc::clone(&lock(&self.table))
    }

    pub(crate) fn access_log(&self) -> Option<Arc<File>> {
        lock(&self.access_log).clone()
    }

    pub(crate) fn probe_secret(&self) -> &str {
        self.probe_secret.get_or_init(isopod_base::id::full)
    }

    fn metrics_page(&self, request: &Request<Incoming>) -> Response<Body> {
        if request.uri().path() != "/metrics" {
            return Refusal::from(StatusCode::NOT_FOUND).into_response();
        }
        let text = self.metrics.render(&self.table(), self.open.receiver_count());
        let mut response = Response::new(body_of(text));
        let kind = HeaderValue::from_static(isopod_daemon::metrics::CONTENT_TYPE);
        response.headers_mut().insert(CONTENT_TYPE, kind);
        response
    }
}

impl Client {
    async fn serve(self, incoming: listener::Incoming) -> Result<(), Cause> {
        let given_up = async {
            self.proxy.drain_begins().await;
            tokio::time::sleep(DRAIN_HANDSHAKE_TIME).await;
        };
        // It is boxed, so that an open connection does not keep the memory of its handshake.
        let opening = Box::pin(timeout(HEADER_TIMEOUT, self.open(incoming)));
        let opened = tokio::select! {
            biased;
            opened = opening => opened??,
            () = self.activity.evicted() => None,
            () = given_up => None,
        };
        let Some((stream, origin)) = opened else { return Ok(()) };

        let Self { proxy, pool, port: _, activity, place } = self;
        Arc::new(Session { proxy, pool, origin, activity, _place: place }).serve(stream).await
    }

    /// Reads the PROXY header and performs the handshake. A CA's validation ends with that.
    async fn open(
        &self,
        mut incoming: listener::Incoming,
    ) -> io::Result<Option<(Box<dyn Stream>, Origin)>> {
        socket::keep_alive(&incoming.stream)?;
        incoming.stream.readable().await?;

        let peer = incoming.peer.ip();
        let may_announce = visitor::is_listed(&self.proxy.table().proxy_protocol, peer);
        let announced =
            if may_announce { proxy_protocol::read(&mut incoming.stream).await? } else { None };
        let is_tls = incoming.tls.is_some();
        let usual_port = if is_tls { 443 } else { 80 };
        let port = if self.proxy.table().is_behind_service { usual_port } else { self.port };
        let origin = Origin::new(peer, announced, port, is_tls);

        let stream: Box<dyn Stream> = match incoming.establish().await? {
            Established::Plain(stream) => Box::new(stream),
            Established::Tls(stream)
                if stream.get_ref().1.alpn_protocol() == Some(ACME_PROTOCOL) =>
            {
                return Ok(None);
            }
            Established::Tls(stream) => stream,
        };
        Ok(Some((stream, origin)))
    }
}

impl Session {
    async fn serve(self: Arc<Self>, stream: Box<dyn Stream>) -> Result<(), Cause> {
        let mut stream = ClientStream::new(stream, Arc::clone(&self.activity));
        let is_http2 = tokio::select! {
            biased;
            is_http2 = stream.starts_with(http2::PREFACE) => is_http2?,
            () = self.must_close() => return Ok(()),
        };
        match is_http2 {
            true => Box::pin(self.serve_http2(stream)).await,
            false => Box::pin(self.serve_http1(stream)).await,
        }
    }

    async fn serve_http1(self: &Arc<Self>, stream: ClientStream) -> Result<(), Cause> {
        let service = service_fn(|request: Request<Incoming>| {
            let (head, body) = request.into_parts();
            let interim = match head.version {
                Version::HTTP_10 => Interim::Discard,
                _ => Interim::Http1(&self.activity.outbox),
            };
            self.respond(head, upload::body(body, &self.activity), interim).map(Ok::<_, Infallible>)
        });

        // The time limit for a head is that of an idle connection, so hyper needs no timer.
        let connection = http1::Builder::new()
            .header_read_timeout(None)
            .max_headers(HEADERS_MAX)
            .max_buf_size(HEAD_BYTES_MAX)
            .title_case_headers(true)
            .serve_connection(TokioIo::new(Lenient::new(stream)), service)
            .with_upgrades();
        self.run(pin!(connection), |connection| connection.graceful_shutdown()).await
    }

    async fn serve_http2(self: &Arc<Self>, stream: ClientStream) -> Result<(), Cause> {
        let mut connection = tokio::select! {
            biased;
            opened = http2::Connection::open(stream, Arc::clone(self)) => opened?,
            () = self.must_close() => return Ok(()),
        };
        self.run(Pin::new(&mut connection), |mut connection| connection.shut_down()).await
    }

    /// Drives a connection to its end. `shut_down` has it take no further request.
    async fn run<C: Future<Output = Result<(), E>>, E: Into<Cause>>(
        &self,
        mut connection: Pin<&mut C>,
        shut_down: impl FnOnce(Pin<&mut C>),
    ) -> Result<(), Cause> {
        // A member of this set is polled only when it has been woken itself, and not for every
        // request. Polling it takes locks that all connections share.
        let mut must_close = FuturesUnordered::from_iter([self.must_close()]);
        tokio::select! {
            biased;
            result = &mut connection => return result.map_err(Into::into),
            _ = must_close.next() => {}
        }

        shut_down(connection.as_mut());
        let activity = &self.activity;
        let must_make_room = async {
            activity.evicted().await;
            activity.idle_for(EVICTED_CLOSE_TIMEOUT).await;
        };
        tokio::select! {
            biased;
            result = connection => result.map_err(Into::into),
            () = activity.idle_for(CLOSE_TIMEOUT) => Ok(()),
            () = must_make_room => Ok(()),
        }
    }

    /// Waits until the connection is no longer wanted.
    async fn must_close(&self) {
        tokio::select! {
            () = self.drained() => {}
            () = self.activity.idle_for(HEADER_TIMEOUT) => {}
            () = self.activity.evicted() => {}
        }
    }

    /// Waits until a draining proxy can begin to close the connection without failing a request.
    async fn drained(&self) {
        self.proxy.drain_begins().await;
        // HTTP/2 says which of the client's requests it has not taken.
        while !self.activity.is_http2.load(Ordering::Relaxed) {
            if timeout(DRAIN_IDLE_TIME, self.activity.idle_for(DRAIN_IDLE_TIME)).await.is_ok() {
                return;
            }
        }
    }
}

async fn log_error(client: SocketAddr, connection: impl Future<Output = Result<(), Cause>>) {
    if let Err(error) = connection.await {
        tracing::debug!(%client, "a connection of the proxy ended: {}", isopod_base::chain(&*error));
    }
}

impl ResolvesServerCert for Proxy {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let host = hello.server_name().unwrap_or_default().to_ascii_lowercase();
        let table = self.table();
        if hello.alpn().is_some_and(|protocols| protocols.eq([ACME_PROTOCOL])) {
            let challenge = table.challenges.iter().find(|challenge| challenge.host == host);
            tracing::debug!(
                host,
                known = challenge.is_some(),
                "a CA asks for a TLS-ALPN-01 challenge"
            );
            let answer = certificates::for_challenge(challenge?);
            return answer
                .inspect_err(|error| tracing::warn!(host, %error, "cannot answer a challenge"))
                .ok();
        }

        table.certificates.find(&host).or_else(|| {
            tracing::debug!(host, "no certificate covers the host: serving a self-signed one");
            self.fallback_certificate.get_or_init(|| certificates::fallback().ok()).clone()
        })
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Proxy")
    }
}
