//! Errors of the client. Printed with their chain of sources, they read as those of Go's client.

use std::io;
use std::time::Duration;

use http::{Method, StatusCode};

use crate::dns::LookupError;
use crate::url::{Url, UrlError};

/// The phase of a [`RequestError::Timeout`] before a connection exists.
pub(crate) const CONNECTING: &str = "connecting";

/// A request failed. URLs in messages carry no query and no password.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The URL is malformed.
    #[error(transparent)]
    Url(#[from] UrlError),
    /// The client's options cannot be used.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// No response came, or its body broke off.
    #[error("{method} \"{url}\"")]
    Request {
        /// The method as Go prints it: `Get`.
        method: &'static str,
        /// The URL that failed, after redirects.
        url: String,
        /// The cause.
        #[source]
        source: RequestError,
    },
    /// The response's status is not one of success.
    #[error("{url}: HTTP {status}")]
    Status {
        /// The URL that responded.
        url: String,
        /// The status.
        status: StatusCode,
    },
    /// The response's body is longer than the caller accepts.
    #[error("{url}: the response is larger than {limit_bytes} bytes")]
    TooLarge {
        /// The URL that responded.
        url: String,
        /// The limit.
        limit_bytes: usize,
    },
}

impl Error {
    pub(crate) fn request(method: &Method, url: &Url, source: RequestError) -> Self {
        Self::Request { method: method_name(method), url: url.without_query(), source }
    }

    /// Returns the status, if the server responded with an unwanted one.
    pub fn status(&self) -> Option<StatusCode> {
        match self {
            Self::Status { status, .. } => Some(*status),
            _ => None,
        }
    }

    /// Returns whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Request { source, .. } => source.is_transient(),
            Self::Status { status, .. } => is_transient_status(status.as_u16()),
            _ => false,
        }
    }
}

/// Returns whether a server means this status to be temporary.
pub fn is_transient_status(status: u16) -> bool {
    match status {
        // An unknown method or version, a full disk and a captive portal do not pass by themselves.
        501 | 505 | 507 | 511 => false,
        // CDNs have codes of their own, such as Cloudflare's 520 to 530.
        status => matches!(status, 408 | 425 | 429 | 500..=599),
    }
}

/// Returns a method's name as Go's client prints it in errors.
pub fn method_name(method: &Method) -> &'static str {
    match *method {
        Method::GET => "Get",
        Method::HEAD => "Head",
        Method::POST => "Post",
        Method::PUT => "Put",
        Method::PATCH => "Patch",
        Method::DELETE => "Delete",
        _ => "Request",
    }
}

/// A setting cannot be used.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{what}: {reason}")]
pub struct ConfigError {
    /// The setting or file, with its value.
    pub what: String,
    /// The fault, and what was expected.
    pub reason: String,
}

/// Why a request got no answer.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// The host's name has no address.
    #[error("dial tcp")]
    Lookup(#[source] LookupError),
    /// The connection was not accepted.
    #[error("dial tcp {address}")]
    Dial {
        /// Address and port.
        address: String,
        /// Why, in the words of connect(2).
        #[source]
        source: ConnectError,
    },
    /// The proxy refused to connect.
    #[error("proxyconnect tcp: {proxy} answered {status:?}")]
    Proxy {
        /// The proxy's address.
        proxy: String,
        /// Its status line.
        status: String,
    },
    /// TLS could not be agreed upon.
    #[error("tls: {0}")]
    Tls(String),
    /// The server does not speak TLS.
    #[error("http: server gave HTTP response to HTTPS client")]
    PlainHttp,
    /// Nothing came for too long.
    #[error("timeout after {} s {phase}", after.as_secs_f32())]
    Timeout {
        /// During what: `awaiting response headers`.
        phase: &'static str,
        /// The limit.
        after: Duration,
    },
    /// The connection broke.
    #[error("{}", connection_words(.0))]
    Connection(hyper::Error),
    /// The connection broke before HTTP was spoken.
    #[error("{}", io_words(.0))]
    Io(io::Error),
    /// The server wants a user name and a password, and there are none.
    #[error("no basic auth credentials")]
    NoBasicCredentials,
    /// The server demands a way of authentication that isopod does not speak.
    #[error("unsupported authentication scheme {0:?}: expected Basic or Bearer")]
    UnsupportedScheme(String),
    /// The token server's answer cannot be used.
    #[error("{0}")]
    Token(String),
    /// More redirects than allowed, or one that would drop TLS or turn a write into a read.
    #[error("{0}")]
    Redirect(String),
    /// The server's certificates or keys configured for this host cannot be used.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The server ended the body early.
    #[error("unexpected EOF")]
    UnexpectedEof,
}

impl RequestError {
    /// Returns whether no connection came about.
    pub fn is_unreachable(&self) -> bool {
        matches!(
            self,
            Self::Lookup(_) | Self::Dial { .. } | Self::Timeout { phase: CONNECTING, .. }
        )
    }

    /// Returns whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Lookup(error) => error.is_transient(),
            Self::Dial { source, .. } => source.0.kind() != io::ErrorKind::ConnectionRefused,
            Self::Timeout { .. } | Self::Connection(_) | Self::Io(_) | Self::UnexpectedEof => true,
            _ => false,
        }
    }
}

/// A connect(2) that failed, printed as Go prints it.
#[derive(Debug, thiserror::Error)]
#[error("connect: {}", io_words(.0))]
pub struct ConnectError(pub io::Error);

/// The words of a system error as strerror(3) has them in lower case, without Rust's number.
pub fn io_words(error: &io::Error) -> String {
    let text = match error.kind() {
        io::ErrorKind::UnexpectedEof => return "EOF".to_owned(),
        _ => error.to_string(),
    };
    let text = match text.find(" (os error") {
        Some(end) => &text[..end],
        None => &text,
    };
    let mut chars = text.chars();
    match (error.raw_os_error(), chars.next()) {
        (Some(_), Some(first)) => first.to_lowercase().chain(chars).collect(),
        _ => text.to_owned(),
    }
}

fn connection_words(error: &hyper::Error) -> String {
    if error.is_incomplete_message() {
        return "EOF".to_owned();
    }
    let mut source = std::error::Error::source(error);
    while let Some(cause) = source {
        if let Some(io) = cause.downcast_ref::<io::Error>() {
            return io_words(io);
        }
        source = cause.source();
    }
    error.to_string()
}
