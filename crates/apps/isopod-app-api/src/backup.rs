//! The documents about an application's backups, which are in the server's own repository.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The terms of `restore`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Restore {
    /// The backup's ID, or at least its first 8 digits.
    pub backup: String,
    /// Whether the present release stays, in place of the saved one.
    #[serde(default)]
    pub keep_containers: bool,
    /// Whether services start even if their data lacks files.
    #[serde(default)]
    pub accept_damage: bool,
    /// Whether it goes on even if a disk seems too full.
    #[serde(default)]
    pub ignore_space: bool,
    /// Whether the replaced data is deleted at once. A failure then cannot put it back.
    #[serde(default)]
    pub now: bool,
}

/// A backup from which an application can be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupSummary {
    /// Its ID.
    pub id: String,
    /// The time at which it began, in RFC 3339.
    pub time: String,
    /// The machine that has made it.
    pub host: String,
    /// Whether it has no gap.
    pub is_complete: bool,
    /// The size of all that it holds, which may be the whole machine's data.
    pub size_bytes: u64,
}
