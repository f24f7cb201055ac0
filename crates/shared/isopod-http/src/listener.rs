//! A TCP listener with optional TLS, for every server of the project.
//!
//! Accepting and the handshake are two steps, so that a slow client holds up only its own task.

use std::fmt;
use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use isopod_tls::{Followed, TlsError};
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_rustls::TlsAcceptor;
pub use tokio_rustls::server::TlsStream;

/// Connections that wait to be accepted.
const BACKLOG: u32 = 1024;
/// Time that a client has for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// The response to plain HTTP on a TLS port, in the words of Go's server, which clients look for.
const NO_TLS: &[u8] =
    b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";

/// A server's TLS settings. Clones share them.
#[derive(Debug, Clone)]
pub struct ServerTls(Arc<Followed<Arc<ServerConfig>>>);

impl ServerTls {
    /// Uses settings that never change.
    pub fn fixed(config: Arc<ServerConfig>) -> Self {
        Self(Arc::new(Followed::fixed(config)))
    }

    /// Calls `read` now, and again when one of `files` changes, so that certificates are renewed
    /// without a restart. Files that cannot be used are logged, and the last settings stay.
    pub fn reloading(
        files: Vec<PathBuf>,
        read: impl Fn() -> Result<ServerConfig, TlsError> + Send + Sync + 'static,
    ) -> Result<Self, TlsError> {
        let log = |result: Result<(), TlsError>| match result {
            Ok(()) => tracing::info!("reloaded the TLS certificate"),
            Err(error) => {
                let error = isopod_base::chain(&error);
                tracing::warn!(%error, "cannot reload the TLS certificate; keeping the old one");
            }
        };
        Followed::new(files, move || read().map(Arc::new), log).map(|it| Self(Arc::new(it)))
    }

    /// Performs the handshake on any stream, within a time limit.
    pub async fn accept<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        in_time(TlsAcceptor::from(self.0.get()).accept(stream)).await
    }

    /// Performs the handshake on a TCP stream. A client that sends plain HTTP gets a 400.
    pub async fn accept_tcp(&self, mut stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let mut first = [0];
        // A handshake begins with the byte 22, a request with a letter.
        if in_time(stream.peek(&mut first)).await? == 0 || !first[0].is_ascii_uppercase() {
            return self.accept(stream).await;
        }
        stream.write_all(NO_TLS).await?;
        stream.shutdown().await?;
        // Closing a socket with unread bytes would discard the response.
        in_time(tokio::io::copy(&mut stream.take(64 << 10), &mut tokio::io::sink())).await?;
        Err(io::Error::new(io::ErrorKind::InvalidData, "the client does not use TLS"))
    }
}

async fn in_time<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "TLS handshake timed out");
    tokio::time::timeout(HANDSHAKE_TIMEOUT, step).await.map_err(timed_out)?
}

/// A listening TCP socket.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    /// The address as it was asked for, with the port that was assigned.
    address: SocketAddr,
    tls: Option<ServerTls>,
}

impl Listener {
    /// Listens on `address`. As in Go, `0.0.0.0` and `[::]` both serve IPv4 and IPv6, and need no
    /// IPv6 on the host. Must be called within a tokio runtime.
    pub fn bind(mut address: SocketAddr, tls: Option<ServerTls>) -> io::Result<Self> {
        let dual_stack = address.ip().is_unspecified().then(dual_stack_socket).and_then(Result::ok);
        let (socket, bound) = match dual_stack {
            Some(socket) => (socket, (Ipv6Addr::UNSPECIFIED, address.port()).into()),
            None if address.ip().is_unspecified() => {
                (TcpSocket::new_v4()?, ([0, 0, 0, 0], address.port()).into())
            }
            None if address.is_ipv4() => (TcpSocket::new_v4()?, address),
            None => (TcpSocket::new_v6()?, address),
        };
        socket.set_reuseaddr(true)?;
        socket.bind(bound)?;
        let socket = socket.listen(BACKLOG)?;
        address.set_port(socket.local_addr()?.port());
        Ok(Self { socket, address, tls })
    }

    /// Takes over a socket that listens already. Must be called within a tokio runtime.
    pub fn from_socket(socket: std::net::TcpListener, tls: Option<ServerTls>) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        let address = socket.local_addr()?;
        Ok(Self { socket: TcpListener::from_std(socket)?, address, tls })
    }

    /// Returns the address that it listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the socket, for a protocol that does its own handshake.
    pub fn into_socket(self) -> TcpListener {
        self.socket
    }

    /// Waits for the next client. Cancel safe.
    pub async fn accept(&self) -> io::Result<Incoming> {
        let (stream, mut peer) = self.socket.accept().await?;
        peer.set_ip(peer.ip().to_canonical());
        // Fails only if the client has already gone, which the first read reports.
        let _ = stream.set_nodelay(true);
        Ok(Incoming { stream, peer, tls: self.tls.clone() })
    }
}

fn dual_stack_socket() -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v6()?;
    rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    Ok(socket)
}

/// An accepted client whose handshake is still to be done.
#[derive(Debug)]
pub struct Incoming {
    /// The socket.
    pub stream: TcpStream,
    /// The client's address.
    pub peer: SocketAddr,
    /// The listener's TLS settings.
    pub tls: Option<ServerTls>,
}

/// A connection that is ready for HTTP.
pub enum Established {
    /// Without TLS.
    Plain(TcpStream),
    /// With TLS.
    Tls(Box<TlsStream<TcpStream>>),
}

impl Established {
    /// Returns whether the connection is encrypted.
    pub fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// Returns the client's own certificate, if it sent one.
    pub fn peer_certificate(&self) -> Option<&CertificateDer<'static>> {
        match self {
            Self::Plain(_) => None,
            Self::Tls(stream) => stream.get_ref().1.peer_certificates()?.first(),
        }
    }

    fn writer(self: Pin<&mut Self>) -> Pin<&mut (dyn AsyncWrite + Unpin)> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream),
            Self::Tls(stream) => Pin::new(stream),
        }
    }
}

impl AsyncRead for Established {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Tls(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Established {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write_vectored(context, slices)
    }

    /// Both kinds of stream are, which spares hyper a copy of each body.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_shutdown(context)
    }
}

impl fmt::Debug for Established {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if matches!(self, Self::Plain(_)) { "Plain" } else { "Tls" })
    }
}

impl Incoming {
    /// Performs the TLS handshake, if the listener has TLS.
    pub async fn establish(self) -> io::Result<Established> {
        match self.tls {
            None => Ok(Established::Plain(self.stream)),
            Some(tls) => Ok(Established::Tls(Box::new(tls.accept_tcp(self.stream).await?))),
        }
    }
}
