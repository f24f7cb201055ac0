//! Watches over WebSocket: each event is one message.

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
    tokio::spawn(relay(upgrade.clone(), watch));
    response
}

async fn relay(upgrade: OnUpgrade, mut watch: Response) -> Option<()> {
    let is_text = header(watch.headers(), "content-type") == JSON;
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
        while let Some(message) = next_event(&mut events, is_text) {
            socket.feed(message).await.ok()?;
        }
        socket.flush().await.ok()?;
    }
}

/// Takes the first event from a chunk of a watch, which holds only whole ones.
fn next_event(events: &mut Bytes, is_text: bool) -> Option<Message> {
    if is_text {
        let end = events.iter().position(|byte| *byte == b'\n')?;
        return Some(Message::Text(events.split_to(end + 1).try_into().ok()?));
    }
    let length = events.try_get_u32().ok()?;
    Some(Message::Binary(events.split_to(length as usize)))
}
