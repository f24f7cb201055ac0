//! A small HTTP server for JSON, for health checks and the metrics API.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use http::request::Parts;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use isopod_http::listener::{self, Established, Listener};
use serde_json::Value;
use tokio::task::JoinSet;

use crate::Result;

const CONNECTIONS: usize = 128;

pub(crate) type Reply = (StatusCode, Value);
pub(crate) type Handler =
    Arc<dyn Fn(Parts) -> Pin<Box<dyn Future<Output = Reply> + Send>> + Send + Sync>;

/// Serves until the future is dropped, which closes the connections too.
pub(crate) async fn serve(listener: Listener, handler: Handler) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= CONNECTIONS {
            connections.join_next().await;
        }
        match listener.accept().await {
            Ok(incoming) => {
                drop(connections.spawn(serve_connection(incoming, Arc::clone(&handler))))
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

async fn serve_connection(incoming: listener::Incoming, handler: Handler) -> Result<()> {
    let service = service_fn(move |request: Request<Incoming>| {
        let reply = handler(request.into_parts().0);
        async move {
            let (status, body) = reply.await;
            let response =
                Response::builder().status(status).header("content-type", "application/json");
            Ok::<_, Infallible>(response.body(body.to_string()).expect("the header is valid"))
        }
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new());
    match incoming.establish().await? {
        Established::Plain(stream) => {
            builder.serve_connection(TokioIo::new(stream), service).await?
        }
        Established::Tls(stream) => builder.serve_connection(TokioIo::new(stream), service).await?,
    }
    Ok(())
}
