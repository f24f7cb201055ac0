//! Accepts connections, and holds the state that their requests share.

use std::convert::Infallible;
use std::fmt;
use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use isopod_http::listener::{self, Established, Listener, ServerTls};
use isopod_http::server::next_client;
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::timeout;

use crate::exchange::{Origin, Refusal};
use crate::lenient::{HEAD_BYTES_MAX, Lenient};
use crate::metrics::Metrics;
use crate::password::Verifier;
use crate::table::Table;
use crate::threads::Thread;
use crate::timer::ReusedTimer;
use crate::upstream::{Dialer, Pool, Source, Stream};
use crate::{Body, Cause, Config, HEADERS_MAX, body_of, certificates, lock};

/// Connections of one port at the same time. More wait in the listening socket.
const CONNECTIONS: usize = 10_000;
/// The time for a request's head, and so also the life of an idle HTTP/1.1 connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(90);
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
    pub(crate) verifier: Verifier,
    pub(crate) metrics: Metrics,
    fallback_certificate: OnceLock<Option<Arc<CertifiedKey>>>,
    is_draining: watch::Sender<bool>,
    /// Each [`Session`] holds a receiver.
    open: watch::Sender<()>,
}

/// A client's connection, as its requests see it. It outlasts an upgrade.
pub(crate) struct Session {
    pub(crate) proxy: Arc<Proxy>,
    /// The connections to endpoints on this connection's runtime.
    pub(crate) pool: Arc<Pool>,
    pub(crate) origin: Origin,
    purpose: Purpose,
    was_used: AtomicBool,
    _permit: OwnedSemaphorePermit,
    _open: watch::Receiver<()>,
}

/// The use of a port.
#[derive(Clone, Copy)]
enum Purpose {
    Routes,
    Metrics,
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
        let table = Table::new(config, &self.table());
        let endpoints = table.endpoints();
        *lock(&self.table) = Arc::new(table);
        for pool in self.threads.iter().map(|thread| &thread.pool).chain([&self.pool]) {
            pool.retain(|address| endpoints.contains(&address));
        }
    }

    /// Sets the local address of new connections to endpoints that [`Config::sources`] lacks.
    pub fn set_source(&self, source: Source) {
        *lock(&self.dialer.source) = Some(source);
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

    /// Serves a listener. Dropping the future closes the port and lets open connections finish.
    pub async fn serve(self: Arc<Self>, listener: Listener) {
        self.accept(listener, Purpose::Routes).await;
    }

    /// Serves `/metrics` on a listener.
    pub async fn serve_metrics(self: Arc<Self>, listener: Listener) {
        self.accept(listener, Purpose::Metrics).await;
    }

    /// Closes idle connections, and waits until the others have finished their requests.
    pub async fn drain(&self) {
        self.is_draining.send_replace(true);
        self.open.closed().await;
    }

    pub(crate) fn table(&self) -> Arc<Table> {
        Arc::clone(&lock(&self.table))
    }

    async fn accept(self: Arc<Self>, listener: Listener, purpose: Purpose) {
        let room = Arc::new(Semaphore::new(CONNECTIONS));
        let port = listener.address().port();
        // `None` is the turn of this runtime.
        let mut turns = self.threads.iter().map(Some).chain([None]).cycle();

        while let Ok(permit) = Arc::clone(&room).acquire_owned().await {
            let incoming = next_client(&listener).await;
            let thread = turns.next().flatten();
            let session = Arc::new(Session {
                proxy: Arc::clone(&self),
                pool: Arc::clone(thread.map_or(&self.pool, |thread| &thread.pool)),
                origin: Origin::new(incoming.peer.ip(), port, incoming.tls.is_some()),
                purpose,
                was_used: AtomicBool::new(false),
                _permit: permit,
                _open: self.open.subscribe(),
            });

            let Some(thread) = thread else {
                tokio::spawn(log_error(session.serve(incoming)));
                continue;
            };
            // A socket belongs to the runtime that has registered it.
            let listener::Incoming { stream, peer, tls } = incoming;
            let stream = stream.into_std();
            thread.runtime.spawn(log_error(async move {
                let stream = TcpStream::from_std(stream?)?;
                session.serve(listener::Incoming { stream, peer, tls }).await
            }));
        }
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

impl Session {
    async fn serve(self: Arc<Self>, incoming: listener::Incoming) -> Result<(), Cause> {
        let mut is_draining = self.proxy.is_draining.subscribe();
        let mut drain = pin!(async move { is_draining.wait_for(|&it| it).await.is_ok() });
        tokio::select! {
            biased;
            readable = timeout(HEADER_TIMEOUT, incoming.stream.readable()) => readable??,
            _ = &mut drain => return Ok(()),
        }
        let stream: Box<dyn Stream> = match incoming.establish().await? {
            Established::Plain(stream) => Box::new(stream),
            Established::Tls(stream)
                if stream.get_ref().1.alpn_protocol() == Some(ACME_PROTOCOL) =>
            {
                return Ok(());
            }
            Established::Tls(stream) => stream,
        };

        let service = service_fn(|request| {
            self.was_used.store(true, Ordering::Relaxed);
            let session = Arc::clone(&self);
            async move {
                Ok::<_, Infallible>(match session.purpose {
                    Purpose::Routes => session.respond(request).await,
                    Purpose::Metrics => session.proxy.metrics_page(&request),
                })
            }
        });
        let builder = connection_builder();
        let stream = TokioIo::new(Lenient::new(stream));
        let mut connection = pin!(builder.serve_connection_with_upgrades(stream, service));
        tokio::select! {
            biased;
            result = &mut connection => return result,
            _ = drain => {}
            () = unused(&self.was_used) => {}
        }
        connection.as_mut().graceful_shutdown();
        connection.await
    }
}

async fn log_error(connection: impl Future<Output = Result<(), Cause>>) {
    if let Err(error) = connection.await {
        tracing::debug!("a connection of the proxy ended: {error}");
    }
}

/// Waits for a period without a new request. hyper has no time limit while it tells HTTP/1 from
/// HTTP/2, nor for an idle HTTP/2 connection.
async fn unused(was_used: &AtomicBool) {
    loop {
        tokio::time::sleep(HEADER_TIMEOUT).await;
        if !was_used.swap(false, Ordering::Relaxed) {
            return;
        }
    }
}

fn connection_builder() -> auto::Builder<TokioExecutor> {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(ReusedTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_headers(HEADERS_MAX)
        .max_buf_size(HEAD_BYTES_MAX)
        .title_case_headers(true);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(HEADER_TIMEOUT)
        .max_header_list_size(HEAD_BYTES_MAX as u32);
    builder
}

impl ResolvesServerCert for Proxy {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let host = hello.server_name().unwrap_or_default().to_ascii_lowercase();
        let table = self.table();
        if hello.alpn().is_some_and(|protocols| protocols.eq([ACME_PROTOCOL])) {
            let challenge = table.challenges.iter().find(|challenge| challenge.host == host)?;
            return certificates::for_challenge(challenge).ok();
        }
        let fallback = || self.fallback_certificate.get_or_init(|| certificates::fallback().ok());
        table.certificates.find(&host).or_else(|| fallback().clone())
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Proxy")
    }
}
