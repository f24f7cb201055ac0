//! Connections that speak HTTP/2 after one request of HTTP/1.1: BuildKit's way to have gRPC on the
//! engine's socket.

use crate::connection::Connection;
use crate::error::{ApiError, ApiResult};
use bytes::Bytes;
use http::{HeaderMap, header};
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
pub(crate) struct Upgrade(Box<dyn FnOnce(Upgraded) -> Served + Send>);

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
        Ok(Self(Box::new(move |stream| Box::pin(serve(stream)))))
    }

    /// Does it. `ahead` is what the client sent after its request.
    pub(crate) async fn run(self, mut stream: Connection, ahead: Bytes) -> io::Result<()> {
        stream.write_all(ANSWER).await?;
        stream.flush().await?;
        (self.0)(rewind(stream, ahead)).await;
        Ok(())
    }
}

/// Returns a connection from which `ahead`, which was read already, is read again.
pub(crate) fn rewind(stream: Connection, ahead: Bytes) -> Upgraded {
    let (from_client, to_client) = tokio::io::split(stream);
    tokio::io::join(Cursor::new(ahead).chain(from_client), to_client)
}
