//! The server side of WebSocket (RFC 6455) as a pair of byte streams, on `tokio-tungstenite`.

use std::io;

use bytes::Bytes;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt, StreamExt};
use http::{HeaderMap, HeaderName, header};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

/// The longest message that a client may send.
const MAX_MESSAGE_BYTES: usize = 16 << 20;
const READ_BUFFER_BYTES: usize = 32 << 10;

/// A request is not an opening handshake.
#[derive(Debug, thiserror::Error)]
#[error(
    "not a websocket handshake: expected Upgrade: websocket, Sec-WebSocket-Version: 13 and Sec-WebSocket-Key"
)]
pub struct NotAHandshake;

/// Checks an opening handshake and returns the value for `Sec-WebSocket-Accept`.
pub fn accept_key(headers: &HeaderMap) -> Result<String, NotAHandshake> {
    let get = |name: HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
    let upgrades = get(header::UPGRADE).is_some_and(|it| it.eq_ignore_ascii_case("websocket"));
    let version = get(header::SEC_WEBSOCKET_VERSION);
    let key = get(header::SEC_WEBSOCKET_KEY).filter(|_| upgrades && version == Some("13"));
    key.map(|key| derive_accept_key(key.as_bytes())).ok_or(NotAHandshake)
}

/// Checks an opening handshake and returns the head of the response that accepts it.
pub fn response_head(headers: &HeaderMap) -> Result<Vec<u8>, NotAHandshake> {
    let head = format!(
        "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
         Sec-WebSocket-Accept: {}\r\n\r\n",
        accept_key(headers)?
    );
    Ok(head.into_bytes())
}

/// Speaks WebSocket on a connection whose handshake was answered. `ahead` holds bytes that were
/// read past the request.
pub async fn split<S>(stream: S, ahead: &[u8]) -> (Receiver<S>, Sender<S>)
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BUFFER_BYTES)
        .max_frame_size(Some(MAX_MESSAGE_BYTES))
        .max_message_size(Some(MAX_MESSAGE_BYTES));
    let socket =
        WebSocketStream::from_partially_read(stream, ahead.to_vec(), Role::Server, Some(config));
    let (sink, stream) = socket.await.split();
    (Receiver(stream), Sender(sink))
}

/// The receiving half. It answers pings while it is read.
#[derive(Debug)]
pub struct Receiver<S>(SplitStream<WebSocketStream<S>>);

impl<S: AsyncRead + AsyncWrite + Unpin> Receiver<S> {
    /// Returns the next text or binary message, or `None` when the client closes or breaks the
    /// protocol.
    pub async fn next(&mut self) -> Option<Bytes> {
        loop {
            match self.0.next().await?.ok()? {
                Message::Binary(data) => return Some(data),
                Message::Text(text) => return Some(text.into()),
                // After a close frame, the next poll sends the reply and ends the stream.
                _ => {}
            }
        }
    }
}

/// The sending half.
#[derive(Debug)]
pub struct Sender<S>(SplitSink<WebSocketStream<S>, Message>);

impl<S: AsyncRead + AsyncWrite + Unpin> Sender<S> {
    /// Sends a binary message.
    pub async fn send(&mut self, data: Bytes) -> io::Result<()> {
        self.0.send(Message::Binary(data)).await.map_err(io_error)
    }

    /// Sends a close frame with status 1000.
    pub async fn close(&mut self) -> io::Result<()> {
        let frame = CloseFrame { code: CloseCode::Normal, reason: "".into() };
        self.0.send(Message::Close(Some(frame))).await.map_err(io_error)
    }
}

fn io_error(error: Error) -> io::Error {
    match error {
        Error::Io(error) => error,
        other => io::Error::new(io::ErrorKind::BrokenPipe, other),
    }
}
