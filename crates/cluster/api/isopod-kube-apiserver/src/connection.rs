//! One client's connection: the TLS handshake, then HTTP/1.1 or HTTP/2.

use std::convert::Infallible;
use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use isopod_http::listener;
use isopod_http::server::{Http, Shutdown};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

use crate::Tls;
use crate::cork::Corked;
use crate::encode::Response;
use crate::tls::ClientCertificate;

const HEADER_TIMEOUT: Duration = Duration::from_secs(90);
const PING_INTERVAL: Duration = Duration::from_secs(60);
const STREAMS_PER_CONNECTION: u32 = 1000;

/// The other end of a connection.
pub(crate) struct Client {
    pub(crate) address: IpAddr,
    pub(crate) certificate: ClientCertificate,
}

/// Passes a connection's requests to `handler`, until either side closes it or the CA of the
/// client's certificate is no longer trusted.
pub(crate) async fn serve<F>(
    incoming: listener::Incoming,
    tls: Tls,
    mut ca_changes: watch::Receiver<String>,
    shutdown: Shutdown,
    handler: impl Fn(http::Request<Incoming>, Arc<Client>) -> F + Send + Sync + 'static,
) where
    F: Future<Output = Response> + Send + 'static,
{
    let stream = incoming.stream;
    // Without this option the connection is only slower.
    stream.set_nodelay(true).ok();
    let Ok(address) = stream.peer_addr().map(|address| address.ip().to_canonical()) else {
        return;
    };

    let stream = match tls.server.accept_tcp(stream).await {
        Ok(stream) => stream,
        Err(error) => return tracing::debug!(%error, %address, "TLS handshake failed"),
    };

    let (_, session) = stream.get_ref();
    let certificate = tls.identify(session.peer_certificates());
    let verified_chain = certificate.subject().and(session.peer_certificates()).map(<[_]>::to_vec);
    let is_http2 = session.alpn_protocol() == Some(b"h2");
    let client = Arc::new(Client { address, certificate });
    let handler = move |request| handler(request, Arc::clone(&client));

    let served = async {
        if is_http2 {
            serve_http2(stream, shutdown, handler).await;
        } else {
            Http::new().header_timeout(HEADER_TIMEOUT).until(shutdown).serve(stream, handler).await;
        }
    };
    let distrusted = async {
        while verified_chain.is_some() && ca_changes.changed().await.is_ok() {
            if tls.identify(verified_chain.as_deref()).subject().is_none() {
                return;
            }
        }
        std::future::pending().await
    };
    tokio::select! {
        biased;
        () = distrusted => tracing::debug!(%address, "closed a connection of a retired CA"),
        () = served => {}
    }
}

/// Serves HTTP/2. The shared server does not fit, since this task must decide when to flush.
async fn serve_http2<F>(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    shutdown: Shutdown,
    handler: impl Fn(http::Request<Incoming>) -> F,
) where
    F: Future<Output = Response> + Send + 'static,
{
    let service = service_fn(move |request| handler(request).map(Ok::<_, Infallible>));
    let mut stopped = pin!(shutdown.wait());

    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .max_concurrent_streams(STREAMS_PER_CONNECTION);
    let (stream, mut cork) = Corked::pair(stream);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    let mut is_stopping = false;
    poll_fn(|context| {
        if !is_stopping && stopped.as_mut().poll(context).is_ready() {
            is_stopping = true;
            connection.as_mut().graceful_shutdown();
        }
        let has_ended = connection.as_mut().poll(context).is_ready();
        let flushed = if has_ended { cork.flush(context) } else { cork.flush_when_quiet(context) };
        let is_broken = matches!(flushed, Poll::Ready(Err(_)));
        if has_ended || is_broken { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}
