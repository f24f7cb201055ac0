//! Serves both CRI services on one connection.

use std::sync::Arc;

use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::UnixStream;
use tower_service::Service;

use crate::MAX_MESSAGE_BYTES;
use crate::v1::image_service_server::{ImageService, ImageServiceServer};
use crate::v1::runtime_service_server::{RuntimeService, RuntimeServiceServer};

/// Concurrent calls on a connection. A kubelet makes all its calls on one.
const MAX_CALLS: u32 = 4096;

/// Serves a client until it disconnects, which drops its unfinished calls.
///
/// Methods that `service` does not implement answer `Unimplemented`.
pub async fn serve_connection<S>(stream: UnixStream, service: Arc<S>) -> Result<(), hyper::Error>
where
    S: RuntimeService + ImageService,
{
    let runtime = RuntimeServiceServer::from_arc(Arc::clone(&service))
        .max_decoding_message_size(MAX_MESSAGE_BYTES);
    let images = ImageServiceServer::from_arc(service).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let route = service_fn(move |request: http::Request<Incoming>| {
        if request.uri().path().starts_with("/runtime.v1.ImageService/") {
            images.clone().call(request)
        } else {
            runtime.clone().call(request)
        }
    });
    http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(MAX_CALLS)
        .serve_connection(TokioIo::new(stream), route)
        .await
}
