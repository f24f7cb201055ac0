//! Refusals and failures.

use isopod_app::Loss;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The body of an answer with a status from 400 on, and the cause of a failed operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, thiserror::Error)]
#[error("{message}")]
pub struct Problem {
    /// The kind, for programs.
    pub code: Code,
    /// The cause and what to do, for people.
    pub message: String,
    /// With the code `losses`: those that the request has not accepted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<Loss>,
}

/// The kind of a [`Problem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Code {
    /// The request is malformed, or has a field that this server does not know.
    Invalid,
    /// The request needs a token, or has one that is unknown or has expired.
    Unauthorized,
    /// The caller's role does not allow it.
    Forbidden,
    /// The application, the operation or the route does not exist.
    NotFound,
    /// Another request has this operation's ID.
    Conflict,
    /// The request is past a limit.
    TooLarge,
    /// Too many operations wait.
    Busy,
    /// The operation was dropped before it began.
    Canceled,
    /// The change has losses that the request does not accept.
    Losses,
    /// The server lacks the files of the release that runs, and the request has no stand-in.
    NoSource,
    /// The release has failed, and the events have the cause.
    Reported,
    /// Anything else.
    #[serde(other)]
    Failed,
}

impl Problem {
    /// Creates a problem.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), losses: Vec::new() }
    }
}
