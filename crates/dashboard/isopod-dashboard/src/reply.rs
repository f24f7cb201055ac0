//! Responses, failures, and the security headers that every response carries.

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use http_body_util::Full;
use isopod_client::ClientError;
use serde_json::{Value, json};

/// Inline styles are allowed because xterm.js creates style elements. They can load nothing.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; \
    img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

const SECURITY_HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", POLICY),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cache-control", "no-store"),
];

pub(crate) type Request = http::Request<hyper::body::Incoming>;
pub(crate) type Response = http::Response<Full<Bytes>>;

/// A refused or failed request. The page shows the message.
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    status: StatusCode,
    pub(crate) message: String,
}

impl Failure {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub(crate) fn bad_request(message: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message.to_string())
    }

    /// Returns the failure of a request that was understood, and cannot be carried out.
    pub(crate) fn refused(message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, message)
    }

    /// Returns the failure for a service that cannot be reached.
    pub(crate) fn unavailable(error: &(dyn std::error::Error + 'static)) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, isopod_base::chain(error).to_string())
    }

    /// Passes on a service's refusal. Status 401 is reserved for the dashboard's own session.
    pub(crate) fn refusal(status: u16, message: String) -> Self {
        let status = StatusCode::from_u16(status).ok().filter(|status| status.as_u16() != 401);
        Self::new(status.unwrap_or(StatusCode::FORBIDDEN), message)
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({"status": self.status.as_u16(), "message": self.message})
    }

    pub(crate) fn into_response(self) -> Response {
        let mut response = json(&self.to_json());
        *response.status_mut() = self.status;
        response
    }
}

impl From<isopod_base::files::FileError> for Failure {
    fn from(error: isopod_base::files::FileError) -> Self {
        Self::refused(isopod_base::chain(&error).to_string())
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Api(refusal) => Self::refusal(refusal.status, refusal.message),
            other => Self::unavailable(&other),
        }
    }
}

impl From<isopod_kube_client::Error> for Failure {
    fn from(error: isopod_kube_client::Error) -> Self {
        match u16::try_from(error.code()) {
            Ok(0) | Err(_) => Self::unavailable(&error),
            Ok(status) => Self::refusal(status, error.to_string()),
        }
    }
}

pub(crate) fn content(media_type: &'static str, body: Bytes) -> Response {
    let mut response = Response::new(Full::new(body));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    for (name, value) in SECURITY_HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

pub(crate) fn json(value: &impl serde::Serialize) -> Response {
    let body = serde_json::to_vec(value).expect("the replies have only strings as keys");
    content("application/json", body.into())
}

/// Wraps the output of a service, with a type that no browser renders.
pub(crate) fn opaque(body: Bytes) -> Response {
    content("application/octet-stream", body)
}
