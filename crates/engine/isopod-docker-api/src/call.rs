//! A request as the handlers see it.

use crate::api::Api;
use crate::body::{Body, Gone, Output};
use crate::error::{ApiError, ApiResult};
use crate::gate::Pass;
use crate::hijack::Hijack;
use crate::query::Query;
use crate::upgrade::Upgrade;
use crate::version::ApiVersion;
use base64::Engine as _;
use base64::engine::general_purpose::{URL_SAFE, URL_SAFE_NO_PAD};
use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use isopod_engine::{ByteStream, Scope};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The largest JSON body that is read.
const JSON_LIMIT_BYTES: usize = 8 << 20;

/// The size and time limits for draining an unwanted body before the connection is closed.
const DISCARD_BYTES: usize = 256 << 20;
const DISCARD_TIME: Duration = Duration::from_secs(10);

/// A request on its way to its handler.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) api: Arc<Api>,
    pub(crate) version: ApiVersion,
    /// The value of the route's `{name}`.
    pub(crate) name: String,
    pub(crate) query: Query,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Incoming,
    /// Set if the request came through a limited socket.
    pub(crate) pass: Option<Arc<Pass>>,
}

/// A handler's result.
#[derive(Debug)]
pub(crate) enum Reply {
    /// An answer.
    Http(Response<Body>),
    /// The connection itself, for a container's streams.
    Hijack(Hijack),
    /// The connection itself, for another protocol.
    Upgrade(Upgrade),
}

impl Call {
    /// Returns the request's scope, if it is limited.
    pub(crate) fn scope(&self) -> Option<&Scope> {
        self.pass.as_deref().map(Pass::scope)
    }

    /// Tells the audit log what the request concerns, where that is not in its path.
    pub(crate) fn concerns(&self, object: &str) {
        if let Some(pass) = &self.pass {
            pass.concerns(object);
        }
    }

    /// The JSON body; one that is absent is the zero value, as Docker has it.
    pub(crate) async fn json<T: DeserializeOwned + Default>(&mut self) -> ApiResult<T> {
        Ok(self.optional_json().await?.unwrap_or_default())
    }

    /// The whole body.
    pub(crate) async fn bytes(&mut self) -> ApiResult<Bytes> {
        (&mut self.body).take_all().await
    }

    /// Takes the parameters in the form body of a `POST`, as Go's `ParseForm` does. curl gives that
    /// type to any body, so the routes that expect another one are left out.
    pub(crate) async fn read_form(&mut self, path: &str) -> ApiResult<()> {
        const ROUTES: [&str; 9] = [
            "/stop", "/restart", "/kill", "/rename", "/resize", "/wait", "/tag", "/push", "/prune",
        ];

        let is_pull = path == "/images/create" && self.query.get("fromSrc").is_none();
        let content_type = self.headers.get(header::CONTENT_TYPE).map(|value| value.as_bytes());
        let is_form =
            content_type.is_some_and(|it| it.starts_with(b"application/x-www-form-urlencoded"));
        if is_form && (is_pull || ROUTES.iter().any(|route| path.ends_with(route))) {
            let body = self.bytes().await?;
            self.query.add_form(&String::from_utf8_lossy(&body))?;
        }
        Ok(())
    }

    /// The JSON body, if there is one.
    pub(crate) async fn optional_json<T: DeserializeOwned>(&mut self) -> ApiResult<Option<T>> {
        let body = (&mut self.body).take_all().await?;
        let content_type =
            self.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        if body.is_empty() {
            return Ok(None);
        }
        let media_type = content_type.unwrap_or_default().split(';').next().unwrap_or_default();
        if !media_type.trim().eq_ignore_ascii_case("application/json") {
            return Err(ApiError::bad_request(format!(
                "unsupported Content-Type header ({}): must be 'application/json'",
                content_type.unwrap_or_default()
            )));
        }
        document(&body)
    }

    /// Reads the body for nothing, within limits: a client that is still sending would take a
    /// closed connection for the answer.
    pub(crate) async fn discard_body(&mut self) {
        // A client that is still sending after that sees its connection closed.
        let _ = tokio::time::timeout(DISCARD_TIME, discard(&mut self.body)).await;
    }

    /// The body as a stream of pieces that the engine reads at its own pace.
    pub(crate) fn stream_body(self) -> ByteStream {
        let (sender, receiver) = mpsc::channel(4);
        let mut body = self.body;
        tokio::spawn(async move {
            while let Some(piece) = next_piece(&mut body).await {
                if sender.send(piece).await.is_err() {
                    // The engine refused. A client that is still sending would take a closed
                    // connection for the answer, so let it finish, within limits.
                    let _ = tokio::time::timeout(DISCARD_TIME, discard(&mut body)).await;
                    break;
                }
            }
        });
        receiver
    }

    /// Credentials in a header (base64url JSON). What cannot be read counts as none, since
    /// clients send all sorts of empty values.
    pub(crate) fn registry_auth(&self) -> ApiResult<Option<isopod_engine::RegistryAuth>> {
        let Some(value) = self.headers.get("x-registry-auth") else { return Ok(None) };
        let text = value.as_bytes();
        let json = URL_SAFE
            .decode(text)
            .or_else(|_| URL_SAFE_NO_PAD.decode(text))
            .or_else(|_| base64::engine::general_purpose::STANDARD.decode(text))
            .unwrap_or_default();
        let config: Option<isopod_docker_types::AuthConfig> = serde_json::from_slice(&json).ok();
        if config.is_none() && !text.is_empty() {
            tracing::debug!(
                "the X-Registry-Auth header is unreadable, so the request is anonymous"
            );
        }
        config.map(crate::convert::registry::auth).transpose().map(Option::flatten)
    }
}

/// Reads a body of JSON.
pub(crate) fn document<T: DeserializeOwned>(body: &[u8]) -> ApiResult<T> {
    serde_json::from_slice(body).map_err(|error| ApiError::bad_request(json_error(body, &error)))
}

/// Describes a JSON error. Syntax errors use the words of Docker's parser, which clients match on.
fn json_error(body: &[u8], error: &serde_json::Error) -> String {
    let text = error.to_string();
    let sought = if text.starts_with("trailing characters") {
        return "unexpected content after JSON".into();
    } else if error.is_eof() {
        return "invalid JSON: unexpected EOF".into();
    } else if text.starts_with("key must be a string") {
        "object key string"
    } else if text.starts_with("expected value") {
        "value"
    } else {
        return format!("invalid JSON: {text}");
    };
    let line = body.split(|byte| *byte == b'\n').nth(error.line() - 1).unwrap_or_default();
    let found = line.get(error.column().saturating_sub(1)).copied().unwrap_or(b'\n');
    format!(
        "invalid JSON: invalid character {:?} looking for beginning of {sought}",
        char::from(found)
    )
}

/// The next bytes of a body.
async fn next_piece(body: &mut Incoming) -> Option<std::io::Result<Bytes>> {
    loop {
        match body.frame().await? {
            Ok(frame) => match frame.into_data() {
                Ok(data) => return Some(Ok(data)),
                Err(_trailers) => {}
            },
            Err(error) => return Some(Err(std::io::Error::other(error))),
        }
    }
}

/// Reads on for nothing.
async fn discard(body: &mut Incoming) {
    let mut left = DISCARD_BYTES;
    while let Some(Ok(piece)) = next_piece(body).await {
        let Some(rest) = left.checked_sub(piece.len()) else { return };
        left = rest;
    }
}

/// Reads a whole body within the limit.
trait TakeAll {
    async fn take_all(self) -> ApiResult<Bytes>;
}

impl TakeAll for &mut Incoming {
    async fn take_all(self) -> ApiResult<Bytes> {
        let body = Limited::new(self, JSON_LIMIT_BYTES).collect().await.map_err(|error| {
            if error.is::<http_body_util::LengthLimitError>() {
                ApiError::new(
                    StatusCode::PAYLOAD_TOO_LARGE,
                    format!("the request body is larger than {JSON_LIMIT_BYTES} bytes"),
                )
            } else {
                ApiError::bad_request(format!("the request body could not be read: {error}"))
            }
        })?;
        Ok(body.to_bytes())
    }
}

impl Reply {
    /// The answer's status; a hijacked connection's is that of switching protocols.
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            Self::Http(response) => response.status(),
            Self::Hijack(_) | Self::Upgrade(_) => StatusCode::SWITCHING_PROTOCOLS,
        }
    }

    /// A document.
    pub(crate) fn json(status: StatusCode, document: &impl Serialize) -> ApiResult<Self> {
        Self::with_body(status, "application/json", Body::json(document))
    }

    /// A document with status 200.
    pub(crate) fn ok(document: &impl Serialize) -> ApiResult<Self> {
        Self::json(StatusCode::OK, document)
    }

    /// Status 204.
    pub(crate) fn no_content() -> ApiResult<Self> {
        Self::empty(StatusCode::NO_CONTENT)
    }

    /// A status alone.
    pub(crate) fn empty(status: StatusCode) -> ApiResult<Self> {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = status;
        Ok(Self::Http(response))
    }

    /// A body of some content type.
    pub(crate) fn with_body(
        status: StatusCode,
        content_type: &'static str,
        body: Body,
    ) -> ApiResult<Self> {
        let mut response = Response::new(body);
        *response.status_mut() = status;
        response
            .headers_mut()
            .insert(header::CONTENT_TYPE, header::HeaderValue::from_static(content_type));
        Ok(Self::Http(response))
    }

    /// A stream that is written by a task of its own.
    pub(crate) fn stream<F, Fut>(content_type: &'static str, produce: F) -> ApiResult<Self>
    where
        F: FnOnce(Output) -> Fut,
        Fut: Future<Output = Result<(), Gone>> + Send + 'static,
    {
        Self::with_body(StatusCode::OK, content_type, Body::produced(produce))
    }
}

#[cfg(test)]
mod tests {
    use super::json_error;

    #[test]
    fn mistakes_in_documents_have_dockers_words() {
        let said = |body: &str| {
            let error = serde_json::from_str::<serde_json::Map<_, _>>(body).expect_err("invalid");
            json_error(body.as_bytes(), &error)
        };
        let key = "invalid JSON: invalid character 'i' looking for beginning of object key string";
        assert_eq!(said("{invalid json"), key);
        let value = "invalid JSON: invalid character 'x' looking for beginning of value";
        assert_eq!(said("{\"a\":\n x}"), value);
        assert_eq!(said("{} and more"), "unexpected content after JSON");
        assert_eq!(said("{\"a\":"), "invalid JSON: unexpected EOF");
    }
}
