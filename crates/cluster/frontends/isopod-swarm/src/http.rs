//! Requests from the engine, and the responses to them.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use isopod_base::times::Timestamp;
use isopod_docker_types::ErrorResponse;
use isopod_http::server::Http;
use isopod_swarm_model::{Error, Filters, Result, json};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::net::UnixStream;
use tokio::sync::mpsc;

use crate::daemon::Daemon;

const BODY_LIMIT_BYTES: usize = 8 << 20;

pub(crate) type Response = http::Response<BoxBody<Bytes, io::Error>>;

/// A request, with its whole body.
pub(crate) struct Call {
    pub(crate) daemon: Arc<Daemon>,
    pub(crate) head: http::request::Parts,
    pub(crate) body: Bytes,
}

/// Serves one connection.
pub(crate) async fn serve(daemon: Arc<Daemon>, stream: UnixStream) {
    let handler = |request| {
        // A change runs to its end even if the client leaves.
        let answer = tokio::spawn(answer(Arc::clone(&daemon), request));
        async {
            let outcome =
                answer.await.unwrap_or_else(|error| Err(Error::internal("answer", &error)));
            outcome.unwrap_or_else(|Error { status, message }| {
                respond(status, &serde_json::json!(ErrorResponse { message }))
            })
        }
    };
    Http::new().serve(stream, handler).await;
}

async fn answer(daemon: Arc<Daemon>, request: http::Request<Incoming>) -> Result<Response> {
    let (head, body) = request.into_parts();
    let Ok(body) = Limited::new(body, BODY_LIMIT_BYTES).collect().await else {
        let message =
            format!("the request body is larger than {BODY_LIMIT_BYTES} bytes, or incomplete");
        return Err(Error::new(413, message));
    };
    crate::routes::dispatch(&Call { daemon, head, body: body.to_bytes() }).await
}

impl Call {
    /// Returns the decoded segments of the path, without the API version.
    pub(crate) fn segments(&self) -> Vec<String> {
        let segments = self.head.uri.path().split('/').filter(|segment| !segment.is_empty());
        let is_version = |segment: &&str| segment.starts_with('v') && segment.contains('.');
        let decode = |segment: &str| {
            let escaped = segment.replace('+', "%2B").replace('&', "%26").replace('=', "%3D");
            url::form_urlencoded::parse(escaped.as_bytes()).map(|(text, _)| text).collect()
        };
        segments.skip_while(is_version).map(decode).collect()
    }

    /// Returns a query parameter, or an empty string.
    pub(crate) fn parameter(&self, name: &str) -> String {
        let query = self.head.uri.query().unwrap_or_default();
        let mut pairs = url::form_urlencoded::parse(query.as_bytes());
        pairs.find(|(key, _)| key == name).map(|(_, value)| value.into_owned()).unwrap_or_default()
    }

    pub(crate) fn flag(&self, name: &str) -> bool {
        !["", "0", "no", "false", "none"].contains(&self.parameter(name).to_lowercase().as_str())
    }

    pub(crate) fn filters(&self, known: &[&str]) -> Result<Filters> {
        Filters::parse(&self.parameter("filters"), known)
    }

    /// Returns a parameter in Unix time, with an optional fraction, or in RFC 3339.
    pub(crate) fn time(&self, name: &str) -> Result<Option<Timestamp>> {
        let text = self.parameter(name);
        if ["", "0"].contains(&text.as_str()) {
            return Ok(None);
        }
        let (seconds, fraction) = text.split_once('.').unwrap_or((&text, ""));
        let unix = format!("{seconds}{fraction:0<9.9}").parse().map(Timestamp::from_nanos);
        let time = unix.ok().or_else(|| Timestamp::parse(&text).ok());
        time.map(Some).ok_or_else(|| Error::new(400, format_args!("invalid {name}: {text:?}")))
    }

    /// Refuses an update unless its `version` parameter is the object's.
    pub(crate) fn check_version(&self, kind: &str, current: i64) -> Result<()> {
        let text = self.parameter("version");
        match text.parse::<u64>() {
            Ok(version) if version == current.unsigned_abs() => Ok(()),
            Ok(_) => Err(Error::out_of_sequence()),
            Err(_) => Err(Error::new(400, format_args!("invalid {kind} version '{text}'"))),
        }
    }

    /// Returns the body as a type. `structure` is its name in the schema.
    pub(crate) fn read<T: DeserializeOwned>(&self, structure: &str) -> Result<T> {
        json::parse(&self.decode(structure)?)
    }

    /// Returns the body in the form in which it is stored.
    pub(crate) fn decode(&self, structure: &str) -> Result<Value> {
        isopod_swarm_model::decode(&self.body, structure)
    }
}

pub(crate) fn respond(status: u16, document: &Value) -> Response {
    let mut response = with_body(status, format!("{document}\n").into());
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

pub(crate) fn ok(document: impl Into<Value>) -> Result<Response> {
    Ok(respond(200, &document.into()))
}

pub(crate) fn empty(status: u16) -> Result<Response> {
    Ok(with_body(status, Bytes::new()))
}

pub(crate) fn with_body(status: u16, body: Bytes) -> Response {
    let mut response = Response::new(Full::new(body).map_err(|never| match never {}).boxed());
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
    response
}

/// Returns a response whose body a task writes. The task is dropped when the client leaves.
pub(crate) fn stream<F: Future<Output = ()> + Send + 'static>(
    content_type: &'static str,
    produce: impl FnOnce(mpsc::Sender<Bytes>) -> F,
) -> Result<Response> {
    let (sender, mut receiver) = mpsc::channel(16);
    let producer = produce(sender.clone());
    tokio::spawn(async move {
        tokio::select! {
            () = producer => {}
            () = sender.closed() => {}
        }
    });
    let frames = futures_util::stream::poll_fn(move |context| {
        receiver.poll_recv(context).map(|piece| piece.map(|piece| Ok(Frame::data(piece))))
    });
    let mut response = Response::new(StreamBody::new(frames).boxed());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    Ok(response)
}
