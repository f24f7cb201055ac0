//! Accepts connections and speaks HTTP/1.1 and HTTP/2 on them.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};

use isopod_http::listener::Listener;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::cork::Corked;
use crate::{Server, Tls};

/// The time that running requests get after a shutdown begins. Watches end at once.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
const HEADER_TIMEOUT: Duration = Duration::from_secs(90);
const PING_INTERVAL: Duration = Duration::from_secs(60);
const STREAMS_PER_CONNECTION: u32 = 1000;
/// The pause after a failed accept, which usually means that descriptors ran out.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

impl Server {
    /// Serves clients until `stop` is ready, then lets running requests finish.
    pub async fn serve(
        self: Arc<Self>,
        listener: Listener,
        tls: Tls,
        stop: impl Future<Output = ()>,
    ) {
        let tls = tls.with_front_proxy(self.config.front_proxy.as_ref());
        let (mut stop, mut connections) = (pin!(stop), JoinSet::new());
        loop {
            tokio::select! {
                () = &mut stop => break,
                Some(_) = connections.join_next() => {}
                incoming = listener.accept() => match incoming {
                    Ok(incoming) => drop(connections.spawn(Arc::clone(&self).connection(incoming.stream, tls.clone()))),
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a connection");
                        tokio::time::sleep(ACCEPT_RETRY).await;
                    }
                },
            }
        }
        drop(listener);
        self.stopping.send_replace(true);
        self.deregister().await;
        tokio::time::timeout(DRAIN_TIMEOUT, async {
            while connections.join_next().await.is_some() {}
        })
        .await
        .ok();
    }

    async fn connection(self: Arc<Self>, stream: TcpStream, tls: Tls) {
        stream.set_nodelay(true).ok();
        let Ok(peer) = stream.peer_addr().map(|address| address.ip().to_canonical()) else {
            return;
        };
        let stream = match tls.server.accept_tcp(stream).await {
            Ok(stream) => stream,
            Err(error) => return tracing::debug!(%error, "TLS handshake failed"),
        };
        let certificate = Arc::new(tls.identify(stream.get_ref().1.peer_certificates()));
        let server = Arc::clone(&self);
        let service = service_fn(move |request| {
            let (server, certificate) = (Arc::clone(&server), Arc::clone(&certificate));
            async move { Ok::<_, Infallible>(server.handle(request, &certificate, peer).await) }
        });
        let mut stopped = pin!(self.stopped());
        if stream.get_ref().1.alpn_protocol() != Some(b"h2") {
            let mut builder = http1::Builder::new();
            builder.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
            let mut connection =
                pin!(builder.serve_connection(TokioIo::new(stream), service).with_upgrades());
            tokio::select! {
                _ = &mut connection => return,
                () = stopped => connection.as_mut().graceful_shutdown(),
            }
            return drop(connection.await);
        }
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .keep_alive_interval(PING_INTERVAL)
            .max_concurrent_streams(STREAMS_PER_CONNECTION);
        let (stream, mut cork) = Corked::pair(stream);
        let (mut connection, mut is_stopping) =
            (pin!(builder.serve_connection(TokioIo::new(stream), service)), false);
        poll_fn(|context| {
            if !is_stopping && stopped.as_mut().poll(context).is_ready() {
                is_stopping = true;
                connection.as_mut().graceful_shutdown();
            }
            let has_ended = connection.as_mut().poll(context).is_ready();
            let flushed =
                if has_ended { cork.flush(context) } else { cork.flush_when_quiet(context) };
            let is_broken = matches!(flushed, Poll::Ready(Err(_)));
            if has_ended || is_broken { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}
