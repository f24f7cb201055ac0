//! Connections that stop speaking HTTP and carry a container's streams instead.
//!
//! A client that asks for an upgrade gets `101 UPGRADED`, another one `200 OK` and the raw
//! stream. Either way the HTTP machinery is taken off the socket, so that bytes which the client
//! sent ahead are kept and each direction can be closed by itself.

use crate::connection::Connection;
use crate::detach::{DetachKeys, Scanner};
use crate::frame;
use crate::version::ApiVersion;
use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use isopod_engine::{Attached, StreamKind};
use isopod_http::websocket;
use isopod_sys::socket_queue;
use std::fmt;
use std::io;
use std::os::fd::AsFd;
use std::pin::pin;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest, ReadHalf, WriteHalf};
use tokio::net::{TcpStream, UnixStream};

/// Bytes read from the client at once.
const READ_BYTES: usize = 32 << 10;

/// The timeout for a client to read the response head before output follows.
const HEAD_TIME: Duration = Duration::from_secs(10);

/// The interval at which a client that has not read the head is checked without a wake-up.
const HEAD_POLL: Duration = Duration::from_millis(200);

/// The timeout for a client to close a connection whose output has ended.
const LINGER: Duration = Duration::from_secs(2);

/// The framing of bytes on the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Framing {
    /// As they are: a terminal's.
    Raw,
    /// Output in frames that say where it comes from.
    Multiplexed,
    /// WebSocket messages both ways.
    WebSocket,
}

/// The handler of a hijacked connection.
pub(crate) struct Hijack {
    head: Vec<u8>,
    attached: Result<Attached, String>,
    framing: Framing,
    /// For terminals only.
    detach_keys: Option<DetachKeys>,
    /// Called when the client leaves by them.
    on_detach: Option<Box<dyn FnOnce() + Send>>,
}

impl fmt::Debug for Hijack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hijack").field("framing", &self.framing).finish_non_exhaustive()
    }
}

impl Hijack {
    /// Joins the connection with a container's streams. Without a terminal, output is framed.
    pub(crate) fn attach(
        headers: &HeaderMap,
        version: ApiVersion,
        attached: Attached,
        detach_keys: DetachKeys,
    ) -> Self {
        let tty = attached.tty;
        let (head, framing) = opening(headers, version, tty);
        let detach_keys = tty.then_some(detach_keys);
        Self { head, attached: Ok(attached), framing, detach_keys, on_detach: None }
    }

    /// Calls something when the client leaves by the detach keys.
    pub(crate) fn on_detach(mut self, tell: impl FnOnce() + Send + 'static) -> Self {
        self.on_detach = Some(Box::new(tell));
        self
    }

    /// A stream that only says why there is nothing to join: clients of an exec session expect
    /// failures of its start there and the exit code in its inspect.
    pub(crate) fn refusal(
        headers: &HeaderMap,
        version: ApiVersion,
        tty: bool,
        message: String,
    ) -> Self {
        let (head, framing) = opening(headers, version, tty);
        Self { head, attached: Err(message), framing, detach_keys: None, on_detach: None }
    }

    /// Likewise by WebSocket; `head` is the answer to the handshake.
    pub(crate) fn websocket(head: Vec<u8>, attached: Attached, detach_keys: DetachKeys) -> Self {
        let detach_keys = attached.tty.then_some(detach_keys);
        let framing = Framing::WebSocket;
        Self { head, attached: Ok(attached), framing, detach_keys, on_detach: None }
    }

    /// Does it. `ahead` is what the client sent after its request.
    pub(crate) async fn run(self, mut stream: Connection, ahead: Bytes) -> io::Result<()> {
        let watch = PeerWatch::of(&stream)?;
        stream.write_all(&self.head).await?;
        stream.flush().await?;
        // Clients that buffer what they read of the head and take the raw socket from there on
        // (docker-py) would lose output that arrives together with it.
        let limit = if ahead.is_empty() { HEAD_TIME } else { HEAD_POLL };
        // After the limit, output goes on whether the client has read the head or not.
        let _ = tokio::time::timeout(limit, watch.until_read()).await;
        let (mut from_client, to_client) = split(stream, ahead, self.framing).await;
        let Attached { output, input, .. } = match self.attached {
            Ok(attached) => attached,
            Err(message) => return say(message, from_client, to_client).await,
        };
        let mut on_detach = self.on_detach;
        let mut delivering = pin!(deliver(output, to_client));
        {
            let feeder = Feeder { input, scanner: self.detach_keys.map(DetachKeys::scanner) };
            let mut feeding = pin!(feeder.feed(&mut from_client));
            let mut fed = false;
            let mut gone = false;
            let mut delivered = false;
            loop {
                tokio::select! {
                    result = &mut delivering, if !delivered => match result {
                        Ok(()) => break,
                        // Nobody reads, but what the client sent still counts.
                        Err(_) if gone && !fed => delivered = true,
                        Err(error) => return Err(error),
                    },
                    detached = &mut feeding, if !fed => {
                        if let Some(tell) = on_detach.take().filter(|_| detached) {
                            tell();
                        }
                        if detached || gone {
                            return Ok(());
                        }
                        fed = true;
                    }
                    () = watch.until_gone(), if !gone => {
                        if fed {
                            return Ok(());
                        }
                        gone = true;
                    }
                }
            }
        }
        // Closing a Unix socket with unread bytes resets it, and the client would take that for
        // a failure: let it close first.
        let _ = tokio::time::timeout(LINGER, drain(&mut from_client)).await;
        Ok(())
    }
}

/// The head of the answer, and how bytes travel after it.
fn opening(headers: &HeaderMap, version: ApiVersion, tty: bool) -> (Vec<u8>, Framing) {
    let framing = if tty { Framing::Raw } else { Framing::Multiplexed };
    let upgrade = headers.contains_key(http::header::UPGRADE);
    // Clients before 1.42 do not know the media type of frames.
    let known = upgrade && version >= ApiVersion::new(1, 42);
    let content_type = if framing == Framing::Multiplexed && known {
        "application/vnd.docker.multiplexed-stream"
    } else {
        "application/vnd.docker.raw-stream"
    };
    let head = if upgrade {
        format!(
            "HTTP/1.1 101 UPGRADED\r\nContent-Type: {content_type}\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
        )
    } else {
        format!("HTTP/1.1 200 OK\r\nContent-Type: {content_type}\r\n\r\n")
    };
    (head.into_bytes(), framing)
}

/// The client's side of the streams.
enum FromClient {
    /// With the bytes that were read but not yet passed on.
    Raw(ReadHalf<Connection>, BytesMut),
    WebSocket(websocket::Receiver<Connection>),
}

/// The way to the client.
enum ToClient {
    Raw(WriteHalf<Connection>),
    Multiplexed(WriteHalf<Connection>, BytesMut),
    WebSocket(websocket::Sender<Connection>),
}

async fn split(stream: Connection, ahead: Bytes, framing: Framing) -> (FromClient, ToClient) {
    if framing == Framing::WebSocket {
        let (receiver, sender) = websocket::split(stream, &ahead).await;
        return (FromClient::WebSocket(receiver), ToClient::WebSocket(sender));
    }
    let (reader, writer) = tokio::io::split(stream);
    let to_client = match framing {
        Framing::Multiplexed => ToClient::Multiplexed(writer, BytesMut::new()),
        _ => ToClient::Raw(writer),
    };
    (FromClient::Raw(reader, ahead.into()), to_client)
}

impl FromClient {
    /// Returns the next bytes. An error ends the input as an end of file does.
    async fn next(&mut self) -> Option<BytesMut> {
        match self {
            Self::WebSocket(receiver) => receiver.next().await.map(Into::into),
            Self::Raw(reader, buffer) => {
                if buffer.is_empty() {
                    buffer.reserve(READ_BYTES);
                    reader.read_buf(buffer).await.ok().filter(|length| *length > 0)?;
                }
                Some(buffer.split())
            }
        }
    }
}

impl ToClient {
    async fn send(&mut self, kind: StreamKind, data: &[u8]) -> io::Result<()> {
        let (writer, bytes) = match self {
            Self::WebSocket(sender) => return sender.send(Bytes::copy_from_slice(data)).await,
            Self::Raw(writer) => (writer, data),
            Self::Multiplexed(writer, buffer) => {
                buffer.clear();
                frame::append(buffer, kind, data);
                (writer, &buffer[..])
            }
        };
        writer.write_all(bytes).await?;
        writer.flush().await
    }

    async fn close(&mut self) -> io::Result<()> {
        match self {
            Self::WebSocket(sender) => sender.close().await,
            Self::Raw(writer) | Self::Multiplexed(writer, _) => writer.shutdown().await,
        }
    }
}

/// Says one line and ends.
async fn say(
    message: String,
    mut from_client: FromClient,
    mut to_client: ToClient,
) -> io::Result<()> {
    to_client.send(StreamKind::Stdout, format!("{message}\r\n").as_bytes()).await?;
    to_client.close().await?;
    // A client that does not close in time is cut off.
    let _ = tokio::time::timeout(LINGER, drain(&mut from_client)).await;
    Ok(())
}

/// Carries the process's output to the client, then closes that direction.
async fn deliver(
    mut output: isopod_engine::OutputStream,
    mut to_client: ToClient,
) -> io::Result<()> {
    while let Some(piece) = output.next().await.transpose()? {
        to_client.send(piece.stream, &piece.data).await?;
    }
    to_client.close().await
}

/// Carries the client's bytes to the process's stdin, its end of file included.
struct Feeder {
    input: Option<isopod_engine::InputSink>,
    scanner: Option<Scanner>,
}

impl Feeder {
    /// Returns whether the client detached.
    async fn feed(mut self, from_client: &mut FromClient) -> bool {
        while let Some(mut data) = from_client.next().await {
            let detached = self.scanner.as_mut().is_some_and(|scanner| scanner.filter(&mut data));
            if let Some(input) = &mut self.input
                && !data.is_empty()
                && input.write(&data).await.is_err()
            {
                // The process closed its stdin; its output still matters.
                drain(from_client).await;
                return false;
            }
            if detached {
                return true;
            }
        }
        if let Some(input) = self.input {
            // The process may have ended.
            let _ = input.close().await;
        }
        false
    }
}

/// Reads until the client closes its half.
async fn drain(from_client: &mut FromClient) {
    while from_client.next().await.is_some() {}
}

/// Sees what reading and writing cannot tell of the client. The second descriptor has a
/// registration of its own, so that clearing its readiness does not disturb the stream's.
enum PeerWatch {
    Unix(UnixStream),
    Tcp(TcpStream),
}

impl PeerWatch {
    fn of(stream: &Connection) -> io::Result<Self> {
        let fd = stream.as_fd().try_clone_to_owned()?;
        match stream {
            Connection::Unix(_) => UnixStream::from_std(fd.into()).map(Self::Unix),
            Connection::Tls(_) => TcpStream::from_std(fd.into()).map(Self::Tcp),
        }
    }

    /// Waits until the client has read all that was sent. Over TCP nobody can see that.
    async fn until_read(&self) {
        let Self::Unix(socket) = self else { return };
        loop {
            self.clear();
            if !socket_queue::unread(socket.as_fd()).is_ok_and(|bytes| bytes > 0) {
                return;
            }
            // The kernel wakes the sender before it has finished accounting for what was read.
            let is_over = match tokio::time::timeout(HEAD_POLL, self.is_gone()).await {
                Ok(gone) => gone.unwrap_or(true),
                // A client that sends input first may not read until it has been taken.
                Err(_) => rustix::io::ioctl_fionread(socket).is_ok_and(|bytes| bytes > 0),
            };
            if is_over {
                return;
            }
        }
    }

    /// Waits until the client closed both halves; a half-close leaves the other usable.
    async fn until_gone(&self) {
        while let Ok(gone) = self.is_gone().await {
            if gone {
                return;
            }
            self.clear();
        }
    }

    /// Waits until something has changed, the client reads or leaves, since the last `clear`.
    async fn is_gone(&self) -> io::Result<bool> {
        let ready = match self {
            Self::Unix(socket) => socket.ready(Interest::WRITABLE).await?,
            Self::Tcp(socket) => socket.ready(Interest::WRITABLE).await?,
        };
        Ok(ready.is_write_closed())
    }

    fn clear(&self) {
        let again = || -> io::Result<()> { Err(io::ErrorKind::WouldBlock.into()) };
        let _ = match self {
            Self::Unix(socket) => socket.try_io(Interest::WRITABLE, again),
            Self::Tcp(socket) => socket.try_io(Interest::WRITABLE, again),
        };
    }
}
