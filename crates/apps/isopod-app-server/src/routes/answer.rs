//! What all routes share: the caller, refusals, and the headers of an answer.

use axum::body::Body;
use axum::extract::FromRequestParts;
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use http::{HeaderValue, StatusCode, header};
use isopod_app_api::{CALLER_HEADER, Caller, Code, Problem, VERSION_HEADER};
use isopod_base::times::Timestamp;
use tower_service::Service;

use crate::problem_of;
use crate::tokens::Tokens;

const REJECTION_BYTES_MAX: usize = 4096;
const DOCUMENT_BYTES_MAX: usize = 64 << 10;

pub(super) type Answer<T> = Result<T, Refusal>;

/// A problem as an answer.
pub(super) struct Refusal(Problem);

/// The caller of a request.
pub(super) struct Sender(pub(super) Caller);

/// Answers a request. Every answer has the version, and every refusal is a [`Problem`].
pub(crate) async fn answer<B>(mut router: Router, request: http::Request<B>) -> Response
where
    B: axum::body::HttpBody<Data = bytes::Bytes, Error: Into<axum::BoxError>> + Send + 'static,
{
    let Ok(mut response) = router.call(request.map(Body::new)).await;

    let status = response.status();
    let is_json =
        response.headers().get(header::CONTENT_TYPE).is_some_and(|it| it == "application/json");
    if !status.is_success() && !is_json {
        // The router or an extractor has refused it, with plain text or with nothing.
        let text = axum::body::to_bytes(response.into_body(), REJECTION_BYTES_MAX).await;
        let message = match text {
            Ok(text) if !text.is_empty() => String::from_utf8_lossy(&text).into_owned(),
            _ => "this server has no such route: see /v1/openapi.json, or upgrade it".to_owned(),
        };
        response = (status, Json(Problem::new(Code::Invalid, message))).into_response();
    }

    with_version(response)
}

/// Answers a request that the proxy has passed on. Its token alone gives it rights.
pub(crate) async fn answer_visitor<B>(
    router: Router,
    tokens: &Tokens,
    mut request: http::Request<B>,
) -> Response
where
    B: axum::body::HttpBody<Data = bytes::Bytes, Error: Into<axum::BoxError>> + Send + 'static,
{
    match identify(tokens, request.headers()) {
        Ok(caller) => {
            request.headers_mut().insert(CALLER_HEADER, caller);
            answer(router, request).await
        }
        Err(problem) => {
            let challenge = [(header::WWW_AUTHENTICATE, "Bearer")];
            with_version((challenge, Refusal(problem)).into_response())
        }
    }
}

/// Returns the caller of a request's token, as the value of its header.
fn identify(tokens: &Tokens, headers: &http::HeaderMap) -> Result<HeaderValue, Problem> {
    let refused = |message| Problem::new(Code::Unauthorized, message);
    if headers.contains_key(CALLER_HEADER) {
        return Err(refused("a request with a token states no caller"));
    }
    let credentials =
        headers.get(header::AUTHORIZATION).and_then(|it| it.to_str().ok()?.split_once(' '));
    let Some((_, secret)) = credentials.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
    else {
        return Err(refused("this needs a token, as `Authorization: Bearer TOKEN`"));
    };

    let caller = tokens.identify(secret.trim(), Timestamp::now());
    let value = caller.and_then(|it| Ok(HeaderValue::from_bytes(&serde_json::to_vec(&it)?)?));
    value.map_err(|error| match problem_of(&error) {
        problem if problem.code == Code::Unauthorized => problem,
        // The cause names files of the server, and the visitor may be anybody.
        Problem { message, .. } => {
            tracing::error!("cannot check a token: {message}");
            Problem::new(Code::Failed, "the server cannot check tokens: see the engine's log")
        }
    })
}

/// Reads a small JSON document, whatever type the request claims for it.
pub(super) async fn read_json<T: serde::de::DeserializeOwned>(body: Body) -> Answer<T> {
    let invalid = |cause: String| Problem::new(Code::Invalid, format!("invalid request: {cause}"));
    let bytes = axum::body::to_bytes(body, DOCUMENT_BYTES_MAX).await;
    let bytes = bytes.map_err(|error| invalid(error.to_string()))?;
    Ok(serde_json::from_slice(&bytes).map_err(|error| invalid(error.to_string()))?)
}

fn with_version(mut response: Response) -> Response {
    let version = HeaderValue::from_static(isopod_base::version::current());
    response.headers_mut().insert(VERSION_HEADER, version);
    response
}

impl<S: Sync> FromRequestParts<S> for Sender {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut http::request::Parts, _: &S) -> Answer<Self> {
        let invalid = |cause: String| {
            Problem::new(Code::Forbidden, format!("invalid {CALLER_HEADER}: {cause}"))
        };
        match Vec::from_iter(parts.headers.get_all(CALLER_HEADER))[..] {
            [] => Ok(Self(Caller::default())),
            [stated] => {
                let caller = serde_json::from_slice(stated.as_bytes());
                Ok(Self(caller.map_err(|error| invalid(error.to_string()))?))
            }
            _ => Err(invalid("it is given twice".to_owned()).into()),
        }
    }
}

impl<E: Into<anyhow::Error>> From<E> for Refusal {
    fn from(error: E) -> Self {
        Self(problem_of(&error.into()))
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let status = match self.0.code {
            Code::Invalid => StatusCode::BAD_REQUEST,
            Code::Unauthorized => StatusCode::UNAUTHORIZED,
            Code::Forbidden => StatusCode::FORBIDDEN,
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::Conflict | Code::Losses => StatusCode::CONFLICT,
            Code::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Code::Busy => StatusCode::TOO_MANY_REQUESTS,
            Code::Canceled | Code::NoSource | Code::Reported | Code::Failed => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
        };
        (status, Json(self.0)).into_response()
    }
}
