//! Failures of requests.

use std::io;
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::Object;

/// A failed request.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The server refused it, with this Status object.
    #[error("{}", .0["message"].text())]
    Status(Value),
    /// The connection failed or timed out. A write may have taken effect.
    #[error("cannot reach {server}")]
    Transport {
        /// The server's URL.
        server: String,
        /// The cause.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The response is not JSON.
    #[error("the server's response is not valid JSON")]
    Decode(#[from] serde_json::Error),
}

/// The reason why no connection was made or no response came: the source of [`Error::Transport`].
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransportError {
    #[error("the server's URL must begin with https://")]
    NotHttps,
    #[error("cannot read the token file {}", path.display())]
    TokenFile { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Url(#[from] isopod_http::UrlError),
    #[error(transparent)]
    ServerName(#[from] rustls::pki_types::InvalidDnsNameError),
    #[error(transparent)]
    Pem(#[from] rustls::pki_types::pem::Error),
    #[error(transparent)]
    Tls(#[from] isopod_tls::TlsError),
    #[error(transparent)]
    Lookup(#[from] isopod_http::LookupError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Timeout(#[from] tokio::time::error::Elapsed),
    #[error(transparent)]
    Request(#[from] http::Error),
    #[error(transparent)]
    Uri(#[from] http::uri::InvalidUri),
    #[error(transparent)]
    Header(#[from] http::header::InvalidHeaderValue),
    #[error(transparent)]
    Http(#[from] hyper::Error),
}

impl Error {
    /// Converts a failed response, which may come from a proxy and hold no Status.
    pub fn from_response(code: http::StatusCode, body: &[u8]) -> Self {
        let status = serde_json::from_slice::<Value>(body).ok();
        Self::Status(status.filter(|status| status["kind"] == "Status").unwrap_or_else(|| {
            let text = String::from_utf8_lossy(&body[..body.len().min(1024)]);
            json!({"code": code.as_u16(), "message": format!("{code}: {}", text.trim())})
        }))
    }

    /// Returns the HTTP status code, or 0 without a response.
    pub fn code(&self) -> i64 {
        if let Self::Status(status) = self { status["code"].int() } else { 0 }
    }

    /// Returns the Status's reason, such as `AlreadyExists`.
    pub fn reason(&self) -> &str {
        if let Self::Status(status) = self { status["reason"].text() } else { "" }
    }

    /// Returns whether the object or resource does not exist.
    pub fn is_not_found(&self) -> bool {
        self.code() == 404
    }

    /// Returns whether the object changed meanwhile, or already exists.
    pub fn is_conflict(&self) -> bool {
        self.code() == 409
    }
}
