//! The terms of `fork`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The terms of `fork`. Without `at` and `checkpoint`, it starts from a new checkpoint.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CreateFork {
    /// The end of its name, after `APPLICATION--fork--`. The default is random.
    pub label: Option<String>,
    /// It starts from the last checkpoint before this time: RFC 3339, or an age such as `3h`. A
    /// service that keeps its write-ahead log gets its rows of that very time.
    pub at: Option<String>,
    /// The ID of the checkpoint that it starts from.
    pub checkpoint: Option<String>,
    /// The seconds after which the server deletes it. The default is a day, and the limit a week.
    pub lifetime_s: Option<u64>,
    /// The application or preview that gets the fork's data, once each `x-isopod-scrub` has succeeded.
    /// The fork is then deleted.
    pub into: Option<String>,
}
