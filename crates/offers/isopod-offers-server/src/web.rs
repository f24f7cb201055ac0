//! The HTTP server that the master and the nodes share, and the rules of Mesos' calls.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderName, HeaderValue, Method, Request, StatusCode};
use http_body_util::{BodyExt, Either, Full, Limited};
use hyper::body::Incoming;
use isopod_http::listener::{self, Listener};
use isopod_http::server::{Http, serve_forever};
use isopod_offers_master::{Refusal, User};
use isopod_offers_wire::{Encoding, Message};
use serde_json::Value;
use tokio::sync::Notify;

use crate::auth::certificate_user;
use crate::local_user::socket_owner;
use crate::stream::Events;

const BODY_BYTES_MAX: usize = 16 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// Clients keep a connection for their calls, and some fail if it was closed in between.
const IDLE_TIMEOUT: Duration = Duration::from_secs(86_400);

pub(crate) type Response = http::Response<Either<Full<Bytes>, Events>>;
pub(crate) type Handler = Arc<dyn Fn(Exchange) -> BoxFuture<'static, Response> + Send + Sync>;

/// A request and the connection that it came on.
pub(crate) struct Exchange {
    pub(crate) request: Request<Incoming>,
    pub(crate) peer: IpAddr,
    /// The owner of the client's socket, for plain HTTP from this machine.
    pub(crate) local_uid: Option<u32>,
    /// The subject of the client's verified certificate.
    pub(crate) certified: Option<User>,
    /// Ends the connection, even while it is blocked on a write.
    pub(crate) abort: Arc<Notify>,
}

/// A failure, with the text of its response.
#[derive(Debug)]
pub(crate) struct Failure(pub(crate) StatusCode, pub(crate) String);

impl Failure {
    pub(crate) fn new(code: StatusCode, text: impl Into<String>) -> Self {
        Self(code, text.into())
    }

    pub(crate) fn response(self) -> Response {
        let challenge = (self.0 == StatusCode::UNAUTHORIZED).then_some("Basic realm=\"mesos\"");
        let allow = (self.0 == StatusCode::METHOD_NOT_ALLOWED).then_some("POST");
        let mut response = whole(self.0, "text/plain; charset=utf-8", self.1.into_bytes());
        for (name, value) in [("www-authenticate", challenge), ("allow", allow)] {
            value.iter().for_each(|value| set_header(&mut response, name, value));
        }
        response
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        let code = match refusal {
            Refusal::Invalid(_) => StatusCode::BAD_REQUEST,
            Refusal::Forbidden(_) => StatusCode::FORBIDDEN,
            Refusal::Conflict(_) => StatusCode::CONFLICT,
            Refusal::Unsupported(_) => StatusCode::NOT_IMPLEMENTED,
            Refusal::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self(code, refusal.to_string())
    }
}

pub(crate) fn whole(code: StatusCode, media_type: &str, body: Vec<u8>) -> Response {
    let is_empty = body.is_empty();
    let mut response = Response::new(Either::Left(Full::new(body.into())));
    *response.status_mut() = code;
    if !is_empty {
        set_header(&mut response, "content-type", media_type);
    }
    response
}

pub(crate) fn empty(code: StatusCode) -> Response {
    whole(code, "", Vec::new())
}

pub(crate) fn json(value: &Value) -> Response {
    whole(StatusCode::OK, Encoding::Json.media_type(), value.to_string().into_bytes())
}

pub(crate) fn streamed(encoding: Encoding, events: Events) -> Response {
    let mut response = Response::new(Either::Right(events));
    set_header(&mut response, "content-type", encoding.media_type());
    response
}

pub(crate) fn set_header(response: &mut Response, name: &'static str, value: &str) {
    response.headers_mut().extend(
        HeaderValue::from_str(value).ok().map(|value| (HeaderName::from_static(name), value)),
    );
}

impl Exchange {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.request.headers().get(name)?.to_str().ok()
    }

    /// Returns the path without the spellings that Mesos also accepts: one of these prefixes, a
    /// trailing slash, and `.json`.
    pub(crate) fn endpoint(&self, prefixes: &[&str]) -> String {
        let path = self.request.uri().path();
        let path = prefixes.iter().find_map(|prefix| path.strip_prefix(prefix)).unwrap_or(path);
        path.trim_end_matches('/').trim_end_matches(".json").to_owned()
    }

    pub(crate) fn parameters(&self) -> BTreeMap<String, String> {
        let query = self.request.uri().query().unwrap_or_default();
        url::form_urlencoded::parse(query.as_bytes()).into_owned().collect()
    }

    /// Reads the body as a call. Returns it with the encoding that the client accepts.
    pub(crate) async fn call(&mut self, message: Message) -> Result<(Value, Encoding), Failure> {
        self.read_call(|encoding, bytes| encoding.decode(message, bytes)).await
    }

    pub(crate) async fn read_call<T, E: std::fmt::Display>(
        &mut self,
        decode: impl FnOnce(Encoding, &[u8]) -> Result<T, E>,
    ) -> Result<(T, Encoding), Failure> {
        const TYPES: &str = "application/json or application/x-protobuf";
        if self.request.method() != Method::POST {
            return Err(Failure::new(StatusCode::METHOD_NOT_ALLOWED, "expected POST"));
        }
        let given = self.header(CONTENT_TYPE.as_str());
        let given = given.ok_or_else(|| {
            Failure::new(StatusCode::BAD_REQUEST, "Content-Type: this header is required")
        })?;
        let encoding = Encoding::from_content_type(given).ok_or_else(|| {
            Failure::new(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                format!("Content-Type: expected {TYPES}"),
            )
        })?;
        let accepted = Encoding::from_accept(self.header(ACCEPT.as_str()).unwrap_or_default())
            .ok_or_else(|| {
                Failure::new(StatusCode::NOT_ACCEPTABLE, format!("Accept: expected {TYPES}"))
            })?;
        let body = Limited::new(self.request.body_mut(), BODY_BYTES_MAX).collect();
        let body = tokio::time::timeout(BODY_TIMEOUT, body).await;
        let body =
            body.map_err(|_| Failure::new(StatusCode::REQUEST_TIMEOUT, "the body did not arrive"))?;
        let body = body.map_err(|_| {
            Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "a call has at most 16 MiB")
        })?;
        let call = decode(encoding, &body.to_bytes());
        Ok((
            call.map_err(|error| Failure::new(StatusCode::BAD_REQUEST, error.to_string()))?,
            accepted,
        ))
    }
}

/// Serves connections until the future is dropped.
pub(crate) async fn serve(listener: Listener, handler: Handler) -> Infallible {
    serve_forever(listener, usize::MAX, |incoming| serve_connection(incoming, handler.clone()))
        .await
}

async fn serve_connection(incoming: listener::Incoming, handler: Handler) {
    let peer = incoming.peer.ip();
    let local_uid = local_uid(&incoming).await;
    let socket = match incoming.establish().await {
        Ok(socket) => socket,
        Err(error) => return tracing::debug!(%peer, "no TLS handshake: {error}"),
    };

    let certified = socket.peer_certificate().and_then(|certificate| certificate_user(certificate));
    let abort = Arc::new(Notify::new());
    let respond = |request| {
        let certified = certified.clone();
        handler(Exchange { request, peer, local_uid, certified, abort: abort.clone() })
    };

    let http = Http::new().header_timeout(IDLE_TIMEOUT).title_case_headers();
    tokio::select! {
        () = http.serve_with_http2(socket, respond) => {}
        () = abort.notified() => {
            tracing::warn!(%peer, "disconnecting a subscriber that does not read its events");
        }
    }
}

async fn local_uid(incoming: &listener::Incoming) -> Option<u32> {
    let client = incoming.peer;
    let server = incoming.stream.local_addr().ok()?;
    let server = SocketAddr::new(server.ip().to_canonical(), server.port());
    let is_local = client.ip().is_loopback() || client.ip() == server.ip();
    if incoming.tls.is_some() || !is_local {
        return None;
    }

    let uid = tokio::task::spawn_blocking(move || socket_owner(client, server)).await.ok()?;
    // After a reset, the socket that was found may be another's with the same port.
    incoming.stream.peer_addr().ok().and(uid)
}
