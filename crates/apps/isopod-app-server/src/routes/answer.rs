//! What all routes share: the caller, refusals, and the headers of an answer.

use axum::body::Body;
use axum::extract::FromRequestParts;
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use http::{HeaderValue, StatusCode, header};
use isopod_app_api::{CALLER_HEADER, Caller, Code, Problem, VERSION_HEADER};
use tower_service::Service;

use crate::problem_of;

const REJECTION_BYTES_MAX: usize = 4096;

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
