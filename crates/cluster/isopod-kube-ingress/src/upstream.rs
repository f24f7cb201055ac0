//! Connections to endpoints, kept for reuse.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::{Request, Response, Version};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpSocket;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use crate::{Body, Cause, Scheme, lock};

/// Longer than one retransmission of a SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(2500);
/// Shorter than the 2 s after which the hastiest common servers close an idle connection. A request
/// that meets such a close cannot always be repeated.
const IDLE_TIMEOUT: Duration = Duration::from_millis(1500);
const IDLE_PER_ENDPOINT: usize = 128;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A request that got no response.
pub(crate) struct Failure {
    pub(crate) cause: Cause,
    /// The request, if none of it was sent.
    pub(crate) unsent: Option<Request<Body>>,
}

/// Chooses the local address for connections to an endpoint, or leaves that to the kernel.
pub type Source = Box<dyn Fn(IpAddr) -> Option<IpAddr> + Send>;

type Target = (SocketAddr, Scheme);
/// A connection, and the time since which it is unused.
type Idle = (Instant, http1::SendRequest<Body>);

/// The idle HTTP/1.1 connections and the shared HTTP/2 connections.
#[derive(Default)]
pub(crate) struct Pool {
    idle: Mutex<HashMap<Target, Vec<Idle>>>,
    shared: Mutex<HashMap<SocketAddr, http2::SendRequest<Body>>>,
    pub(crate) source: Mutex<Option<Source>>,
}

impl Pool {
    pub(crate) async fn send(
        self: &Arc<Self>,
        target: Target,
        request: Request<Body>,
    ) -> Result<Response<Incoming>, Box<Failure>> {
        let unsent = |cause, request| Box::new(Failure { cause, unsent: Some(request) });
        let sent = if request.version() == Version::HTTP_2 {
            match self.http2(target.0).await {
                Ok(mut sender) => sender.try_send_request(request).await,
                Err(cause) => return Err(unsent(cause, request)),
            }
        } else {
            let mut sender = match self.http1(target).await {
                Ok(sender) => sender,
                Err(cause) => return Err(unsent(cause, request)),
            };
            let sent = sender.try_send_request(request).await;
            tokio::spawn(Arc::clone(self).keep(target, sender));
            sent
        };
        sent.map_err(|mut error| {
            Box::new(Failure { unsent: error.take_message(), cause: error.into_error().into() })
        })
    }

    /// Closes the HTTP/2 connections of endpoints that are no longer in use.
    pub(crate) fn retain(&self, is_used: impl Fn(SocketAddr) -> bool) {
        lock(&self.shared).retain(|address, sender| is_used(*address) && !sender.is_closed());
    }

    async fn http1(&self, target: Target) -> Result<http1::SendRequest<Body>, Cause> {
        let idle = lock(&self.idle).get_mut(&target).and_then(|idle| {
            std::iter::from_fn(|| idle.pop()).find(|(_, sender)| sender.is_ready())
        });
        if let Some((_, sender)) = idle {
            return Ok(sender);
        }
        let mut builder = http1::Builder::new();
        builder.title_case_headers(true);
        let (sender, connection) = builder.handshake(self.connect(target).await?).await?;
        tokio::spawn(connection.with_upgrades());
        Ok(sender)
    }

    async fn http2(&self, address: SocketAddr) -> Result<http2::SendRequest<Body>, Cause> {
        if let Some(sender) = lock(&self.shared).get(&address).filter(|sender| sender.is_ready()) {
            return Ok(sender.clone());
        }
        let stream = self.connect((address, Scheme::H2c)).await?;
        let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
        tokio::spawn(connection);
        lock(&self.shared).insert(address, sender.clone());
        Ok(sender)
    }

    async fn connect(&self, target: Target) -> Result<TokioIo<Box<dyn Stream>>, Cause> {
        let source = lock(&self.source).as_ref().and_then(|source| source(target.0.ip()));
        connect(source, target).await
    }

    /// Offers a connection for reuse once its response has ended, and closes it if nobody takes it.
    async fn keep(self: Arc<Self>, target: Target, mut sender: http1::SendRequest<Body>) {
        if sender.ready().await.is_err() {
            return;
        }
        {
            let mut idle = lock(&self.idle);
            let list = idle.entry(target).or_default();
            if list.len() >= IDLE_PER_ENDPOINT {
                return;
            }
            list.push((Instant::now(), sender));
        }
        tokio::time::sleep(IDLE_TIMEOUT).await;
        let mut idle = lock(&self.idle);
        if let Some(list) = idle.get_mut(&target) {
            list.retain(|(since, _)| since.elapsed() < IDLE_TIMEOUT);
            if list.is_empty() {
                idle.remove(&target);
            }
        }
    }
}

async fn connect(
    source: Option<IpAddr>,
    (address, scheme): Target,
) -> Result<TokioIo<Box<dyn Stream>>, Cause> {
    let connecting = async {
        let socket = if address.is_ipv6() { TcpSocket::new_v6() } else { TcpSocket::new_v4() }?;
        if let Some(source) = source {
            // The address is missing until the node has its pod network.
            socket.bind(SocketAddr::new(source, 0)).ok();
        }
        let stream = socket.connect(address).await?;
        stream.set_nodelay(true)?;
        if scheme != Scheme::Https {
            return Ok::<Box<dyn Stream>, Cause>(Box::new(stream));
        }
        // An Ingress has no field for the backend's CA.
        let connector = TlsConnector::from(Arc::new(isopod_tls::client_of_any(None)?));
        Ok(Box::new(connector.connect(address.ip().into(), stream).await?))
    };
    Ok(TokioIo::new(timeout(CONNECT_TIMEOUT, connecting).await??))
}
