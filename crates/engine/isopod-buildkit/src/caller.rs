//! The client's side of gRPC on a connection that is there already.

use http::{Request, Response, Uri};
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::body::Body;

/// The keepalive interval for an idle peer.
const ALIVE: Duration = Duration::from_secs(30);

/// Sends calls over one connection; for the stubs of [`proto`](crate::proto).
#[derive(Clone, Debug)]
pub struct Caller(SendRequest<Body>);

impl Caller {
    /// Begins to speak HTTP/2. The future that comes along carries all calls, and ends with the
    /// connection.
    pub async fn begin<S>(
        stream: S,
    ) -> Result<(Self, impl Future<Output = Result<(), hyper::Error>>), hyper::Error>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .keep_alive_interval(ALIVE)
            .keep_alive_while_idle(true)
            .handshake(TokioIo::new(stream))
            .await?;
        Ok((Self(sender), connection))
    }

    /// Returns the calls' origin. HTTP/2 requires a host, which nobody checks.
    #[must_use]
    pub fn origin() -> Uri {
        Uri::from_static("http://localhost")
    }
}

impl tower_service::Service<Request<Body>> for Caller {
    type Response = Response<Incoming>;
    type Error = hyper::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Incoming>, hyper::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), hyper::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}
