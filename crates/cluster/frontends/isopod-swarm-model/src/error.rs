//! Failures as the Engine API reports them. Clients match the gRPC prefixes of Docker's messages.

use std::fmt::Display;

/// A refused or failed request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The HTTP status.
    pub status: u16,
    /// The message.
    pub message: String,
}

/// The result of a request.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Creates an error with an HTTP status.
    pub fn new(status: u16, message: impl Display) -> Self {
        Self { status, message: message.to_string() }
    }

    /// Reports an invalid argument.
    pub fn invalid(message: impl Display) -> Self {
        Self::rpc(400, "InvalidArgument", message)
    }

    /// Reports a state that forbids the request.
    pub fn precondition(message: impl Display) -> Self {
        Self::rpc(400, "FailedPrecondition", message)
    }

    /// Reports a name that is taken.
    pub fn exists(message: impl Display) -> Self {
        Self::rpc(409, "AlreadyExists", message)
    }

    /// Reports an update of a version that is no longer current.
    pub fn out_of_sequence() -> Self {
        Self::rpc(500, "Unknown", "update out of sequence")
    }

    /// Refuses a field that isopod cannot honour.
    pub fn unsupported(field: &str, reason: impl Display) -> Self {
        Self::new(400, format_args!("{field} is not supported by isopod: {reason}"))
    }

    /// Reports a failure of the host or the cluster, with its causes.
    pub fn internal(action: impl Display, cause: &(dyn std::error::Error + 'static)) -> Self {
        Self::new(500, format_args!("cannot {action}: {}", isopod_base::chain(cause)))
    }

    /// Creates an error in the form that Docker's managers give it.
    pub fn rpc(status: u16, code: &str, message: impl Display) -> Self {
        Self::new(status, format_args!("rpc error: code = {code} desc = {message}"))
    }
}
