//! What all routes share: the caller and refusals.

use std::convert::Infallible;
use std::net::IpAddr;

use axum::Json;
use axum::body::Body;
use axum::extract::FromRequestParts;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode};
use isopod_app_api::{CALLER_HEADER, Caller, Code, Problem};

use crate::people::Watch;
use crate::problem_of;

const DOCUMENT_BYTES_MAX: usize = 64 << 10;

pub(super) type Answer<T> = Result<T, Refusal>;

/// A problem as an answer.
pub(super) struct Refusal(pub(super) Problem);

/// The caller of a request.
pub(super) struct Sender(pub(super) Caller);

/// The end of a caller's rights. A route that upgrades its connection must wait for it, since the door can
/// break off only an answer's body.
pub(super) struct Revocation(Option<Watch>);

impl Revocation {
    /// Returns once the caller's credential has ended, or its role has changed. On the socket that is never.
    pub(super) async fn wait(self) -> Problem {
        match self.0 {
            Some(watch) => watch.wait().await,
            None => std::future::pending().await,
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Revocation {
    type Rejection = Infallible;

    async fn from_request_parts(
        parts: &mut http::request::Parts,
        _: &S,
    ) -> Result<Self, Infallible> {
        Ok(Self(parts.extensions.get().cloned()))
    }
}

/// Returns the address of a request that has come through the proxy, which replaces a visitor's own header.
pub(super) fn visitor_address(headers: &HeaderMap) -> Option<IpAddr> {
    headers.get("x-real-ip")?.to_str().ok()?.parse().ok()
}

/// Reads a small JSON document, whatever type the request claims for it.
pub(super) async fn read_json<T: serde::de::DeserializeOwned>(body: Body) -> Answer<T> {
    let invalid = |cause: String| Problem::new(Code::Invalid, format!("invalid request: {cause}"));
    let bytes = axum::body::to_bytes(body, DOCUMENT_BYTES_MAX).await;
    let bytes = bytes.map_err(|error| invalid(error.to_string()))?;
    Ok(serde_json::from_slice(&bytes).map_err(|error| invalid(error.to_string()))?)
}

impl<S: Sync> FromRequestParts<S> for Sender {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut http::request::Parts, _: &S) -> Answer<Self> {
        Ok(Self(stated_caller(&parts.headers)?))
    }
}

/// Returns the caller that a relay has stated, or else an admin.
pub(super) fn stated_caller(headers: &HeaderMap) -> Result<Caller, Problem> {
    let invalid =
        |cause: String| Problem::new(Code::Forbidden, format!("invalid {CALLER_HEADER}: {cause}"));
    match Vec::from_iter(headers.get_all(CALLER_HEADER))[..] {
        [] => Ok(Caller::default()),
        [stated] => serde_json::from_slice(stated.as_bytes()).map_err(|it| invalid(it.to_string())),
        _ => Err(invalid("it is given twice".to_owned())),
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
