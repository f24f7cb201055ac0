//! The client's errors.

use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;

use crate::endpoint::Endpoint;

/// A request did not get its answer.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The engine refused it.
    #[error(transparent)]
    Api(#[from] ApiError),
    /// An address of the engine is none.
    #[error("unable to parse host \"{host}\": {reason}")]
    Host {
        /// The host as given.
        host: String,
        /// The expected form.
        reason: &'static str,
    },
    /// The engine's socket is not ours to use.
    #[error(
        "permission denied while trying to connect to the engine's socket at {endpoint}: \
         be root, or a member of the socket's group"
    )]
    Denied {
        /// The engine's endpoint.
        endpoint: Endpoint,
    },
    /// Nobody answers there.
    #[error("Cannot connect to the engine at {endpoint} ({reason}). Is it running?")]
    Unreachable {
        /// The engine's expected endpoint.
        endpoint: Endpoint,
        /// The system's words.
        reason: io::Error,
    },
    /// The two did not come to terms about TLS.
    #[error("TLS handshake with the engine at {endpoint} failed")]
    Tls {
        /// The engine's endpoint.
        endpoint: Endpoint,
        /// The cause.
        source: io::Error,
    },
    /// The connection could not be set up.
    #[error("HTTP handshake with the engine failed")]
    Handshake(#[source] hyper::Error),
    /// The connection ended before the answer began.
    #[error("error during connect: the engine at {endpoint} hung up")]
    HungUp {
        /// The engine's endpoint.
        endpoint: Endpoint,
        /// The cause.
        source: hyper::Error,
    },
    /// The request cannot be put into bytes.
    #[error("encode the request")]
    Encode(#[source] serde_json::Error),
    /// The request is no HTTP.
    #[error("build the request")]
    Request(#[source] http::Error),
    /// The request's body cannot be read.
    #[error("read the request body: {0}")]
    Payload(io::Error),
    /// The answer ended early, or is longer than can be kept.
    #[error("the engine's response was interrupted")]
    Broken(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The answer ended within a document.
    #[error("the engine's response ended in the middle of a message")]
    Cut,
    /// A document of the answer is longer than can be kept.
    #[error("the engine sent a document of more than {limit_bytes} bytes")]
    TooLong {
        /// The maximum length.
        limit_bytes: usize,
    },
    /// The answer is no JSON.
    #[error("the engine's response is not valid JSON")]
    NotJson(#[source] serde_json::Error),
    /// The answer is not the document that it should be.
    #[error("unexpected response to {path}")]
    Unexpected {
        /// The request's path.
        path: String,
        /// The cause.
        source: serde_json::Error,
    },
    /// The connection stayed HTTP.
    #[error("the engine did not upgrade the connection for {path} (status {status})")]
    NoStream {
        /// The request's path.
        path: String,
        /// HTTP status.
        status: u16,
        /// The cause.
        source: hyper::Error,
    },
    /// The engine could not be started.
    #[error(transparent)]
    Start(#[from] StartError),
}

/// The engine could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A system call failed.
    #[error("{action} {}", path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// On which file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// It ended at once.
    #[error("the engine did not start ({status}); the end of its log {}:\n{tail}", log.display())]
    Ended {
        /// The exit status.
        status: ExitStatus,
        /// Its log.
        log: PathBuf,
        /// The log's end.
        tail: String,
    },
    /// It does not listen.
    #[error(
        "the engine (process {pid}) does not answer after {seconds} s; the end of its log {}:\n{tail}",
        log.display()
    )]
    Silent {
        /// Its process.
        pid: u32,
        /// The time waited.
        seconds: u64,
        /// Its log.
        log: PathBuf,
        /// The log's end.
        tail: String,
    },
}

/// The engine refused a request.
#[derive(Debug, Clone, thiserror::Error)]
#[error("Error response from daemon: {message}")]
pub struct ApiError {
    /// HTTP status.
    pub status: u16,
    /// Its words.
    pub message: String,
}

impl ApiError {
    /// From the body of a failed response.
    pub fn from_body(status: u16, body: &[u8]) -> Self {
        #[derive(serde::Deserialize)]
        struct Body {
            message: String,
        }
        let message = match serde_json::from_slice::<Body>(body) {
            Ok(body) => body.message.trim().to_owned(),
            Err(_) if body.is_empty() => format!("status {status} without an explanation"),
            Err(_) => String::from_utf8_lossy(body).trim().chars().take(4096).collect(),
        };
        Self { status, message }
    }
}

impl ClientError {
    /// Returns the HTTP status of the engine's error response, if this is one.
    pub fn status(&self) -> Option<u16> {
        self.refusal().map(|refusal| refusal.status)
    }

    /// Reports whether the engine answered that the object does not exist.
    pub fn is_not_found(&self) -> bool {
        self.status() == Some(404)
    }

    /// The engine's refusal, if it is one.
    pub fn refusal(&self) -> Option<&ApiError> {
        match self {
            Self::Api(error) => Some(error),
            _ => None,
        }
    }
}
