//! Calls to the engine's own API, past the delegation to this process.

use std::io;

use bytes::Bytes;
use http::{Method, Request, header};
use http_body_util::{BodyExt, Full};
use isopod_docker_types::ErrorResponse;
use isopod_swarm_model::json::view;
use isopod_swarm_model::{Error, Result};
use serde_json::Value;
use tokio::net::UnixStream;

use crate::http::{Call, Response};
use crate::member::Paths;

/// Returns the engine's own answer to a request.
pub(crate) async fn forward(call: &Call) -> Result<Response> {
    let request = Request::from_parts(call.head.clone(), call.body.clone());
    send(&call.daemon.paths, request).await
}

/// Sends a request with a JSON body, or none if that is null, and returns the JSON answer.
pub(crate) async fn request(
    paths: &Paths,
    method: Method,
    path: &str,
    body: &Value,
) -> Result<Value> {
    let request = Request::builder().method(method).uri(path).header(header::HOST, "isopod");
    let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
    let request = request.header(header::CONTENT_TYPE, "application/json").body(body);
    json(send(paths, request.map_err(|error| Error::internal("call the engine", &error))?).await?)
        .await
}

pub(crate) async fn get(paths: &Paths, path: &str) -> Result<Value> {
    request(paths, Method::GET, path, &Value::Null).await
}

/// Returns a document as a type.
pub(crate) async fn get_as<T: serde::de::DeserializeOwned>(paths: &Paths, path: &str) -> Result<T> {
    let document = get(paths, path).await?;
    serde_json::from_value(document).map_err(|error| Error::internal("call the engine", &error))
}

/// Escapes a part of a path or a query.
pub(crate) fn encode(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

/// Reads an answer, and turns a failure into an error.
pub(crate) async fn json(response: Response) -> Result<Value> {
    let status = response.status();
    let body = response.into_body().collect().await;
    let body = body.map_err(|error| Error::internal("call the engine", &error))?.to_bytes();
    let document: Value = serde_json::from_slice(&body).unwrap_or_default();
    match status.is_success() {
        true => Ok(document),
        false => Err(Error::new(status.as_u16(), view::<ErrorResponse>(&document).message)),
    }
}

async fn send(paths: &Paths, mut request: Request<Bytes>) -> Result<Response> {
    let headers = request.headers_mut();
    headers.insert("isopod-undelegated", header::HeaderValue::from_static("1"));
    headers.remove(header::TRANSFER_ENCODING);
    headers.remove(header::CONTENT_LENGTH);
    let exchange = async {
        let (_directory, path) = paths.socket("engine.sock")?;
        let stream = UnixStream::connect(path).await?;
        isopod_http::http1::exchange(stream, request.map(Full::new)).await.map_err(io::Error::other)
    };
    let response = exchange.await.map_err(|error| Error::internal("call the engine", &error))?;
    Ok(response.map(|body| body.map_err(io::Error::other).boxed()))
}
