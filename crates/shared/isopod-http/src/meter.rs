//! Measures how much of what was sent on a connection has arrived.
//!
//! The library and the kernel take megabytes of a request at once. On a slow link those need
//! minutes, so only the peer's acknowledgements tell an upload from a connection that hangs.

use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll};

use isopod_base::lock;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// A connection that has a [`Meter`].
pub(crate) struct Metered(Arc<Mutex<Socket>>);

/// A view of a connection, which does not keep it open.
#[derive(Debug)]
pub(crate) struct Meter(Weak<Mutex<Socket>>);

#[derive(Debug)]
struct Socket {
    stream: TcpStream,
    written_bytes: u64,
}

impl Metered {
    pub(crate) fn new(stream: TcpStream) -> (Self, Meter) {
        let socket = Arc::new(Mutex::new(Socket { stream, written_bytes: 0 }));
        let meter = Meter(Arc::downgrade(&socket));
        (Self(socket), meter)
    }
}

impl Meter {
    /// Returns the number of bytes that the peer has acknowledged, while the connection is open.
    pub(crate) fn delivered_bytes(&self) -> Option<u64> {
        let socket = self.0.upgrade()?;
        let socket = lock(&socket);
        // Without the kernel's count, what was written must stand for what has arrived.
        let queued = isopod_sys::socket_queue::unread(socket.stream.as_fd()).unwrap_or(0);
        Some(socket.written_bytes.saturating_sub(queued as u64))
    }
}

impl AsyncRead for Metered {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut lock(&self.0).stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Metered {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut socket = lock(&self.0);
        let written = Pin::new(&mut socket.stream).poll_write_vectored(context, pieces);
        if let Poll::Ready(Ok(length)) = written {
            socket.written_bytes += length as u64;
        }
        written
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut lock(&self.0).stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut lock(&self.0).stream).poll_shutdown(context)
    }
}
