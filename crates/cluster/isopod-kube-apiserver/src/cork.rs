//! Joins the frames of an HTTP/2 connection into few TLS records and system calls.
//!
//! The `h2` crate flushes after every DATA frame, which for a watch is after every event. Here a
//! flush does nothing, and the connection's task flushes once, when it has no more to write.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

const BUFFER_BYTES: usize = 32 << 10;

/// A stream whose clones share one buffer. All of them must be used by one task.
pub(crate) struct Corked<S>(Arc<Mutex<BufWriter<S>>>);

impl<S: AsyncWrite + Unpin> Corked<S> {
    /// Returns the stream for the protocol, and the one to call [`Self::uncork`] on.
    pub(crate) fn pair(stream: S) -> (Self, Self) {
        let shared = Arc::new(Mutex::new(BufWriter::with_capacity(BUFFER_BYTES, stream)));
        (Self(Arc::clone(&shared)), Self(shared))
    }

    /// Sends what is buffered. If the socket is full, the task is woken when it has room.
    pub(crate) fn uncork(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.lock()).poll_flush(context)
    }

    fn lock(&self) -> MutexGuard<'_, BufWriter<S>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Corked<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.lock()).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Corked<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.lock()).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.lock()).poll_shutdown(context)
    }
}
