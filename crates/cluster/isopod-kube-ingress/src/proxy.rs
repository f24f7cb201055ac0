//! Accepts connections, and forwards each request to an endpoint of its route.

use std::convert::Infallible;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use isopod_http::listener::{self, Established, Listener, ServerTls};
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::headers::{self, Origin};
use crate::upstream::{Pool, Source, Stream};
use crate::{Body, Cause, Routes, body_of, certificates, lock};

/// Connections of one port at the same time. More wait in the listening socket.
const CONNECTIONS: usize = 10_000;
/// Endpoints that one request is tried on.
const ATTEMPTS: usize = 4;
/// The time for a request's head, and so also the life of an idle HTTP/1.1 connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(90);

/// The reverse proxy.
#[derive(Default)]
pub struct Proxy {
    routes: Mutex<Arc<Routes>>,
    pool: Arc<Pool>,
    self_signed: OnceLock<Option<Arc<CertifiedKey>>>,
}

impl Proxy {
    /// Creates a proxy without routes.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Replaces the routing table. Requests in progress continue.
    pub fn set_routes(&self, routes: Routes) {
        self.pool.retain(|address| routes.has_endpoint(address));
        *lock(&self.routes) = Arc::new(routes);
    }

    /// Sets the local address of new connections to endpoints.
    pub fn set_source(&self, source: Source) {
        *lock(&self.pool.source) = Some(source);
    }

    /// Returns the TLS settings for a listener, which choose the certificate by SNI.
    pub fn tls(self: &Arc<Self>) -> ServerTls {
        let mut config = ServerConfig::builder_with_provider(isopod_tls::provider())
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .with_no_client_auth()
            .with_cert_resolver(self.clone());
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        ServerTls::fixed(Arc::new(config))
    }

    /// Serves a listener. Dropping the future closes the port and lets open connections finish.
    pub async fn serve(self: Arc<Self>, listener: Listener) {
        let room = Arc::new(Semaphore::new(CONNECTIONS));
        while let Ok(permit) = Arc::clone(&room).acquire_owned().await {
            let Ok(incoming) = listener.accept().await else {
                // Out of file descriptors, most likely.
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            let (proxy, port) = (Arc::clone(&self), listener.address().port());
            tokio::spawn(async move {
                if let Err(error) = proxy.serve_connection(incoming, port).await {
                    tracing::debug!("an Ingress connection ended: {error}");
                }
                drop(permit);
            });
        }
    }

    async fn serve_connection(
        self: Arc<Self>,
        incoming: listener::Incoming,
        port: u16,
    ) -> Result<(), Cause> {
        let origin = Origin { client: incoming.peer.ip(), port, is_tls: incoming.tls.is_some() };
        timeout(HEADER_TIMEOUT, incoming.stream.readable()).await??;
        let stream: Box<dyn Stream> = match incoming.establish().await? {
            Established::Plain(stream) => Box::new(stream),
            Established::Tls(stream) => stream,
        };
        let service = service_fn(move |request| {
            let proxy = Arc::clone(&self);
            async move {
                Ok::<_, Infallible>(proxy.forward(request, origin).await.unwrap_or_else(refusal))
            }
        });
        let mut builder = auto::Builder::new(TokioExecutor::new());
        builder
            .http1()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIMEOUT)
            .title_case_headers(true);
        builder.http2().timer(TokioTimer::new()).keep_alive_interval(HEADER_TIMEOUT);
        builder.serve_connection_with_upgrades(TokioIo::new(stream), service).await
    }

    async fn forward(
        &self,
        mut request: Request<Incoming>,
        origin: Origin,
    ) -> Result<Response<Body>, StatusCode> {
        let client_upgrade =
            headers::upgrade(request.headers()).map(|_| hyper::upgrade::on(&mut request));
        let (mut head, body) = request.into_parts();
        let authority = headers::authority(&head).map_err(|_| StatusCode::BAD_REQUEST)?;
        let (host, path) = (
            authority.host().trim_end_matches('.').to_ascii_lowercase(),
            head.uri.path().to_owned(),
        );
        if head.method == Method::CONNECT || headers::has_parent_segment(&path) {
            return Err(StatusCode::BAD_REQUEST);
        }
        // Each attempt reads the table again: during a rollout it changes under the request.
        let pick = |tried: &[SocketAddr]| {
            let routes = Arc::clone(&lock(&self.routes));
            let backend =
                routes.backend(&host, &path, origin.is_tls).ok_or(StatusCode::NOT_FOUND)?;
            let address = backend.pick(tried).ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
            Ok::<_, StatusCode>((address, backend.scheme))
        };
        let mut target = pick(&[])?;
        headers::prepare(&mut head, &authority, origin, target.1)
            .map_err(|_| StatusCode::BAD_REQUEST)?;
        let repeatable =
            (head.method.is_idempotent() && body.is_end_stream()).then(|| head.clone());
        let mut request = Request::from_parts(head, body.boxed());
        let mut tried = Vec::new();
        loop {
            let failure = match self.pool.send(target, request).await {
                Ok(response) => return relay(response, client_upgrade),
                Err(failure) => failure,
            };
            tried.push(target.0);
            let again = || Some(Request::from_parts(repeatable.clone()?, body_of("")));
            let Some(next) = failure.unsent.or_else(again).filter(|_| tried.len() < ATTEMPTS)
            else {
                tracing::debug!(host, endpoint = %target.0, "no response: {}", failure.cause);
                return Err(StatusCode::BAD_GATEWAY);
            };
            request = next;
            target.0 = pick(&tried)?.0;
        }
    }
}

/// Turns a backend's response into the client's, and joins the connections after an upgrade.
fn relay(
    mut response: Response<Incoming>,
    client: Option<OnUpgrade>,
) -> Result<Response<Body>, StatusCode> {
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let (client, backend) =
            (client.ok_or(StatusCode::BAD_GATEWAY)?, hyper::upgrade::on(&mut response));
        tokio::spawn(async move {
            if let Ok((client, backend)) = tokio::try_join!(client, backend) {
                let (mut client, mut backend) = (TokioIo::new(client), TokioIo::new(backend));
                let _ = tokio::io::copy_bidirectional(&mut client, &mut backend).await;
            }
        });
    } else {
        headers::remove_hop_by_hop(response.headers_mut());
    }
    *response.version_mut() = Version::HTTP_11;
    Ok(response.map(BodyExt::boxed))
}

fn refusal(status: StatusCode) -> Response<Body> {
    let mut response = Response::new(body_of(match status {
        StatusCode::NOT_FOUND => "404 page not found\n",
        StatusCode::SERVICE_UNAVAILABLE => "no available server\n",
        _ => status.canonical_reason().unwrap_or_default(),
    }));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

impl ResolvesServerCert for Proxy {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let host = hello.server_name().unwrap_or_default().to_ascii_lowercase();
        let chosen = lock(&self.routes).certificate(&host);
        chosen.or_else(|| {
            self.self_signed.get_or_init(|| certificates::self_signed().ok().map(Arc::new)).clone()
        })
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Proxy")
    }
}
