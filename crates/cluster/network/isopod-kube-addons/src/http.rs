//! A small HTTP server for JSON, for health checks and the metrics API.

use std::pin::Pin;
use std::sync::Arc;

use http::request::Parts;
use http::{Response, StatusCode};
use isopod_http::listener::{Incoming, Listener};
use isopod_http::server::{Http, serve_forever};
use serde::Serialize;

const CONNECTIONS: usize = 128;

pub(crate) type Reply = Response<String>;
pub(crate) type Handler =
    Arc<dyn Fn(Parts) -> Pin<Box<dyn Future<Output = Reply> + Send>> + Send + Sync>;

/// Serves until the future is dropped, which closes the connections too.
pub(crate) async fn serve(listener: Listener, handler: Handler) {
    let connection = |incoming: Incoming| {
        let handler = Arc::clone(&handler);
        async move {
            let Ok(stream) = incoming.establish().await else { return };
            Http::new().serve(stream, move |request| handler(request.into_parts().0)).await;
        }
    };
    serve_forever(listener, CONNECTIONS, connection).await;
}

pub(crate) fn reply(status: StatusCode, body: &impl Serialize) -> Reply {
    let body = serde_json::to_string(body).expect("the keys of a reply are strings");
    let response = Response::builder().status(status).header("content-type", "application/json");
    response.body(body).expect("the header is valid")
}
