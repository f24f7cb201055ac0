//! A client's errors.

use std::error::Error as _;

use isopod_tls::TlsError;

/// An error from a call or from connecting.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No endpoint was given.
    #[error("no endpoint: expected at least one such as http://127.0.0.1:2379")]
    NoEndpoint,
    /// An endpoint cannot be understood.
    #[error("endpoint {endpoint:?}: {reason}")]
    Endpoint {
        /// As it was given.
        endpoint: String,
        /// The fault, and the expected input.
        reason: String,
    },
    /// Certificates or keys cannot be used.
    #[error("client TLS settings")]
    Tls(#[from] TlsError),
    /// The server's answer, or that there was none.
    #[error("{}", .0.message())]
    Status(#[from] tonic::Status),
}

impl Error {
    /// The code of the answer, when there was one.
    pub fn code(&self) -> Option<tonic::Code> {
        match self {
            Self::Status(status) => Some(status.code()),
            _ => None,
        }
    }

    /// Whether there was no connection, so that nothing was sent.
    pub fn is_unreachable(&self) -> bool {
        matches!(self, Self::Status(status) if is_unsent(status))
    }
}

/// Whether the request never left, because there was no connection.
pub(crate) fn is_unsent(status: &tonic::Status) -> bool {
    let mut cause = status.source();
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}
