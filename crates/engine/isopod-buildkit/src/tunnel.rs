//! A connection within a call: bytes that travel as messages both ways.

use crate::proto::common::Piece;
use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::{Status, Streaming};

/// Bytes under way in each direction.
const BUFFER: usize = 64 << 10;

/// The connection, and what is to be sent for it. It ends with the call, and the call with it.
pub fn tunnel(
    pieces: Streaming<Piece>,
) -> (DuplexStream, impl Stream<Item = Result<Piece, Status>> + Send + Unpin) {
    let (near, far) = tokio::io::duplex(BUFFER);
    let (outgoing, incoming) = tokio::io::split(far);
    let (sender, answers) = mpsc::channel(1);
    tokio::spawn(write(pieces, incoming));
    tokio::spawn(read(outgoing, sender));
    (near, ReceiverStream::new(answers).map(Ok))
}

/// Writes what arrives, until either side ends.
pub(crate) async fn write(mut pieces: Streaming<Piece>, mut to: impl AsyncWrite + Unpin) {
    while let Ok(Some(piece)) = pieces.message().await {
        if to.write_all(&piece.data).await.is_err() {
            return;
        }
    }
    // The other side may have closed first.
    let _ = to.shutdown().await;
}

/// Sends what is read, until either side ends.
pub(crate) async fn read(mut from: impl AsyncRead + Unpin, pieces: mpsc::Sender<Piece>) {
    let mut buffer = BytesMut::with_capacity(BUFFER);
    while matches!(from.read_buf(&mut buffer).await, Ok(count) if count > 0) {
        if pieces.send(Piece { data: buffer.split().freeze() }).await.is_err() {
            return;
        }
        buffer.reserve(BUFFER);
    }
}
