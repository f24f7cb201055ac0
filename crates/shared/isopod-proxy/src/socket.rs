//! The life of a TCP connection: keep-alive probes, and the lingering close (RFC 9112, section 9.6).

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep};

use crate::admission::Activity;

/// Go's values, by which a peer that has vanished is noticed after 150 seconds.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEP_ALIVE_PROBES: u32 = 9;
/// nginx's `lingering_time` and `lingering_timeout`.
const LINGER_MAX: Duration = Duration::from_secs(30);
const LINGER_SILENCE: Duration = Duration::from_secs(5);

/// Has the kernel end a connection whose peer is gone. Unlike an HTTP/2 ping, a probe does not wait
/// behind the data of a slow download.
pub(crate) fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    sockopt::set_tcp_keepidle(stream, KEEP_ALIVE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(stream, KEEP_ALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(stream, KEEP_ALIVE_PROBES)?;
    Ok(sockopt::set_socket_keepalive(stream, true)?)
}

/// A client's stream that discards the rest of an upload before it closes. Closing with unread
/// bytes resets the connection, and the client would lose the response.
pub(crate) struct Lingering<S> {
    stream: S,
    activity: Arc<Activity>,
    /// Once the sending side is shut: the latest end, and the timer for the next silence.
    timer: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl<S> Lingering<S> {
    pub(crate) fn new(stream: S, activity: Arc<Activity>) -> Self {
        Self { stream, activity, timer: None }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Lingering<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Lingering<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, activity, timer } = self.get_mut();
        if timer.is_none() {
            ready!(Pin::new(&mut *stream).poll_shutdown(context))?;
            if !activity.has_unread_body.load(Ordering::Relaxed) {
                return Poll::Ready(Ok(()));
            }
        }
        let (end, silence) = timer.get_or_insert_with(|| {
            (Instant::now() + LINGER_MAX, Box::pin(tokio::time::sleep(LINGER_SILENCE)))
        });

        let mut discarded = [0; 16 << 10];
        while silence.as_mut().poll(context).is_pending() && Instant::now() < *end {
            let mut buffer = ReadBuf::new(&mut discarded);
            let result = ready!(Pin::new(&mut *stream).poll_read(context, &mut buffer));
            if result.is_err() || buffer.filled().is_empty() {
                break;
            }
            silence.as_mut().reset(Instant::now() + LINGER_SILENCE);
        }
        Poll::Ready(Ok(()))
    }
}
