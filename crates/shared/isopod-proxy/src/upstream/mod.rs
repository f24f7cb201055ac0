//! The client side: sends a request to an endpoint, on a connection that is kept for reuse.
//!
//! HTTP/1.1 is spoken here, in the task of the client's connection. HTTP/2 is left to hyper.
//! As in nginx, an HTTP/2 connection carries one request at a time. Visitors would otherwise share
//! its window and the backend's limit of streams, and a few slow ones would block the rest.

mod body;
mod connection;
mod dial;
mod request;
mod response;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::{Response, StatusCode};
use hyper::body::{Body as _, Frame, SizeHint};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::time::Instant;

pub(crate) use connection::Connection;
pub(crate) use dial::{Dialer, IsRouted, Stream, Target};
pub(crate) use request::put_field;

use self::body::Download;
use crate::exchange::{Exchange, remove_hop_by_hop};
use crate::health::Fault;
use crate::http2::Checked;
use crate::interim::Interim;
use crate::lenient::HEAD_BYTES_MAX;
use crate::{Body, Cause, lock};

/// Shorter than 2 s, the shortest keep-alive timeout among common servers. A request that is sent
/// just as the server closes the connection cannot always be retried.
const IDLE_TIMEOUT: Duration = Duration::from_millis(1500);
const IDLE_PER_TARGET_MAX: usize = 512;
/// The HTTP/2 stream window, which bounds what is buffered here for a slow visitor.
const WINDOW_BYTES: u32 = 256 << 10;

/// An endpoint's response, without the headers that concern only its connection.
pub(crate) struct Reply {
    pub(crate) response: Response<Body>,
    /// The connection, if it has switched to another protocol.
    pub(crate) upgraded: Option<Box<Connection>>,
}

/// A request that got no response.
pub(crate) struct Failure {
    pub(crate) cause: Cause,
    pub(crate) progress: Progress,
}

/// The point that a failed request has reached, which decides whether it may be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The endpoint has seen nothing, and the exchange still has its body.
    Unsent,
    /// The endpoint may have seen it.
    Sent,
    /// The endpoint has begun a response that cannot be used.
    Answered,
}

/// A connection without a request.
enum Idle {
    Http1(Box<Connection>),
    Http2(http2::SendRequest<Body>),
}

/// An entry of the pool.
struct Pooled {
    since: Instant,
    connection: Idle,
}

/// The idle connections of one runtime.
#[derive(Default)]
pub(crate) struct Pool {
    /// A task sweeps the map while it is not empty, and only that task removes keys.
    kept: Mutex<BTreeMap<Target, Vec<Pooled>>>,
}

/// An HTTP/2 body that gives its connection back at its end.
struct Leased {
    body: Checked,
    sender: Option<http2::SendRequest<Body>>,
    pool: Arc<Pool>,
    target: Target,
}

impl Pool {
    pub(crate) async fn send(
        self: &Arc<Self>,
        dialer: &Dialer,
        target: Target,
        is_routed: IsRouted<'_>,
        exchange: &mut Exchange<'_>,
    ) -> Result<Reply, Failure> {
        // The rare paths are boxed, to keep the future of every request small.
        if target.protocol.is_http2() {
            return Box::pin(self.send_http2(dialer, target, is_routed, exchange)).await;
        }
        let mut connection = match self.take(&target) {
            Some(Idle::Http1(connection)) => connection,
            _ => {
                let dialed = Box::pin(dialer.dial_while(&target, is_routed)).await;
                Connection::new(dialed.map_err(Failure::unsent)?)
            }
        };

        connection.begin(exchange);
        let head = connection.read_head(&exchange.head.method, exchange.interim).await;
        let progress = if connection.has_answered { Progress::Answered } else { Progress::Sent };
        let (response, framing) = head.map_err(|cause| Failure { cause, progress })?;

        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let response = response.map(|()| Body::default());
            return Ok(Reply { response, upgraded: Some(connection) });
        }
        connection.detach_upload(response.status());
        let body = Download::new(connection, framing, Arc::clone(self), target);
        Ok(Reply { response: response.map(|()| Body::new(body)), upgraded: None })
    }

    /// Closes the idle connections of endpoints that are no longer in use.
    pub(crate) fn retain(&self, is_used: impl Fn(SocketAddr) -> bool) {
        let mut kept = lock(&self.kept);
        for (target, list) in kept.iter_mut() {
            if !is_used(target.address) {
                list.clear();
            }
        }
    }

    /// Returns the most recently used idle connection. Closed and expired ones are discarded.
    fn take(&self, target: &Target) -> Option<Idle> {
        loop {
            let mut newest = lock(&self.kept).get_mut(target)?.pop()?;
            let is_open = match &mut newest.connection {
                Idle::Http1(connection) => connection.is_quiet(),
                Idle::Http2(sender) => sender.is_ready(),
            };
            if is_open && newest.is_fresh() {
                return Some(newest.connection);
            }
        }
    }

    /// Offers a connection for reuse, after the end of its response.
    fn keep(self: &Arc<Self>, target: &Target, connection: Idle) {
        let mut kept = lock(&self.kept);
        if kept.is_empty() {
            tokio::spawn(Arc::clone(self).sweep());
        }
        let list = kept.entry(target.clone()).or_default();
        if list.len() < IDLE_PER_TARGET_MAX {
            list.push(Pooled { since: Instant::now(), connection });
        }
    }

    async fn sweep(self: Arc<Self>) {
        loop {
            tokio::time::sleep(IDLE_TIMEOUT).await;
            let mut kept = lock(&self.kept);
            kept.values_mut().for_each(|list| list.retain(Pooled::is_fresh));
            kept.retain(|_, list| !list.is_empty());
            if kept.is_empty() {
                return;
            }
        }
    }

    async fn send_http2(
        self: &Arc<Self>,
        dialer: &Dialer,
        target: Target,
        is_routed: IsRouted<'_>,
        exchange: &mut Exchange<'_>,
    ) -> Result<Reply, Failure> {
        let mut sender = match self.take(&target) {
            Some(Idle::Http2(sender)) => sender,
            _ => open_http2(dialer, &target, is_routed).await.map_err(Failure::unsent)?,
        };
        let request = request::for_http2(exchange, target.protocol).map_err(Failure::unsent)?;

        match sender.try_send_request(request).await {
            Ok(mut response) => {
                remove_hop_by_hop(response.headers_mut(), |_| false);
                let response = response.map(|body| {
                    let pool = Arc::clone(self);
                    let mut leased =
                        Leased { body: Checked(body), sender: Some(sender), pool, target };
                    leased.release_if_done();
                    Body::new(leased)
                });
                Ok(Reply { response, upgraded: None })
            }
            Err(mut error) => {
                let unsent = error.take_message().map(http::Request::into_body);
                let progress = if unsent.is_some() { Progress::Unsent } else { Progress::Sent };
                exchange.body = unsent;
                Err(Failure { cause: error.into_error().into(), progress })
            }
        }
    }
}

/// Returns the status and the body of the response on a stream, or `None` after any error. It serves
/// the comparison with hyper's parser, in which the kind of an error does not matter.
pub(crate) async fn read_response(stream: impl Stream + 'static) -> Option<(StatusCode, Bytes)> {
    let mut stream: Box<dyn Stream> = Box::new(stream);
    tokio::io::AsyncWriteExt::write_all(&mut stream, b"GET / HTTP/1.1\r\n\r\n").await.ok()?;
    let mut connection = Connection::new(stream);
    let (response, framing) =
        connection.read_head(&http::Method::GET, Interim::Discard).await.ok()?;

    let target = Target::new(([0, 0, 0, 0], 0).into(), crate::Protocol::Http, "");
    let body = Download::new(connection, framing, Arc::default(), target);
    Some((response.status(), http_body_util::BodyExt::collect(body).await.ok()?.to_bytes()))
}

async fn open_http2(
    dialer: &Dialer,
    target: &Target,
    is_routed: IsRouted<'_>,
) -> Result<http2::SendRequest<Body>, Cause> {
    let stream = TokioIo::new(dialer.dial_while(target, is_routed).await?);
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder.max_header_list_size(HEAD_BYTES_MAX as u32).initial_stream_window_size(WINDOW_BYTES);
    let (sender, connection) = builder.handshake(stream).await?;
    // An error of the connection also fails its request, which reports it.
    tokio::spawn(connection);
    Ok(sender)
}

impl Leased {
    fn release_if_done(&mut self) {
        if self.body.is_end_stream()
            && let Some(sender) = self.sender.take()
        {
            self.pool.keep(&self.target, Idle::Http2(sender));
        }
    }
}

impl hyper::body::Body for Leased {
    type Data = Bytes;
    type Error = Cause;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cause>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        self.release_if_done();
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Failure {
    fn unsent(cause: Cause) -> Self {
        Self { cause, progress: Progress::Unsent }
    }

    pub(crate) fn fault(&self) -> Fault {
        match self.progress {
            Progress::Unsent => Fault::of_dial(&self.cause),
            Progress::Sent | Progress::Answered => Fault::BadResponse,
        }
    }
}

impl Pooled {
    fn is_fresh(&self) -> bool {
        self.since.elapsed() < IDLE_TIMEOUT
    }
}
