//! The documents of the audit log.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// A request that has changed something, has downloaded code or logs, or was refused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditEntry {
    /// Its time, in RFC 3339.
    pub time: String,
    /// Its sender. A name after `as`, or one from the engine's socket, is only what the sender claims.
    pub who: String,
    /// The sender's address, or `null` for the engine's socket.
    pub address: Option<String>,
    /// The command of an operation, or else the method and the path.
    pub action: String,
    /// The application that it concerns.
    pub application: Option<String>,
    /// The ID of the operation that it has started.
    pub operation: Option<String>,
    /// The HTTP status of its answer.
    pub status: u16,
}

/// A choice among the entries.
#[derive(Clone, Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct AuditQuery {
    /// Only those of this application and its previews.
    pub application: Option<String>,
    /// Only those before this time, in RFC 3339.
    pub until: Option<String>,
    /// The most that are returned: 100 by default, and at most 10,000.
    pub limit: Option<usize>,
}

/// The last entries that a query has chosen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditLog {
    /// The oldest comes first.
    pub entries: Vec<AuditEntry>,
    /// The places of the lines that cannot be read.
    pub problems: Vec<String>,
}
