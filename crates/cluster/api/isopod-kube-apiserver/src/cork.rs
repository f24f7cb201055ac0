//! Joins the frames of an HTTP/2 connection into few TLS records and system calls.
//!
//! The `h2` crate flushes after every DATA frame, which for a watch is after every event. Here a
//! flush does nothing, and the connection's task flushes once its streams have stopped writing.

use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use isopod_base::lock;
use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

/// Room for three full frames of 16 KiB with their headers. A round size would just miss the last.
const BUFFER_BYTES: usize = 49 << 10;
/// The most polls of a busy connection between two flushes.
const POSTPONEMENTS_MAX: u8 = 128;

/// A stream whose clones share one buffer. All of them must be used by one task.
pub(crate) struct Corked<S>(Arc<Mutex<BufWriter<S>>>);

impl<S: AsyncWrite + Unpin> Corked<S> {
    /// Returns the stream for the protocol, and the handle that flushes it.
    pub(crate) fn pair(stream: S) -> (Self, Cork<S>) {
        let shared = Arc::new(Mutex::new(BufWriter::with_capacity(BUFFER_BYTES, stream)));
        let cork = Cork { stream: Self(Arc::clone(&shared)), buffered: 0, postponements: 0 };
        (Self(shared), cork)
    }
}

/// Decides when a [`Corked`] stream is flushed.
pub(crate) struct Cork<S> {
    stream: Corked<S>,
    /// The buffer's length at the last call.
    buffered: usize,
    postponements: u8,
}

impl<S: AsyncWrite + Unpin> Cork<S> {
    /// Flushes, unless the buffer is still growing. Each stream wakes the connection's task ahead of
    /// the other streams, so the task yields to let them write too.
    pub(crate) fn flush_when_quiet(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let buffered = lock(&self.stream.0).buffer().len();
        if buffered > std::mem::replace(&mut self.buffered, buffered)
            && self.postponements < POSTPONEMENTS_MAX
        {
            self.postponements += 1;
            return pin!(tokio::task::yield_now()).poll(context).map(Ok);
        }
        self.flush(context)
    }

    /// Sends what is buffered. If the socket is full, the task is woken when it has room.
    pub(crate) fn flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.buffered = 0;
        self.postponements = 0;
        Pin::new(&mut *lock(&self.stream.0)).poll_flush(context)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Corked<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.0)).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Corked<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *lock(&self.0)).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.0)).poll_shutdown(context)
    }
}
