//! Watches and logs over WebSocket: each event, or piece of a log, is one message.

use bytes::{Buf, Bytes};
use futures_util::{SinkExt, StreamExt};
use http::request::Parts;
use http_body_util::BodyExt;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

use crate::access::TOKEN_PROTOCOL;
use crate::encode::{JSON, Response, header, respond};

/// The longest message from a client, which has nothing to say.
const MESSAGE_BYTES_MAX: usize = 4096;

/// Moves a watch's stream to a WebSocket, if the request is an opening handshake.
pub(crate) fn upgrade_watch(parts: &Parts, watch: Response) -> Response {
    let is_text = header(watch.headers(), "content-type") == JSON;
    upgrade(parts, watch, if is_text { next_line } else { next_framed })
}

/// Moves a log's stream to a WebSocket, if the request is an opening handshake.
pub(crate) fn upgrade_log(parts: &Parts, log: Response) -> Response {
    upgrade(parts, log, |rest| (!rest.is_empty()).then(|| Message::Binary(std::mem::take(rest))))
}

/// Takes the first message from a chunk of a stream, which holds only whole ones.
type Split = fn(&mut Bytes) -> Option<Message>;

fn upgrade(parts: &Parts, watch: Response, split: Split) -> Response {
    let (Ok(key), Some(upgrade)) =
        (isopod_http::websocket::accept_key(&parts.headers), parts.extensions.get::<OnUpgrade>())
    else {
        return watch;
    };

    let mut protocols = header(&parts.headers, "sec-websocket-protocol").split(',').map(str::trim);
    let protocol =
        protocols.find(|protocol| !protocol.starts_with(TOKEN_PROTOCOL)).unwrap_or_default();
    let mut response = respond(101, JSON, "");
    for (name, value) in [
        ("connection", "Upgrade"),
        ("upgrade", "websocket"),
        ("sec-websocket-accept", &key),
        ("sec-websocket-protocol", protocol),
    ] {
        if let Some(value) = value.parse().ok().filter(|_| !value.is_empty()) {
            response.headers_mut().insert(name, value);
        }
    }
    tokio::spawn(relay(upgrade.clone(), watch, split));
    response
}

async fn relay(upgrade: OnUpgrade, mut watch: Response, split: Split) -> Option<()> {
    let limit = Some(MESSAGE_BYTES_MAX);
    let config = WebSocketConfig::default()
        .read_buffer_size(MESSAGE_BYTES_MAX)
        .max_frame_size(limit)
        .max_message_size(limit);
    let mut socket = WebSocketStream::from_raw_socket(
        TokioIo::new(upgrade.await.ok()?),
        Role::Server,
        Some(config),
    )
    .await;

    loop {
        let frame = tokio::select! {
            frame = watch.body_mut().frame() => frame,
            // Reading answers pings, and notices that the client has left.
            message = socket.next() => {
                message?.ok()?;
                continue;
            }
        };
        let Some(Ok(frame)) = frame else { return socket.close(None).await.ok() };
        let mut events = frame.into_data().ok()?;
        while let Some(message) = split(&mut events) {
            socket.feed(message).await.ok()?;
        }
        socket.flush().await.ok()?;
    }
}

fn next_line(events: &mut Bytes) -> Option<Message> {
    let end = events.iter().position(|byte| *byte == b'\n')?;
    Some(Message::Text(events.split_to(end + 1).try_into().ok()?))
}

fn next_framed(events: &mut Bytes) -> Option<Message> {
    let length = events.try_get_u32().ok()?;
    Some(Message::Binary(events.split_to(length as usize)))
}
