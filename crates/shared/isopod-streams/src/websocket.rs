//! WebSocket channels, where a message's first byte names its stream, and the tunnel for SPDY.

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};

use crate::stream::{Connection, FRAME_BYTES, Frame, Output, QUEUE_FRAMES, Stream, drive};

/// The first byte of version 5's message that closes the channel in its second byte.
const CLOSE_CHANNEL: u8 = 255;
const MESSAGE_BYTES_MAX: usize = 16 << 20;

async fn open(connection: Connection, role: Role) -> WebSocketStream<Connection> {
    let config = WebSocketConfig::default()
        .read_buffer_size(FRAME_BYTES)
        .max_message_size(Some(MESSAGE_BYTES_MAX));
    WebSocketStream::from_raw_socket(connection, role, Some(config)).await
}

fn close() -> Message {
    Message::Close(Some(CloseFrame { code: CloseCode::Normal, reason: "".into() }))
}

fn payload(message: Message) -> Option<Bytes> {
    (message.is_binary() || message.is_text()).then(|| message.into_data())
}

/// Returns the first `count` channels of a connection whose WebSocket handshake is done.
pub async fn channels(connection: Connection, role: Role, count: u8) -> Vec<Stream> {
    let (mut sink, mut source) = open(connection, role).await.split();
    let (frames, mut queued) = mpsc::channel(QUEUE_FRAMES);
    let channel = |id| {
        let (sender, input) = mpsc::channel(QUEUE_FRAMES);
        (Some(sender), Stream { input, output: Output { id, frames: frames.clone() } })
    };
    let (mut inputs, streams): (Vec<_>, Vec<_>) = (0..u32::from(count)).map(channel).unzip();
    let reader = async move {
        while let Some(Ok(message)) = source.next().await {
            let data = payload(message).unwrap_or_default();
            match data[..] {
                [CLOSE_CHANNEL, id] => drop(inputs.get_mut(usize::from(id)).and_then(Option::take)),
                [id, _, ..] => {
                    if let Some(Some(input)) = inputs.get(usize::from(id)) {
                        // Data for a stream whose reader has gone is discarded.
                        let _ = input.send(data.slice(1..)).await;
                    }
                }
                _ => {}
            }
        }
    };
    let writer = async move {
        while let Some(frame) = queued.recv().await {
            let message = match frame {
                Frame::Data(id, data) => [&[id as u8], &data[..]].concat(),
                // client-go expects the close message from no server.
                Frame::End(id) if role == Role::Client => vec![CLOSE_CHANNEL, id as u8],
                _ => continue,
            };
            sink.send(Message::binary(message)).await.ok()?;
        }
        sink.send(close()).await.ok()
    };
    tokio::spawn(drive(reader, writer));
    streams
}

/// Returns the byte stream that a client sends in WebSocket messages.
pub(crate) async fn tunnel(connection: Connection) -> Connection {
    let (mut sink, mut source) = open(connection, Role::Server).await.split();
    let (near, far) = tokio::io::duplex(2 * FRAME_BYTES);
    let (mut outgoing, mut incoming) = tokio::io::split(far);
    let reader = async move {
        while let Some(Ok(message)) = source.next().await {
            incoming.write_all(&payload(message).unwrap_or_default()).await.ok()?;
        }
        Some(())
    };
    let writer = async move {
        let mut buffer = vec![0; FRAME_BYTES];
        while let Ok(length @ 1..) = outgoing.read(&mut buffer).await {
            sink.send(Message::binary(buffer[..length].to_vec())).await.ok()?;
        }
        sink.send(close()).await.ok()
    };
    tokio::spawn(drive(reader, writer));
    Box::new(near)
}
