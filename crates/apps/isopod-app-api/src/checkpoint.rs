//! The documents about checkpoints.

use isopod_app::{Checkpoint, LogSpan};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The terms of `take_checkpoint`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TakeCheckpoint {
    /// Whether it is an hourly one, which is skipped if nothing has changed, pauses for at most a
    /// second, and waits in no queue.
    pub hourly: bool,
    /// A past time to make it of, from PostgreSQL's write-ahead log: RFC 3339, or an age such as `3h`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
}

/// The terms of `erase_checkpoint`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CheckpointId {
    /// The checkpoint's ID.
    pub id: String,
}

/// The checkpoints of an application.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CheckpointList {
    /// They are sorted by time, the oldest first.
    pub checkpoints: Vec<Checkpoint>,
    /// The reasons why some may be missing, such as the failure of the last attempt.
    pub problems: Vec<String>,
    /// The periods in which a checkpoint of any second can be made.
    #[serde(default)]
    pub spans: Vec<LogSpan>,
}
