//! Connections that speak another protocol after one request of HTTP/1.1: BuildKit's gRPC, and the
//! WebSockets of the site's server.

use crate::connection::Connection;
use crate::error::{ApiError, ApiResult};
use bytes::Bytes;
use http::{HeaderMap, Response, header};
use hyper_util::rt::TokioIo;
use std::fmt;
use std::future::Future;
use std::io::{self, Cursor};
use std::pin::Pin;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Chain, Join, ReadHalf, WriteHalf};

const ANSWER: &[u8] =
    b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n";

/// The upgraded connection. Bytes that the client sent ahead are read first.
pub(crate) type Upgraded = Join<Chain<Cursor<Bytes>, ReadHalf<Connection>>, WriteHalf<Connection>>;

type Served = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The handler of an upgraded connection.
pub(crate) struct Upgrade {
    head: Vec<u8>,
    serve: Box<dyn FnOnce(Upgraded) -> Served + Send>,
}

impl fmt::Debug for Upgrade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Upgrade")
    }
}

impl Upgrade {
    /// Has `serve` speak HTTP/2, if that is what the client asks for.
    pub(crate) fn new<F>(
        headers: &HeaderMap,
        serve: impl FnOnce(Upgraded) -> F + Send + 'static,
    ) -> ApiResult<Self>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let protocol = headers.get(header::UPGRADE).map(|value| value.as_bytes());
        if protocol != Some(b"h2c") {
            return Err(ApiError::bad_request("expected the header \"Upgrade: h2c\""));
        }
        Ok(Self { head: ANSWER.into(), serve: Box::new(move |stream| Box::pin(serve(stream))) })
    }

    /// Passes on another server's `101 Switching Protocols`, and then the bytes in both directions.
    pub(crate) fn tunnel<B>(mut answer: Response<B>) -> Self {
        let mut head = b"HTTP/1.1 101 Switching Protocols\r\n".to_vec();
        for (name, value) in answer.headers() {
            head.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
        }
        head.extend(b"\r\n");

        let server = hyper::upgrade::on(&mut answer);
        let serve = |mut client: Upgraded| -> Served {
            Box::pin(async move {
                let Ok(server) = server.await else { return };
                // An error ends the tunnel like a close, which both sides see.
                tokio::io::copy_bidirectional(&mut client, &mut TokioIo::new(server)).await.ok();
            })
        };
        Self { head, serve: Box::new(serve) }
    }

    /// Does it. `ahead` is what the client sent after its request.
    pub(crate) async fn run(self, mut stream: Connection, ahead: Bytes) -> io::Result<()> {
        stream.write_all(&self.head).await?;
        stream.flush().await?;
        (self.serve)(rewind(stream, ahead)).await;
        Ok(())
    }
}

/// Returns a connection from which `ahead`, which was read already, is read again.
pub(crate) fn rewind(stream: Connection, ahead: Bytes) -> Upgraded {
    let (from_client, to_client) = tokio::io::split(stream);
    tokio::io::join(Cursor::new(ahead).chain(from_client), to_client)
}
