//! One of the streams that share a connection.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;

/// Frames that wait in each queue. A full one holds up the whole connection, as in client-go.
pub(crate) const QUEUE_FRAMES: usize = 16;
pub(crate) const FRAME_BYTES: usize = 32 << 10;
/// How long a finished connection is still read: closing it sooner could reset it, and the peer
/// would lose the last frames.
const LINGER: Duration = Duration::from_secs(5);

/// A byte stream in both directions.
pub trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// An upgraded connection.
pub type Connection = Box<dyn Transport>;

/// A stream. The connection closes when all its streams' outputs are dropped.
#[derive(Debug)]
pub struct Stream {
    /// The peer's data, until it closes the stream.
    pub input: mpsc::Receiver<Bytes>,
    /// The sending half.
    pub output: Output,
}

/// The sending half of a stream.
#[derive(Clone, Debug)]
pub struct Output {
    pub(crate) id: u32,
    pub(crate) frames: mpsc::Sender<Frame>,
}

#[derive(Debug)]
pub(crate) enum Frame {
    Data(u32, Bytes),
    End(u32),
    Reply(u32),
    Ping(u32),
}

impl Output {
    /// Sends data; waits while the peer does not read.
    pub async fn send(&self, mut data: Bytes) -> io::Result<()> {
        while !data.is_empty() {
            let frame = Frame::Data(self.id, data.split_to(data.len().min(FRAME_BYTES)));
            self.frames.send(frame).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
        Ok(())
    }

    /// Ends this direction of the stream, where the protocol can.
    pub async fn end(&self) {
        // A peer that has left needs no notice.
        let _ = self.frames.send(Frame::End(self.id)).await;
    }

    /// Waits until the connection is gone.
    pub async fn disconnected(&self) {
        self.frames.closed().await;
    }
}

/// Drives both directions of a connection until the peer leaves or the writer is done.
pub(crate) async fn drive(reader: impl Future, writer: impl Future) {
    tokio::pin!(reader);
    tokio::select! {
        _ = &mut reader => return,
        _ = writer => {}
    }
    // Give the peer a moment to close its side. The result no longer matters.
    let _ = tokio::time::timeout(LINGER, reader).await;
}
