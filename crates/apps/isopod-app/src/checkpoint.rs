//! The description of a checkpoint. It holds no variable and no secret.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::record::Author;

/// The directory of the checkpoints, in an engine's data root.
pub const CHECKPOINT_DIRECTORY: &str = "checkpoints";
/// The file that says why the last checkpoint was not taken, in an application's directory.
pub const CHECKPOINT_MISSED_FILE: &str = "checkpoint-missed.txt";
/// The directory of PostgreSQL's write-ahead logs, among the checkpoints.
pub const WAL_DIRECTORY: &str = "wal";
/// The file in that directory with a line for each log that is falling behind.
pub const WAL_PROBLEMS_FILE: &str = "problems.txt";

/// An application's data, release and variables at one instant, kept on its machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Checkpoint {
    /// Its random ID.
    pub id: String,
    /// The application's name.
    pub application: String,
    /// The reason for which it was taken.
    pub reason: CheckpointReason,
    /// The command that took it, and the instant.
    pub author: Author,
    /// The release that was running, unless the application was down.
    pub release: Option<u64>,
    /// The volumes and paths that it holds.
    pub data: Vec<String>,
    /// The application's data that it lacks, or holds without a pause, each with the cause.
    pub gaps: Vec<String>,
    /// The size of its data. Checkpoints share what has not changed, so it takes less of the disk.
    pub size_bytes: u64,
}

/// The reason for a [`Checkpoint`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CheckpointReason {
    /// A release was about to run a job, or to replace a service with data.
    Release,
    /// An hour had passed.
    Hourly,
    /// `rollback --data` was about to replace the data. It has the only copy of the last writes.
    SetAside,
    /// A fork or a rehearsal was about to start from it.
    Fork,
    /// It was made later, from an earlier one and PostgreSQL's write-ahead log.
    Replayed,
    /// Somebody asked for it.
    #[default]
    #[serde(other)]
    Manual,
}

/// A period in which a service's write-ahead log leads to any second.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogSpan {
    /// The service's name.
    pub service: String,
    /// The time of its first checkpoint.
    pub from: String,
    /// The time at which its last records were copied.
    pub to: String,
}
