//! HTTP/1.1 over a stream that the caller has opened: a Unix socket, a tunnel, or TLS with its own
//! settings. For a URL, use [`Client`](crate::Client).

use http::{Request, Response};
use hyper::body::{Body, Incoming};
pub use hyper::client::conn::http1::SendRequest;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// Sends one request as it is, so the caller sets `Host`, and returns the head of the response.
///
/// Dropping the future or the response closes the connection. After `101 Switching Protocols`,
/// `hyper::upgrade::on` gives the stream back.
#[allow(clippy::manual_async_fn, reason = "states that the future is Send")]
pub fn exchange<S, B>(
    stream: S,
    request: Request<B>,
) -> impl Future<Output = hyper::Result<Response<Incoming>>> + Send
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    B: Body<Data: Send> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    async move {
        let mut sender = handshake(stream).await?;
        sender.send_request(request).await
    }
}

/// Starts a connection for several requests. Its task ends with the sender and the last response.
pub async fn handshake<S, B>(stream: S) -> hyper::Result<SendRequest<B>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    B: Body<Data: Send> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let (sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // The connection's errors also reach the request that they concern.
    tokio::spawn(connection.with_upgrades());
    Ok(sender)
}
